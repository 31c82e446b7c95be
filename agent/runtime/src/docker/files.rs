//! Secrets, configs and the read-only Docker socket of containers: files in memory, bound one by one to where the container finds them.
//!
//! Each unit has a small file system of its own, where the engine sees it: in the engine's mount namespace, which need not
//! be this agent's. It outlives restarts of both, so a container starts again while nobody can tell its secrets, and goes
//! with the unit. A machine that boots has none: they are written before each start, if they are not there.

mod refresh;

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use remuda_agent_model::action::UnitSpec;
use tokio::sync::oneshot;

use super::engine::{Engine, EngineError};
use super::labels::Owner;
use super::shared::{Job, Shared};
use super::state::Placed;
use super::trouble::Trouble;
use crate::api_socket::{self, Process};
use crate::contents::Filled;

/// For what lives as long as the machine runs.
const ROOT: &str = "/run/remuda";

/// How the engine is told to bind a unit's files: read-only, and readable where SELinux asks for a label.
pub(super) fn binds(spec: &UnitSpec, owner: &Owner) -> Vec<String> {
    let folder = folder(owner).join(&spec.name);
    let bind = |(index, file): (usize, &remuda_api::assignment::File)| {
        format!("{}:{}:ro,z", folder.join(index.to_string()).display(), file.target)
    };
    let socket = |target: &str| format!("{}:{target}:ro,z", folder.join(api_socket::FILE).display());
    spec.files.iter().enumerate().map(bind).chain(api_socket::targets(spec).map(socket)).collect()
}

/// Of all units of one host: several may share a machine.
pub(super) fn folder(owner: &Owner) -> PathBuf {
    Path::new(ROOT).join(format!("{}-{}", owner.fleet, owner.node_id))
}

impl Job {
    /// All files of the unit are there afterwards.
    pub(super) async fn place_files(&self) -> Result<(), Trouble> {
        if api_socket::targets(&self.spec).next().is_some() {
            let provided = self.shared.provide_socket(&self.spec, None).await;
            provided.map_err(|error| Trouble::new(format!("open the read-only Docker socket: {error}")))?;
        }
        if self.spec.files.is_empty() {
            return Ok(());
        }
        let (folder, count) = (folder(&self.shared.owner).join(&self.spec.name), self.spec.files.len());
        let root_ids = self.shared.engine.root_ids(&self.spec).await.map_err(Trouble::new)?;
        let contents = self.shared.contents.of(&self.spec);
        self.shared.placed.lock().insert(self.spec.name.clone());
        let place = move || match (has_all(&folder, count), contents) {
            (true, _) => Ok(Ok(())),
            (false, Ok(files)) => put(&folder, &files, root_ids).map(Ok),
            (false, Err(why)) => Ok(Err(why)),
        };
        let placed = where_the_engine_is(&self.shared.engine, place).await;
        let trouble = |error: io::Error| Trouble::new(format!("write secrets and configs to memory: {error}"));
        placed.map_err(trouble)?.map_err(Trouble::new)
    }
}

/// What the problem is about if a container's socket cannot be restored.
fn socket_of(unit: &str) -> String {
    format!("Docker socket of {unit}")
}

impl Shared {
    /// Runs `work` in the unit's file system, which is mounted first if necessary.
    pub(super) async fn in_folder(
        &self,
        unit: &str,
        work: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let folder = folder(&self.owner).join(unit);
        self.placed.lock().insert(unit.to_owned());
        where_the_engine_is(&self.engine, move || mount_folder(&folder).and_then(|()| work(&folder))).await
    }

    async fn provide_socket(&self, spec: &Arc<UnitSpec>, process: Option<Process>) -> io::Result<()> {
        let (folder, runtime) = (folder(&self.owner).join(&spec.name), tokio::runtime::Handle::current());
        let (spec, sockets) = (spec.clone(), self.sockets.clone());
        self.placed.lock().insert(spec.name.clone());
        let provide = move || mount_folder(&folder).and_then(|()| sockets.provide(&spec, &folder, process, &runtime));
        where_the_engine_is(&self.engine, provide).await
    }

    /// Gives a working socket to each running container whose socket an earlier agent served.
    pub(super) async fn attach_sockets(&self) {
        for record in self.table.all() {
            let name = &record.spec.name;
            let has_socket = api_socket::targets(&record.spec).next().is_some();
            let Some(unit) = record.unit.as_ref().filter(|unit| has_socket && unit.is_running()) else { continue };
            let run = (unit.pid, unit.pid_began);
            if self.sockets.is_attached(name, run) {
                continue;
            }
            let namespace = File::open(format!("/proc/{}/ns/mnt", unit.pid));
            // Checked after the open, because the process id may have been reused.
            if !unit.lives() {
                continue;
            }
            let attached = match namespace {
                Ok(mount_namespace) => self.provide_socket(&record.spec, Some(Process { run, mount_namespace })).await,
                Err(error) => Err(error),
            };
            match attached {
                Err(error) if unit.lives() => {
                    self.problems
                        .set(&socket_of(name), format!("cannot mount it again ({error}): restart the container"));
                }
                _ => self.problems.clear(&socket_of(name)),
            }
        }
    }

    /// Removes the files of a unit, if it has any.
    pub(super) async fn remove_files(&self, unit: &str) -> Result<(), EngineError> {
        if !self.placed.lock().contains(unit) {
            return Ok(());
        }
        self.sockets.close(unit);
        self.problems.clear(&socket_of(unit));
        let folder = folder(&self.owner).join(unit);
        let removed = where_the_engine_is(&self.engine, move || remove(&folder)).await;
        removed.map_err(|error| EngineError::Silent(format!("remove secrets and configs from memory: {error}")))?;
        self.placed.lock().remove(unit);
        Ok(())
    }

    /// Finds the files that agents before this one placed.
    pub(super) async fn find_files(&self) {
        let folder = folder(&self.owner);
        match where_the_engine_is(&self.engine, move || names(&folder)).await {
            Ok(names) => self.placed.lock().extend(names),
            Err(error) => tracing::warn!("list container secrets and configs in memory: {error}"),
        }
    }

    /// Removes those of units that are gone, whoever removed them.
    pub(super) async fn sweep_files(&self) {
        let surplus: Vec<String> = self.placed.lock().iter().filter(|unit| !self.table.holds(unit)).cloned().collect();
        for unit in surplus {
            if let Err(error) = self.remove_files(&unit).await {
                tracing::warn!(unit, "{error}");
            }
        }
    }
}

/// Removes the files of all units of `owner`.
pub(super) async fn remove_all(engine: &Engine, owner: &Owner) -> io::Result<()> {
    // The fleet's name was read from a label, and must not lead to another directory.
    if owner.fleet.contains('/') {
        return Ok(());
    }
    let folder = folder(owner);
    where_the_engine_is(engine, move || names(&folder)?.iter().try_for_each(|unit| remove(&folder.join(unit)))).await
}

impl Placed {
    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Engine {
    /// Runs `work` on a new thread in the engine's mount namespace.
    pub async fn in_namespace<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        where_the_engine_is(self, work).await
    }
}

/// Runs `work` on a thread of its own that sees the files the engine sees.
pub(super) async fn where_the_engine_is<T: Send + 'static>(
    engine: &Engine,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (socket, (send, done)) = (engine.active_socket().map_err(io::Error::other)?.to_owned(), oneshot::channel());
    std::thread::Builder::new().name("remuda-files".into()).spawn(move || {
        let entered = namespace(&socket).and_then(|namespace| {
            // Threads share root and folder, which are others over there.
            unshare(CloneFlags::CLONE_FS)?;
            Ok(setns(namespace, CloneFlags::CLONE_NEWNS)?)
        });
        // Who asked may have given up.
        let _ = send.send(entered.and_then(|()| work()));
    })?;
    done.await.unwrap_or_else(|_| Err(io::Error::other("the thread in Docker's mount namespace panicked")))
}

/// The mount namespace of whoever listens at `socket`.
fn namespace(socket: &Path) -> io::Result<File> {
    let pid = getsockopt(&UnixStream::connect(socket)?, PeerCredentials)?.pid();
    if pid == 0 {
        return Err(io::Error::other("the Docker process is not visible: run the agent's container with --pid host"));
    }
    File::open(format!("/proc/{pid}/ns/mnt"))
}

fn has_all(folder: &Path, count: usize) -> bool {
    is_mounted(folder) && (0..count).all(|index| folder.join(index.to_string()).exists())
}

fn is_mounted(folder: &Path) -> bool {
    let device = |path: &Path| path.metadata().map(|found| found.dev()).ok();
    folder.parent().is_some_and(|parent| device(folder).is_some() && device(folder) != device(parent))
}

fn mount_folder(folder: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    if !is_mounted(folder) {
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        let memory = |options: &str| mount(Some("remuda"), folder, Some("tmpfs"), flags, Some(options));
        // Kernels before 6.4 know no memory that is never swapped.
        memory("mode=700,noswap").or_else(|_| memory("mode=700"))?;
    }
    Ok(())
}

/// Writes `files`. Their owners count from `root_ids`, the user and group on the host that are root in the container.
pub(super) fn put(folder: &Path, files: &[Filled], root_ids: (u32, u32)) -> io::Result<()> {
    mount_folder(folder)?;
    for (index, (file, content)) in files.iter().enumerate() {
        let (path, beside) = (folder.join(index.to_string()), folder.join("new"));
        let mut written = File::options().write(true).create(true).truncate(true).mode(0o600).open(&beside)?;
        written.write_all(content)?;
        let owner = root_ids.0.checked_add(file.uid).zip(root_ids.1.checked_add(file.gid));
        let (uid, gid) =
            owner.ok_or_else(|| io::Error::other(format!("the owner of {} is out of range", file.target)))?;
        std::os::unix::fs::chown(&beside, Some(uid), Some(gid))?;
        fs::set_permissions(&beside, Permissions::from_mode(file.mode))?;
        fs::rename(beside, path)?;
    }
    Ok(())
}

/// Containers that still have one of them open keep it until they end.
pub(super) fn remove(folder: &Path) -> io::Result<()> {
    if is_mounted(folder) {
        umount2(folder, MntFlags::MNT_DETACH)?;
    }
    super::gate::remove_empty_sources(folder);
    match fs::remove_dir(folder) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    // The last one turns off the light; others may be there still.
    for above in folder.ancestors().skip(1).take(2) {
        let _ = fs::remove_dir(above);
    }
    Ok(())
}

pub(super) fn names(folder: &Path) -> io::Result<Vec<String>> {
    match fs::read_dir(folder) {
        Ok(entries) => entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect(),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{owner, spec};
    use super::*;

    #[test]
    fn each_file_is_bound_by_itself_and_cannot_be_written() {
        let file = |target: &str| remuda_api::assignment::File { target: target.into(), ..Default::default() };
        let spec = UnitSpec { files: vec![file("/run/secrets/db"), file("/etc/app.conf")], ..spec() };
        let expected =
            ["/run/remuda/f1-7/shop-web-1/0:/run/secrets/db:ro,z", "/run/remuda/f1-7/shop-web-1/1:/etc/app.conf:ro,z"];
        assert_eq!(binds(&spec, &owner()), expected);
    }
}
