//! Finds peers behind NAT in the samples of dropped packets: their tunnel packets arrive from an unknown address.

use std::net::Ipv4Addr;

use remuda_abi::counter::DropReason;
use remuda_abi::event::EventKind;
use remuda_abi::tunnel::TUNNEL_BYTES;
use remuda_agent_gossip::Peers;
use tokio::sync::broadcast::error::RecvError;

use super::drops::Lately;

const ETHERNET_BYTES: usize = 14;
/// Offset of the source address in an IPv4 header.
const SOURCE_AT: usize = 12;
const IPV4_TYPE: [u8; 2] = [0x08, 0x00];

/// Passes the addresses of rejected tunnel packets to the prober, until the agent ends.
pub(crate) async fn watch(lately: Lately, peers: Peers) {
    let mut events = lately.follow();
    loop {
        match events.recv().await {
            Ok(event) if event.kind == EventKind::Drop as u32 && event.reason == DropReason::TunnelStranger as u32 => {
                let head = event.head.get(..event.head_bytes as usize).unwrap_or_default();
                if let Some((inner, outer)) = source(head, TUNNEL_BYTES.into()).zip(source(head, 0)) {
                    peers.note_stranger(inner, outer);
                }
            }
            Ok(_) | Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return,
        }
    }
}

/// The IPv4 source address of the Ethernet frame that starts at `offset`.
fn source(packet: &[u8], offset: usize) -> Option<Ipv4Addr> {
    let (ethernet, ip) = packet.get(offset..)?.split_first_chunk::<ETHERNET_BYTES>()?;
    let address = ip.get(SOURCE_AT..)?.first_chunk::<4>()?;
    ethernet.ends_with(&IPV4_TYPE).then(|| Ipv4Addr::from(*address))
}
