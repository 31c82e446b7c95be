//! Turns off the offloads of virtio cards that lose packets if a kernel cannot clear the tunnel GSO type.
//!
//! On such a kernel, a merged reply for an outside client keeps that type. Drivers that check the packet's protocol
//! segment it in software, but virtio passes the type on, and the hypervisor drops the packet. Such a kernel also drops
//! a merged burst of UDP datagrams, which a newer guest of the same hypervisor could send through the tunnel.

use super::state::HostState;
use crate::bpf::programs::kernel_clears_tunnel_gso;
use crate::error::{Attempt, KernelError};
use crate::ethtool::{self, Features};
use crate::netlink::Device;
use crate::settings::Record;

const TUNNEL_SEGMENTATION: [&str; 2] = ["tx-udp_tnl-segmentation", "tx-udp_tnl-csum-segmentation"];
const UDP_SEGMENTATION: &str = "tx-udp-segmentation";
/// The guest's and the hypervisor's end of a virtio card.
const DRIVERS: [&str; 2] = ["virtio_net", "tun"];
/// Allows for a VLAN on a bridge on a VLAN on a bond.
const DEPTH_MAX: usize = 4;

/// The names of the devices that finally send what leaves through `uplinks`.
pub(super) fn cards(uplinks: &[Device], devices: &[Device]) -> Vec<String> {
    let is_below = |lower: &Device, upper: &Device| {
        let has_parent = matches!(upper.kind.as_str(), "vlan" | "macvlan") && upper.peer_netns_id == 0;
        lower.controller == upper.index || (has_parent && upper.peer_index == lower.index)
    };
    let mut found: Vec<&Device> = uplinks.iter().collect();
    for _ in 0..DEPTH_MAX {
        let is_reached =
            |lower: &&Device| found.iter().any(|upper| upper.index == lower.index || is_below(lower, upper));
        found = devices.iter().filter(is_reached).collect();
    }
    found.into_iter().filter(|card| matches!(card.kind.as_str(), "" | "tun")).map(|card| card.name.clone()).collect()
}

/// The features of `card` that must be turned off. A card that has just disappeared has none.
fn harmful(card: &str) -> Option<(Features<'_>, Vec<&'static str>)> {
    if !DRIVERS.contains(&ethtool::driver(card).ok()?.as_str()) {
        return None;
    }
    let features = Features::of(card).ok()?;
    let mut names: Vec<&str> = TUNNEL_SEGMENTATION.into_iter().filter(|name| features.is_on(name)).collect();
    if !names.is_empty() && kernel_clears_tunnel_gso() {
        names = [UDP_SEGMENTATION].into_iter().filter(|name| features.is_on(name)).collect();
    }
    (!names.is_empty()).then_some((features, names))
}

/// Whether replies from the tunnel reach the driver of one of these uplinks with the tunnel GSO type.
pub fn passes_tunnel_gso(uplinks: &[String]) -> bool {
    let offers = |features: Features| TUNNEL_SEGMENTATION.iter().any(|name| features.is_on(name));
    !kernel_clears_tunnel_gso() && uplinks.iter().any(|name| Features::of(name).is_ok_and(offers))
}

pub(super) fn apply(kernel: &mut HostState, cards: &[String]) -> Result<(), KernelError> {
    for card in cards {
        let Some((features, names)) = harmful(card) else { continue };
        kernel.record.disabled_offloads.extend(names.iter().map(|name| (card.clone(), (*name).to_owned())));
        kernel.record.save()?;
        for name in names {
            match features.set(name, false) {
                Err(error) if error.raw_os_error() == Some(libc::ENODEV) => break,
                result => result.attempt(|| format!("turn off {name} on {card}"))?,
            }
            tracing::info!("turned off {name} on {card}, because it can lose packets of the tunnel");
        }
    }
    Ok(())
}

pub(super) fn defect(cards: &[String]) -> Option<String> {
    cards
        .iter()
        .find(|card| harmful(card).is_some())
        .map(|card| format!("{card} has an offload on that can lose packets of the tunnel"))
}

/// Turns on what [`apply`] turned off. The card may be gone.
pub(super) fn restore(record: &mut Record) {
    for (card, name) in std::mem::take(&mut record.disabled_offloads) {
        if let Err(error) = Features::of(&card).and_then(|features| features.set(&name, true)) {
            tracing::warn!(%error, "cannot turn {name} on again on {card}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cards_of_an_uplink_are_the_physical_and_tap_devices_below_it() {
        let device = |index: u32, kind: &str, controller, peer_index| Device {
            index,
            name: format!("d{index}"),
            kind: kind.into(),
            controller,
            peer_index,
            ..Device::default()
        };
        let devices = [
            device(1, "vlan", 0, 2),
            device(2, "bridge", 0, 0),
            device(3, "bond", 2, 0),
            device(4, "", 3, 0),
            device(5, "tun", 2, 0),
            device(6, "veth", 2, 7),
            device(7, "", 0, 0),
        ];
        assert_eq!(cards(&devices[..1], &devices), ["d4", "d5"]);
        assert_eq!(cards(&devices[6..], &devices), ["d7"]);
    }
}
