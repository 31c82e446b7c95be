//! Lists the listening ports of a network namespace, and the connections that others opened to them (sock_diag(7)).

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use rtnetlink::sys::Socket;

use super::namespace::inside;
use super::sockets::{TCP_LISTEN, address, dump, in_use, open};

/// ESTABLISHED, SYN_RECV, FIN_WAIT1, FIN_WAIT2, CLOSE_WAIT, LAST_ACK and CLOSING.
const TCP_OPEN: u32 = 1 << 1 | 1 << 3 | 1 << 4 | 1 << 5 | 1 << 8 | 1 << 9 | 1 << 11;
const TCP_FIN_WAIT2: u8 = 5;
/// The size of `struct inet_diag_msg`.
const MESSAGE_BYTES: usize = 72;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inbound {
    /// The TCP ports that listen on an address other than loopback.
    pub ports: BTreeSet<u16>,
    /// The socket cookies of the connections to those ports, apart from those of the namespace with itself.
    pub connections: BTreeSet<u64>,
}

/// Only [`Inbound::ports`], which is much cheaper.
pub fn listening_ports(netns: &Path) -> io::Result<BTreeSet<u16>> {
    inside(netns, || {
        let (socket, mut ports) = (open()?, BTreeSet::new());
        [libc::AF_INET, libc::AF_INET6]
            .into_iter()
            .try_for_each(|family| add_ports(&socket, family, &mut ports).map(drop))?;
        Ok(ports)
    })
}

/// Returns the number of listeners, including those on loopback.
fn add_ports(socket: &Socket, family: i32, ports: &mut BTreeSet<u16>) -> io::Result<usize> {
    let mut listeners = 0;
    dump(socket, [family as u8, libc::IPPROTO_TCP as u8, 0, 0], TCP_LISTEN, |message| {
        listeners += 1;
        let message = message.first_chunk::<MESSAGE_BYTES>();
        let reachable = message.filter(|message| !address(family, &message[8..24]).is_loopback());
        ports.extend(reachable.map(local_port));
    })?;
    Ok(listeners)
}

pub fn inbound(netns: &Path) -> io::Result<Inbound> {
    inside(netns, || {
        let (socket, mut found) = (open()?, Inbound::default());
        let mut busy = Vec::new();
        for family in [libc::AF_INET, libc::AF_INET6] {
            let head = [family as u8, libc::IPPROTO_TCP as u8, 0, 0];
            let listeners = add_ports(&socket, family, &mut found.ports)?;
            // Listing connections walks the whole machine's table, so it is skipped if there are only listeners.
            if in_use(family, libc::IPPROTO_TCP) != Some(listeners) {
                busy.push((family, head));
            }
        }
        for (family, head) in busy {
            dump(&socket, head, TCP_OPEN, |message| {
                let Some(message) = message.first_chunk::<MESSAGE_BYTES>() else { return };
                let (local, peer) = (address(family, &message[8..24]), address(family, &message[24..40]));
                // Without an inode, the application has closed the socket. With one, the client can still send.
                let is_closed = message[1] == TCP_FIN_WAIT2 && message[68..] == [0; 4];
                if found.ports.contains(&local_port(message)) && local != peer && !peer.is_loopback() && !is_closed {
                    found.connections.extend(message[44..].first_chunk().copied().map(u64::from_ne_bytes));
                }
            })?;
        }
        Ok(found)
    })
}

fn local_port(message: &[u8; MESSAGE_BYTES]) -> u16 {
    u16::from_be_bytes([message[4], message[5]])
}
