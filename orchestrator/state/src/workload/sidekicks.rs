//! Services whose containers stand beside those of another one, their primary: on its host, as many, from its start to its
//! end. What follows for containers is `remuda_decide::reconcile`'s.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::placement::Constraint;
use remuda_api::spec::{NetworkMode, RuntimeKind, ServiceMode, ServiceSpec, StackSpec};

use crate::state::{Claim, Service, State};
use crate::workload::place::{self, Pin, Wish};
use crate::workload::volumes;

/// The stack as it is declared: a sidekick has the scale of its primary, whatever the file says.
pub fn without_scales(spec: &StackSpec) -> Cow<'_, StackSpec> {
    let named: BTreeSet<&String> = spec.services.values().flat_map(|service| &service.sidekicks).collect();
    let has_scale = |service: &ServiceSpec| service.mode != ServiceMode::default();
    if !spec.services.iter().any(|(name, service)| named.contains(name) && has_scale(service)) {
        return Cow::Borrowed(spec);
    }
    let mut services = spec.services.clone();
    for (_, service) in services.iter_mut().filter(|(name, _)| named.contains(name)) {
        service.mode = ServiceMode::default();
    }
    Cow::Owned(StackSpec { services, ..spec.clone() })
}

/// The service that this one stands beside; itself if it is nobody's sidekick.
pub fn primary<'a>(state: &'a State, service: &'a Service) -> &'a Service {
    state.services.get(&service.sidekick_of).map_or(service, |primary| primary)
}

/// The sidekicks of `service`.
pub fn of<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = &'a Arc<Service>> {
    let of_it = |other: &&Arc<Service>| other.sidekick_of == service.id && !other.removing;
    // Most have none: nobody looks at all others for them.
    state.services.values().take_while(|_| !service.spec.sidekicks.is_empty()).filter(of_it)
}

/// Containers of a sidekick live in the network namespaces of those of `service`, which therefore cannot be made anew
/// under them.
pub fn shares_network(state: &State, service: &Service) -> bool {
    of(state, service).any(|sidekick| sidekick.spec.network_mode == NetworkMode::Shared)
}

/// What a container and its sidekicks ask of their host together.
pub struct Whole {
    pub claim: Claim,
    pub constraints: Vec<Constraint>,
    pub data: Option<Pin>,
}

impl Whole {
    /// Errors as [`volumes::pin`] does, for each of them.
    pub fn of(state: &State, service: &Service, seat: u32) -> Result<Whole, String> {
        let mut whole = Whole {
            claim: Claim::of(&service.spec),
            constraints: service.spec.constraints.clone(),
            data: volumes::pin(state, service, seat)?,
        };
        for sidekick in of(state, service) {
            whole.claim.add(&Claim::of(&sidekick.spec));
            whole.constraints.extend(sidekick.spec.constraints.iter().cloned());
            whole.data = match (whole.data, volumes::pin(state, sidekick, seat)?) {
                (Some(own), Some(other)) if own.node_id != other.node_id => {
                    return Err(format!(
                        "volume {} is on {}, but its sidekick's volume {} is on {}: no host has both",
                        own.volume, own.host, other.volume, other.host
                    ));
                }
                (own, other) => own.or(other),
            };
        }
        Ok(whole)
    }

    /// The scheduling request for a container of `service` together with its sidekicks.
    pub fn wish<'a>(&'a self, state: &State, service: &'a Service, runtime: RuntimeKind, pinned_node: u32) -> Wish<'a> {
        Wish {
            data: self.data.clone(),
            rules: place::rules(state, service),
            constraints: &self.constraints,
            ..place::wish(state, service, runtime, &self.claim, pinned_node)
        }
    }
}
