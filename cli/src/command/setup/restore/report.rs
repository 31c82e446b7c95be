//! What `remuda restore` prints: the result, the warnings and the next steps.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use remuda_api::authority::shell_word;
use remuda_orchestrator::backup::restore::Restored;
use serde::Serialize;

use super::options::{Flags, quoted};
use crate::command::backup::summary::{Format, Summary};
use crate::command::setup::host;
use crate::common::failure::Failure;
use crate::common::forwarded::flag;
use crate::output::confirm::listed;
use crate::output::listing::{json, out, outln};

#[derive(Serialize)]
pub(super) struct Report {
    backup: Summary,
    data_dir: String,
    /// The directory that holds the files that were replaced.
    previous_dir: Option<String>,
    address: String,
    #[serde(rename = "running")]
    pub is_running: bool,
    pub start_command: String,
    /// Absent if the server's address is the same as in the backup.
    reconnect_command: Option<String>,
    missing_images: Vec<String>,
    warnings: Vec<String>,
}

impl Report {
    pub(super) fn new(
        backup: Summary,
        restored: Restored,
        data_dir: &Path,
        flags: &Flags,
        advertise: IpAddr,
        mut warnings: Vec<String>,
    ) -> Report {
        warnings.push(format!(
            "API keys that were created after {} are unknown. Revoked ones are valid again only if neither the replaced \
             store nor a host shows their revocation; `remuda status` then warns",
            backup.created
        ));
        if let Some(name) = &restored.new_admin_key {
            warnings.push(format!("the backup had no valid admin.key, so that file now holds the new key `{name}`"));
        }
        if !restored.missing_images.is_empty() {
            let images = listed(&restored.missing_images);
            warnings.push(format!("the backup lacks the layers of these images, so push them again: {images}"));
        }
        let address = SocketAddr::new(advertise, flags.listen.port()).to_string();
        let words = [flag("data-dir", data_dir), flags.words_except(&[])].concat();
        Report {
            data_dir: data_dir.display().to_string(),
            previous_dir: restored.previous.map(|dir| dir.display().to_string()),
            is_running: false,
            start_command: format!("remuda server {}", quoted(&words)),
            reconnect_command: (address != backup.server).then(|| format!("remuda reconnect {}", shell_word(&address))),
            missing_images: restored.missing_images,
            backup,
            address,
            warnings,
        }
    }

    pub(super) fn print(&self, format: Format) -> Result<(), Failure> {
        match format {
            Format::Json => out(&json(self)?)?,
            Format::Text => self.print_text()?,
        }
        host::print_warnings(&self.warnings);
        Ok(())
    }

    fn print_text(&self) -> Result<(), Failure> {
        self.backup.print("Restored")?;
        if let Some(previous) = &self.previous_dir {
            outln!("The files that were in {} are now in {previous}.", self.data_dir)?;
        }
        let step = |text: &str, command: &str| outln!("").and(outln!("{text}")).and(outln!("  {command}"));
        if self.is_running {
            outln!("The server is running at https://{}.", self.address)?;
        } else {
            step("Start the server:", &self.start_command)?;
        }
        if let Some(reconnect) = &self.reconnect_command {
            let stop =
                format!("If the previous machine ({}) is still up, stop its server for good:", self.backup.server);
            step(&stop, "systemctl disable --now remuda-server")?;
            step(
                "Point each host at this server by running this on it as root. Its containers keep running:",
                reconnect,
            )?;
        } else {
            outln!(
                "Hosts that use {} reconnect by themselves; `remuda reconnect ADDRESS` moves others.",
                self.address
            )?;
        }
        step("See which hosts are back, and which containers are newer than the backup:", "remuda resync status")
    }
}
