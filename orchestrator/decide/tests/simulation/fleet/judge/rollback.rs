//! A rollback ends at the last working state: with the sidekick of that state, and never at a revision that failed.

use std::collections::BTreeMap;

use remuda_api::spec::ServiceSpec;
use remuda_decide::state::{Phase, Service, State};

#[derive(Default)]
pub struct Rollbacks {
    /// By service ID: specs that were rolled back automatically, and have not been deployed again.
    failed: BTreeMap<u32, Vec<ServiceSpec>>,
    /// The last deployment, if it changed a settled primary and its sidekick: each one's ID and earlier spec.
    joint: Option<[(u32, ServiceSpec); 2]>,
}

impl Rollbacks {
    pub fn changed(&mut self, before: &State, after: &State) -> Result<(), String> {
        let edited: Vec<(&Service, &Service)> = (after.services.values())
            .filter_map(|service| Some((&**before.services.get(&service.id)?, &**service)))
            .filter(|(was, service)| was.about.number != service.about.number)
            .collect();
        edited.iter().try_for_each(|(was, service)| self.avoids_failed(was, service))?;
        let is_member = |id: &u32| edited.iter().any(|(was, _)| was.id == *id);
        if let Some(joint) = self.joint.take_if(|joint| joint.iter().any(|(id, _)| is_member(id))) {
            returns_together(before, after, &joint)?;
        }
        // A restart is an update of its own.
        let is_restarted = |(id, _): &(u32, ServiceSpec)| {
            after.services.get(id).is_some_and(|service| service.rollout.generation == after.revision)
        };
        self.joint.take_if(|joint| joint.iter().any(is_restarted));
        let is_release = |(was, service): &&(&Service, &Service)| {
            was.rollout.phase == Phase::Settled
                && !is_rollback(service)
                && was.spec.environment != service.spec.environment
        };
        for (sidekick, _) in edited.iter().filter(is_release) {
            if let Some((primary, _)) = edited.iter().filter(is_release).find(|(was, _)| was.id == sidekick.sidekick_of)
            {
                self.joint = Some([primary, sidekick].map(|was| (was.id, was.spec.clone())));
            }
        }
        Ok(())
    }

    fn avoids_failed(&mut self, was: &Service, service: &Service) -> Result<(), String> {
        let failed = self.failed.entry(service.id).or_default();
        let is_undo = is_rollback(service) && !service.about.author.is_empty();
        // A sidekick follows the revision of its primary.
        if is_undo && service.sidekick_of == 0 && was.spec != service.spec && failed.contains(&service.spec) {
            return Err(format!("`rollout undo` returns {} to a revision that failed", service.name));
        }
        failed.retain(|spec| *spec != service.spec);
        let has_worked = service.history.iter().rev().skip(1).any(|revision| revision.spec == was.spec);
        // A deployment that is rolled back within the same change leaves the spec as it was.
        if is_rollback(service) && !is_undo && !has_worked && was.spec != service.spec {
            failed.push(was.spec.clone());
        }
        Ok(())
    }
}

fn is_rollback(service: &Service) -> bool {
    service.about.cause.starts_with("rollback to")
}

fn returns_together(before: &State, after: &State, joint: &[(u32, ServiceSpec); 2]) -> Result<(), String> {
    let [Some(primary), Some(sidekick)] = joint.each_ref().map(|(id, _)| after.services.get(id)) else { return Ok(()) };
    let has_returned = |service: &Service, spec: &ServiceSpec| is_rollback(service) && service.spec == *spec;
    // Once its update has finished, a sidekick can be rolled back alone.
    let was_open = before.services.get(&sidekick.id).is_some_and(|was| remuda_decide::rollout::is_open(was));
    match (has_returned(primary, &joint[0].1), has_returned(sidekick, &joint[1].1)) {
        _ if !primary.is_active() || !sidekick.is_active() => Ok(()),
        (true, false) => Err(format!("{} is rolled back without its sidekick", primary.name)),
        (false, true) if was_open => Err(format!("{} is rolled back without its primary", sidekick.name)),
        _ => Ok(()),
    }
}
