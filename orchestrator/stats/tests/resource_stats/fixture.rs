//! Builders of states and samples.

use std::sync::Arc;

use remuda_api::link::ContainerStatus;
use remuda_api::resource::{self, Health, HostState};
use remuda_api::stats::{ContainerSample, HostSample, Sample};
use remuda_records::state::{About, Container, Live, Node, Service, State, Verdict};

pub const START_MS: u64 = 1_800_000_000_000;

/// Ready hosts `h1`, `h2` and so on.
pub fn fleet(hosts: u32) -> State {
    let mut state = State::default();
    for id in 1..=hosts {
        let mut node = Node { id, name: format!("h{id}"), ..Node::default() };
        node.facts.underlay_ip = format!("192.0.2.{id}");
        node.facts.features.push(remuda_api::policy::FEATURE.into());
        state.nodes.insert(id, Arc::new(node));
        state.live.insert(id, Live { state: HostState::Ready, ..Live::default() });
    }
    state
}

/// Adds `stack/service` with one serving container on each of `hosts`, and returns its ID.
pub fn deploy(state: &mut State, path: &str, hosts: &[u32]) -> u32 {
    let ((stack, name), id) = (path.split_once('/').unwrap(), state.services.len() as u32 + 1);
    let (about, vip) = (About { number: 1, ..About::default() }, Some((0x0a2b_0000 + id).into()));
    let service =
        Service { id, stack: stack.into(), name: name.into(), spec_revision: 1, about, vip, ..Service::default() };
    state.services.insert(id, Arc::new(service));
    for (replica, node_id) in (1..).zip(hosts) {
        let container = Container {
            name: format!("{stack}-{name}-{replica}"),
            stack: stack.into(),
            service: name.into(),
            service_id: id,
            node_id: *node_id,
            spec_revision: 1,
            ip: Some((0x0a2a_0000 + state.containers.len() as u32).into()),
            status: Some(ContainerStatus { state: "running".into(), ..ContainerStatus::default() }),
            verdict: Verdict { health: Health::Healthy, ..Verdict::default() },
            ..Container::default()
        };
        state.containers.insert(container.name.clone(), Arc::new(container));
    }
    id
}

/// The API's view of a service that has one of three replicas.
pub fn view(_: &State, service: &Service) -> resource::Service {
    let fields = serde_json::json!({
        "name": service.name, "stack": service.stack, "kind": "replicated", "ports": [], "desired": 3, "running": 1,
        "healthy": 1, "state": "active", "generation": 1, "health": "initializing",
    });
    serde_json::from_value(fields).unwrap()
}

pub fn edit(state: &mut State, id: u32) -> &mut Service {
    Arc::make_mut(state.services.get_mut(&id).unwrap())
}

/// A host that uses one of its four cores. Each container is its name, thousandths of a core and OOM kills.
pub fn sample(containers: &[(&str, u64, u64)]) -> HostSample {
    let usage = |milli: u64, oom_kills| Sample {
        cpu_us_per_second: milli * 1000,
        memory_bytes: 100 << 20,
        rx_bytes_per_second: 20_000,
        tx_bytes_per_second: 30_000,
        oom_kills,
    };
    let one = |(name, milli, kills): &(&str, u64, u64)| ContainerSample {
        name: (*name).into(),
        sample: Some(usage(*milli, *kills)),
        is_running: true,
    };
    let containers = containers.iter().map(one).collect();
    HostSample { host: Some(usage(1000, 0)), containers, cores: 4, memory_capacity_bytes: 1 << 30 }
}
