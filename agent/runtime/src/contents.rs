//! What secrets and configs hold: in this agent's memory, as the orchestrator told it, and on no disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use remuda_agent_model::action::UnitSpec;
use remuda_api::assignment::{Blob, File};
use remuda_api::login::identity::BLOB_PREFIX;

/// By id; clones share them.
#[derive(Clone, Default)]
pub(super) struct Contents(Arc<Mutex<BTreeMap<String, Arc<Vec<u8>>>>>);

/// A file of a unit with what it holds.
pub(super) type Filled = (File, Arc<Vec<u8>>);

impl Contents {
    /// Replaces all contents. Returns the IDs of the identity files that are new or have changed.
    pub(super) fn learn(&self, blobs: &[Blob]) -> BTreeSet<String> {
        let mut held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let identity_files = blobs.iter().filter(|blob| blob.id.starts_with(BLOB_PREFIX));
        let changed = identity_files.filter(|blob| held.get(&blob.id).is_none_or(|old| **old != blob.content));
        let changed: BTreeSet<String> = changed.map(|blob| blob.id.clone()).collect();
        held.retain(|id, _| !changed.contains(id));
        let known = |blob: &Blob| held.get(&blob.id).cloned().unwrap_or_else(|| Arc::new(blob.content.clone()));
        // The ingress can have thousands of blobs, and no container mounts them.
        let files = blobs.iter().filter(|blob| !blob.id.starts_with(remuda_api::ingress::BLOB_PREFIX));
        *held = files.map(|blob| (blob.id.clone(), known(blob))).collect();
        changed
    }

    /// The files of a unit whose blobs are among `changed`, with their positions in its spec.
    pub(super) fn changed_files(&self, spec: &UnitSpec, changed: &BTreeSet<String>) -> Vec<(usize, Filled)> {
        let held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let files = spec.files.iter().enumerate().filter(|(_, file)| changed.contains(&file.blob));
        files.filter_map(|(index, file)| Some((index, (file.clone(), held.get(&file.blob)?.clone())))).collect()
    }

    /// Every file of a unit. Errors with the first that is not known, in words.
    pub(super) fn of(&self, spec: &UnitSpec) -> Result<Vec<Filled>, String> {
        let held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let fill = |file: &File| {
            let content = held.get(&file.blob).cloned();
            content.map(|content| (file.clone(), content)).ok_or_else(|| unknown(&file.blob))
        };
        spec.files.iter().map(fill).collect()
    }
}

/// Replaces the content of a file that is bind-mounted, where a rename would have no effect. The file is never empty.
pub(super) fn overwrite(path: &Path, content: &[u8]) -> io::Result<()> {
    let flags = nix::fcntl::OFlag::O_NOFOLLOW | nix::fcntl::OFlag::O_NONBLOCK;
    let file = std::fs::File::options().write(true).custom_flags(flags.bits()).open(path)?;
    file.write_all_at(content, 0)?;
    file.set_len(content.len() as u64)
}

/// `secret/shop_db@3f0c…` as `secret shop_db`.
fn unknown(id: &str) -> String {
    let name = id.split('@').next().unwrap_or(id).replacen('/', " ", 1);
    format!("waiting for {name}: hosts keep it in memory only, and the server has not sent it since the agent started")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::docker::test_spec;

    #[test]
    fn a_unit_gets_what_it_names_and_waits_for_what_nobody_told() {
        let file = File { blob: "secret/shop_db@1".into(), ..File::default() };
        let spec = UnitSpec { files: vec![file.clone()], ..test_spec() };
        let contents = Contents::default();
        let why = contents.of(&spec).expect_err("nothing was told");
        assert!(why.starts_with("waiting for secret shop_db:"), "{why}");
        contents.learn(&[Blob { id: file.blob.clone(), content: vec![1] }]);
        assert_eq!(contents.of(&spec), Ok(vec![(file, Arc::new(vec![1]))]));
        contents.learn(&[]);
        assert!(contents.of(&spec).is_err());
    }
}
