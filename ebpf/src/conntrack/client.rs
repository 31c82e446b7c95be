//! What is known of an outside client's packet when its flow is looked for.

use crate::packet::{
    TCP_SYN,
    parse::{Flow, Segment},
    width::Width,
};
use remuda_abi::{
    addr::PROTO_TCP,
    flow::CONNTRACK_DSR,
    frontend::{FRONTEND_DSR, Frontend},
};

/// Where a flow's packets come in: its replies go there.
#[derive(Clone, Copy)]
pub struct Ingress {
    pub node_id: u16,
    pub underlay_ip_be: u32,
}

/// Can the backends' sockets say whose the packet is?
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Sockets {
    /// If entries do not tell.
    Unasked,
    /// They were; what they said is in the packet's note.
    Asked,
    /// Not about parts and the like: what is known decides.
    Unasking,
}

/// A client's packet, read.
#[derive(Clone, Copy)]
pub struct Client {
    pub ingress: Ingress,
    pub segment: Segment,
    /// There are previous owners to ask, so the flow must be known for sure to stay.
    pub has_others: bool,
    pub sockets: Sockets,
    /// The cell of the frontend it dialled.
    pub traffic: u32,
    /// What that asks of the flow: [`CONNTRACK_DSR`].
    pub flags: u8,
}
impl Client {
    /// Does it begin a connection?
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn opens<W: Width>(&self, flow: &Flow<W>) -> bool {
        flow.ip.proto == PROTO_TCP && self.segment.flags & TCP_SYN != 0
    }
}

/// What a frontend asks of its flows.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn flags_of(f: &Frontend) -> u8 {
    if f.flags & FRONTEND_DSR != 0 { CONNTRACK_DSR } else { 0 }
}
