//! Folders of a Rancher catalog: `ENTRY/config.yml`, and the two files of each version in `ENTRY/0/`, `ENTRY/1/`, …

use std::path::{Path, PathBuf};

/// Marks the folder of an entry.
const DESCRIPTION: &str = "config.yml";

/// The newest version, if this is the folder of an entry.
pub fn newest(entry: &Path) -> Option<PathBuf> {
    let folders = std::fs::read_dir(entry).ok()?.flatten().map(|found| found.path());
    folders.filter_map(|folder| Some((number(&folder)?, folder))).max().map(|(_, folder)| folder)
}

/// The folder that a stack is called by: of a version, that of its entry.
pub fn named_by(folder: &Path) -> &Path {
    number(folder).and(folder.parent()).unwrap_or(folder)
}

fn number(version: &Path) -> Option<u32> {
    let number = version.file_name()?.to_str()?.parse().ok()?;
    (version.is_dir() && version.with_file_name(DESCRIPTION).exists()).then_some(number)
}
