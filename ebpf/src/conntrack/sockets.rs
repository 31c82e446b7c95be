//! Asking a backend's own socket whether a flow is its: what entries have forgotten, sockets know.
//!
//! That a socket exists is no proof: one that is half dead, of an earlier connection with the same client port, exists
//! too, so the packet's numbers must fit what the connection has sent and received.

use crate::packet::{
    TCP_ACK,
    hook::{Hook, SocketTuple, TcpSocket},
    parse::{Flow, Segment},
    width::Width,
};
use remuda_abi::{addr::PROTO_TCP, endpoint::Local};

/// Where a backend's sockets are.
#[derive(Clone, Copy)]
pub struct Place<W: Width> {
    pub ip_be: W::Addr,
    pub port_be: u16,
    /// As [`SocketTuple::netns_id`].
    pub netns_id: u32,
}

impl<W: Width> Place<W> {
    /// The key for looking up the socket here that is connected to this peer.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub(crate) fn connected_to(&self, peer_be: W::Addr, peer_port_be: u16) -> SocketTuple {
        let ([a, b], [c, d]) = (peer_port_be.to_ne_bytes(), self.port_be.to_ne_bytes());
        W::socket_tuple(peer_be, self.ip_be, u32::from_ne_bytes([a, b, c, d]), self.netns_id)
    }
}

/// Does a socket of this backend have the flow, with the client's port as the backend would see it?
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn confirms<W: Width, H: Hook>(
    p: &mut H,
    flow: &Flow<W>,
    place: &Place<W>,
    client_port_be: u16,
    segment: Segment,
) -> bool {
    let at = place.connected_to(flow.ip.src_be, client_port_be);
    match flow.ip.proto {
        PROTO_TCP => fits(&p.tcp_socket(&at), segment),
        // One that is not connected serves anybody, and proves nothing.
        _ => p.is_udp_connected(&at),
    }
}

/// Does the UDP socket that sent this have no other client?
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn is_connected<W: Width, H: Hook>(p: &mut H, sent: &Flow<W>, netns_id: u32) -> bool {
    let socket = Place::<W> { ip_be: sent.ip.src_be, port_be: sent.src_port_be(), netns_id };
    p.is_udp_connected(&socket.connected_to(sent.ip.dst_be, sent.dst_port_be()))
}

/// Is it known where its sockets are? Those of the host itself are here.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn can_be_asked(local: &Local) -> bool {
    local.ifindex == 0 || local.netns_id != 0
}

/// The kernel's numbers of states in which both sides know the connection, as bits; TCP_SYN_RECV (3) is one of Fast Open.
const ALIVE: u32 = bit(1) | bit(3) | bit(4) | bit(5) | bit(8) | bit(9) | bit(11);
#[cfg_attr(target_arch = "bpf", inline(always))]
const fn bit(state: u32) -> u32 {
    1 << state
}

/// Could the connection's client have sent this segment? Its ACK is of something sent within the last 64 KiB, not yet
/// acknowledged, or just being sent; its data is within 4 MiB of what is expected. Wider windows took foreign
/// connections for their own: two of the same ports, begun within a second, have close numbers.
#[expect(clippy::manual_range_contains, reason = "a range is asked with a branch")]
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn fits(socket: &TcpSocket, segment: Segment) -> bool {
    let from_una = segment.ack.wrapping_sub(socket.snd_una) as i32;
    let from_nxt = segment.ack.wrapping_sub(socket.snd_nxt) as i32;
    let from_expected = segment.seq.wrapping_sub(socket.rcv_nxt) as i32;
    let is_alive = socket.state < 32 && bit(socket.state) & ALIVE != 0;
    // VERIFIER: `&` and `|`, not `&&` and `||`: one branch, not five, in a loop.
    let is_ack_ours = (segment.flags & TCP_ACK == 0) | ((from_una >= -ACK_BEHIND) & (from_nxt <= ACK_AHEAD));
    is_alive & is_ack_ours & (from_expected >= -SEQ_AWAY) & (from_expected <= SEQ_AWAY)
}
/// A whole window without scaling.
const ACK_BEHIND: i32 = 1 << 16;
/// One segment as large as the kernel hands to a device: it is counted as sent only after it was (`tcp_write_xmit`), and
/// over a veth the client's answer is here before that.
const ACK_AHEAD: i32 = 1 << 16;
/// Linux' usual largest receive window.
const SEQ_AWAY: i32 = 1 << 22;

#[cfg(test)]
mod tests {
    use super::*;

    const OPEN: TcpSocket = TcpSocket { state: 1, snd_una: 1000, snd_nxt: 5000, rcv_nxt: 9000 };

    fn fit(socket: TcpSocket, seq: u32, ack: u32) -> bool {
        fits(&socket, Segment { flags: TCP_ACK, seq, ack })
    }

    #[test]
    fn a_segment_within_the_windows_is_the_connections() {
        let being_sent = 5000 + (1 << 16);
        for (seq, ack) in [(9000, 5000), (9000, 1000), (8999, 1000), (9000, 1000u32.wrapping_sub(1 << 16))] {
            assert!(fit(OPEN, seq, ack), "{seq} {ack}");
        }
        assert!(fit(OPEN, 9000, 5001) && fit(OPEN, 9000, being_sent), "acknowledged while it is being sent");
        assert!(fit(OPEN, 9000 + (1 << 22), 1000) && fit(OPEN, 9000u32.wrapping_sub(1 << 22), 1000));
        assert!(fits(&OPEN, Segment { flags: 4, seq: 9000, ack: 0 }), "a reset without ACK");
    }

    #[test]
    fn a_foreign_segment_is_not() {
        let never_sent = 5001 + (1 << 16);
        for (seq, ack) in [(9000, never_sent), (9000, 999u32.wrapping_sub(1 << 16)), (9001 + (1 << 22), 1000)] {
            assert!(!fit(OPEN, seq, ack), "{seq} {ack}");
        }
    }

    #[test]
    fn numbers_wrap() {
        let socket = TcpSocket { state: 1, snd_una: u32::MAX - 10, snd_nxt: 20, rcv_nxt: u32::MAX };
        assert!(fit(socket, 3, 5) && fit(socket, u32::MAX, u32::MAX - 10) && !fit(socket, 3, 21 + (1 << 16)));
    }

    #[test]
    fn what_is_not_open_on_both_sides_proves_nothing() {
        for state in [0, 2, 6, 7, 10, 12, 13, 32, u32::MAX] {
            assert!(!fit(TcpSocket { state, ..OPEN }, 9000, 5000), "{state}");
        }
    }
}
