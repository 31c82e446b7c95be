//! What the seeds have exercised, so that no setting, controller or kind of decision stays outside the simulation unnoticed.

use std::collections::BTreeSet;

use remuda_api::event::EventKind;
use remuda_api::spec::ServiceSpec;
use remuda_control::controllers;
use remuda_decide::state::State;

use super::audit::Audit;
use super::judge::events;

/// Decisions that are reached only if the generated settings, programs and clients work together.
const EVENTS: [EventKind; 24] = [
    EventKind::CertStored,
    EventKind::ContainerEjected,
    EventKind::ContainerReadmitted,
    EventKind::ContainerRecreated,
    EventKind::EncryptionChanged,
    EventKind::GossipKeyRotated,
    EventKind::JobFailed,
    EventKind::JobSkipped,
    EventKind::JobSucceeded,
    EventKind::ServiceAsleep,
    EventKind::ServiceCanary,
    EventKind::ServiceRolledBack,
    EventKind::ServiceScaled,
    EventKind::ServiceUpdatePaused,
    EventKind::ServiceWoken,
    EventKind::StoreResynced,
    EventKind::TargetProblem,
    EventKind::VolumeBackedUp,
    EventKind::VolumeFailedOver,
    EventKind::VolumeMoved,
    EventKind::VolumeOperationFailed,
    EventKind::VolumeRestored,
    EventKind::VolumeSnapshotsRemoved,
    EventKind::VolumeVerified,
];

/// Lists each field of [`ServiceSpec`] as generated or as ignored. A field that is in neither list does not compile.
macro_rules! settings {
    (generated: $($field:ident)*; ignored: $($ignored:ident)*;) => {
        const SETTINGS: &[&str] = &[$(stringify!($field)),*];

        /// The generated settings in which `spec` differs from the default.
        fn used(spec: &ServiceSpec) -> impl Iterator<Item = &'static str> {
            let ServiceSpec { $($field,)* $($ignored: _,)* } = spec;
            let default = ServiceSpec::default();
            [$((*$field != default.$field).then_some(stringify!($field))),*].into_iter().flatten()
        }
    };
}

settings! {
    generated:
        mode job image command environment hostname ports networks network_mode depends_on endpoint_mode resources
        constraints max_replicas_per_node placement runtime stop_grace_ms restart restart_limits health_check healthcheck
        drain_timeout_ms traffic links sidekicks weight engine balancer external start_on_create retain_ip upgrade_strategy
        update rollback on_partition secrets configs image_platforms templates policy docker_socket may_overlap idle_ms
        autoscale schedule identity http proxy;
    ignored:
        // Passed on to hosts. A change replaces the containers, as one of `environment` does.
        entrypoint labels user working_dir stop_signal image_digest image_is_pushed
        // Only stored, or only passed on to the hosts' DNS servers.
        metadata service_labels dns
        // Simulated hosts do not model how long a job runs. `jobs::time_limit` has the tests.
        time_limit_ms;
}

#[derive(Default)]
pub struct Coverage {
    /// The names of the settings and events that have occurred.
    seen: BTreeSet<&'static str>,
    /// The names of the controllers that have changed the state.
    acted: BTreeSet<&'static str>,
}

impl Coverage {
    pub fn note(&mut self, before: &State, after: &State) {
        for service in after.services.values().filter(|service| service.generation == after.revision) {
            self.seen.extend(used(&service.spec));
        }
        for event in events(before, after) {
            self.seen.extend(EVENTS.map(EventKind::name).into_iter().find(|name| *name == event.kind));
        }
    }

    /// The value for [`Audit::unproven`].
    pub fn unproven(&self) -> Vec<Option<&'static str>> {
        controllers().map(|one| Some(one.name()).filter(|name| !self.acted.contains(name))).collect()
    }

    pub fn merge(&mut self, other: Coverage, audit: &Audit) {
        let acted = controllers().zip(&audit.unproven).filter(|(_, unproven)| unproven.is_none());
        self.acted.extend(acted.map(|(controller, _)| controller.name()));
        self.seen.extend(other.seen);
    }

    pub fn missing(&self) -> Vec<String> {
        let all = SETTINGS.iter().copied().chain(EVENTS.map(EventKind::name));
        let controllers = self.unproven().into_iter().flatten().map(|name| format!("controller {name}"));
        all.filter(|name| !self.seen.contains(name)).map(str::to_owned).chain(controllers).collect()
    }
}
