//! Generates Services, their endpoints and the states of the pods, and changes to all of them.

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

/// The scenarios of one seed. They run at the same time.
pub const SCENARIOS: usize = 50;
/// The first state, and two rounds of changes.
const STEPS: usize = 3;
/// The name and node of each pod that the scenarios share. `host` is on the host network.
pub const PODS: [(&str, &str); 6] =
    [("p0", "n1"), ("p1", "n2"), ("host", "n2"), ("p3", "n1"), ("p4", "n2"), ("p5", "n1")];
/// So many of [`PODS`] stay ready. The first two are also clients.
const STABLE_PODS: usize = 3;
pub const PORTS: [Port; 4] = [
    Port { name: "web", protocol: "tcp", number: 80 },
    Port { name: "quic", protocol: "udp", number: 80 },
    Port { name: "admin", protocol: "tcp", number: 81 },
    Port { name: "log", protocol: "udp", number: 82 },
];
pub const TARGET_PORTS: [u16; 2] = [7000, 7001];

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Port {
    pub name: &'static str,
    pub protocol: &'static str,
    pub number: u16,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum PodState {
    #[default]
    Ready,
    Unready,
    /// It still answers. In the next step, a new pod takes its name.
    Terminating,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Kind {
    #[default]
    Absent,
    ClusterIp,
    NodePort,
    Headless,
    ExternalName(&'static str),
}

#[derive(Clone, Debug)]
pub struct Endpoint {
    /// An index into [`PODS`]. With a selector, the other fields are unused.
    pub pod: usize,
    /// Which of the two EndpointSlices has it.
    pub slice: usize,
    /// `ready`, `serving` and `terminating`, unless the slice leaves them out.
    pub conditions: Option<[bool; 3]>,
    pub hostname: Option<&'static str>,
}

/// One Service with its endpoints.
#[derive(Clone, Debug, Default)]
pub struct Scenario {
    pub index: usize,
    pub has_selector: bool,
    pub kind: Kind,
    /// Each with its target port. `None` is a named one, whose number differs between pods or slices.
    pub ports: Vec<(Port, Option<u16>)>,
    pub has_port_names: bool,
    pub has_external_ip: bool,
    pub is_external_local: bool,
    pub is_internal_local: bool,
    pub has_affinity: bool,
    pub publishes_unready: bool,
    pub endpoints: Vec<Endpoint>,
}

/// What both clusters contain at one time.
#[derive(Clone, Default)]
pub struct Step {
    pub pods: [PodState; PODS.len()],
    pub scenarios: Vec<Scenario>,
}

/// Each draws one aspect of a scenario.
const DRAWS: [fn(&mut Scenario, &mut StdRng); 9] = [
    draw_kind,
    draw_ports,
    draw_endpoints,
    |one, rng| one.endpoints.iter_mut().for_each(|endpoint| endpoint.conditions = conditions(rng)),
    |one, rng| one.has_external_ip = rng.random_bool(0.4),
    |one, rng| one.is_external_local = rng.random_bool(0.4),
    |one, rng| one.is_internal_local = rng.random_bool(0.3),
    |one, rng| one.has_affinity = rng.random_bool(0.25),
    |one, rng| one.publishes_unready = rng.random_bool(0.25),
];

pub fn steps(seed: u64) -> Vec<Step> {
    let rng = &mut StdRng::seed_from_u64(seed);
    let new = |index| {
        let mut one = Scenario { index, has_selector: rng.random(), ..Scenario::default() };
        DRAWS.iter().for_each(|draw| draw(&mut one, rng));
        one
    };
    let mut steps = vec![Step { scenarios: (0..SCENARIOS).map(new).collect(), ..Step::default() }];
    while steps.len() < STEPS {
        let mut step = steps[steps.len() - 1].clone();
        for state in &mut step.pods[STABLE_PODS..] {
            let next = pick(rng, &[PodState::Ready, PodState::Unready, PodState::Terminating]);
            *state = if *state == PodState::Terminating { PodState::Ready } else { next };
        }
        for one in &mut step.scenarios {
            DRAWS.sample(rng, 3).for_each(|draw| draw(one, rng));
        }
        steps.push(step);
    }
    steps
}

fn pick<T: Copy>(rng: &mut StdRng, choices: &[T]) -> T {
    choices[rng.random_range(..choices.len())]
}

fn draw_kind(one: &mut Scenario, rng: &mut StdRng) {
    let names = ["kubernetes.default.svc.cluster.local", "s0.pool.svc.cluster.local.", "none.pool.svc.cluster.local"];
    one.kind = match rng.random_range(0..16) {
        0 => Kind::Absent,
        1..3 => Kind::ExternalName(pick(rng, &names)),
        3..6 => Kind::Headless,
        6..10 => Kind::ClusterIp,
        _ => Kind::NodePort,
    };
}

fn draw_ports(one: &mut Scenario, rng: &mut StdRng) {
    let (count, targets) = (pick(rng, &[1, 1, 2, 2, 3]), [None, Some(TARGET_PORTS[0]), Some(TARGET_PORTS[1])]);
    one.ports = PORTS.sample(rng, count).map(|port| (*port, pick(rng, &targets))).collect();
    one.has_port_names = count > 1 || rng.random();
}

fn draw_endpoints(one: &mut Scenario, rng: &mut StdRng) {
    let mut pods: Vec<usize> = (0..PODS.len()).collect();
    pods.shuffle(rng);
    pods.truncate(pick(rng, &[0, 1, 1, 2, 2, 2, 3, 3, 4]));
    let endpoint = |pod: usize| Endpoint {
        pod,
        slice: rng.random_range(0..2),
        conditions: conditions(rng),
        hostname: pick(rng, &[None, None, Some(PODS[pod].0), Some("shared")]),
    };
    one.endpoints = pods.into_iter().map(endpoint).collect();
}

/// The combinations that the EndpointSlice controller writes. The last two need `publishNotReadyAddresses`.
fn conditions(rng: &mut StdRng) -> Option<[bool; 3]> {
    let (ready, finishing) = ([true, true, false], [false, true, true]);
    let all = [ready, ready, finishing, finishing, [false; 3], [false, false, true], [true, false, false], [true; 3]];
    rng.random_bool(0.8).then(|| pick(rng, &all))
}

impl Scenario {
    pub fn has_cluster_ip(&self) -> bool {
        matches!(self.kind, Kind::ClusterIp | Kind::NodePort)
    }

    /// A selector finds only the pods of its own namespace.
    pub fn namespace(&self) -> String {
        if self.has_selector { "pool".into() } else { format!("own{}", self.index) }
    }

    pub fn name(&self) -> String {
        format!("s{}.{}.svc.cluster.local", self.index, self.namespace())
    }

    /// The numbers from which the name and addresses of each Service derive. A Service with affinity has a twin
    /// without, which shows the backends that a client may stay with.
    pub fn slots(&self) -> Vec<usize> {
        let twin = (self.has_affinity && self.has_cluster_ip()).then_some(self.index + SCENARIOS);
        [self.index].into_iter().chain(twin).collect()
    }
}

pub fn cluster_ip(slot: usize) -> String {
    format!("10.96.3.{}", slot + 1)
}

pub fn external_ip(slot: usize) -> String {
    format!("198.51.100.{}", slot + 1)
}

pub fn node_port(slot: usize, port: Port) -> usize {
    30_000 + slot * PORTS.len() + usize::from(port.number - PORTS[0].number)
}
