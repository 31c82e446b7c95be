//! Tests of the policy crate through its public interface.

mod limits;
mod model;
mod netpolicy_random;
mod netpolicy_record;
mod netpolicy_rules;

use remuda_api::spec::ServiceSpec;
use remuda_policy::{Membership, Workload};
use serde_json::Value;

/// A service that owns its data.
struct Service {
    stack: String,
    name: String,
    spec: ServiceSpec,
    sidekick_of: u32,
    is_isolated: bool,
}

fn service(path: &str, spec: Value) -> Service {
    let (stack, name) = path.split_once('/').expect("stack/service");
    let spec = serde_json::from_value(spec).expect("a service spec");
    Service { stack: stack.into(), name: name.into(), spec, sidekick_of: 0, is_isolated: true }
}

/// IDs count from 1. The network `shared` is the same in all stacks.
fn workloads(services: &[Service]) -> Vec<Workload<'_>> {
    let mut workloads = Vec::new();
    for (id, Service { stack, name, spec, sidekick_of, is_isolated }) in (1..).zip(services) {
        let keys = spec.networks.keys().map(String::as_str).chain(spec.networks.is_empty().then_some("default"));
        let membership = |key: &str| Membership {
            network: if key == "shared" { key.into() } else { format!("{stack}_{key}") },
            is_default: key == "default",
            is_internal: false,
        };
        let networks = keys.map(membership).collect();
        workloads.push(Workload {
            id,
            stack,
            name,
            spec,
            sidekick_of: *sidekick_of,
            networks,
            is_isolated: *is_isolated,
        });
    }
    workloads
}
