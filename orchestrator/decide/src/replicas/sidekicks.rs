//! Services whose containers stand beside those of another one, their primary: on its host, as many, from its start to its
//! end. What follows for containers is in [`containers`].

pub(crate) mod containers;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::spec::{NetworkMode, ServiceMode, ServiceSpec, StackSpec};

pub use crate::placement::whole::Whole;
use crate::state::{Service, State};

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
