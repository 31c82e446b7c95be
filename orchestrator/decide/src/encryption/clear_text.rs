//! The traffic that bypasses the tunnel, and which encryption therefore does not protect.

use remuda_api::encryption::Encryption;
use remuda_api::spec::{NetworkMode, ServiceSpec, StackSpec};

use crate::network::host_address::is_at_host_address;
use crate::state::State;
use crate::text::shown;

/// One sentence for each path. None while encryption is off.
pub(super) fn paths(state: &State) -> impl Iterator<Item = String> {
    let clients = state.fleet.settings.routed_clients.iter();
    let clients = clients.map(|range| format!("traffic between the routed clients in {range} and their first host"));
    let services = state.services.values().filter(|service| !service.removing).filter_map(|service| {
        let reason = at_host_address(&service.spec).or_else(|| outside(&service.spec))?;
        Some(format!("traffic to service {}, {reason}", service.path()))
    });
    is_wanted(state).then(|| clients.chain(services)).into_iter().flatten()
}

/// One warning for each service of a deployment that containers reach at the address of its host.
pub(super) fn warnings(state: &State, spec: &StackSpec) -> Vec<String> {
    let warning = |(name, service): (&String, &ServiceSpec)| {
        let reason = at_host_address(service)?;
        Some(format!("traffic to service {}, {reason}, is NOT ENCRYPTED, because it bypasses the tunnel", shown(name)))
    };
    spec.services.iter().filter(|_| is_wanted(state)).filter_map(warning).collect()
}

fn is_wanted(state: &State) -> bool {
    state.fleet.settings.encryption != Encryption::Off
}

fn at_host_address(spec: &ServiceSpec) -> Option<&'static str> {
    if spec.network_mode == NetworkMode::Host {
        return Some("which has `network_mode: host`");
    }
    spec.ports.iter().any(is_at_host_address).then_some("at its ports with `mode: host`")
}

fn outside(spec: &ServiceSpec) -> Option<&'static str> {
    let external = spec.external.as_ref()?;
    (!external.addresses.is_empty() || external.hostname.is_some()).then_some("which is external")
}
