//! Secrets and configs: files in memory that the unit's processes alone see, and that end with them. The holder has their
//! contents in its own memory, so it starts the unit again whoever is away.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::{Component, Path};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::unistd::{Pid, chdir, pivot_root};
use remuda_api::blob::SECRETS_FOLDER;

use super::{Unit, words};
use crate::process::protocol::Given;

/// Adds a file, or replaces the content of the one with the same target. `init` is the unit's first process, if it runs.
pub(super) fn add(unit: &mut Unit, given: Given, init: Option<Pid>) -> Result<(), String> {
    let Some(index) = unit.given.iter().position(|held| held.target == given.target) else {
        unit.given.push(given);
        return Ok(());
    };
    let written = init.map_or(Ok(()), |init| {
        let path = format!("/proc/{init}/root{}", unit.path(&index.to_string()).display());
        crate::contents::overwrite(Path::new(&path), &given.content.0)
    });
    let written = written.map_err(|error| words(format!("update {}", given.target.display()), error));
    unit.given[index] = given;
    written
}

/// Puts them at their paths, in the calling process's own mount namespace.
pub(super) fn mount_over(unit: &Unit) -> Result<(), String> {
    if unit.given.is_empty() {
        return Ok(());
    }
    // Over the unit's own directory: its processes have no business there, and nothing else of the host is hidden.
    memory(&unit.dir, "mode=700").map_err(|e| words("mount a tmpfs for secrets and configs", e))?;
    let is_new: Vec<bool> = unit.given.iter().map(|given| is_beside_the_hosts(&given.target)).collect();
    if is_new.contains(&true) {
        own_root(&unit.path("root")).map_err(|e| words("prepare / for configs", e))?;
    }
    let is_usual = |given: &Given| given.target.parent() == Some(Path::new(SECRETS_FOLDER));
    if unit.given.iter().any(is_usual) {
        // The one folder that is made on the host where it is missing; it stays empty there.
        let made = fs::create_dir_all(SECRETS_FOLDER).and_then(|()| memory(Path::new(SECRETS_FOLDER), "mode=755"));
        made.map_err(|e| words(format!("create {SECRETS_FOLDER}"), e))?;
    }
    for (index, (given, is_new)) in unit.given.iter().zip(is_new).enumerate() {
        let file = unit.path(&index.to_string());
        let put = write(&file, given).and_then(|()| point(&given.target, is_new || is_usual(given)));
        put.and_then(|()| bind(&file, &given.target)).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => format!(
                "mount a secret or config at {0}: runtime `process` uses the host's file system, where {0} does \
                 not exist: create an empty file there, or choose a path in / or {SECRETS_FOLDER}",
                given.target.display()
            ),
            _ => words(format!("mount a secret or config at {}", given.target.display()), error),
        })?;
    }
    Ok(())
}

fn memory(target: &Path, options: &str) -> io::Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    Ok(mount(Some("remuda"), target, Some("tmpfs"), flags, Some(options))?)
}

/// The host has nothing of that name in `/`.
fn is_beside_the_hosts(target: &Path) -> bool {
    let first = target.components().find(|part| matches!(part, Component::Normal(_)));
    first.is_some_and(|first| fs::symlink_metadata(Path::new("/").join(first)).is_err())
}

/// Makes `/` a folder in memory that holds all the host's has, so that more can be added for this unit alone.
fn own_root(root: &Path) -> io::Result<()> {
    fs::create_dir(root)?;
    memory(root, "mode=755")?;
    // What is bound below must not bring this very root along.
    mount(None::<&str>, root, None::<&str>, MsFlags::MS_UNBINDABLE, None::<&str>)?;
    for entry in fs::read_dir("/")? {
        let entry = entry?;
        let (theirs, ours, kind) = (entry.path(), root.join(entry.file_name()), entry.file_type()?);
        if kind.is_symlink() {
            symlink(fs::read_link(&theirs)?, &ours)?;
            continue;
        }
        if kind.is_dir() { fs::create_dir(&ours) } else { fs::write(&ours, "") }?;
        mount(Some(&theirs), &ours, None::<&str>, MsFlags::MS_BIND | MsFlags::MS_REC, None::<&str>)?;
    }
    // The old root lies over the new one until it is unmounted (pivot_root(2)).
    chdir(root)?;
    pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    Ok(chdir("/")?)
}

fn write(path: &Path, given: &Given) -> io::Result<()> {
    fs::write(path, &given.content.0)?;
    chown(path, Some(given.uid), Some(given.gid))?;
    fs::set_permissions(path, Permissions::from_mode(given.mode))
}

/// A file to be covered is at `target` afterwards, if `may_make` it: in memory, not on the host's disk.
fn point(target: &Path, may_make: bool) -> io::Result<()> {
    if target.exists() || !may_make {
        return Ok(());
    }
    fs::create_dir_all(target.parent().unwrap_or(Path::new("/")))?;
    fs::write(target, "")
}

fn bind(source: &Path, target: &Path) -> io::Result<()> {
    mount(Some(source), target, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
    let read_only =
        MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY | MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    Ok(mount(None::<&str>, target, None::<&str>, read_only, None::<&str>)?)
}
