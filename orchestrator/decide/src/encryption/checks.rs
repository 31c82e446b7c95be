//! What prevents encryption, and what an encrypted or unencrypted environment rejects or warns about.

use remuda_api::encryption::{ENABLE_COMMAND, Encryption, FEATURE, PORTS, Phase, inner_mtu};
use remuda_api::link::HostFacts;
use remuda_api::spec::{PortSpec, Protocol, StackSpec};
use remuda_api::tunnel::OVERHEAD_BYTES;
use remuda_api::tunnel::family::Family;

use super::{clear_text, phase};
use crate::state::State;
use crate::text::shown;

/// The smallest MTU of a container, from RFC 791 and RFC 8200.
const MTU_MIN_BYTES: u32 = 576;
const MTU_MIN_IPV6_BYTES: u32 = 1280;

/// Why encryption cannot be switched on, one sentence each.
pub fn obstacles(state: &State) -> Vec<String> {
    let extra = state.underlay_extra_bytes();
    let hosts = state
        .nodes
        .values()
        .filter_map(|node| Some(format!("host {} {}", node.name, unfit(state, &node.facts, extra)?)));
    let ports = state.services.values().flat_map(|service| {
        service.spec.ports.iter().filter_map(wireguard_port).map(move |port| {
            format!("service {} publishes {port}/udp, which WireGuard needs: publish another port", service.path())
        })
    });
    hosts.chain(ports).collect()
}

/// `extra` is [`State::underlay_extra_bytes`].
fn unfit(state: &State, facts: &HostFacts, extra: u32) -> Option<String> {
    if !facts.features.iter().any(|feature| feature == FEATURE) {
        return Some("runs an agent that cannot encrypt: upgrade it, or remove the host".to_owned());
    }
    let least = if state.fleet.prefix6.is_some() { MTU_MIN_IPV6_BYTES } else { MTU_MIN_BYTES };
    let extra = facts.only_family().map_or(0, Family::extra_bytes).max(extra);
    let (mtu, left) =
        (facts.uplink_mtu, inner_mtu(facts.uplink_mtu.saturating_sub(extra)).saturating_sub(OVERHEAD_BYTES));
    (mtu != 0 && left < least).then(|| {
        format!("has an MTU of {mtu}, which leaves containers {left} bytes after encryption; they need {least}")
    })
}

/// Errors if a host with these facts must not join the environment or receive its assignment, because it would send
/// clear text. A member stays connected until the others encrypt, and holds the switch up instead.
pub fn may_connect(state: &State, facts: &HostFacts, is_member: bool) -> Result<(), String> {
    let is_sending = state.fleet.encryption.plan.send_epoch != 0;
    let is_wanted = state.fleet.settings.encryption != Encryption::Off;
    match unfit(state, facts, state.underlay_extra_bytes()).filter(|_| is_sending || (is_wanted && !is_member)) {
        Some(why) => Err(format!("environment {} is encrypted, and this host {why}", state.fleet.environment)),
        None => Ok(()),
    }
}

/// Why `port` cannot be published, if WireGuard uses it.
pub fn reserved_port(state: &State, port: &PortSpec) -> Option<String> {
    let number = wireguard_port(port).filter(|_| phase(state) != Phase::Off)?;
    Some(format!("{number}/udp is reserved for WireGuard: publish another port"))
}

fn wireguard_port(port: &PortSpec) -> Option<u16> {
    port.published.filter(|number| port.protocol == Protocol::Udp && PORTS.contains(number))
}

/// One line for each network that asks for encryption and does not get it, and for each service that bypasses it.
pub fn warnings(state: &State, spec: &StackSpec) -> Vec<String> {
    [unencrypted_networks(state, spec), clear_text::warnings(state, spec)].concat()
}

fn unencrypted_networks(state: &State, spec: &StackSpec) -> Vec<String> {
    let fix = match phase(state) {
        Phase::On | Phase::Rotating => return Vec::new(),
        Phase::Off | Phase::Disabling => format!("enable encryption with `{ENABLE_COMMAND}`"),
        Phase::Preparing | Phase::Switching => "the switch is not complete: see `remuda encryption status`".to_owned(),
    };
    let asking = spec.networks.iter().filter(|(_, network)| network.encrypted);
    let line = |name| format!("network {name} asks for `encrypted`, but traffic between hosts is NOT ENCRYPTED; {fix}");
    asking.map(|(name, _)| line(shown(name))).collect()
}
