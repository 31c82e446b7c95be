//! Checks for a netlink tc filter, which is how programs are attached on kernels without tcx.

use std::io;

use aya::programs::TcAttachType;
use libc::NETLINK_ROUTE;
use rtnetlink::sys::{Socket, SocketAddr};

/// The two sides of the `clsact` qdisc (linux/pkt_sched.h).
const CLSACT_INGRESS: u32 = 0xffff_fff2;
const CLSACT_EGRESS: u32 = 0xffff_fff3;

/// Whether the interface has a filter with this priority and handle.
///
/// True if the kernel cannot be asked, because false makes the agent attach the program again.
pub(super) fn exists(ifindex: u32, side: TcAttachType, priority: u16, handle: u32) -> bool {
    let parent = if matches!(side, TcAttachType::Egress) { CLSACT_EGRESS } else { CLSACT_INGRESS };
    let info = u32::from(priority) << 16 | u32::from((libc::ETH_P_ALL as u16).to_be());
    // `struct tcmsg`, starting with the address family.
    let body = [0, ifindex, handle, parent, info].map(u32::to_ne_bytes).concat();
    let (len, flags) = (16 + body.len() as u32, libc::NLM_F_REQUEST as u16);
    let request = [&len.to_ne_bytes()[..], &libc::RTM_GETTFILTER.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 8], &body];
    // A missing interface, qdisc or filter is reported as an error message.
    ask(&request.concat()).map_or(true, |reply| reply.get(4..6) == Some(&libc::RTM_NEWTFILTER.to_ne_bytes()))
}

fn ask(request: &[u8]) -> io::Result<Vec<u8>> {
    let socket = Socket::new(NETLINK_ROUTE)?;
    socket.bind_auto()?;
    socket.connect(&SocketAddr::new(0, 0))?;
    socket.send(request, 0)?;
    Ok(socket.recv_from_full()?.0)
}
