//! What this host is and can, told at joining and whenever it changes.

use remuda_agent_doctor::facts::routes;
pub use remuda_agent_doctor::facts::{Listener, Uplinks, listeners, listening, uplinks};
use remuda_api::link::{HostFacts, PROTOCOL_VERSION};
pub(crate) use remuda_sys::machine::{cpu_milli, memory_bytes};

use crate::options::AgentOptions;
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
        let uplinks = uplinks(&self.options).unwrap_or_else(|_| self.uplinks.clone());
        Host { uplinks, ..self.clone() }.facts()
    }

    /// Everything the orchestrator is told.
    pub fn facts(&self) -> HostFacts {
        let mut facts = facts(&self.options, &self.uplinks);
        self.tell_engine(&mut facts);
        facts
    }

    /// An engine that was seen once is told of also while it does not answer: its containers stay where they are.
    pub fn tell_engine(&self, facts: &mut HostFacts) {
        let Some(engine) = &self.engine else { return };
        let state = engine.state().borrow().clone();
        facts.runtimes = vec!["process".to_owned()];
        facts.runtimes.extend((!state.version.is_empty()).then(|| "docker".to_owned()));
        // Without a word of its labels it is as if it did not answer: who runs there by them would have to leave.
        let is_known = state.is_there() && state.labels.is_some();
        facts.engine = if is_known { state.version } else { String::new() };
        facts.engine_labels = state.labels.unwrap_or_default();
    }
}

fn facts(options: &AgentOptions, uplinks: &Uplinks) -> HostFacts {
    HostFacts {
        name: options.name.clone(),
        underlay_ip: uplinks.underlay_ip.to_string(),
        frontend_ips: {
            let ips = uplinks.frontend_ips.iter().map(ToString::to_string);
            ips.chain(uplinks.frontend_ips6.iter().map(ToString::to_string)).collect()
        },
        uplink_mtu: uplinks.mtu,
        cpu_milli: options.cpu_milli.unwrap_or_else(cpu_milli),
        memory_bytes: options.memory_bytes.unwrap_or_else(memory_bytes),
        labels: options.labels.clone(),
        routes: routes(),
        product_version: env!("CARGO_PKG_VERSION").to_owned(),
        protocol_version: PROTOCOL_VERSION,
        wire_version: crate::desired::WIRE_VERSION,
        map_abi: remuda_abi::ABI_VERSION,
        runtimes: vec!["process".to_owned()],
        listening: listening(),
        engine: String::new(),
        arch: std::env::consts::ARCH.to_owned(),
        engine_labels: Vec::new(),
        ..Default::default()
    }
}
