//! Jobs, schedules, `autoscale` and `idle`.

use std::collections::BTreeMap;

use remuda_api::scaling::Overlap;
use remuda_decide::state::{Service, State};

use crate::fleet::host::Host;

#[derive(Default)]
pub struct Scaling {
    /// When a connection to each service was last counted, by service ID.
    pub connected_ms: BTreeMap<u32, u64>,
}

impl Scaling {
    /// `now_ms` is the time of the simulation, not that of the server.
    pub fn changed(&self, before: &State, after: &State, hosts: &[Host], now_ms: u64) -> Result<(), String> {
        for service in after.services.values() {
            within_limits(service)?;
            let was_awake = before.services.get(&service.id).is_some_and(|was| !was.is_asleep());
            let is_idle = |at_ms: &u64| at_ms + service.spec.idle_ms.unwrap_or(0) <= now_ms;
            if was_awake && service.is_asleep() && !self.connected_ms.get(&service.id).is_none_or(is_idle) {
                return Err(format!("{} sleeps although it has connections", service.name));
            }
        }
        for container in after.containers.values().filter(|container| container.is_done && container.node_id != 0) {
            let is_news = before.containers.get(&container.name).is_some_and(|held| !held.is_done);
            let has_finished = |host: &Host| host.finished.contains(&(container.name.clone(), container.program()));
            if is_news && !before.restore.suspends(container.node_id) && !hosts.iter().any(has_finished) {
                return Err(format!("{} counts as done, and its program has not finished", container.name));
            }
        }
        Ok(())
    }
}

fn within_limits(service: &Service) -> Result<(), String> {
    let (name, scale) = (&service.name, service.scale);
    if service.spec.autoscale.as_ref().is_some_and(|range| !(range.min..=range.max).contains(&scale)) {
        return Err(format!("{name} has {scale} replicas, which is outside its range"));
    }
    let runs = service.scaling.cron.as_ref().map_or(0, |cron| cron.active.len());
    if runs > 1 && service.spec.schedule.as_ref().is_some_and(|schedule| schedule.overlap != Overlap::Allow) {
        return Err(format!("{name} has {runs} runs at a time"));
    }
    Ok(())
}
