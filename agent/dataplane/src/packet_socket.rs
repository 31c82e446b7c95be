//! Addresses of packet sockets.

use std::io;

use nix::sys::socket::{LinkAddr, SockaddrLike};

/// The broadcast address on an interface, for frames of one EtherType.
pub(crate) fn broadcast(interface: u32, ether_type: u16) -> io::Result<LinkAddr> {
    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: ether_type.to_be(),
        sll_ifindex: interface.cast_signed(),
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 6,
        sll_addr: [0xff; 8],
    };
    // SAFETY: the pointer is to a complete `sockaddr_ll`.
    let address = unsafe { LinkAddr::from_raw((&raw const address).cast(), None) };
    address.ok_or_else(|| io::ErrorKind::InvalidInput.into())
}
