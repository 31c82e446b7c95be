//! The maps of the tunnel over IPv6, and the conversion of a socket buffer between the two outer families.
//!
//! The kernel keeps a packet's family beside its bytes. From Linux 6.3, removing bytes can set it. Before that, only
//! `bpf_skb_change_proto` can, which also changes the GSO type of a merged TCP packet to that family.

use crate::bpf::{
    maps::{LAZY, Maps},
    skb::{DECAP_L3_IPV6, Skb, done},
};
use aya_ebpf::{
    bindings::{BPF_F_ADJ_ROOM_FIXED_GSO, BPF_F_RECOMPUTE_CSUM},
    btf_maps::HashMap,
    helpers::generated::{bpf_skb_change_proto, bpf_skb_store_bytes},
    macros::btf_map,
};
use remuda_abi::{
    addr::Ip6,
    counter::DropReason,
    tunnel6::{IPV6_EXTRA_BYTES, PEERS6_MAX, Peer6, SEND_IPV4},
};
use remuda_ebpf::{
    hook::Hook as _,
    packet::{ETH_BYTES, ETH_IPV4, ETH_IPV6},
    tables::Tunnel6Tables,
};

/// The key of map NODES -> the peer's IPv6 tunnel address and family. Written by the agent.
#[btf_map]
static PEERS6: HashMap<u32, Peer6, PEERS6_MAX, LAZY> = HashMap::new();
/// IPv6 tunnel address of a peer -> its key in map NODES. Written by the agent.
#[btf_map]
static NODES6: HashMap<Ip6, u32, PEERS6_MAX, LAZY> = HashMap::new();

/// BPF_F_ADJ_ROOM_DECAP_L3_IPV4, Linux 6.3.
const DECAP_L3_IPV4: u64 = 1 << 7;
const FIXED_GSO: u64 = BPF_F_ADJ_ROOM_FIXED_GSO as u64;
const EXTRA_BYTES: i32 = IPV6_EXTRA_BYTES as i32;

impl Tunnel6Tables for Maps {
    #[inline(always)]
    fn peer6(&self, node_underlay_ip_be: u32) -> Option<Peer6> {
        // SAFETY: copied at once.
        unsafe { PEERS6.get(node_underlay_ip_be) }.copied()
    }
    /// VERIFIER: some callers have no room on their stack for the whole value.
    #[inline(always)]
    fn send_family(&self, node_underlay_ip_be: u32) -> u32 {
        // SAFETY: read at once.
        unsafe { PEERS6.get(node_underlay_ip_be) }.map_or(SEND_IPV4, |peer| peer.send)
    }
    #[inline(always)]
    fn node6(&self, ip_be: Ip6) -> Option<u32> {
        // SAFETY: copied at once.
        unsafe { NODES6.get(ip_be) }.copied()
    }
}

impl Skb {
    /// See [`remuda_ebpf::hook::Hook::widen_outer`].
    #[inline(always)]
    pub fn widen_to_ipv6(&mut self) -> Result<(), DropReason> {
        self.adjust(2 * EXTRA_BYTES, FIXED_GSO, DropReason::PushFailed)?;
        if self.adjust(-EXTRA_BYTES, FIXED_GSO | DECAP_L3_IPV6, DropReason::PushFailed).is_ok() {
            return Ok(());
        }
        self.adjust(-2 * EXTRA_BYTES, FIXED_GSO, DropReason::PushFailed)?;
        self.change_family(ETH_IPV6).map_err(|_| DropReason::PushFailed)
    }

    /// See [`remuda_ebpf::hook::Hook::narrow_outer`].
    #[inline(always)]
    pub fn narrow_to_ipv4(&mut self, header: &[u32; 5]) -> Result<(), DropReason> {
        if self.adjust(-EXTRA_BYTES, FIXED_GSO | DECAP_L3_IPV4, DropReason::PopFailed).is_err() {
            self.change_family(ETH_IPV4).map_err(|_| DropReason::PopFailed)?;
        }
        // A network card may have summed the whole packet. That sum must follow, or the inner checksum would fail.
        let (bytes, flags) = (size_of_val(header) as u32, u64::from(BPF_F_RECOMPUTE_CSUM));
        // SAFETY: a live context; the header lives across the call and has the size given.
        done(unsafe { bpf_skb_store_bytes(self.0, ETH_BYTES.into(), header.as_ptr().cast(), bytes, flags) })?;
        self.store16(12, ETH_IPV4.to_be())
    }

    /// Also adds or removes 20 bytes behind the Ethernet header.
    #[inline(always)]
    fn change_family(&mut self, ether_type: u16) -> Result<(), DropReason> {
        // SAFETY: a live context; no pointers besides.
        done(unsafe { bpf_skb_change_proto(self.0, ether_type.to_be(), 0) })
    }
}
