//! What should be on this host: an [`Assignment`] as objects of the kernel and the runtimes.
//!
//! Everything is checked before anything is used. A bad assignment is refused as a whole, with every problem found,
//! and the caller keeps the last good one.

pub(crate) mod addresses;
mod backends;
mod check;
mod checks;
#[doc(hidden)]
pub mod fixtures;
mod frontends;
mod hosts;
mod index;
mod near;
mod next;
mod port_backends;
mod ports;
mod rescues;
mod units;
mod weights;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};

use ipnetwork::Ipv4Network;
use remuda_api::assignment::Assignment;
use remuda_api::health::HealthCommand;
use remuda_api::spec::RestartLimits;

use crate::action::{Backend, Frontend, FrontendKey, HostConfig, Node, Plug, Route, UnitSpec};
use crate::observed::{Unit, UnitState, Verdict};
use crate::shelf::Shelf;
use check::{Checker, Name};
use hosts::{CheckedNode, by_family, hosts6, nodes, peers, routes};
use index::{Taken, serves, taken};
use rescues::{Rescues, rescues};

pub use checks::Check;
pub use hosts::{local_address, private_network, tunnel_address};
pub use next::desired_after;
pub use ports::DEDICATED6_MAX;
pub use units::unit_spec;

/// Everything this host should hold.
#[derive(Clone, Debug, PartialEq)]
pub struct Desired {
    pub generation: u64,
    pub host: HostConfig,
    pub routes: BTreeMap<Ipv4Network, Route>,
    /// Peers by node id; never this host.
    pub nodes: BTreeMap<u16, Node>,
    pub units: BTreeMap<String, DesiredUnit>,
    pub backends: Shelf<u32, Backend>,
    pub frontends: Shelf<FrontendKey, Frontend>,
    /// Endpoint ids of this host's units.
    pub endpoints: BTreeMap<String, u32>,
    /// Containers whose health this host checks from outside, by endpoint id.
    pub checks: BTreeMap<u32, Check>,
    /// Services whose members stand in for each other.
    pub rescues: Rescues,
    /// The attached containers whose connections are translated per packet.
    pub(crate) per_packet_ips: BTreeSet<Ipv4Addr>,
    taken: Taken,
    /// Frontends whose policy prefers this host's backends, before the choice: `frontends` has what it leaves.
    choosing: Shelf<FrontendKey, Frontend>,
    /// Of backends on this host: the frontends they are in.
    serves: Shelf<(u32, FrontendKey), ()>,
    port_backends: port_backends::PortBackends,
}

/// A unit this host should run, and how it ends and comes back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredUnit {
    pub spec: UnitSpec,
    /// None unless it has an overlay address.
    pub plug: Option<Plug>,
    /// Should be stopped and removed.
    pub stop: bool,
    /// Stopped, it is not removed: it may be started again.
    pub keep: bool,
    pub stop_signal: String,
    pub grace_ms: u64,
    /// With `stop`: how long flows it has may go on before.
    pub drain_ms: u64,
    /// How long answers with its address may be kept.
    pub dns_ttl_s: u32,
    pub restart: Restart,
    pub limits: RestartLimits,
    /// Run inside it; until it passes, the unit takes no new flows.
    pub health_command: Option<HealthCommand>,
    /// It runs by permit, and for so long after the last one (`remuda_agent::permits`); 0 = it needs none.
    pub stop_after_ms: u64,
}

impl DesiredUnit {
    /// A unit of another revision or address cannot be changed, only replaced.
    pub fn is_made_as_wanted(&self, unit: &Unit) -> bool {
        unit.spec_revision == self.spec.spec_revision && unit.ip == self.spec.ip
    }

    /// Something looks at it from inside: its health command, or else the check its image brings.
    pub fn is_asked(&self, unit: &Unit) -> bool {
        self.health_command.is_some() || unit.image_health.is_some()
    }
}

/// When a unit that ended is started again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    Always,
    OnFailure,
    Never,
}

/// One thing wrong with an assignment: which record, which field, and what to put there.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{record}: `{field}` {what}")]
pub struct Problem {
    pub record: String,
    pub field: &'static str,
    pub what: String,
}

/// The objects of one assignment, or everything that is wrong with it.
///
/// `uplinks` are the names of this host's uplink interfaces, which only the host itself knows.
pub fn desired(assignment: &Assignment, uplinks: &[String]) -> Result<Desired, Vec<Problem>> {
    let mut check = Checker::default();
    check.unique_keys(assignment);
    let nodes = nodes(assignment, &mut check);
    let (external_ips, external6) = external_ips(assignment, &mut check);
    let (floating, floating6) = floating_ips(assignment, &mut check);
    let host = HostConfig { external6, floating6, ..host(assignment, uplinks, &nodes, &mut check) };
    let mut backends = backends::backends(assignment, &nodes, &mut check);
    let mut frontends = frontends::frontends(assignment, &backends, &mut check);
    let port_backends = port_backends::apply(assignment, &mut backends, &mut frontends, &mut check);
    let units = units::units(assignment, &host, &mut check);
    let mut checks = checks::checks(assignment, &mut check);
    hosts::redirect_checks(&mut checks, &nodes);
    check.done()?;
    let taken = taken(assignment, &frontends);
    let serves = serves(host.node_id, &backends, &frontends);
    let choosing: Shelf<_, _> =
        frontends.iter().filter(|(_, f)| near::is_choosing(f)).map(|(k, f)| (*k, f.clone())).collect();
    for frontend in frontends.values_mut().filter(|frontend| near::is_choosing(frontend)) {
        near::choose(frontend, |id| backends.get(&id).map(|backend| backend.node_id), host.node_id);
    }
    let frontends: Shelf<_, _> = frontends.into_iter().collect();
    let mut routes = routes(&host, &nodes, &external_ips);
    // In Kubernetes, a floating address belongs to one service, and node ports do not answer there.
    let floating_route = if host.is_serverless { Route::DedicatedFloating } else { Route::Floating };
    routes.extend(floating.into_iter().map(|ip| (Ipv4Network::from(ip), floating_route)));
    Ok(Desired {
        generation: assignment.generation,
        routes: ports::with_dedicated(routes, &frontends),
        nodes: peers(&host, &nodes),
        host: ports::with_ports(host, &frontends),
        taken,
        choosing,
        serves,
        port_backends,
        units,
        backends: backends.into_iter().collect(),
        frontends,
        endpoints: assignment.containers.iter().map(|c| (c.name.clone(), c.endpoint_id)).collect(),
        checks,
        rescues: rescues(assignment),
        per_packet_ips: BTreeSet::new(),
    })
}

impl Desired {
    /// The same with these units stopped, at once and without a trace.
    pub fn stopping(&self, names: &BTreeSet<String>) -> Desired {
        let mut rest = self.clone();
        for (_, unit) in rest.units.iter_mut().filter(|(name, _)| names.contains(*name)) {
            (unit.stop, unit.keep, unit.drain_ms) = (true, false, 0);
        }
        rest
    }

    /// Updates the host's port lists and the routes of dedicated addresses after `frontends` has changed.
    pub(crate) fn update_port_lists(&mut self) {
        self.host = ports::with_ports(self.host.clone(), &self.frontends);
        self.routes = ports::with_dedicated(std::mem::take(&mut self.routes), &self.frontends);
    }

    /// The host itself without anything on it.
    pub fn emptied(&self) -> Desired {
        Desired {
            units: BTreeMap::new(),
            backends: Shelf::new(),
            frontends: Shelf::new(),
            endpoints: BTreeMap::new(),
            checks: BTreeMap::new(),
            rescues: Rescues::new(),
            taken: Taken::default(),
            choosing: Shelf::new(),
            serves: Shelf::new(),
            port_backends: Shelf::new(),
            ..self.clone()
        }
    }

    /// Endpoints of this host that take no new flows, whatever the fleet still believes: their unit does not run, is
    /// about to be stopped or replaced, or does not pass its health command or its image's own check.
    pub fn unlisted(&self, units: &BTreeMap<String, Unit>) -> BTreeSet<u32> {
        let serves = |name: &String| {
            let (Some(wanted), Some(unit)) = (self.units.get(name), units.get(name)) else { return false };
            let is_current = !wanted.stop && wanted.is_made_as_wanted(unit);
            let is_well = !wanted.is_asked(unit) || unit.health.verdict == Verdict::Healthy;
            is_current && is_well && matches!(unit.state, UnitState::Running { .. })
        };
        self.endpoints.iter().filter(|(name, id)| **id != 0 && !serves(name)).map(|(_, id)| *id).collect()
    }

    /// With everybody its policy chooses from.
    fn before_choice(&self, key: &FrontendKey) -> Option<&Frontend> {
        self.choosing.get(key).or_else(|| self.frontends.get(key))
    }

    /// The same with `unlisted` endpoints in no list; as backends they drain while their unit still runs.
    pub fn without(&self, unlisted: &BTreeSet<u32>, units: &BTreeMap<String, Unit>) -> Cow<'_, Desired> {
        if unlisted.is_empty() {
            return Cow::Borrowed(self);
        }
        let lives = |unit: &Unit| matches!(unit.state, UnitState::Running { .. } | UnitState::Stopping { .. });
        let living: BTreeSet<u32> =
            self.endpoints.iter().filter(|(name, _)| units.get(*name).is_some_and(lives)).map(|(_, id)| *id).collect();
        let further = |id: &u32| {
            let pairs = self.port_backends.keys_from(&(*id, 0)).take_while(|(of, _)| of == id);
            pairs.map(|(_, further)| *further).collect::<Vec<_>>()
        };
        let unlisted = &unlisted.iter().flat_map(further).chain(unlisted.iter().copied()).collect::<BTreeSet<_>>();
        let mut rest = self.clone();
        for id in unlisted {
            let Some(backend) = self.backends.get(id) else { continue };
            match living.contains(id) || living.contains(&backend.endpoint_id) {
                true => rest.backends.insert(*id, Backend { draining: true, ..backend.clone() }),
                false => rest.backends.remove(id),
            };
        }
        let keys: BTreeSet<_> = unlisted.iter().flat_map(|id| self.served_by(*id)).collect();
        for frontend in keys.into_iter().filter_map(|key| self.before_choice(key)) {
            rest.frontends.insert(frontend.key, without(frontend, unlisted, &rest.backends, rest.host.node_id));
        }
        Cow::Owned(rest)
    }
}

/// The frontend with `unlisted` backends in no list, as far as there are `backends` at all.
fn without(
    frontend: &Frontend,
    unlisted: &BTreeSet<u32>,
    backends: &Shelf<u32, Backend>,
    own_node_id: u16,
) -> Frontend {
    let mut rest = frontend.clone();
    let left = rest.backends.extract_if(.., |id| unlisted.contains(id));
    if rest.key.is_inside() {
        left.for_each(drop);
    } else {
        rest.draining.extend(left);
    }
    rest.draining.retain(|id| backends.contains_key(id));
    rest.draining.sort_unstable();
    near::choose(&mut rest, |id| backends.get(&id).map(|backend| backend.node_id), own_node_id);
    rest
}

/// This host's record. Reports each part that its settings need and the assignment lacks.
fn own_node<'a>(
    assignment: &Assignment,
    nodes: &'a BTreeMap<u16, CheckedNode>,
    check: &mut Checker,
) -> Option<&'a CheckedNode> {
    let own = u16::try_from(assignment.node_id).ok().and_then(|id| nodes.get(&id));
    let mut at = check.record("assignment");
    if own.is_none() {
        at.problem("node_id", format!("is {}, but no entry in `nodes` has this id", assignment.node_id));
    }
    for (field, missing) in [("fleet", assignment.fleet.is_none()), ("environment", assignment.environment.is_none())] {
        if missing {
            at.problem(field, "is missing");
        }
    }
    own
}

fn host(
    assignment: &Assignment,
    uplinks: &[String],
    nodes: &BTreeMap<u16, CheckedNode>,
    check: &mut Checker,
) -> HostConfig {
    let own = own_node(assignment, nodes, check);
    let (fleet, environment) = (assignment.fleet.clone(), assignment.environment.clone());
    let (told_fleet, told_environment) = (fleet.is_some(), environment.is_some());
    let (fleet, environment) = (fleet.unwrap_or_default(), environment.unwrap_or_default());
    let mut config = HostConfig {
        node_id: own.map_or(0, |own| own.node.id),
        vni: environment.id,
        underlay_ip: own.map_or(Ipv4Addr::UNSPECIFIED, |own| own.node.underlay_ip),
        underlay_ip6: own.and_then(|own| own.node.underlay_ip6),
        overlay_ip: own.and_then(|own| own.blocks.first()).map_or(Ipv4Addr::UNSPECIFIED, first_address),
        endpoint_id: own.map_or(0, |own| own.host_endpoint_id),
        blocks: own.map_or_else(Vec::new, |own| own.blocks.clone()),
        dns_ip: Ipv4Addr::UNSPECIFIED,
        tunnel_port: 0,
        endpoint_mtu: 0,
        hash_seed: environment.hash_seed,
        overlay_pools: Vec::new(),
        vip_pools: Vec::new(),
        frontend_ips: own.map_or_else(Vec::new, CheckedNode::published_ips),
        uplinks: uplinks.to_vec(),
        no_egress: environment.no_egress,
        routed_clients: Vec::new(),
        published: Vec::new(),
        firewalled: Vec::new(),
        firewalled_at: Vec::new(),
        relayed: Vec::new(),
        udp_host_ports: Vec::new(),
        prefix6: None,
        hosts6: Vec::new(),
        external6: Vec::new(),
        floating6: Vec::new(),
        dedicated6: Vec::new(),
        protection: fleet.encryption.as_ref().map(crate::action::Protection::of).unwrap_or_default(),
        is_serverless: fleet.is_serverless,
        routes_natively: assignment.own_node().is_some_and(|own| own.routes_natively),
    };
    if told_environment {
        let mut at = check.record(Name::Of("environment", &environment.name));
        at.range("id", environment.id, 1..=VNI_MAX);
        at.label("name", &environment.name);
        let ranges = environment.routed_clients.iter().map(|range| at.network("routed_clients", range));
        config.routed_clients = ranges.collect::<BTreeSet<_>>().into_iter().collect();
    }
    if told_fleet {
        let mut at = check.record("fleet");
        config.dns_ip = at.ip("dns_ip", &fleet.dns_ip);
        config.tunnel_port = at.range("tunnel_port", fleet.tunnel_port, 1..=u32::from(u16::MAX)) as u16;
        config.endpoint_mtu = at.range("endpoint_mtu", fleet.endpoint_mtu, MTU_MIN_BYTES..=u32::from(u16::MAX)) as u16;
        config.overlay_pools = fleet.overlay_pools.iter().map(|pool| at.network("overlay_pools", pool)).collect();
        config.vip_pools = fleet.vip_pools.iter().map(|pool| at.network("vip_pools", pool)).collect();
        config.prefix6 = at.prefix6("overlay_prefix6", &fleet.overlay_prefix6);
        if config.prefix6.is_some() {
            config.hosts6 = hosts6(nodes, config.node_id);
        }
        at.range("wire_version", fleet.wire_version, 1..=WIRE_VERSION);
    }
    config
}

/// 24 bits on the wire; 0 is "no environment".
const VNI_MAX: u32 = (1 << 24) - 1;
/// Least MTU an IPv4 host must take in one piece (RFC 791, 3.2).
const MTU_MIN_BYTES: u32 = 576;
/// Highest wire format this agent speaks.
pub const WIRE_VERSION: u32 = 1;

/// The host endpoint's: the first address behind the network's own.
pub fn first_address(block: &Ipv4Network) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(block.network()).saturating_add(1))
}

/// The external addresses that one host announces.
fn floating_ips(assignment: &Assignment, check: &mut Checker) -> (Vec<Ipv4Addr>, Vec<Ipv6Addr>) {
    let mut at = check.record("environment");
    let all = assignment.environment.iter().flat_map(|environment| &environment.floating);
    by_family(&all.map(|floating| at.address("floating", &floating.address)).collect::<Vec<_>>())
}

/// Where published ports answer on every host.
fn external_ips(assignment: &Assignment, check: &mut Checker) -> (Vec<Ipv4Addr>, Vec<Ipv6Addr>) {
    let environment = assignment.environment.iter();
    let mut at = check.record("environment");
    let all = environment.flat_map(|environment| &environment.external_ips);
    by_family(&all.map(|ip| at.address("external_ips", ip)).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests;
