//! Decides whether an environment's folder is new, so that a lost store is never mistaken for a first start.
//!
//! Keys, the CA and the store are created only while the marker [`FIRST_START_FILE`] exists. The marker is created
//! only in a folder without server files, and is removed before the server accepts a request.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, bail};

use super::{ADMIN_KEY_FILE, ENVIRONMENTS_DIR, FIRST_START_FILE, IMAGES_DIR, SNAPSHOTS_DIR};
use crate::store::STORE_FILE;
use crate::vault::KEY_FILE;
use remuda_pki::{CA_FILE, CA_KEY_FILE};

/// Each of these shows that the folder once had a store.
const EVIDENCE: [&str; 7] =
    [ADMIN_KEY_FILE, CA_FILE, CA_KEY_FILE, KEY_FILE, ENVIRONMENTS_DIR, IMAGES_DIR, SNAPSHOTS_DIR];

/// Returns whether the files of `folder` may be created. Fails if the folder has lost its store.
pub fn begin(data_dir: &Path, folder: &Path) -> anyhow::Result<bool> {
    let (marker, store) = (folder.join(FIRST_START_FILE), folder.join(STORE_FILE));
    if marker.exists() {
        return Ok(true);
    }
    let (fault, own_evidence) = match fs::metadata(&store) {
        Ok(found) if found.len() > 0 => return Ok(false),
        Ok(_) => ("is empty", None),
        // A dangling link points to a store that is elsewhere, for example on a disk that is not mounted.
        Err(error) if error.kind() == ErrorKind::NotFound => ("is missing", store.is_symlink().then_some(STORE_FILE)),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", store.display())),
    };
    if let Some(name) = EVIDENCE.into_iter().find(|name| is_used(&folder.join(name))).or(own_evidence) {
        let advice = super::store_advice(data_dir, folder);
        bail!("{} {fault}, but {name} shows that a fleet existed here: {advice}", store.display());
    }
    let created = fs::File::create(&marker).and_then(|_| super::sync(folder));
    created.with_context(|| format!("cannot create {}", marker.display()))?;
    Ok(true)
}

/// Ends the first start. All files of the folder must exist, and the store must have a commit.
pub fn finish(folder: &Path) -> anyhow::Result<()> {
    let marker = folder.join(FIRST_START_FILE);
    let removed = super::sync(folder).and_then(|()| fs::remove_file(&marker)).and_then(|()| super::sync(folder));
    removed.with_context(|| format!("cannot remove {}", marker.display()))
}

/// An empty directory can be a mount point that the operator has prepared.
fn is_used(path: &Path) -> bool {
    fs::read_dir(path).map_or_else(|_| path.exists(), |mut entries| entries.next().is_some())
}
