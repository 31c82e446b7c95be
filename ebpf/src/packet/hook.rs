//! Where the packet is, what the kernel says about it, and how its room changes.

use remuda_abi::{addr::Ip6, counter::DropReason};

/// The bytes of a packet: all that [`crate::packet`] needs. Offsets count from the Ethernet header.
///
/// # Safety
/// `data()..data_end()` is one readable and writable allocation until the next call that takes `&mut self`.
#[expect(clippy::len_without_is_empty, reason = "a packet is never empty: it has at least an Ethernet header")]
pub unsafe trait Bytes {
    fn data(&self) -> *mut u8;
    fn data_end(&self) -> *mut u8;
    /// Bytes of the whole packet, those beyond `data_end` included.
    fn len(&self) -> u32;
    /// The interface the packet came in by.
    fn ifindex(&self) -> u32;
}

/// What tc can do with a packet; nothing else is allowed to differ between its implementations.
///
/// The methods for the tunnel over IPv6 and for splitting fragments fail by default, which drops and counts the packet.
pub trait Hook: Bytes {
    /// Will be cut into segments later, so its length says nothing about the MTU.
    fn is_gso(&self) -> bool;
    /// The payload of each of those segments, in bytes; 0 if it is not known.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn segment_bytes(&self) -> u32 {
        0
    }
    /// Carries a VLAN tag beside the data.
    fn is_tagged(&self) -> bool;
    /// Belongs to a VLAN. A priority tag (VLAN id 0) does not count.
    fn has_vlan_id(&self) -> bool;
    /// Arrived with the unicast MAC address of another interface.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn is_for_other_host(&self) -> bool {
        false
    }
    fn mark(&self) -> u32;
    fn set_mark(&mut self, mark: u32);
    /// What an earlier program of this packet's way said of it.
    fn note(&self) -> u32;
    fn set_note(&mut self, note: u32);
    /// A second such word, for the policy stages: where the packet goes or, after a denial, the deciding rule.
    fn target(&self) -> u32;
    fn set_target(&mut self, target: u32);
    /// A faster way to the stage with this index than a verdict. It may return, and the caller then gives that verdict.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn jump<const STAGE: u32>(&mut self) {}
    /// Returns a [`Parsed`](crate::parsed::Parsed) packet, or keeps it to decide and forward it after the pipeline has returned.
    #[doc(hidden)]
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn defer<P: 'static>(&mut self, parsed: P) -> Option<P> {
        Some(parsed)
    }
    /// Makes the first `bytes` readable, or all if there are fewer. What fails here fails again in
    /// the bounds check of [`crate::packet`].
    fn pull(&mut self, bytes: u32);
    /// Makes 14 zeroed bytes of room for an Ethernet header in front of a packet that starts with its IP header.
    fn ethernet_room(&mut self) -> Result<(), DropReason>;
    /// Makes 50 zeroed bytes of room between Ethernet header and IP header.
    fn push_room(&mut self) -> Result<(), DropReason>;
    /// Makes 70 such bytes, for an outer IPv6 header.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn push_room6(&mut self) -> Result<(), DropReason> {
        Err(DropReason::PushFailed)
    }
    /// Makes 20 zeroed bytes of room in front of an outer IPv4 header. The kernel treats the packet as IPv6 from here on.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn widen_outer(&mut self) -> Result<(), DropReason> {
        Err(DropReason::PushFailed)
    }
    /// Replaces an outer IPv6 header with this IPv4 header. The frame is IPv4 from here on.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn narrow_outer(&mut self, _header: &[u32; 5]) -> Result<(), DropReason> {
        Err(DropReason::PopFailed)
    }
    /// Takes the 50 bytes after the Ethernet header away.
    fn pop_room(&mut self) -> Result<(), DropReason>;
    /// ... in front of an IPv6 header: the frame is IPv6 from here on.
    fn pop_room6(&mut self) -> Result<(), DropReason>;
    /// Cuts the packet to its first `bytes`, if it is longer; it is no longer to be cut into segments.
    fn cut(&mut self, bytes: u32) -> Result<(), DropReason>;
    /// Makes the packet so long: what is new at its end is zero.
    fn resize(&mut self, bytes: u32) -> Result<(), DropReason>;
    /// Copies `bytes` (1 to 64) from `off` on; the rest of `to` stays as it is.
    fn copy(&self, off: u16, bytes: u32, to: &mut [u64; 8]) -> Result<(), DropReason>;
    /// Makes so much room between Ethernet header and IP header, for another IP header and ICMP's.
    fn icmp_room(&mut self, bytes: u16) -> Result<(), DropReason>;
    /// Sends a copy of the packet through the egress or ingress hook of its interface.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn send_copy(&mut self, _is_leaving: bool) -> Result<(), DropReason> {
        Err(DropReason::PushFailed)
    }
    /// Removes `bytes` (at most 4,095) that follow an IPv4 header without options.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn remove_payload(&mut self, _bytes: u16) -> Result<(), DropReason> {
        Err(DropReason::PopFailed)
    }
    /// Stores a copy of this fragment, if there is room. `datagram` has its addresses and identification.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn hold_fragment(&mut self, _datagram: &[u32; 9], _now_tick: u32) {}
    /// Sends one stored fragment of that datagram through the ingress hook, after this packet.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn release_fragment(&mut self, _datagram: &[u32; 9], _now_tick: u32) -> Result<(), DropReason> {
        Ok(())
    }
    /// Keeps the kernel and devices from finishing the transport checksum of an IPv4 packet without options.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn cancel_checksum_offload(&mut self) -> Result<(), DropReason> {
        Ok(())
    }
    /// Tells the IPv4 header checksum that a word it covers changes.
    fn fix_l3(&mut self, old_be: u32, new_be: u32) -> Result<(), DropReason>;
    /// Tells the transport checksum at `off` that something it covers changes.
    fn fix_l4(&mut self, off: u16, change: L4Change) -> Result<(), DropReason>;
    fn store32(&mut self, off: u16, value_be: u32) -> Result<(), DropReason>;
    /// ... and tells the sum over the whole packet, where the NIC made one: no header's own checksum evens it out.
    fn store32_summed(&mut self, off: u16, value_be: u32) -> Result<(), DropReason>;
    fn store16(&mut self, off: u16, value_be: u16) -> Result<(), DropReason>;
    /// The kernel's way from one underlay address to another; [`DropReason::NoNextHop`] if it has none.
    fn next_hop(&mut self, src_be: u32, dst_be: u32) -> Result<NextHop, DropReason>;
    /// [`Hook::next_hop`], or the device `via_ifindex` if that is not 0.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn next_hop_via(&mut self, via_ifindex: u32, src_be: u32, dst_be: u32) -> Result<NextHop, DropReason> {
        const AF_INET: u32 = 2;
        match via_ifindex {
            0 => self.next_hop(src_be, dst_be),
            ifindex => Ok(NextHop { ifindex, family: AF_INET, address: [dst_be, 0, 0, 0] }),
        }
    }
    /// The kernel's way between two IPv6 addresses.
    fn next_hop6(&mut self, src_be: Ip6, dst_be: Ip6) -> Result<NextHop, DropReason>;
    /// The TCP socket that has exactly this connection; state 0 = none. A hook that cannot ask finds none.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn tcp_socket(&mut self, _at: &SocketTuple) -> TcpSocket {
        TcpSocket::default()
    }
    /// Whether the packet still belongs to the connected socket that sent it. A packet that the kernel has forwarded has none.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn has_sending_socket(&self) -> bool {
        false
    }
    /// The address that the sending UDP socket has dialled, if it was connected to the relay address instead; otherwise 0.
    /// An IPv6 address is returned as its ID.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn relayed_ip_be(&self) -> u32 {
        0
    }
    /// Is there a UDP socket connected to exactly this client?
    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn is_udp_connected(&mut self, _at: &SocketTuple) -> bool {
        false
    }
}

/// A client and a backend, as the backend's sockets know them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SocketTuple {
    /// As `struct bpf_sock_tuple` wants it: client's address, backend's address, client's port, backend's port; a v4
    /// tuple is the first three words of it.
    pub words: [u32; 9],
    pub is_v6: bool,
    /// Id of the backend's network namespace plus 1; 0 = this host's own.
    pub netns_id: u32,
}

/// What a TCP socket knows of its connection; host order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TcpSocket {
    /// The kernel's `TCP_...` number; 0 = no socket, or one without sequence numbers (half open, TIME-WAIT).
    pub state: u32,
    pub snd_una: u32,
    pub snd_nxt: u32,
    pub rcv_nxt: u32,
}

/// What changes under a transport checksum. Only the kernel knows whether the checksum in the packet is
/// whole or just the pseudo header (CHECKSUM_PARTIAL), so it does the arithmetic.
#[derive(Clone, Copy)]
pub struct L4Change {
    pub old_be: u32,
    pub new_be: u32,
    pub what: Changed,
    /// UDP: a checksum of 0 means none, and none is ever made.
    pub is_udp: bool,
}
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Changed {
    /// An address: part of the pseudo header.
    Address,
    /// A port, in the low 16 bits.
    Port,
}

/// Where a frame leaves: the interface, and whose MAC the kernel shall look up.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NextHop {
    pub ifindex: u32,
    /// AF_INET or AF_INET6: a v4 route may have a v6 gateway.
    pub family: u32,
    pub address: [u32; 4],
}

impl NextHop {
    /// In place of an interface: the packet continues in the stage `send_over_v6`, which finds the real next hop.
    pub(crate) const OVER_IPV6: u32 = u32::MAX;

    /// Whether this stands for that stage.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn is_over_ipv6(&self) -> bool {
        self.ifindex == NextHop::OVER_IPV6
    }
}
