//! Native routing: probes the path to each peer, and tells the dataplane which paths to use.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use remuda_agent_gossip::tunnel::native::status::{Status, Statuses};
use remuda_agent_gossip::tunnel::native::{Prober, TICK};
use remuda_agent_model::desired::first_address;
use remuda_agent_model::shown::Shown;
use remuda_api::assignment::Assignment;
use remuda_throttle::Backoff;
use tokio::sync::watch;

use crate::action::{in_prefix, is_placeholder};
use crate::dataplane::Dataplane;
use crate::desired::Desired;
use crate::kernel::{Kernel, KernelError, NativeTarget};
use crate::peers::Peers;
use crate::runner::{Next, Outcome, Step};

/// Probes keep their pace while the dataplane fails.
pub(crate) const RETRY: Backoff = Backoff::from_millis(TICK.as_millis() as u64, TICK.as_millis() as u64);
const NEEDS_IPV4: &str = "the hosts reach each other over IPv6, and native routing needs IPv4";
/// How often peers, routes and neighbours are read and the dataplane's lease is renewed.
const REFRESH: Duration = Duration::from_secs(1);
/// Each refresh looks up the route to every peer. The sum stays below half of the lease.
const REFRESH_PER_PEER: Duration = Duration::from_millis(4);
const REFRESH_MAX: Duration = Duration::from_secs(4);
/// After the switch to the tunnel, native packets are accepted until every peer has had time to switch too.
const LINGER: Duration = Duration::from_secs(10);

/// The step that probes the paths. While native routing is off, it only checks the setting.
pub(crate) struct Router {
    dataplane: Dataplane,
    shown: watch::Receiver<Arc<Shown>>,
    peers: Peers,
    phase: Phase,
    /// The error of the last operation on the dataplane. Most runs have none of their own.
    error: Option<String>,
}

enum Phase {
    /// The dataplane may still route natively.
    Unknown,
    /// With the time of the next refresh.
    Probing(Box<Prober>, Instant),
    /// Native packets are accepted until this time.
    Draining(Instant),
    Off,
}

/// A peer that uses native routing, with the addresses of its host endpoint.
struct Candidate {
    name: String,
    underlay_ip: Ipv4Addr,
    ip: IpAddr,
    ip6: Option<IpAddr>,
}

impl Step for Router {
    async fn run(&mut self) -> Outcome {
        let shown = self.shown.borrow().clone();
        if shown.observed.kernel.host.is_none() && matches!(self.phase, Phase::Unknown) {
            return Ok(Next::Wait);
        }
        let phase = std::mem::replace(&mut self.phase, Phase::Unknown);
        self.phase = if is_wanted(&shown) { self.probe(&shown, phase).await } else { self.turn_off(phase).await };
        let next = if matches!(self.phase, Phase::Off) { Next::Wait } else { Next::After(TICK) };
        self.error.clone().map_or(Ok(next), Err)
    }
}

impl Router {
    pub(crate) fn new(dataplane: Dataplane, shown: watch::Receiver<Arc<Shown>>, peers: Peers) -> Router {
        Router { dataplane, shown, peers, phase: Phase::Unknown, error: None }
    }

    async fn probe(&mut self, shown: &Shown, phase: Phase) -> Phase {
        let (mut prober, mut due) = match phase {
            Phase::Probing(prober, due) => (prober, due),
            _ => (Box::<Prober>::default(), Instant::now()),
        };
        let has_changed = shown.desired.as_ref().is_some_and(|desired| prober.tick(desired.host.endpoint_mtu));
        if has_changed || Instant::now() >= due {
            let statuses = self.refresh(shown, &mut prober).await;
            due = Instant::now() + REFRESH_MAX.min(REFRESH + REFRESH_PER_PEER * statuses.len() as u32);
            self.peers.set_native(Some(statuses));
        }
        Phase::Probing(prober, due)
    }

    async fn turn_off(&mut self, phase: Phase) -> Phase {
        match phase {
            Phase::Off => Phase::Off,
            Phase::Draining(until) if Instant::now() < until => Phase::Draining(until),
            Phase::Draining(_) => {
                self.with_kernel(Kernel::stop_native_routing).await;
                Phase::Unknown
            }
            Phase::Unknown | Phase::Probing(..) => {
                self.peers.set_native(None);
                let is_draining = self.with_kernel(Kernel::drain_native_routing).await;
                if is_draining == Some(false) { Phase::Off } else { Phase::Draining(Instant::now() + LINGER) }
            }
        }
    }

    async fn refresh(&mut self, shown: &Shown, prober: &mut Prober) -> Statuses {
        let Some((told, desired)) = shown.told.as_ref().zip(shown.desired.as_ref()) else { return Statuses::new() };
        let (candidates, mut statuses) = candidates(told.rest(), desired);
        if is_placeholder(desired.host.underlay_ip) {
            prober.set_targets(&[]);
            return statuses;
        }
        let target = |peer: &Candidate| NativeTarget {
            underlay_ip: peer.underlay_ip,
            sends_ipv4: prober.works(peer.ip),
            sends_ipv6: peer.ip6.is_some_and(|ip6| prober.works(ip6)),
        };
        let targets: Vec<NativeTarget> = candidates.iter().map(target).collect();
        let obstacles = self.with_kernel(|kernel| kernel.route_natively(&targets)).await;
        let obstacles = obstacles.unwrap_or_else(|| vec![Some("the dataplane is not ready for it"); targets.len()]);
        let mut probed = Vec::new();
        for (peer, obstacle) in candidates.into_iter().zip(obstacles) {
            if obstacle.is_none() {
                probed.extend([peer.ip].into_iter().chain(peer.ip6));
            }
            statuses.insert(peer.name, obstacle.map_or(prober.status(peer.ip, peer.ip6), Status::Unreachable));
        }
        prober.set_targets(&probed);
        statuses
    }

    async fn with_kernel<T>(&mut self, work: impl FnOnce(&mut Kernel) -> Result<T, KernelError>) -> Option<T> {
        let result = self.dataplane.with(work).await?;
        self.error = match &result {
            Ok(_) | Err(KernelError::HostNotSet) => None,
            Err(error) => Some(error.to_string()),
        };
        result.ok()
    }
}

fn is_wanted(shown: &Shown) -> bool {
    let Some(assignment) = shown.told.as_ref().map(|assignment| assignment.rest()) else { return false };
    assignment.nodes.iter().any(|node| node.id == assignment.node_id && node.routes_natively)
}

/// The peers that use native routing, and the status of the others. A peer without a common family has no path.
fn candidates(assignment: &Assignment, desired: &Desired) -> (Vec<Candidate>, Statuses) {
    let (mut candidates, mut statuses) = (Vec::new(), Statuses::new());
    for node in assignment.nodes.iter().filter(|node| node.id != assignment.node_id) {
        let name = node.name.clone();
        let underlay_ip = desired.nodes.get(&(node.id as u16)).and_then(|node| node.address());
        let ip = node.blocks.first().and_then(|block| block.parse().ok()).map(|block| first_address(&block));
        let Some((underlay_ip, ip)) = underlay_ip.zip(ip) else { continue };
        let IpAddr::V4(underlay_ip) = underlay_ip else {
            statuses.insert(name, Status::Unreachable(NEEDS_IPV4));
            continue;
        };
        if node.routes_natively {
            let ip6 = desired.host.prefix6.map(|prefix| in_prefix(prefix, ip).into());
            candidates.push(Candidate { name, underlay_ip, ip: ip.into(), ip6 });
        } else {
            statuses.insert(name, Status::OldAgent);
        }
    }
    (candidates, statuses)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::desired;
    use crate::desired::fixtures::two_hosts;

    #[test]
    fn only_a_pair_that_uses_ipv4_routes_natively() {
        let mut assignment = two_hosts();
        let of = |assignment: &Assignment| {
            let (candidates, statuses) = candidates(assignment, &desired(assignment, &[]).unwrap());
            (candidates.len(), statuses.into_values().next())
        };
        for node in &mut assignment.nodes {
            (node.routes_natively, node.underlay_ip6) = (true, format!("2001:db8::{}", node.id));
        }
        assert_eq!(of(&assignment), (1, None));
        assignment.nodes[0].ipv6_peers = vec![2];
        assert_eq!(of(&assignment), (0, Some(Status::Unreachable(NEEDS_IPV4))));
        assignment.nodes[0].underlay_ip6.clear();
        assignment.nodes[1].underlay_ip = std::mem::take(&mut assignment.nodes[1].underlay_ip6);
        assert_eq!(of(&assignment), (0, None));
    }
}
