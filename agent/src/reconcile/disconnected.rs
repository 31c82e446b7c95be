//! Containers whose network setup failed. They get no traffic and are reported as failed, even if their process runs.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::link::ContainerStatus;

use crate::desired::Desired;
use crate::observed::{Gate, Unit, UnitState};

/// The error of the network setup, by container name.
#[derive(Debug, Default)]
pub(super) struct Disconnected(BTreeMap<String, String>);

impl Disconnected {
    /// Selects from the failed setups in `errors`. A container that `is_plugged` has kept its earlier, working interface.
    /// A container that shares the network of a disconnected one is disconnected too.
    pub(super) fn find(
        mut errors: BTreeMap<String, String>,
        desired: &Desired,
        is_plugged: impl Fn(&str) -> bool,
    ) -> Disconnected {
        errors.retain(|name, _| !is_plugged(name));
        let sharing = desired.units.iter().filter(|(_, unit)| unit.spec.network_mode == "shared");
        let sharing = sharing.filter_map(|(name, unit)| Some((name.clone(), errors.get(&unit.spec.beside)?.clone())));
        let sharing: Vec<_> = sharing.collect();
        errors.extend(sharing);
        Disconnected(errors)
    }

    /// [`Desired::unlisted`], with the endpoints of these containers.
    pub(super) fn unlisted(&self, desired: &Desired, units: &BTreeMap<String, Unit>) -> BTreeSet<u32> {
        if self.0.is_empty() {
            return desired.unlisted(units);
        }
        let mut connected = units.clone();
        connected.retain(|name, _| !self.0.contains_key(name));
        desired.unlisted(&connected)
    }

    /// Marks the containers as failed, unless they are stopping or finished.
    pub(super) fn explain(&self, statuses: &mut [ContainerStatus]) {
        for status in statuses {
            if let Some(error) = self.0.get(&status.name)
                && matches!(status.state.as_str(), "pending" | "starting" | "running" | "failed")
            {
                (status.state, status.health) = ("failed".into(), "unhealthy".into());
                status.reason = format!("network setup failed: {error}");
            }
        }
    }
}

/// Whether the container's process has exited, and nothing else keeps its network namespace.
pub(super) fn has_lost_namespace(unit: &Unit) -> bool {
    match unit.state {
        UnitState::Stopping { .. } => true,
        UnitState::Exited { .. } | UnitState::Failed { .. } => unit.gate == Gate::Stopped || !unit.can_start,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use remuda_agent_model::desired::fixtures::{two_hosts, web_1};

    use super::*;
    use crate::plan::History;
    use crate::status::statuses;

    /// The status of a running container whose setup failed, and whether its endpoint gets new connections.
    fn running(is_plugged: bool) -> (ContainerStatus, bool) {
        let desired = crate::desired::desired(&two_hosts(), &[]).expect("valid");
        let units = web_1(UnitState::Running { pid: 9 }, 1);
        let errors = [("shop-web-1".to_owned(), "no space left".to_owned())].into();
        let disconnected = Disconnected::find(errors, &desired, |_| is_plugged);
        let mut all = statuses(&desired, &units, &BTreeMap::new(), &History::default());
        disconnected.explain(&mut all);
        (all.remove(0), disconnected.unlisted(&desired, &units).is_empty())
    }

    #[test]
    fn a_running_container_without_an_interface_has_failed_and_gets_no_traffic() {
        let (status, is_listed) = running(false);
        assert_eq!((status.state.as_str(), status.health.as_str(), is_listed), ("failed", "unhealthy", false));
        assert_eq!((status.reason.as_str(), status.pid), ("network setup failed: no space left", 9));
    }

    #[test]
    fn an_exit_is_no_network_failure_unless_the_namespace_outlives_the_process() {
        let exited = UnitState::Exited { code: 137, reason: String::new(), lines: Vec::new() };
        for (state, gate, expected) in [
            (UnitState::Running { pid: 9 }, Gate::Started, false),
            (UnitState::Stopping { pid: 9 }, Gate::Started, true),
            (exited.clone(), Gate::Stopped, true),
            (exited, Gate::Unused, false),
        ] {
            let unit = Unit { gate, can_start: true, ..web_1(state, 1)["shop-web-1"].clone() };
            assert_eq!(has_lost_namespace(&unit), expected, "{unit:?}");
        }
    }

    #[test]
    fn a_container_that_kept_its_interface_stays_healthy() {
        let (status, is_listed) = running(true);
        assert_eq!((status.state.as_str(), status.health.as_str(), is_listed), ("running", "healthy", true));
    }
}
