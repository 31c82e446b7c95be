//! The map of native routing.

use crate::bpf::maps::{LAZY, Maps};
use aya_ebpf::{btf_maps::HashMap, macros::btf_map};
use remuda_abi::native::{NATIVE_PEERS_MAX, NativePeer};
use remuda_ebpf::tables::{NativeTables, Ways};

/// Tunnel address of a peer -> how to reach it without the tunnel. Written by the agent.
#[btf_map]
static NATIVE_PEERS: HashMap<u32, NativePeer, NATIVE_PEERS_MAX, LAZY> = HashMap::new();

impl NativeTables for Maps {
    #[inline(always)]
    fn native_peer(&self, node_underlay_ip_be: u32) -> Option<NativePeer> {
        // SAFETY: copied at once.
        unsafe { NATIVE_PEERS.get(node_underlay_ip_be) }.copied()
    }
    #[inline(always)]
    fn native_tick(&self) -> u32 {
        self.recent_tick()
    }
}
