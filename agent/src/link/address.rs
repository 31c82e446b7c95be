//! The server's address: the configured one, or the one that `remuda reconnect` stored in the data directory.
//!
//! The file's first line is the new address. The agent adds the configured address that it replaces as the second line,
//! and deletes the file when it is started with another one, so the operator's latest choice always applies.

use std::io;
use std::path::{Path, PathBuf};

use remuda_sys::durable;

pub(super) const FILE: &str = "agent.server";

#[derive(Clone, Debug)]
pub(super) struct Address {
    configured: String,
    file: Option<PathBuf>,
}

impl Address {
    pub(super) fn fixed(address: &str) -> Address {
        Address { configured: address.to_owned(), file: None }
    }

    pub(super) fn in_directory(data_dir: &Path, configured: &str) -> Address {
        Address { configured: configured.to_owned(), file: Some(data_dir.join(FILE)) }
    }

    pub(super) fn configured(&self) -> &str {
        &self.configured
    }

    /// The address to dial now. The file is read for every connection, so a change needs no restart.
    pub(super) fn current(&self) -> String {
        self.file.as_deref().and_then(|file| self.stored(file)).unwrap_or_else(|| self.configured.clone())
    }

    fn stored(&self, file: &Path) -> Option<String> {
        let text = std::fs::read_to_string(file).ok()?;
        let mut lines = text.lines();
        let address = lines.next().filter(|address| !address.is_empty())?;
        let (is_current, written) = match lines.next() {
            Some(replaced) if replaced == self.configured => (true, Ok(())),
            Some(_) => {
                tracing::info!(
                    "the configured server address has changed to {}; discarding {address}",
                    self.configured
                );
                (false, std::fs::remove_file(file))
            }
            None => {
                tracing::info!("the server's address is now {address} instead of {}", self.configured);
                (true, durable::write(file, format!("{address}\n{}\n", self.configured).as_bytes(), 0o600))
            }
        };
        if let Err(error) = written {
            tracing::warn!(%error, "cannot update {}", file.display());
        }
        is_current.then(|| address.to_owned())
    }
}

pub(super) fn store(data_dir: &Path, address: &str) -> io::Result<()> {
    durable::write(&data_dir.join(FILE), format!("{address}\n").as_bytes(), 0o600)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_address_applies_until_the_configured_one_changes() {
        let dir = tempfile::tempdir().unwrap();
        let started_with = |configured| Address::in_directory(dir.path(), configured);
        let running = started_with("192.0.2.1:8443");
        assert_eq!(running.current(), "192.0.2.1:8443");
        store(dir.path(), "192.0.2.2:8443").unwrap();
        assert_eq!(running.current(), "192.0.2.2:8443");
        assert_eq!(started_with("192.0.2.1:8443").current(), "192.0.2.2:8443");
        assert_eq!(started_with("192.0.2.3:8443").current(), "192.0.2.3:8443");
        assert_eq!(started_with("192.0.2.1:8443").current(), "192.0.2.1:8443");
    }
}
