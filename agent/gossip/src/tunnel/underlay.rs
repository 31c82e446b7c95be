//! Measures the path MTU of the underlay, because a probe through the tunnel cannot exceed the containers' MTU.
//!
//! A probe is a datagram to the gossip port that must not be fragmented. The reply is its header, so it amplifies nothing.
//!
//! ```text
//! "RMTU" | kind | nonce (8) | size of the IP packet (2) | zeros
//! ```

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use remuda_api::tunnel::PathState;
use tokio::net::UdpSocket;

use super::path::Path;
use super::sockets::set_option;

const PROBE: &[u8; 5] = b"RMTU?";
const REPLY: &[u8; 5] = b"RMTU!";
const HEADER_BYTES: usize = 15;
/// A peer that does not reply for this long has no result.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Heavy loss can keep a search from ending.
const MEASURE_MAX: Duration = Duration::from_secs(6);

/// The reply to a datagram on the gossip port, if it is a probe.
pub(crate) fn reply(datagram: &[u8]) -> Option<Vec<u8>> {
    Some([REPLY, datagram.get(..HEADER_BYTES)?.strip_prefix(PROBE)?].concat())
}

/// The largest IP packet of at most `limit_bytes` that reaches the gossip socket `peer`. `None` if it does not reply.
pub async fn measure(source: IpAddr, peer: SocketAddr, limit_bytes: u16) -> io::Result<Option<u16>> {
    let (level, discovery, any, headers_bytes) = match peer {
        SocketAddr::V4(_) => (libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, IpAddr::from(Ipv4Addr::UNSPECIFIED), 28),
        SocketAddr::V6(_) => (libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER, Ipv6Addr::UNSPECIFIED.into(), 48),
    };
    let socket = UdpSocket::bind((if source.is_ipv4() == peer.is_ipv4() { source } else { any }, 0)).await?;
    // The value is the same for both families.
    set_option(&socket, level, discovery, &libc::IP_PMTUDISC_PROBE)?;
    let (mut path, nonce) = (Path::new(limit_bytes, TIMEOUT), rand::random::<[u8; 8]>());
    let search = async {
        while path.state() == PathState::Pending {
            let round = path.next_round();
            for size_bytes in round.sizes_bytes {
                let mut probe = [&PROBE[..], &nonce, &size_bytes.to_be_bytes()].concat();
                probe.resize(usize::from(size_bytes).saturating_sub(headers_bytes).max(HEADER_BYTES), 0);
                // A probe that the interface rejects is a result too.
                let _ = socket.send_to(&probe, peer).await;
            }
            let _ = tokio::time::timeout(round.wait, receive(&socket, &nonce, &mut path)).await;
        }
    };
    let _ = tokio::time::timeout(MEASURE_MAX, search).await;
    Ok(path.mtu_bytes())
}

async fn receive(socket: &UdpSocket, nonce: &[u8], path: &mut Path) {
    let mut buffer = [0; HEADER_BYTES];
    while path.state() == PathState::Pending
        && let Ok(len) = socket.recv(&mut buffer).await
    {
        if let Some(&[high, low]) = buffer[..len].strip_prefix(REPLY).and_then(|rest| rest.strip_prefix(nonce)) {
            path.on_reply(u16::from_be_bytes([high, low]));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Measures a path on loopback that loses packets above `mtu_bytes`.
    async fn measured(mtu_bytes: usize) -> Option<u16> {
        let peer = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = peer.local_addr().unwrap();
        let serve = async {
            let mut buffer = [0; 2048];
            loop {
                let (len, from) = peer.recv_from(&mut buffer).await.unwrap();
                if len + 28 <= mtu_bytes {
                    peer.send_to(&reply(&buffer[..len]).unwrap(), from).await.unwrap();
                }
            }
        };
        tokio::select! {
            () = serve => unreachable!(),
            found = measure(address.ip(), address, 1500) => found.unwrap(),
        }
    }

    #[tokio::test]
    async fn the_largest_size_that_passes_is_found() {
        assert_eq!(tokio::join!(measured(1500), measured(1412), measured(0)), (Some(1500), Some(1412), None));
    }

    #[test]
    fn a_reply_gets_no_reply() {
        let first = reply(&[&PROBE[..], &[7; 40]].concat()).unwrap();
        assert_eq!((first.len(), reply(&first), reply(PROBE)), (HEADER_BYTES, None, None));
    }
}
