//! The read-only Docker sockets of this host's containers.
//!
//! Each container has a socket of its own, so the socket identifies the client and the container needs no key. A bind
//! mount refers to the socket's inode, and that inode cannot be bound again after its listener has closed. A new agent
//! therefore creates a new socket and mounts it in the running container ([`attach`]).

mod attach;
mod serve;

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use remuda_agent_model::action::UnitSpec;
use remuda_api::link::docker_api::MOUNT_KIND;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use self::attach::Inode;
pub use self::serve::Relay;
use self::serve::Upstream;

/// The socket's name in the container's directory on the host.
pub(crate) const FILE: &str = "docker.sock";

/// The paths at which a container expects the socket.
pub(crate) fn targets(spec: &UnitSpec) -> impl Iterator<Item = &str> {
    spec.engine.mounts.iter().filter(|mount| mount.kind == MOUNT_KIND).map(|mount| mount.target.as_str())
}

/// The first process of a running container.
pub(crate) struct Process {
    /// Its id and start time, which tell one run from the next.
    pub(crate) run: (u32, u64),
    pub(crate) mount_namespace: File,
}

/// The open sockets, by container name.
#[derive(Default)]
pub(crate) struct Sockets {
    open: Mutex<BTreeMap<String, Socket>>,
    upstream: Arc<Upstream>,
}

struct Socket {
    inode: Inode,
    /// The run of the container that is known to have this socket mounted.
    attached_run: Option<(u32, u64)>,
    task: AbortHandle,
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Sockets {
    pub(crate) fn relay_through(&self, relay: Relay) {
        self.upstream.set(relay);
    }

    pub(crate) fn is_attached(&self, name: &str, run: (u32, u64)) -> bool {
        self.lock().get(name).is_some_and(|socket| socket.attached_run == Some(run))
    }

    pub(crate) fn close(&self, name: &str) {
        self.lock().remove(name);
    }

    /// Serves a socket for `spec` in `folder`, and mounts it in `process` unless it is there already.
    ///
    /// It changes the working directory and the mount namespace, so it needs a thread of its own without `CLONE_FS`.
    pub(crate) fn provide(
        &self,
        spec: &UnitSpec,
        folder: &Path,
        process: Option<Process>,
        runtime: &Handle,
    ) -> io::Result<()> {
        // The full path can be longer than the 107 bytes of a socket address.
        std::env::set_current_dir(folder)?;
        let mut open = self.lock();
        let inode =
            match open.get(&spec.name).map(|socket| socket.inode).filter(|inode| Inode::at(FILE) == Some(*inode)) {
                Some(inode) => inode,
                None => {
                    let socket = self.listen(&spec.name, runtime)?;
                    let inode = socket.inode;
                    open.insert(spec.name.clone(), socket);
                    inode
                }
            };
        drop(open);
        let Some(process) = process else { return Ok(()) };
        attach::mount_in(&process.mount_namespace, FILE, inode, &targets(spec).collect::<Vec<_>>())?;
        if let Some(socket) = self.lock().get_mut(&spec.name).filter(|socket| socket.inode == inode) {
            socket.attached_run = Some(process.run);
        }
        Ok(())
    }

    /// Replaces the socket in the working directory atomically: Docker would create a directory at a missing path.
    fn listen(&self, name: &str, runtime: &Handle) -> io::Result<Socket> {
        let new = "new.sock";
        let _ = fs::remove_file(new);
        let listener = UnixListener::bind(new)?;
        listener.set_nonblocking(true)?;
        // Any user in the container may connect. On the host, the directory admits only root.
        fs::set_permissions(new, Permissions::from_mode(0o666))?;
        fs::rename(new, FILE)?;
        let inode = Inode::at(FILE).ok_or(io::ErrorKind::NotFound)?;
        let _context = runtime.enter();
        let listener = tokio::net::UnixListener::from_std(listener)?;
        let task = runtime.spawn(serve::accept(listener, name.to_owned(), self.upstream.clone()));
        Ok(Socket { inode, attached_run: None, task: task.abort_handle() })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Socket>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
