//! Runs the checks of `remuda doctor` inside the agent, together with those that send real packets.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use futures::future::join_all;
use remuda_agent_doctor::{Finding, Verdict, judge, look};
use remuda_agent_gossip::roster::Roster;
use remuda_agent_gossip::{Peers, tunnel};
use remuda_agent_model::action::HostConfig;
use remuda_agent_model::options::{AgentOptions, AssignmentSource};
use remuda_agent_model::shown::Shown;
use remuda_agent_runtime::Runtimes;
use remuda_api::assignment::Assignment;
use remuda_api::see::doctor::{Check, CheckVerdict, Checkup, CheckupOptions, Link};
use remuda_api::tunnel::family;

use super::reach::{self, Client};
use super::transfer::{self, Path};

/// Limits one measurement to a few thousand packets.
const PEERS_MAX: usize = 256;
const NOT_SET_UP: &str = "the dataplane of this host is not set up yet";

/// The handles that checks with real packets need.
pub(crate) struct HostHandles {
    pub(crate) options: Arc<AgentOptions>,
    pub(crate) runtimes: Arc<Runtimes>,
    pub(crate) peers: Peers,
}

impl HostHandles {
    /// The network namespace of a container, whichever runtime has started it.
    pub(super) fn namespace(&self, container: &str) -> Option<std::path::PathBuf> {
        let attached = || crate::attached::namespaces(&self.options).into_iter().find(|(name, _)| name == container);
        self.runtimes.namespace(container).or_else(|| attached().map(|(_, netns)| netns))
    }
}

pub(super) async fn checkup(host: &HostHandles, shown: &Shown, options: &CheckupOptions) -> Result<Checkup, String> {
    let config = &shown.desired.as_ref().ok_or("this host has no assignment yet")?.host;
    let client = client(host, shown);
    let fleet = shown.told.as_ref().and_then(|told| told.rest().fleet.as_ref());
    let domain = fleet.map_or("", |fleet| fleet.cluster_domain.as_str());
    // Only a server asks all hosts at the same time.
    let has_server = matches!(host.options.source, AssignmentSource::Server { .. });
    let neighbours = if has_server { neighbours(shown) } else { Vec::new() };
    listen(config, &neighbours);
    let (links, dns, egress) = tokio::join!(
        links(host, shown, options.peers_max, None),
        reach::dns(client.as_ref(), config.dns_ip, domain, options.resolve.as_deref()),
        reach::egress(client.as_ref(), options.egress),
    );
    // This reads many files and runs programs, so it comes after the latency measurements and has its own thread.
    let (agent, runtime) = (host.options.clone(), tokio::runtime::Handle::current());
    let pools = [config.overlay_pools.as_slice(), &config.vip_pools].concat();
    let findings = tokio::task::spawn_blocking(move || judge(&runtime.block_on(look::look(&agent, &pools))));
    let works = |name: &str| links.iter().flatten().any(|link| link.peer == name && link.verdict == CheckVerdict::Ok);
    let reached = neighbours.iter().filter(|peer| works(&peer.name));
    let transfers = join_all(reached.map(|peer| transfers(config, peer))).await;
    let findings = findings.await.map_err(|error| format!("the checks ended early: {error}"))?;
    let mut checks: Vec<Check> = findings.into_iter().map(check).chain(dns).chain([egress]).collect();
    let links = links.unwrap_or_else(|why| {
        let failed = Check::new("fleet", "tunnel", CheckVerdict::Fail, why);
        checks.push(failed.with_fix("see this host's other findings and the agent's log"));
        Vec::new()
    });
    checks.extend(transfers.into_iter().flatten());
    checks.extend(shown.told.as_ref().and_then(|told| common_family(told.rest())));
    checks.extend(host.peers.native().as_deref().map(tunnel::native::status::checks).unwrap_or_default());
    Ok(Checkup { host: host.options.name.clone(), checks, links })
}

/// A peer for the test transfers.
struct Neighbour {
    name: String,
    overlay_ip: Ipv4Addr,
    /// None if the tunnel to it uses IPv6.
    underlay_ip: Option<Ipv4Addr>,
}

fn listen(config: &HostConfig, neighbours: &[Neighbour]) {
    let overlay: Vec<Ipv4Addr> = neighbours.iter().map(|peer| peer.overlay_ip).collect();
    let underlay = neighbours.iter().filter_map(|peer| peer.underlay_ip).collect();
    for (own, peers) in [(config.overlay_ip, overlay), (config.underlay_ip, underlay)] {
        if !peers.is_empty()
            && let Err(error) = transfer::listen(own, peers)
        {
            tracing::warn!(%error, "cannot listen at {own} for the test transfers of other hosts");
        }
    }
}

/// Returns nothing if the peer does not take part.
async fn transfers(config: &HostConfig, peer: &Neighbour) -> Vec<Check> {
    let reply = async {
        match peer.underlay_ip {
            _ if !remuda_agent_dataplane::passes_tunnel_gso(&config.uplinks) => None,
            Some(ip) => transfer::check(Path::Reply, config.underlay_ip, ip, &peer.name).await,
            None => Some(transfer::reply_over_ipv6(&peer.name)),
        }
    };
    let (overlay, reply) =
        tokio::join!(transfer::check(Path::Overlay, config.overlay_ip, peer.overlay_ip, &peer.name), reply);
    overlay.map_or_else(Vec::new, |overlay| [overlay].into_iter().chain(reply).collect())
}

/// The nearest peer on each side. The choice is symmetric.
fn neighbours(shown: &Shown) -> Vec<Neighbour> {
    let Some(assignment) = shown.told.as_ref().map(|told| told.rest()) else { return Vec::new() };
    let targets = Roster::of(assignment).map(|roster| tunnel::targets::nearest(&roster, &shown.observed.kernel, 1));
    let name = |id: u16| assignment.nodes.iter().find(|node| node.id == u32::from(id)).map(|node| node.name.clone());
    let neighbour = |target: tunnel::targets::Target| {
        let underlay_ip = if let IpAddr::V4(ip) = target.underlay_ip { Some(ip) } else { None };
        Some(Neighbour { name: name(target.node_id)?, overlay_ip: target.host_ip, underlay_ip })
    };
    targets.into_iter().flatten().filter_map(neighbour).collect()
}

/// Measures the tunnel to the nearest peers, or only to the one of them with the underlay address `peer_ip`.
/// The peers that the host probes continuously are always included. The hosts in an assignment file need not exist,
/// so they are not probed.
pub(super) async fn links(
    host: &HostHandles,
    shown: &Shown,
    peers_max: usize,
    peer_ip: Option<&str>,
) -> Result<Vec<Link>, String> {
    if matches!(host.options.source, AssignmentSource::File(_)) {
        return Ok(Vec::new());
    }
    let assignment = shown.told.as_ref().ok_or(NOT_SET_UP)?.rest();
    let (roster, config) = Roster::of(assignment).zip(shown.observed.kernel.host.as_ref()).ok_or(NOT_SET_UP)?;
    let each_side = (peers_max.min(PEERS_MAX) / 2).max(tunnel::EACH_SIDE);
    let mut targets = tunnel::targets::nearest(&roster, &shown.observed.kernel, each_side);
    if let Some(ip) = peer_ip {
        // A trace names a dual-stack peer by its IPv4 address, also if the pair uses IPv6.
        let has_ipv4 = |id| shown.observed.kernel.nodes.get(&id).is_some_and(|node| node.underlay_ip.to_string() == ip);
        targets.retain(|target| target.underlay_ip.to_string() == ip || has_ipv4(target.node_id));
    }
    let paths = tunnel::measure(&targets, &host.peers).await;
    let paths = paths.map_err(|error| format!("this host cannot send probes through the tunnel: {error}"))?;
    let port = match assignment.fleet.as_ref().and_then(|fleet| fleet.encryption.as_ref()).map(|plan| plan.send_epoch) {
        Some(epoch @ 1..) => remuda_api::encryption::PORTS[remuda_api::encryption::slot(epoch)],
        _ => config.tunnel_port,
    };
    let links = paths.iter().filter_map(|path| {
        let node = assignment.nodes.iter().find(|node| node.id == path.node_id)?;
        let target = targets.iter().find(|target| u32::from(target.node_id) == path.node_id)?;
        Some(Link::of(path, &node.name, target.underlay_ip.to_string(), port.into()))
    });
    Ok(links.collect())
}

/// Fails if there are peers that this host cannot reach in any family. They are not probed, so no link shows them.
fn common_family(assignment: &Assignment) -> Option<Check> {
    let own = assignment.own_node()?;
    let mut apart = assignment.nodes.iter().filter(|node| family::between(own, node).is_none());
    let peers = match (&apart.next()?.name, apart.count()) {
        (name, 0) => name.clone(),
        (name, more) => format!("{name} and {more} more"),
    };
    let message = format!("there is no tunnel to {peers}: one end has only IPv4, and the other only IPv6");
    let check = Check::new("fleet", "tunnel", CheckVerdict::Fail, message);
    Some(check.with_fix("give one host of each such pair an address of the other family"))
}

/// Any connected container that may reach the outside.
fn client(host: &HostHandles, shown: &Shown) -> Option<Client> {
    let node_id = u16::try_from(shown.told.as_ref()?.rest().node_id).ok()?;
    let endpoints = shown.observed.kernel.endpoints.iter();
    let mut open =
        endpoints.filter(|(ip, plugged)| !plugged.no_egress && !super::policy::restricts_egress(node_id, **ip));
    open.find_map(|(_, plugged)| Some(Client { netns: host.namespace(&plugged.name)?, name: plugged.name.clone() }))
}

fn check(finding: Finding) -> Check {
    let verdict = match finding.verdict {
        Verdict::Ok => CheckVerdict::Ok,
        Verdict::Warn => CheckVerdict::Warn,
        Verdict::Fail => CheckVerdict::Fail,
    };
    Check { cure: finding.cure, ..Check::new(finding.section, finding.check, verdict, finding.message) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_without_a_common_family_fails_the_tunnel_check() {
        let mut assignment = crate::desired::fixtures::two_hosts();
        assert!(common_family(&assignment).is_none());
        assignment.nodes[1].underlay_ip = "2001:db8::2".into();
        let check = common_family(&assignment).expect("a check");
        assert!(check.verdict == CheckVerdict::Fail && check.message.contains(&assignment.nodes[1].name));
        assignment.nodes[0].underlay_ip6 = "2001:db8::1".into();
        assert!(common_family(&assignment).is_none());
    }
}
