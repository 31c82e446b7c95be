//! Hands dropped frames back to the programs. The other half is `ebpf/src/pipeline/replay.rs`.

use std::io;
use std::os::fd::AsRawFd;

use nix::net::if_::if_nametoindex;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, sendto, setsockopt, socket, sockopt};
use remuda_abi::tunnel::REPLAY_MARK;
use remuda_agent_model::devices::HOST_DEVICE;

use crate::packet_socket;

/// An Ethernet frame, and the interface at which it arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Arrival {
    pub ifindex: u32,
    pub frame: Vec<u8>,
}

/// Makes the frames arrive again. The call blocks for a few milliseconds, because closing a packet socket does.
pub fn replay(arrivals: &[Arrival]) -> io::Result<()> {
    let socket = socket(AddressFamily::Packet, SockType::Raw, SockFlag::SOCK_CLOEXEC, None)?;
    setsockopt(&socket, sockopt::Mark, &REPLAY_MARK)?;
    // The kernel takes the destination and the EtherType from the frame.
    let to = packet_socket::broadcast(if_nametoindex(HOST_DEVICE)?, 0)?;
    for Arrival { ifindex, frame } in arrivals {
        // A frame of the host itself is already at its hook, where the index counts as padding.
        sendto(socket.as_raw_fd(), &[frame, &ifindex.to_be_bytes()[..]].concat(), &to, MsgFlags::empty())?;
    }
    Ok(())
}
