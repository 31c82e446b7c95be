//! Determines whether a path holds data, and whether other hosts can have the same files there.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use remuda_api::link::DataSource;

/// A tree with more entries than this counts as data, even if none of them is a file.
const ENTRIES_MAX: usize = 256;
/// The `f_type` of NFS, SMB, CIFS, SMB2, Ceph, OCFS2, GFS2, Lustre, GPFS, AFS and BeeGFS; see statfs(2).
const NETWORK_TYPES: [u32; 11] = [
    0x6969,
    0x517b,
    0xff53_4d42,
    0xfe53_4d42,
    0x00c3_6400,
    0x7461_636f,
    0x0116_1970,
    0x0bd0_0bd0,
    0x4750_4653,
    0x5346_414f,
    0x1983_0326,
];
/// FUSE and 9P, which are usually remote.
const REMOTE_TYPES: [u32; 2] = [0x6573_5546, 0x0102_1997];

/// Returns the ID of the files at `path` and whether they are data. The ID is empty if the path does not exist.
///
/// A local ID contains the kernel's boot ID, because cloned machines have the same device and inode numbers.
pub(super) fn inspect(path: &Path, boot_id: &str) -> io::Result<(String, bool)> {
    let found = match fs::metadata(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok((String::new(), false));
        }
        found => found?,
    };
    let id = match nix::sys::statfs::statfs(path)?.filesystem_type().0 as u32 {
        kind if NETWORK_TYPES.contains(&kind) => DataSource::NETWORK_ID.to_owned(),
        kind if REMOTE_TYPES.contains(&kind) => "remote".to_owned(),
        _ => format!("{boot_id}:{:x}:{:x}", found.dev(), found.ino()),
    };
    Ok((id, if found.is_dir() { has_file(path)? } else { found.is_file() && found.len() > 0 }))
}

/// Does not follow links, so a container cannot lead the search out of its directory.
fn has_file(root: &Path) -> io::Result<bool> {
    let (mut directories, mut seen) = (vec![root.to_owned()], 0);
    while let Some(directory) = directories.pop() {
        let entries = match fs::read_dir(&directory) {
            // An NFS server can deny root access to a directory that an application has protected.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => return Ok(true),
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            let kind = entry.file_type()?;
            seen += 1;
            if kind.is_file() || seen > ENTRIES_MAX {
                return Ok(true);
            }
            if kind.is_dir() && entry.file_name() != "lost+found" {
                directories.push(entry.path());
            }
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_regular_files_are_data() -> io::Result<()> {
        let root = tempfile::tempdir()?;
        let at = |name: &str| root.path().join(name);
        assert_eq!(inspect(&at("missing"), "boot")?, (String::new(), false));
        fs::create_dir_all(at("logs/old"))?;
        std::os::unix::fs::symlink("/etc", at("link"))?;
        let _socket = std::os::unix::net::UnixListener::bind(at("socket"))?;
        for path in [root.path(), &at("socket"), Path::new("/dev/null")] {
            assert!(!inspect(path, "boot")?.1, "{path:?}");
        }
        let (id, _) = inspect(root.path(), "boot")?;
        fs::write(at("logs/old/rows"), "")?;
        assert_eq!(inspect(root.path(), "boot")?, (id.clone(), true));
        assert_ne!(inspect(root.path(), "clone")?.0, id);
        Ok(())
    }
}
