//! How a change to each field of a service's spec reaches its containers.

use remuda_api::health::{HealthCheck, Strategy};
use remuda_api::spec::{NetworkMode, RuntimeKind, ServiceSpec};
use remuda_api::update::UpdateOrder;

use super::rollout;
use crate::network::targets::{self, Targets};
use crate::state::{Phase, Service, State};

/// The way in which a changed field takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Effect {
    /// A rolling update replaces the containers.
    Replaces,
    /// A rolling update gives the running containers the new value, after a trial where there is something to test.
    Reconfigures,
    /// The scheduler applies it. A container that has to move serves until its replacement does.
    Schedules,
    /// It applies at once, because its purpose is to start, stop or redirect traffic.
    DirectsTraffic,
    /// It applies at once, and no value stops a container from serving.
    Immediate,
}

/// Declares the effect of each field. The pattern has no `..`, so a field that is not listed does not compile.
macro_rules! fields {
    ($($effect:ident: $($field:ident)*;)*) => {
        /// Every field of [`ServiceSpec`], with its effect.
        pub const FIELDS: &[(&str, Effect)] = &[$($((stringify!($field), Effect::$effect),)*)*];

        /// Whether two specs differ in a field that has `effect`.
        fn differ(old: &ServiceSpec, new: &ServiceSpec, effect: Effect) -> bool {
            let ServiceSpec { $($($field,)*)* } = new;
            $($((effect == Effect::$effect && old.$field != *$field))||*)||*
        }
    };
}

fields! {
    Replaces:
        image image_digest image_is_pushed command entrypoint environment labels user working_dir hostname resources runtime
        stop_grace_ms stop_signal restart restart_limits engine on_partition secrets configs templates docker_socket identity;
    // Of `ports`, `http` and `service_labels`, only the target ports and schemes. The rest directs traffic.
    Reconfigures: health_check healthcheck links ports http service_labels;
    Schedules: constraints placement max_replicas_per_node image_platforms depends_on sidekicks;
    // `networks` and `network_mode` also replace the containers.
    DirectsTraffic:
        mode job time_limit_ms schedule autoscale idle_ms start_on_create networks network_mode policy traffic balancer external proxy;
    Immediate: endpoint_mode dns weight drain_timeout_ms retain_ip metadata upgrade_strategy update rollback may_overlap;
}

/// Whether containers that run the program of both specs have to take on other settings to get from `old` to `service`.
///
/// A job serves no clients, and a new revision would run it again.
pub(crate) fn reconfigures(old: &ServiceSpec, service: &Service) -> bool {
    let (new, targets) = (&service.spec, Targets::of(service));
    if new.job || !new.has_containers() || !differ(old, new, Effect::Reconfigures) {
        return false;
    }
    (probe(old), &old.healthcheck, &old.links) != (probe(new), &new.healthcheck, &new.links)
        || !targets::changed(Targets { spec: old, ..targets }, targets).is_empty()
}

/// The network check without its strategy. That applies at once, because an update would replace the unhealthy
/// containers that the new strategy is meant to keep.
pub(super) fn probe(spec: &ServiceSpec) -> Option<HealthCheck> {
    spec.health_check.clone().map(|check| HealthCheck { strategy: Strategy::None, ..check })
}

/// Whether only a new container can test the change from `old`.
pub(crate) fn needs_new_container(old: &ServiceSpec, new: &ServiceSpec, order: UpdateOrder) -> bool {
    // A container that was created with a health command has the check of its image switched off.
    let has_image = new.image.is_some() && new.runtime != Some(RuntimeKind::Process) && !new.engine.no_healthcheck;
    let returns_to_image = has_image && old.healthcheck.is_some() && new.healthcheck.is_none();
    returns_to_image || (old.links != new.links && order == UpdateOrder::StartFirst)
}

/// Whether the declaration that turned `before` into `after` replaces healthy containers of `new`.
pub(crate) fn replaces_containers(before: &State, after: &State, new: &Service) -> bool {
    let Some(old) = before.services.get(&new.id) else { return false };
    if old.spec_revision == new.spec_revision {
        return old.program() != new.program();
    }
    let is_new_in_network = |name: &String| {
        let both = before.service(&new.stack, name).zip(after.service(&new.stack, name));
        both.is_some_and(|(was, is)| is.spec.network_mode == NetworkMode::Shared && was.program() != is.program())
    };
    // During an update, some containers have already left the settled revision.
    let serving = before.containers_of(old.id).filter(|container| container.is_serving());
    let mut running = serving.map(|container| container.spec_revision).chain([old.settled_revision()]);
    let order = rollout::pace(&new.spec, Phase::Updating).order;
    old.program() != new.program()
        || running.any(|revision| needs_new_container(old.spec_as_of(revision), &new.spec, order))
        || new.spec.sidekicks.iter().any(is_new_in_network)
}
