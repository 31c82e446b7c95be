//! Volume operations lose no write, start no container on other data than the latest, delete no copy that has to stay,
//! and end.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::volume::CHECKS_FEATURE;
use remuda_api::volume::operation::{OperationKind, OperationStep};
use remuda_decide::reconcile::CONFIRM_TIMEOUT_MS;
use remuda_decide::state::{Operation, State};
use remuda_decide::volumes;

use super::backups::Backups;
use crate::fleet::disk::Data;
use crate::fleet::host::Host;
use crate::fleet::settings::PER_HOST;
use crate::fleet::store::{Contents, PARTIAL};

#[derive(Default)]
pub struct Operations {
    /// The last write to each volume.
    latest: Contents,
    writes: u64,
    /// The hosts and volumes that a failover or a restore has given up. Their containers may still write.
    pub given_up: BTreeSet<(u32, String)>,
    /// The ID of each volume's last recorded standby copy, and its data at that time.
    standby: BTreeMap<String, (String, u64)>,
    pub backups: Backups,
    /// The data in the old copy that each revert was asked to install, by the copy's ID.
    pub reverted: BTreeMap<String, Contents>,
}

/// The operations that were committed in one change.
pub fn committed<'a>(before: &'a State, after: &'a State) -> impl Iterator<Item = &'a Operation> {
    let is_new =
        |operation: &Operation| before.volume_operations.get(&operation.id).is_some_and(|was| !was.is_committed());
    after.running_operations().all.iter().map(|one| &**one).filter(move |one| one.is_committed() && is_new(one))
}

/// A stop for a copy needs no server to end, and waits for its drain.
fn check_stops(before: &State, after: &State) -> Result<(), String> {
    for operation in after.running_operations().all.iter().filter(|one| !one.is_replacing()) {
        if operation.is_holding && after.has_feature(operation.from, CHECKS_FEATURE) {
            return Err(format!("{} stops containers without a deadline on their agent", operation.id));
        }
        let was = before.volume_operations.get(&operation.id);
        let drain = was.filter(|was| was.agent_stops && was.step == OperationStep::Stopping);
        let is_early = drain.is_some_and(|drain| operation.step_ms < drain.step_ms + CONFIRM_TIMEOUT_MS);
        if operation.step == OperationStep::LastPass && is_early {
            return Err(format!("{} stops containers before the hosts know of their drain", operation.id));
        }
    }
    Ok(())
}

impl Operations {
    pub fn changed(&mut self, before: &State, after: &State, hosts: &[Host]) -> Result<(), String> {
        let host = |node_id: u32| hosts.iter().find(|host| host.node_id == node_id);
        for (name, copy) in after.volumes.iter().filter_map(|(name, one)| Some((name, one.standby.copy.as_ref()?))) {
            if self.standby.get(name).is_none_or(|(id, _)| *id != copy.id) {
                let found = host(copy.node_id).and_then(|host| host.store.copies.get(&copy.id)?.contents.get(name));
                let data = found.filter(|data| **data != PARTIAL).ok_or(format!("{} has no whole {name}", copy.id))?;
                self.standby.insert(name.clone(), (copy.id.clone(), *data));
            }
        }
        self.backups.check(after)?;
        check_stops(before, after)?;
        for operation in committed(before, after) {
            self.backups.committed(operation);
            for name in operation.names() {
                let expected = match operation.kind {
                    OperationKind::Failover => self.standby[&name].1,
                    OperationKind::Restore if operation.is_revert() => self.reverted[&operation.copy][&name],
                    OperationKind::Restore => self.backups.contents(&operation.snapshot)[&name],
                    _ => self.latest.get(&name).copied().unwrap_or(0),
                };
                if host(operation.to).map(|host| host.data_of(&name)) != Some(expected) {
                    return Err(format!("{:?} {} gave {name} other data than it should", operation.kind, operation.id));
                }
                let users = volumes::used_by(after, &name);
                if let Some(user) =
                    users.iter().find(|user| user.is_wanted() && ![0, operation.to].contains(&user.node_id))
                {
                    return Err(format!("{} stays with the replaced data of {name}", user.name));
                }
                let sources = operation.volumes.iter().filter(|volume| operation.is_forced && volume.name == name);
                self.given_up.extend(sources.map(|volume| (volume.node_id, name.clone())));
                self.given_up.remove(&(operation.to, name.clone()));
                self.latest.insert(name, expected);
            }
        }
        Ok(())
    }

    /// Every running container writes, and must find the previous write.
    pub fn write(&mut self, hosts: &mut [Host]) -> Result<(), String> {
        for host in hosts {
            for (container, unit) in host.units.iter().filter(|(_, unit)| unit.is_alive()) {
                for data in &unit.data {
                    let Data::Local(name) = data else { continue };
                    if name.contains(PER_HOST) || self.given_up.contains(&(host.node_id, name.clone())) {
                        continue;
                    }
                    self.writes += 1;
                    if self.latest.insert(name.clone(), self.writes).unwrap_or(0) != host.data_of(name) {
                        return Err(format!(
                            "{container} runs on {} with empty, partial or outdated {name}",
                            host.name
                        ));
                    }
                    let id = host.volume_id(name).ok_or(format!("{name} was removed under {container}"))?.clone();
                    host.store.data.insert(id, self.writes);
                }
            }
        }
        Ok(())
    }

    pub fn may_discard(&self, host: &Host, id: &str) -> Result<(), String> {
        let Some(copy) = host.store.copies.get(id) else { return Ok(()) };
        let is_last = copy.contents.keys().any(|name| self.standby.get(name).is_some_and(|(last, _)| last == id));
        if copy.is_old || is_last {
            Err(format!("{} has to delete the old or last copy {id}", host.name))
        } else {
            Ok(())
        }
    }
}

pub fn rested(state: &State, hosts: &[Host]) -> Result<(), String> {
    if let Some(operation) = state.running_operations().all.first() {
        return Err(format!("an operation never ends: {operation:?}"));
    }
    if let Some(container) = state.containers.values().find(|container| container.is_drained_for_copy) {
        return Err(format!("{} stays drained after its copy", container.name));
    }
    if let Some(volume) = state.volumes.values().find(|volume| !volume.retirements.is_empty()) {
        return Err(format!("the replaced data of {} is never retired", volume.name));
    }
    let mut copies = hosts.iter().flat_map(|host| host.store.copies.keys());
    match copies.find(|id| id.ends_with("-data") || id.ends_with("-staging")) {
        Some(id) => Err(format!("the working copy {id} is never deleted")),
        None => Ok(()),
    }
}
