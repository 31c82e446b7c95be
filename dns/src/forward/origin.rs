//! The network namespace from which upstreams are queried.

use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::OwnedFd;

use nix::sched::{CloneFlags, setns};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};
use tokio::sync::oneshot;

use crate::view::Namespaces;

pub(crate) enum Origin {
    Host,
    /// Queries are the container's own traffic: its routes and network policy apply, and 127.0.0.1 is its own.
    Container {
        name: String,
        ip: IpAddr,
        namespaces: Option<Namespaces>,
    },
}

impl Origin {
    /// An unbound, non-blocking socket for `upstream`.
    pub(crate) async fn socket(&self, upstream: SocketAddr, kind: SockType) -> io::Result<OwnedFd> {
        let family = if upstream.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
        let open = move || Ok(socket(family, kind, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)?);
        let Origin::Container { name, ip, namespaces } = self else { return open() };
        let path = namespaces.as_ref().and_then(|find| find(name)).ok_or(io::ErrorKind::NotFound)?;
        let (ip, (sender, opened)) = (*ip, oneshot::channel());
        let open_inside = move || -> io::Result<OwnedFd> {
            setns(File::open(path)?, CloneFlags::CLONE_NEWNET)?;
            // The path contains a process ID, which may have been reused. Only the right namespace has this address.
            UdpSocket::bind((ip, 0))?;
            open()
        };
        // The thread ends afterwards, so that no other work runs in the container's namespace.
        std::thread::Builder::new().name("dns-netns".into()).spawn(move || sender.send(open_inside()))?;
        opened.await.map_err(io::Error::other)?
    }
}
