//! The look-ups of the tunnel over IPv6 outside the kernel.

use crate::{
    tables::Tunnel6Tables,
    userspace::{
        live::{Live, Source},
        model::Model,
    },
};
use remuda_abi::{addr::Ip6, names::map, tunnel6::Peer6};

impl Tunnel6Tables for Model {
    fn peer6(&self, node_underlay_ip_be: u32) -> Option<Peer6> {
        self.peers6.get(&node_underlay_ip_be).copied()
    }
    fn node6(&self, ip_be: Ip6) -> Option<u32> {
        self.nodes6.get(&ip_be).copied()
    }
}

impl<S: Source> Tunnel6Tables for Live<S> {
    fn peer6(&self, node_underlay_ip_be: u32) -> Option<Peer6> {
        self.get(map::PEERS6, &node_underlay_ip_be)
    }
    fn node6(&self, ip_be: Ip6) -> Option<u32> {
        self.get(map::NODES6, &ip_be)
    }
}
