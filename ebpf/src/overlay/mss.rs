//! Lowers the MSS in the handshakes of host-network backends, whose interface does not account for the tunnel.
//!
//! Both ends would otherwise depend on ICMP errors, which many clients filter.

use crate::packet::{
    hook::{Changed, Hook, L4Change},
    parse::Flow,
    width::Width,
    *,
};
use remuda_abi::{addr::PROTO_TCP, counter::DropReason, host::Host, tunnel::TUNNEL_BYTES};

/// The kind and length of the MSS option (RFC 9293, section 3.2).
const MSS_OPTION: u32 = 0x0204;
const OPTION_BYTES: u16 = 4;
const CHECK_AT: u16 = 16;

/// Reads only the first option, where common TCP stacks put the MSS. The packet's IP header is the first one.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn clamp<W: Width, H: Hook>(p: &mut H, host: &Host, flow: &Flow<W>) -> Result<(), DropReason> {
    let tcp_at = ETH_BYTES + W::HEADER_BYTES;
    let is_syn_with_options = |tcp: &Tcp| tcp.flags & TCP_SYN != 0 && u16::from(tcp.data_offset >> 4) * 4 > TCP_BYTES;
    if flow.ip.proto != PROTO_TCP || !flow.is_plain() || !p.at::<Tcp>(tcp_at).is_ok_and(is_syn_with_options) {
        return Ok(());
    }
    p.pull(u32::from(tcp_at + TCP_BYTES + OPTION_BYTES));
    // BOUNDS: pull() may have moved the packet; this view is fresh.
    let Ok(option) = p.at::<Be32>(tcp_at + TCP_BYTES).map(Be32::get) else { return Ok(()) };
    let max_bytes = host.uplink_mtu_bytes.saturating_sub(TUNNEL_BYTES + W::HEADER_BYTES + TCP_BYTES);
    if option >> 16 != MSS_OPTION || max_bytes == 0 || option as u16 <= max_bytes {
        return Ok(());
    }
    let (old_be, new_be) = (u32::from((option as u16).to_be()), u32::from(max_bytes.to_be()));
    p.fix_l4(tcp_at + CHECK_AT, L4Change { old_be, new_be, what: Changed::Port, is_udp: false })?;
    p.store16(tcp_at + TCP_BYTES + 2, max_bytes.to_be())
}
