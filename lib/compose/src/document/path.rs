//! Paths of hosts and of containers: [`on_host`] and [`in_container`]. Plain text work, as Compose does it; nothing is
//! looked up.

use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::problem::shown;
use crate::document::report::Report;

/// Longest path the kernel takes, bytes (`PATH_MAX`).
pub(crate) const PATH_MAX_BYTES: usize = 4096;

/// Begins like a path of the host, and not like the name of a volume.
pub(crate) fn is_path(text: &str) -> bool {
    text.starts_with(['/', '.', '~'])
}

/// The absolute path that `text` means on a host; None when it means none (reported at `field`).
///
/// What is not absolute begins in the folder of the file it is written in, `~` in `HOME`; all files given begin in that of
/// the first.
pub(crate) fn on_host(text: &str, field: &Field, context: &mut Context) -> Option<String> {
    let full = if let Some(rest) = text.strip_prefix('~') {
        if !rest.is_empty() && !rest.starts_with('/') {
            let message = format!("{} is not supported: only `~/` is expanded, so use an absolute path", shown(text));
            field.problem(message, &mut context.report);
            return None;
        }
        let Some(home) = context.recorded("HOME", context.env.get("HOME")).filter(|home| home.starts_with('/')) else {
            field.problem(
                "cannot expand `~` because HOME is not set: set it, or use an absolute path",
                &mut context.report,
            );
            return None;
        };
        format!("{home}/{rest}")
    } else if text.starts_with('/') {
        text.to_owned()
    } else {
        format!("{}/{text}", context.directory(field.node.span))
    };
    let path = clean(&full);
    check_len(&path, field, &mut context.report).then_some(path)
}

/// True if the absolute `path`, without `..`, is in `folder` or in a folder below it.
pub(crate) fn is_below(path: &str, folder: &str) -> bool {
    let folder = clean(folder);
    folder == "/" || path.strip_prefix(&folder).is_some_and(|rest| rest.starts_with('/'))
}

/// The folder that the file at the absolute `path` is in.
pub(crate) fn folder(path: &str) -> &str {
    match path.rsplit_once('/') {
        Some((folder, _)) if !folder.is_empty() => folder,
        _ => "/",
    }
}

/// The absolute path `text` of a container, without `.` and `..`; None when it is none (reported at `field`).
pub(crate) fn in_container(text: &str, field: &Field, report: &mut Report) -> Option<String> {
    let path = clean(text);
    if !text.starts_with('/') {
        let message =
            format!("{} is not a valid container path: expected an absolute path such as `/data`", shown(text));
        report.deploy_problem(field.place(), message);
        return report.is_for_display.then(|| text.to_owned());
    }
    if path == "/" {
        field.problem("`/` is the container's whole file system: choose a path below it", report);
        return None;
    }
    check_len(&path, field, report).then_some(path)
}

/// Looks like `C:\data` or `\\server\share`.
pub(crate) fn is_windows(text: &str) -> bool {
    let bytes = text.as_bytes();
    let has_drive = bytes.len() > 2 && bytes[0].is_ascii_alphabetic() && bytes[1] == b':';
    let has_drive = has_drive && (bytes[2] == b'\\' || (bytes[2] == b'/' && text[2..].contains(":/")));
    has_drive || text.starts_with("\\\\")
}

fn check_len(path: &str, field: &Field, report: &mut Report) -> bool {
    if path.len() > PATH_MAX_BYTES {
        field.problem(format!("the path is {} bytes long: the limit is {PATH_MAX_BYTES}", path.len()), report);
    }
    path.len() <= PATH_MAX_BYTES
}

/// Without empty parts, `.` and `..`; there is nothing above `/`.
fn clean(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_cleaned_as_compose_does() {
        for (path, cleaned) in
            [("/", "/"), ("//a/./b/", "/a/b"), ("/a/../../b", "/b"), ("/home/u/./data", "/home/u/data"), ("/..", "/")]
        {
            assert_eq!(clean(path), cleaned, "{path}");
        }
    }

    #[test]
    fn what_is_below_a_folder_does_not_only_begin_like_it() {
        for (path, folder) in [("/a/b", "/a"), ("/a/b/c", "/x/../a/"), ("/a", "/")] {
            assert!(is_below(path, folder), "{path} {folder}");
        }
        for (path, folder) in [("/ab", "/a"), ("/a", "/a"), ("/", "/a"), ("/b/a", "/a")] {
            assert!(!is_below(path, folder), "{path} {folder}");
        }
    }

    #[test]
    fn paths_of_windows_are_told_from_volumes_with_one_letter() {
        for path in ["C:\\data", "c:/data:/data", "\\\\server\\share:/x"] {
            assert!(is_windows(path), "{path}");
        }
        for path in ["c:/data", "/c:/data", "cd:/data:ro", "./c"] {
            assert!(!is_windows(path), "{path}");
        }
    }
}
