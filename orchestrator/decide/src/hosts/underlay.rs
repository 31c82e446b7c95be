//! The tunnel addresses of hosts: which ones are accepted, and what follows from their address families.

use std::net::{IpAddr, Ipv6Addr};

use remuda_api::link::HostFacts;
use remuda_api::tunnel::family::{self, FEATURE};

use super::facts::is_reachable6;
use super::join::JoinError;
use crate::network::alloc;
use crate::state::{Node, State};

/// A message names this many hosts of a group.
const NAMED_MAX: usize = 3;

/// The fix for hosts without a common address family.
pub const NO_COMMON_FAMILY_FIX: &str = "give one of the two groups addresses in both families, or move it to another \
    environment; a host that has used only IPv6 needs an IPv4 address in --advertise to use both";
/// The fix for a host with only IPv6 in a fleet without an IPv6 prefix.
pub const NO_PREFIX_FIX: &str = "restart the server with `--ipv6-prefix auto`";

/// Validates the tunnel address in `facts`, for a host that joins or changes its address.
pub(super) fn check_address(state: &State, facts: &HostFacts) -> Result<IpAddr, JoinError> {
    let invalid = || JoinError::Address(facts.underlay_ip.clone());
    let ip: IpAddr = facts.underlay_ip.parse().map_err(|_| invalid())?;
    match ip {
        IpAddr::V4(ip) if ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || ip.is_broadcast() => {
            return Err(invalid());
        }
        IpAddr::V4(ip) if family::placeholder_node(ip).is_some() => return Err(JoinError::AddressReserved(ip)),
        IpAddr::V4(_) => {}
        IpAddr::V6(ip) => {
            check_address6(state, ip)?;
            if let Some(outdated) = others(state, facts).find(|node| !supports_ipv6(&node.facts)) {
                return Err(JoinError::PeerLacksIpv6(outdated.name.clone()));
            }
        }
    }
    owner(state, facts, ip).map_or(Ok(ip), |twin| Err(JoinError::AddressTaken(ip, twin.name.clone())))
}

/// The IPv6 address of a dual-stack host. If it is unusable, the result is empty and the host uses only IPv4.
pub(super) fn second_address(state: &State, facts: &HostFacts) -> String {
    let is_usable = |ip: &Ipv6Addr| check_address6(state, *ip).is_ok() && owner(state, facts, (*ip).into()).is_none();
    let is_dual_stack = supports_ipv6(facts) && !family::is_ipv6_only(&facts.underlay_ip);
    let ip = facts.underlay_ip6.parse().ok().filter(|ip| is_dual_stack && is_usable(ip));
    ip.map(|ip| ip.to_string()).unwrap_or_default()
}

fn check_address6(state: &State, ip: Ipv6Addr) -> Result<(), JoinError> {
    if !is_reachable6(&ip) {
        return Err(JoinError::Address(ip.to_string()));
    }
    let prefix = state.fleet.prefix6.filter(|prefix| prefix.contains(ip));
    prefix.map_or(Ok(()), |prefix| Err(JoinError::AddressInPrefix { prefix, ip }))
}

/// The other host that has this tunnel address. Stored addresses are in their canonical form.
fn owner<'a>(state: &'a State, facts: &'a HostFacts, ip: IpAddr) -> Option<&'a Node> {
    let text = ip.to_string();
    others(state, facts).find(|node| node.facts.underlay_ip == text || node.facts.underlay_ip6 == text)
}

fn others<'a>(state: &'a State, facts: &'a HostFacts) -> impl Iterator<Item = &'a Node> {
    state.nodes.values().map(|node| &**node).filter(|node| !node.name.eq_ignore_ascii_case(&facts.name))
}

fn supports_ipv6(facts: &HostFacts) -> bool {
    facts.features.iter().any(|feature| feature == FEATURE)
}

/// Fails if the agent would reject the environment's assignments. If only dual-stack pairs use IPv6, a member whose
/// agent was downgraded stays connected, and those pairs return to IPv4.
pub fn may_connect(state: &State, facts: &HostFacts, is_member: bool) -> Result<(), JoinError> {
    let needs_ipv6 =
        || state.nodes.values().any(|node| node.is_ipv6_only()) || (!is_member && state.uses_ipv6_underlay());
    if !supports_ipv6(facts) && needs_ipv6() {
        return Err(JoinError::LacksIpv6(state.fleet.environment.clone()));
    }
    Ok(())
}

/// The address of a container on the host's network. Endpoints have IPv4 addresses, so a host without one uses remuda0's.
pub fn endpoint_address(node: &Node) -> Option<String> {
    if node.is_ipv6_only() {
        return node.blocks.first().map(|block| alloc::host_address(*block).to_string());
    }
    Some(node.facts.underlay_ip.clone())
}

/// Describes the two groups of [`State::hosts_without_common_family`]. `None` if they are empty.
pub fn no_common_family(state: &State, [only4, only6]: &[Vec<u32>; 2]) -> Option<String> {
    (!only4.is_empty()).then(|| {
        let (only4, only6) = (names(state, only4), names(state, only6));
        format!("there is no tunnel between the hosts with only IPv4 ({only4}) and those with only IPv6 ({only6})")
    })
}

/// Describes the hosts with only IPv6, if the fleet has no IPv6 prefix.
pub fn no_prefix(state: &State) -> Option<String> {
    let only6: Vec<u32> = state.nodes.values().filter(|node| node.is_ipv6_only()).map(|node| node.id).collect();
    (state.fleet.prefix6.is_none() && !only6.is_empty()).then(|| {
        let names = names(state, &only6);
        format!("the fleet has no IPv6 prefix, so the hosts with only IPv6 ({names}) serve no published ports")
    })
}

/// What will not work on a host that has just joined, each with its fix.
pub fn warnings(state: &State, node_id: u32) -> Vec<String> {
    let Some(node) = state.nodes.get(&node_id).filter(|node| !node.is_dual_stack()) else { return Vec::new() };
    let apart = no_common_family(state, &state.hosts_without_common_family());
    let no_prefix = no_prefix(state).filter(|_| node.is_ipv6_only());
    let all = [(apart, NO_COMMON_FAMILY_FIX), (no_prefix, NO_PREFIX_FIX)];
    all.into_iter().filter_map(|(message, fix)| Some(format!("{}: {fix}", message?))).collect()
}

/// `h1, h2, h3 and 7 more`.
fn names(state: &State, node_ids: &[u32]) -> String {
    let named = node_ids.iter().take(NAMED_MAX).filter_map(|id| state.nodes.get(id));
    let named = named.map(|node| node.name.as_str()).collect::<Vec<_>>().join(", ");
    match node_ids.len().saturating_sub(NAMED_MAX) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
