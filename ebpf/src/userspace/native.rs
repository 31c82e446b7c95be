//! The look-ups of native routing outside the kernel.

use crate::{
    tables::{NativeTables, Tables},
    userspace::{
        live::{Live, Source},
        model::Model,
    },
};
use remuda_abi::{names::map, native::NativePeer};

impl NativeTables for Model {
    fn native_peer(&self, node_underlay_ip_be: u32) -> Option<NativePeer> {
        self.native_peers.get(&node_underlay_ip_be).copied()
    }
    fn native_tick(&self) -> u32 {
        self.tick()
    }
}

impl<S: Source> NativeTables for Live<S> {
    fn native_peer(&self, node_underlay_ip_be: u32) -> Option<NativePeer> {
        self.get(map::NATIVE_PEERS, &node_underlay_ip_be)
    }
    fn native_tick(&self) -> u32 {
        self.tick()
    }
}
