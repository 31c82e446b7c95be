//! Letting a host in: what it must be, and the record it gets. Pure but for the certificate.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ipnetwork::{Ipv4Network, Ipv6Network};
use remuda_api::event::EventKind;
use remuda_api::link::{HostFacts, PROTOCOL_VERSION};
use remuda_api::names;
use remuda_api::resource::HostState;

use crate::hosts::{facts, underlay};
use crate::network::{addresses, alloc};
use crate::state::{Live, Node, State};

/// Why a host is not let in; reads as a sentence to the operator at that host.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    #[error("host name `{0}` {1}; choose another with --name")]
    Name(String, names::NameError),
    #[error(
        "a host named `{0}` is already in the fleet: choose another name with --name, or remove that host with \
         `remuda host rm {0}` (containers with a local volume on it then wait for a host that has the data)"
    )]
    NameTaken(String),
    #[error("{0}")]
    CannotEncrypt(String),
    #[error("`{0}` is not an IP address that other hosts can reach: set one with --advertise")]
    Address(String),
    #[error(
        "{0} is already the address of host `{1}`: set another with --advertise, or remove that host with `remuda \
         host rm {1}` (containers with a local volume on it then wait for a host that has the data)"
    )]
    AddressTaken(IpAddr, String),
    #[error("{0} lies in 240.0.0.0/16, which Remuda reserves: set another address with --advertise")]
    AddressReserved(Ipv4Addr),
    #[error("this host's address {ip} lies in the fleet's IPv6 prefix {prefix}: set another address with --advertise")]
    AddressInPrefix { prefix: Ipv6Network, ip: Ipv6Addr },
    #[error(
        "this host has only IPv6, which the agent on host `{0}` does not support: upgrade every agent of the \
         environment first, or set an IPv4 address with --advertise"
    )]
    PeerLacksIpv6(String),
    #[error("hosts of environment {0} reach each other over IPv6, which this agent does not support: upgrade it")]
    LacksIpv6(String),
    #[error(
        "a tunnel over IPv6 would leave containers an MTU below 1280 bytes: raise the MTU of the network between the \
         hosts, or give every host an IPv4 address with --advertise"
    )]
    NoRoomForIpv6,
    #[error(
        "the fleet's pool {pool} overlaps this host's route {route}, so containers could not reach that network: \
         remove the route, or join an environment with other pools (`remuda env create --overlay-pool CIDR --vip-pool \
         CIDR`), because a fleet's pools are fixed"
    )]
    Overlap { pool: Ipv4Network, route: Ipv4Network },
    #[error(
        "this host's address {ip} lies in the fleet's pool {pool}: give the host another address, or join an \
         environment with other pools (`remuda env create --overlay-pool CIDR --vip-pool CIDR`)"
    )]
    AddressInPool { pool: Ipv4Network, ip: Ipv4Addr },
    #[error(
        "this agent uses protocol version {theirs} and the server uses {PROTOCOL_VERSION}, but they can differ by \
         at most one: install matching versions"
    )]
    Protocol { theirs: u32 },
    #[error("the fleet is full: {0}")]
    Full(&'static str),
}

/// Adds a host with its first address block; answers its id. A host of the same name that never reported is
/// replaced: it lost its credentials before it could use them.
pub fn join(state: &mut State, facts: &HostFacts, now_ms: u64) -> Result<u32, JoinError> {
    join_beside(state, facts, |_| false, now_ms)
}

/// The same where other environments have the node ids that are `elsewhere`: a certificate names its host by one.
pub fn join_beside(
    state: &mut State,
    facts: &HostFacts,
    elsewhere: impl Fn(u32) -> bool,
    now_ms: u64,
) -> Result<u32, JoinError> {
    check_addresses(&state.fleet.pools(), facts)?;
    let (is_manager, underlay_ip6) = (state.fleet.is_manager(facts), underlay::second_address(state, facts));
    let facts = &HostFacts { is_manager, underlay_ip6, ..facts::clean(facts, &state.fleet.pools()) };
    let ip = check(state, facts)?;
    let stale = state.node_by_name(&facts.name).map(|node| node.id);
    if let Some(id) = stale {
        state.nodes.remove(&id);
        state.live.remove(&id);
    }
    let used_block = addresses::taken_blocks(state);
    let State { nodes, containers, fleet, .. } = state;
    let fleet = Arc::make_mut(fleet);
    let id =
        alloc::next_id(&mut fleet.cursors.node_id, alloc::NODE_ID_MAX, |id| nodes.contains_key(&id) || elsewhere(id))
            .ok_or(JoinError::Full("every node ID is in use"))?;
    let block = alloc::next_block(&fleet.overlay_pools, &mut fleet.cursors.block, &used_block)
        .ok_or(JoinError::Full("every block of the overlay pools is in use"))?;
    let is_of_host =
        |node: &Node, id| node.host_endpoint_id == id || node.leftovers.iter().any(|left| left.endpoint_id == id);
    let is_used =
        |id| nodes.values().any(|node| is_of_host(node, id)) || containers.values().any(|c| c.endpoint_id == id);
    let host_endpoint_id = alloc::next_id(&mut fleet.cursors.endpoint_id, alloc::ENDPOINT_ID_MAX, is_used)
        .ok_or(JoinError::Full("every endpoint ID is in use"))?;
    let node = Node {
        id,
        name: facts.name.clone(),
        facts: facts.clone(),
        labels: facts.labels.iter().filter_map(|pair| label(pair)).collect(),
        blocks: vec![block],
        host_endpoint_id,
        created_ms: now_ms,
        ..Node::default()
    };
    state.nodes.insert(id, Arc::new(node));
    state.live.insert(id, Live::default());
    state.record(now_ms, EventKind::HostJoined, facts.name.clone(), format!("underlay address {ip}, block {block}"));
    for warning in underlay::warnings(state, id) {
        state.record(now_ms, EventKind::HostProblem, facts.name.clone(), warning);
    }
    Ok(id)
}

/// Runs before the facts are cleaned, which drops such addresses. A /32 address has no route that would overlap.
fn check_addresses(pools: &[Ipv4Network], facts: &HostFacts) -> Result<(), JoinError> {
    let addresses = [&facts.underlay_ip, &facts.private_ip].into_iter().chain(&facts.frontend_ips);
    let mut clashes = addresses.filter_map(|text| {
        let ip = text.parse().ok()?;
        Some(JoinError::AddressInPool { pool: *pools.iter().find(|pool| pool.contains(ip))?, ip })
    });
    clashes.next().map_or(Ok(()), Err)
}

fn check(state: &State, facts: &HostFacts) -> Result<IpAddr, JoinError> {
    if facts.protocol_version.abs_diff(PROTOCOL_VERSION) > 1 {
        return Err(JoinError::Protocol { theirs: facts.protocol_version });
    }
    crate::encryption::may_connect(state, facts, false).map_err(JoinError::CannotEncrypt)?;
    names::check_label(&facts.name).map_err(|why| {
        let shown = facts.name.chars().filter(|c| !c.is_control()).take(names::LABEL_MAX_BYTES).collect();
        JoinError::Name(shown, why)
    })?;
    let has_reported = |node: &Node| state.host_state(node.id) != HostState::Joining;
    if state.node_by_name(&facts.name).is_some_and(|node| has_reported(node)) {
        return Err(JoinError::NameTaken(facts.name.clone()));
    }
    let ip = underlay::check_address(state, facts)?;
    underlay::may_connect(state, facts, false)?;
    let needs_ipv6 = ip.is_ipv6() || state.nodes.values().any(|node| node.is_ipv6_only());
    if needs_ipv6 && !state.has_room_for_ipv6_header(Some(facts.uplink_mtu)) {
        return Err(JoinError::NoRoomForIpv6);
    }
    let pools = state.fleet.pools();
    let routes: Vec<Ipv4Network> = facts.routes.iter().filter_map(|route| route.parse().ok()).collect();
    match alloc::overlaps(&pools, &routes).first() {
        Some((pool, route)) => Err(JoinError::Overlap { pool: *pool, route: *route }),
        None => Ok(ip),
    }
}

fn label(pair: &str) -> Option<(String, String)> {
    let (key, value) = pair.split_once('=')?;
    (!key.is_empty()).then(|| (key.to_owned(), value.to_owned()))
}
