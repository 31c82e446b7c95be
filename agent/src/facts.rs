//! What this host is and can, told at joining and whenever it changes.

pub(crate) mod membership;
pub(crate) mod underlay;

use std::net::{IpAddr, SocketAddr, UdpSocket};

pub use remuda_agent_doctor::facts::{
    Listener, Network, Uplinks, host_networks, listeners, listening, network, uplinks,
};
use remuda_api::link::{HostFacts, PROTOCOL_VERSION};
pub(crate) use remuda_sys::machine::{cpu_milli, memory_bytes};

use crate::options::{AgentOptions, AssignmentSource};
use crate::runtime::Engine;

/// Where facts come from.
#[derive(Clone)]
pub struct Host {
    pub options: AgentOptions,
    /// As they were last seen.
    pub uplinks: Uplinks,
    /// None = this agent was told to use none.
    pub engine: Option<Engine>,
}

impl Host {
    /// With the uplinks as they are now. Addresses come and go; while they cannot be read, the last known ones stand.
    pub fn facts_now(&self) -> HostFacts {
        self.facts()
    }

    /// Everything the orchestrator is told.
    pub fn facts(&self) -> HostFacts {
        let mut facts = facts(&self.options, &self.uplinks);
        self.refresh(&mut facts);
        facts
    }

    /// Updates the facts that change while the agent runs and are cheap to read: the engine and the addresses.
    pub fn refresh(&self, facts: &mut HostFacts) {
        self.tell_engine(facts);
        // A simulated host has no uplinks.
        if !self.uplinks.names.is_empty()
            && let Ok(network) = network(&self.options)
        {
            describe_network(&self.options, &network, facts);
        }
    }

    /// An engine that was seen once is told of also while it does not answer: its containers stay where they are.
    pub fn tell_engine(&self, facts: &mut HostFacts) {
        let Some(engine) = &self.engine else { return };
        let features =
            FEATURES.iter().copied().chain([remuda_api::image::FEATURE]).chain(optional_features(&self.options));
        let state = engine.state().borrow().clone();
        let volumes = [remuda_api::volume::FEATURE, remuda_api::volume::CHECKS_FEATURE];
        let volumes = volumes.into_iter().filter(|_| !state.version.is_empty());
        facts.features = features.chain(volumes).map(str::to_owned).collect();
        facts.runtimes = vec!["process".to_owned()];
        facts.runtimes.extend((!state.version.is_empty()).then(|| "docker".to_owned()));
        // Without a word of its labels it is as if it did not answer: who runs there by them would have to leave.
        let is_known = state.is_there() && state.labels.is_some();
        facts.engine = if is_known { state.version } else { String::new() };
        facts.engine_labels = state.labels.unwrap_or_default();
        facts.volumes = state.volumes;
        facts.anonymous_volumes = state.anonymous_volumes;
        facts.data_sources = state.data_sources;
    }
}

/// Writes the host's addresses, MTU and routes into `facts`.
pub(crate) fn describe_network(options: &AgentOptions, network: &Network, facts: &mut HostFacts) {
    let Uplinks { underlay_ip, mtu, .. } = network.uplinks;
    (facts.underlay_ip, facts.underlay_ip6) = underlay_texts(&network.uplinks);
    facts.private_ip = network.private_ip.map(|ip| ip.to_string()).unwrap_or_default();
    facts.private_network = membership::load(&options.data_dir, network.private_ip.unwrap_or(underlay_ip));
    facts.frontend_ips = network.published_ips.iter().map(ToString::to_string).collect();
    facts.uplink_mtu = mtu;
    let links = crate::kernel::floating::links(&network.interfaces.published).unwrap_or_default();
    let subnets: std::collections::BTreeSet<_> = links.into_iter().flat_map(|link| link.subnets).collect();
    facts.subnets = subnets.iter().take(ROUTES_MAX).map(ToString::to_string).collect();
    facts.routes = network.routes.iter().take(ROUTES_MAX).map(ToString::to_string).collect();
}

/// The values of `underlay_ip` and `underlay_ip6`. Only a dual-stack host has the second.
fn underlay_texts(uplinks: &Uplinks) -> (String, String) {
    let address = uplinks.underlay_address();
    let second = uplinks.underlay_ip6.filter(|_| address.is_ipv4());
    (address.to_string(), second.map(|ip| ip.to_string()).unwrap_or_default())
}

/// The optional parts of the protocol that every agent of this version implements.
const FEATURES: &[&str] = &[
    remuda_api::link::PACKED_FEATURE,
    remuda_api::link::DATA_SOURCES_FEATURE,
    remuda_api::block::FEATURE,
    remuda_api::assignment::floating::FEATURE,
    remuda_api::assignment::floating::HOST_PORTS_FEATURE,
    remuda_api::servers::PROMOTE_FEATURE,
    remuda_api::encryption::FEATURE,
    remuda_api::tunnel::native::FEATURE,
    remuda_api::tunnel::family::FEATURE,
    remuda_api::policy::FEATURE,
    remuda_api::policy::PUBLISHED_IDENTITY_FEATURE,
    remuda_api::scaling::WAKE_FEATURE,
    remuda_api::ingress::FEATURE,
    remuda_api::ingress::LARGE_KEYS_FEATURE,
    remuda_routes::FEATURE,
    remuda_api::link::docker_api::FEATURE,
    remuda_api::swarm::FEATURE,
    remuda_api::rotation::FEATURE,
    remuda_api::login::identity::FEATURE,
    remuda_api::network::HOST_IP_FEATURE,
    remuda_api::network::PORT_PER_ADDRESS_FEATURE,
    remuda_api::network::ROUTED_CLIENTS_FEATURE,
    remuda_api::network::SHARED_TABLES_FEATURE,
    remuda_api::spec::reserved::NAT6_FEATURE,
    remuda_api::resource::history::FEATURE,
    remuda_api::assignment::COPIES_FEATURE,
    remuda_api::assignment::TRIAL_FEATURE,
    remuda_api::inspection::FEATURE,
    remuda_api::engine::PRE_START_FEATURE,
    remuda_api::engine::HOOK_TIME_LIMIT_FEATURE,
    remuda_api::traffic::PORT_HANDOVER_FEATURE,
    remuda_api::traffic::ADAPTIVE_FEATURE,
];
/// The server keeps no more than this.
const ROUTES_MAX: usize = 1_000;

/// The features that depend on the agent's flags.
fn optional_features(options: &AgentOptions) -> impl Iterator<Item = &'static str> {
    let cni = options.cni.as_ref().map(|_| remuda_api::network::CNI_FEATURE);
    metrics_feature(options).into_iter().chain(cni)
}

/// Tells the server that services may publish the default metrics port.
fn metrics_feature(options: &AgentOptions) -> Option<&'static str> {
    use remuda_api::spec::reserved::{METRICS_MOVED_FEATURE, METRICS_PORT};
    options.metrics_listen.filter(|address| address.port() != METRICS_PORT).map(|_| METRICS_MOVED_FEATURE)
}

/// Whether this is the server's own agent: its data directory is inside the server's, and that server is on this host.
fn is_manager(options: &AgentOptions) -> bool {
    let AssignmentSource::Server { address, .. } = &options.source else { return false };
    let is_here = |ip: IpAddr| ip.is_loopback() || UdpSocket::bind((ip, 0)).is_ok();
    let has_store = options.data_dir.parent().is_some_and(|parent| parent.join("state.redb").exists());
    has_store
        && options.data_dir.ends_with("agent")
        && address.parse().is_ok_and(|server: SocketAddr| is_here(server.ip()))
}

fn facts(options: &AgentOptions, uplinks: &Uplinks) -> HostFacts {
    let (underlay_ip, underlay_ip6) = underlay_texts(uplinks);
    HostFacts {
        name: options.name.clone(),
        underlay_ip,
        underlay_ip6,
        frontend_ips: {
            let ips = uplinks.frontend_ips.iter().map(ToString::to_string);
            ips.chain(uplinks.frontend_ips6.iter().map(ToString::to_string)).collect()
        },
        uplink_mtu: uplinks.mtu,
        cpu_milli: options.cpu_milli.unwrap_or_else(cpu_milli),
        memory_bytes: options.memory_bytes.unwrap_or_else(memory_bytes),
        labels: options.labels.clone(),
        product_version: env!("CARGO_PKG_VERSION").to_owned(),
        protocol_version: PROTOCOL_VERSION,
        wire_version: crate::desired::WIRE_VERSION,
        map_abi: remuda_abi::ABI_VERSION,
        runtimes: vec!["process".to_owned()],
        listening: listening(),
        engine: String::new(),
        arch: std::env::consts::ARCH.to_owned(),
        engine_labels: Vec::new(),
        features: FEATURES.iter().copied().chain(optional_features(options)).map(str::to_owned).collect(),
        is_manager: is_manager(options),
        ..Default::default()
    }
}
