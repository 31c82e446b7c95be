//! What must hold, whatever people do and whatever goes wrong.
//!
//! - [`room`]: no host has more than it can take, no number, address or port is given twice
//! - [`pace`]: no more containers than asked for but those that take another one's place, no fewer in service by our doing
//! - [`leave`]: nobody is stopped whom others are still sent to
//! - [`specs`]: what was confirmed or taken back never comes back, and a change that is held goes no further
//! - [`single`]: what must not run twice never does
//! - [`link`]: deltas lead to what a full assignment says, rings to containers that serve
//! - [`data`]: a volume has one writer, and no container starts without its data
//! - [`operations`]: moves, restores and failovers lose no data, and end
//! - [`backups`]: only a user deletes the last snapshot of a generation, and a verified volume has one that restores
//! - [`canary`]: a container that only fails never passes
//! - [`rollback`]: a rollback takes the sidekick along and avoids failed revisions; [`sidekicks`]: they stay with their primary
//! - [`scaling`]: jobs, `autoscale` and `idle` keep their limits
//! - [`restore`]: newer certificates and ingress settings are recovered or named as lost
//! - [`network`]: encryption cuts no host off, and floating addresses have hosts
//! - [`rest`]: in the end everything is as declared

mod backups;
mod binds;
mod canary;
mod data;
mod leave;
mod link;
mod network;
mod operations;
mod pace;
mod rest;
mod restore;
mod rollback;
mod room;
mod scaling;
mod sidekicks;
mod single;
mod specs;

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::link::Report;
use remuda_api::resource::Event;
use remuda_decide::publish::Shared;
use remuda_decide::state::State;

use super::clients;
use super::host::Host;

/// A deadline that is due and leads to nothing would wake the server ten times a second for ever.
const VAIN_WAKES_MAX: u32 = 3;

#[derive(Default)]
pub struct Judge {
    specs: specs::Specs,
    single: single::Single,
    volumes: data::Volumes,
    binds: binds::Binds,
    pub operations: operations::Operations,
    canaries: canary::Canaries,
    rollbacks: rollback::Rollbacks,
    scaling: scaling::Scaling,
    pub restores: restore::Restores,
    /// Some service has had `retain_ip`.
    retains: bool,
    vain_wakes: u32,
    /// Rings that were looked at, by frontend and number.
    rings: BTreeSet<(u32, u64)>,
}

impl Judge {
    /// After each change of the server's, with the time of the simulation and that of the server.
    pub fn changed(&mut self, before: &State, after: &State, hosts: &[Host], times: (u64, u64)) -> Result<(), String> {
        let (real_ms, now_ms) = times;
        if after.restore.is_waiting {
            return Ok(());
        }
        // The copies that end the wait replace the state. They are no step from the one before.
        let before = if before.restore.is_waiting { self.resumed(after)? } else { before };
        self.single.note(after);
        self.retains |= after.services.values().any(|service| service.spec.retain_ip);
        room::check(after)?;
        leave::check(before, after, hosts, now_ms)?;
        pace::check(before, after, now_ms)?;
        network::changed(before, after, hosts)?;
        self.volumes.changed(before, after)?;
        self.binds.changed(before, after, hosts)?;
        self.operations.changed(before, after, hosts)?;
        self.canaries.changed(before, after)?;
        self.rollbacks.changed(before, after)?;
        self.scaling.changed(before, after, hosts, real_ms)?;
        self.specs.check(before, after)
    }

    /// A restored server has resumed. Changes that no host had received are lost.
    fn resumed<'a>(&mut self, state: &'a State) -> Result<&'a State, String> {
        self.volumes.resumed(state);
        (self.specs, self.rollbacks, self.binds) = Default::default();
        self.restores.resumed(state).map(|()| state)
    }

    /// A server has started, without the measurements of the one before.
    pub fn started(&mut self) {
        self.canaries = canary::Canaries::default();
    }

    /// The server receives these measurements. The times are those of [`Judge::changed`].
    pub fn measured(&mut self, state: &State, hosts: &[Host], reports: &[(u32, Report)], times: (u64, u64)) {
        for (node_id, report) in reports {
            let Some(client) = hosts.iter().find(|host| host.node_id == *node_id) else { continue };
            for counts in &report.backends {
                self.canaries.counted(state, counts, clients::reach(hosts, client, counts.endpoint_id), times.1);
                self.scaling.connected_ms.insert(counts.service_id, times.0);
            }
        }
    }

    /// After each look at the hosts: what is really there.
    pub fn looked(&mut self, state: &State, hosts: &[Host]) -> Result<(), String> {
        self.single.check(hosts)?;
        self.volumes.looked(state, hosts, &self.operations.given_up)?;
        room::check_addresses(state, hosts, self.retains)
    }

    /// A host takes what the server says.
    pub fn told(&mut self, state: &State, shared: &Arc<Shared>, host: &mut Host) -> Result<(), String> {
        link::take(state, shared, host, &mut self.rings)?;
        let Some(assignment) = &host.held else { return Ok(()) };
        data::assigned(state, host, assignment)?;
        network::assigned(state, assignment)
    }

    pub fn woken(&mut self, is_in_vain: bool) -> Result<(), String> {
        self.vain_wakes = if is_in_vain { self.vain_wakes + 1 } else { 0 };
        let is_spinning = self.vain_wakes > VAIN_WAKES_MAX;
        if is_spinning { Err("the server wakes again and again, and has nothing to do".into()) } else { Ok(()) }
    }

    pub fn rested(&self, state: &State, hosts: &[Host]) -> Result<(), String> {
        operations::rested(state, hosts)?;
        rest::check(state, hosts)
    }
}

/// The events of one change.
pub fn events<'a>(before: &State, after: &'a State) -> impl Iterator<Item = &'a Arc<Event>> + use<'a> {
    let last = before.events.back().map_or(0, |event| event.id);
    after.events.iter().rev().take_while(move |event| event.id > last)
}
