//! Watches the sockets of this host's containers: whether they listen, and how many connections they have.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use remuda_agent_dataplane::netlink::inbound::{Inbound, inbound};
use remuda_agent_model::shown::Shown;
use remuda_api::assignment::{Endpoint, Service};
use remuda_api::scaling::{OpenConnections, OpenCount};
use tokio::sync::watch;

use crate::Findings;
use crate::watched::Watched;

const COUNT_EVERY: Duration = Duration::from_secs(1);
/// How often a container that has just started is checked for a listener.
const LISTEN_POLL: Duration = Duration::from_millis(40);
/// After this time it is checked only when connections are counted.
const FAST_POLL_MAX: Duration = Duration::from_secs(120);
/// How long a container that listens on some of its declared ports is given for the others.
const SOME_PORTS_GRACE: Duration = Duration::from_millis(500);
/// The same if it listens only on undeclared ports, such as one for metrics.
const OTHER_PORTS_GRACE: Duration = Duration::from_secs(30);

/// Finds the network namespace of a container by its name.
pub type Namespaces = Arc<dyn Fn(&str) -> Option<PathBuf> + Send + Sync>;

/// A container's name and start time.
type Run = (String, String);

/// One run of a container.
struct Tracked {
    endpoint_id: u32,
    /// The declared TCP ports, until it listens. `None` after that, and if its service does not wake on connect.
    awaited_ports: Option<BTreeSet<u16>>,
    first_seen: Instant,
    /// Since when it has listened on a declared port (true) or only on others (false).
    partly_since: Option<(bool, Instant)>,
    connections: BTreeSet<u64>,
}

impl Tracked {
    fn note_ports(&mut self, ports: &BTreeSet<u16>, now: Instant) {
        let Some(declared) = self.awaited_ports.as_ref().filter(|_| !ports.is_empty()) else { return };
        let has_declared = !declared.is_disjoint(ports);
        let (_, since) = self.partly_since.filter(|(had, _)| *had == has_declared).unwrap_or((has_declared, now));
        self.partly_since = Some((has_declared, since));
        let grace = if has_declared { SOME_PORTS_GRACE } else { OTHER_PORTS_GRACE };
        if declared.is_subset(ports) || now.duration_since(since) >= grace {
            self.awaited_ports = None;
        }
    }

    fn count(&mut self, connections: BTreeSet<u64>) -> OpenCount {
        let (open, lasting) = (connections.len() as u32, connections.intersection(&self.connections).count() as u32);
        self.connections = connections;
        OpenCount { endpoint_id: self.endpoint_id, open, lasting }
    }

    fn is_starting(&self) -> bool {
        self.awaited_ports.is_some() && self.first_seen.elapsed() < FAST_POLL_MAX
    }
}

/// Runs until the agent stops.
pub async fn measure(
    mut shown: watch::Receiver<Arc<Shown>>,
    namespaces: Namespaces,
    findings: watch::Sender<Findings>,
) {
    let (mut watched, mut tracked) = (Watched::default(), BTreeMap::new());
    let (mut open, mut next_count) = (None, Instant::now());
    loop {
        let current = shown.borrow_and_update().clone();
        watched.follow(&current);
        track(&mut tracked, &watched, &current);
        let waking: BTreeSet<u32> = watched.waking().map(|service| service.id).collect();
        // The gate must be closed before a container's first status, so this does not wait for the measurement.
        findings.send_if_modified(|held| std::mem::replace(&mut held.waking_services, waking.clone()) != waking);
        let is_counting = next_count <= Instant::now();
        let counts = look(&mut tracked, &namespaces, is_counting).await;
        if is_counting {
            next_count = Instant::now() + COUNT_EVERY;
            let sample = open.as_ref().map_or(0, |open: &OpenConnections| open.sample) + 1;
            open = Some(OpenConnections { sample, containers: counts });
        }
        let listening = tracked.iter().filter(|(_, one)| one.awaited_ports.is_none()).map(|(run, _)| run.clone());
        let listening: BTreeSet<Run> = listening.collect();
        findings.send_if_modified(|held| {
            // Counts can wait for the next regular report.
            held.open_connections = open.clone().filter(|_| !tracked.is_empty());
            std::mem::replace(&mut held.listening, listening.clone()) != listening
        });
        let is_starting = tracked.values().any(Tracked::is_starting);
        let wake_at = if is_starting { next_count.min(Instant::now() + LISTEN_POLL) } else { next_count };
        tokio::select! {
            changed = shown.changed() => if changed.is_err() { return },
            () = tokio::time::sleep_until(wake_at.into()), if !tracked.is_empty() => {}
        }
    }
}

/// Makes `tracked` the running containers of watched services.
fn track(tracked: &mut BTreeMap<Run, Tracked>, watched: &Watched, shown: &Shown) {
    let mut before = std::mem::take(tracked);
    for container in watched.assignment.rest().containers.iter().take_while(|_| !watched.services.is_empty()) {
        let service = watched.assignment.service_of(container.endpoint_id).and_then(|id| watched.services.get(&id));
        let Some(service) = service else { continue };
        let status = shown.containers.iter().find(|one| one.name == container.name && one.state == "running");
        let Some(run) = status.map(|status| (status.name.clone(), status.started.clone())) else { continue };
        let endpoint = watched.assignment.endpoint(container.endpoint_id);
        let new = || Tracked {
            endpoint_id: container.endpoint_id,
            awaited_ports: service.wakes.then(|| tcp_ports(service, endpoint)),
            first_seen: Instant::now(),
            partly_since: None,
            connections: BTreeSet::new(),
        };
        let one = before.remove(&run).unwrap_or_else(new);
        tracked.insert(run, one);
    }
}

/// The ports that a container should open. While an update moves one, the service's record can name another revision's.
fn tcp_ports(service: &Service, endpoint: Option<&Endpoint>) -> BTreeSet<u16> {
    let own = endpoint.and_then(|endpoint| endpoint.ports.as_ref()).map_or(&[][..], |ports| &ports.backends);
    let tcp = service.ports.iter().filter(|port| port.protocol == "tcp");
    let ports =
        tcp.map(|port| own.iter().find(|one| one.frontend_id == port.frontend_id).map_or(port.target, |one| one.port));
    ports.filter_map(|port| port.try_into().ok()).collect()
}

/// Reads the sockets of the containers that are starting, or of all if `is_counting`. Returns the counts.
async fn look(tracked: &mut BTreeMap<Run, Tracked>, namespaces: &Namespaces, is_counting: bool) -> Vec<OpenCount> {
    let due = tracked.iter().filter(|(_, one)| is_counting || one.is_starting());
    let due: Vec<(Run, PathBuf)> = due.filter_map(|(run, _)| Some((run.clone(), namespaces(&run.0)?))).collect();
    if due.is_empty() {
        return Vec::new();
    }
    let read = |(run, netns): (Run, PathBuf)| {
        let found =
            inbound(&netns).inspect_err(|error| tracing::debug!(%error, "cannot list the sockets of {}", run.0));
        Some((run, found.ok()?))
    };
    let found = tokio::task::spawn_blocking(move || due.into_iter().filter_map(read).collect::<Vec<_>>());
    let mut counts = Vec::new();
    for (run, Inbound { ports, connections }) in found.await.unwrap_or_default() {
        let Some(one) = tracked.get_mut(&run) else { continue };
        one.note_ports(&ports, Instant::now());
        if is_counting {
            counts.push(one.count(connections));
        }
    }
    counts
}

#[cfg(test)]
mod autoscaling_tests {
    use remuda_api::assignment::{EndpointPorts, PortBackend, ServicePort};

    use super::*;

    #[test]
    fn a_container_is_awaited_at_the_target_port_of_its_own_revision() {
        let port =
            |frontend_id, target| ServicePort { protocol: "tcp".into(), frontend_id, target, ..Default::default() };
        let service = Service { ports: vec![port(5, 80), port(6, 81)], ..Service::default() };
        let ports = EndpointPorts::of(vec![PortBackend::new(5, 600, 3000)], Vec::new());
        assert_eq!(tcp_ports(&service, Some(&Endpoint { ports, ..Endpoint::default() })), [81, 3000].into());
    }

    fn tracked(declared: &[u16]) -> Tracked {
        let awaited_ports = Some(declared.iter().copied().collect());
        Tracked {
            endpoint_id: 7,
            awaited_ports,
            first_seen: Instant::now(),
            partly_since: None,
            connections: [].into(),
        }
    }

    /// The first of the observations (time in milliseconds, ports) after which the container is ready.
    fn ready_at(declared: &[u16], observations: &[(u64, &[u16])]) -> Option<u64> {
        let mut one = tracked(declared);
        let ready = observations.iter().find(|(at_ms, ports)| {
            one.note_ports(&ports.iter().copied().collect(), one.first_seen + Duration::from_millis(*at_ms));
            one.awaited_ports.is_none()
        });
        ready.map(|(at_ms, _)| *at_ms)
    }

    #[test]
    fn a_container_is_ready_when_its_declared_ports_listen() {
        assert_eq!(ready_at(&[], &[(0, &[]), (99_000, &[]), (99_040, &[5])]), Some(99_040));
        assert_eq!(ready_at(&[80, 443], &[(0, &[80]), (40, &[80, 443])]), Some(40));
        assert_eq!(ready_at(&[80, 443], &[(0, &[80]), (400, &[80]), (500, &[80])]), Some(500));
        assert_eq!(ready_at(&[80], &[(0, &[9100]), (9_000, &[9100]), (9_040, &[80, 9100])]), Some(9_040));
        assert_eq!(ready_at(&[80], &[(0, &[9100]), (30_000, &[9100])]), Some(30_000));
    }

    #[test]
    fn a_connection_lasts_if_two_measurements_see_it() {
        let mut one = tracked(&[]);
        let counts = [&[1, 2][..], &[2, 3], &[]].map(|cookies| one.count(cookies.iter().copied().collect()));
        assert_eq!(counts.map(|count| (count.open, count.lasting)), [(2, 0), (2, 1), (0, 0)]);
    }
}
