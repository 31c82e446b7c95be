//! Reads the project files behind a bind mount, so that they can be copied to the hosts.

use std::os::unix::fs::MetadataExt;

use remuda_api::blob::Content;

use super::project::Project;
use crate::{LocalFile, SHIPPED_FILES_MAX, SHIPPED_MOUNT_MAX_BYTES};

/// Most directory entries that are visited for one mount. It ends the walk of a large tree with few files.
const ENTRIES_MAX: usize = 1_024;

/// The regular files at or below `root`. It stops as soon as they exceed the loader's limits, which the loader reports.
pub fn read(project: &Project, root: &str) -> Result<Vec<LocalFile>, String> {
    let (mut files, mut pending) = (Vec::new(), vec![String::new()]);
    let (mut entries, mut bytes) = (0, 0);
    while let Some(path) =
        pending.pop().filter(|_| files.len() <= SHIPPED_FILES_MAX && bytes <= SHIPPED_MOUNT_MAX_BYTES)
    {
        let full = if path.is_empty() { root.to_owned() } else { format!("{root}/{path}") };
        let cannot = |why: String| if path.is_empty() { why } else { format!("{path}: {why}") };
        let metadata = std::fs::metadata(&full).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => cannot("it does not exist on this machine".to_owned()),
            _ => cannot(error.to_string()),
        })?;
        if !metadata.is_dir() {
            let content =
                project.read_bytes(&full).unwrap_or_else(|| Err("it was just removed".into())).map_err(cannot)?;
            bytes += content.len();
            let (mode, uid, gid) = (metadata.mode() & 0o7777, metadata.uid(), metadata.gid());
            files.push(LocalFile { path, content: Content(content), mode, uid, gid });
            continue;
        }
        for entry in std::fs::read_dir(&full).map_err(|error| cannot(error.to_string()))? {
            let name = entry.map_err(|error| cannot(error.to_string()))?.file_name();
            let name = name.to_str().ok_or_else(|| cannot("a file name is not UTF-8".to_owned()))?;
            pending.push(if path.is_empty() { name.to_owned() } else { format!("{path}/{name}") });
            entries += 1;
            if entries > ENTRIES_MAX {
                return Err(format!("it contains more than {ENTRIES_MAX} files and directories"));
            }
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_tree_is_read_only_inside_the_project() {
        let directory = tempfile::tempdir().expect("a directory");
        let app = directory.path().join("app");
        std::fs::create_dir_all(app.join("conf/sites")).expect("directories");
        std::fs::write(app.join("conf/sites/a"), "a").expect("a file");
        std::fs::write(directory.path().join("outside"), "b").expect("a file");
        let project = Project::new(&app.join("compose.yaml"), &[]).expect("a project");
        let read = |path: &str| read(&project, &format!("{}/{path}", project.directory));
        let paths = |path| read(path).expect("files").into_iter().map(|file| (file.path, file.content.0));

        assert_eq!(paths("conf").collect::<Vec<_>>(), [("sites/a".to_owned(), b"a".to_vec())]);
        assert_eq!(paths("conf/sites/a").collect::<Vec<_>>(), [(String::new(), b"a".to_vec())]);
        assert_eq!(read("missing"), Err("it does not exist on this machine".to_owned()));
        symlink("../../outside", app.join("conf/link")).expect("a link");
        assert!(read("conf").is_err_and(|why| why.starts_with("link: ") && why.contains("outside the project")));
    }
}
