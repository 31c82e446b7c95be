//! What changes in the kernel without us: it tells, so that what follows from it is done at once.

use std::io;

use libc::NETLINK_ROUTE;
use rtnetlink::sys::{Socket, SocketAddr};
use tokio::io::unix::AsyncFd;

use super::sockets::messages;

/// Groups and messages of rtnetlink(7).
const LINK_GROUP: u32 = 1;
const NEIGHBOUR_GROUP: u32 = 4;
const ADDRESS4_GROUP: u32 = 0x10;
const ADDRESS6_GROUP: u32 = 0x100;
const ROUTE4_GROUP: u32 = 0x40;
const ROUTE6_GROUP: u32 = 0x400;
const RTM_DELLINK: u16 = 17;
/// More notifications than fit the socket's buffer.
const DISCARD_MAX: usize = 4096;

/// Hears of changes in the network namespace it was opened in.
pub struct Watch {
    socket: AsyncFd<Socket>,
    /// The only message that counts; None = all.
    kind: Option<u16>,
}

impl Watch {
    /// Of devices that vanish. Opens in the calling thread's namespace.
    pub fn deletions() -> io::Result<Watch> {
        Self::open(LINK_GROUP, Some(RTM_DELLINK))
    }

    /// Of devices, routes and neighbours: everything that says where a packet leaves.
    pub fn ways() -> io::Result<Watch> {
        Self::open(LINK_GROUP | NEIGHBOUR_GROUP | ROUTE4_GROUP, None)
    }

    /// Watches devices, addresses and routes.
    pub fn interfaces() -> io::Result<Watch> {
        Self::open(LINK_GROUP | ADDRESS4_GROUP | ADDRESS6_GROUP | ROUTE4_GROUP | ROUTE6_GROUP, None)
    }

    /// Discards the queued notifications, for a caller that is about to read the whole state.
    pub fn discard(&self) {
        for _ in 0..DISCARD_MAX {
            let received = self.socket.get_ref().recv_from_full();
            if received.is_err_and(|error| error.raw_os_error() != Some(libc::ENOBUFS)) {
                return;
            }
        }
    }

    fn open(groups: u32, kind: Option<u16>) -> io::Result<Watch> {
        let socket = Socket::new(NETLINK_ROUTE)?;
        socket.bind(&SocketAddr::new(0, groups))?;
        socket.set_nonblocking(true)?;
        // SAFETY: the socket is open, is always the same descriptor, and closes only when the AsyncFd drops it.
        let socket = unsafe { AsyncFd::register(socket) }.map_err(io::Error::from)?;
        Ok(Watch { socket, kind })
    }

    /// Returns when something has changed since the last call, or may have.
    pub async fn next(&self) -> io::Result<()> {
        loop {
            let mut ready = self.socket.readable().await?;
            match self.socket.get_ref().recv_from_full() {
                Ok((bytes, _)) if messages(&bytes).any(|(kind, _)| self.kind.is_none_or(|wanted| wanted == kind)) => {
                    return Ok(());
                }
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => ready.clear_ready(),
                // So many at once that some were lost.
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }
}
