//! Limits a replica to the hosts that have its bind sources, so that it never starts on an empty directory in their place.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::engine::Mount;
use remuda_api::names::container_name;

use super::records::{belongs_to, bind_sources, describe, has_files_of, is_disposable, is_gone, outage, report};
use crate::placement::place::{self, Candidate, Wish};
use crate::replicas::sidekicks;
use crate::state::{Container, DataLocation, DataUsage, ReplicaData, Service, State, replica_name};
use crate::volumes::anonymous;

/// The bind sources with data that a container of a replica and its sidekicks will mount. It is never empty.
pub(crate) struct Needs<'a> {
    state: &'a State,
    all: Vec<(&'a ReplicaData, &'a DataLocation)>,
}

impl<'a> Needs<'a> {
    pub(crate) fn of(state: &'a State, service: &Service, container: &Container) -> Option<Needs<'a>> {
        if state.replica_data.is_empty() || sidekicks::primary(state, service).is_global() {
            return None;
        }
        let (mut all, replica) = (BTreeMap::new(), container.replica());
        for one in sidekicks::of(state, service).map(Arc::as_ref).chain([service]) {
            let data = state.replica_data.get(&container_name(&one.stack, &one.name, replica));
            let Some(data) = data.filter(|data| belongs_to(data, one)) else { continue };
            for (mount, source) in bind_sources(one, &one.spec, replica) {
                let found = data.locations.iter().rfind(|at| at.source == source && at.usage == DataUsage::Current);
                let found = found.filter(|_| !is_disposable(&one.spec, &mount.target));
                all.extend(found.map(|location| (source, (&**data, location))));
            }
        }
        (!all.is_empty()).then(|| Needs { state, all: all.into_values().collect() })
    }

    /// The host on which the replica has last used its data.
    fn home(&self) -> u32 {
        self.all[0].1.node_id
    }

    /// That host, unless another one shares the files.
    pub(crate) fn sole_host(&self) -> Option<u32> {
        let home = self.home();
        self.state.nodes.keys().all(|id| *id == home || !self.has_same_files(*id)).then_some(home)
    }

    fn is_all_on(&self, node_id: u32) -> bool {
        self.all.iter().all(|(_, location)| location.node_id == node_id)
    }

    /// Whether a named volume already keeps the container on the host of all its bind sources.
    pub(crate) fn is_met_by_volume(&self, requirements: &Wish) -> bool {
        requirements.data.as_ref().is_some_and(|pin| self.is_all_on(pin.node_id)) && self.gone().is_none()
    }

    /// Whether a container may be recreated on this host without being scheduled again.
    pub(crate) fn is_met_on(&self, node_id: u32) -> bool {
        (self.is_all_on(node_id) && self.gone().is_none()) || self.has_same_files(node_id)
    }

    fn gone(&self) -> Option<(&'a ReplicaData, &'a DataLocation)> {
        self.all.iter().copied().find(|(_, location)| is_gone(self.state, location))
    }

    fn has_same_files(&self, node_id: u32) -> bool {
        self.all.iter().all(|(_, location)| has_files_of(self.state, location, node_id))
    }

    /// Whether a host has files at each path, such as a copy that a user made. Those of another replica do not count.
    fn has_copy(&self, node_id: u32) -> bool {
        self.all.iter().all(|(own, location)| {
            let is_rival = |data: &&Arc<ReplicaData>| {
                data.removed_ms.is_none()
                    && (data.stack != own.stack || (data.service == own.service && data.replica != own.replica))
            };
            let mut used = self.state.replica_data.values().filter(is_rival).flat_map(|data| &data.locations);
            has_files_of(self.state, location, node_id)
                || (report(self.state, node_id, &location.source).is_some_and(|found| found.has_data)
                    && !used.any(|at| {
                        (at.node_id, &at.source, at.usage) == (node_id, &location.source, DataUsage::Current)
                    }))
        })
    }

    /// The hosts among `hosts` on which the container may start.
    ///
    /// # Errors
    ///
    /// If there is none. The text is the reason why the container is pending.
    pub(crate) fn candidates(&self, requirements: &Wish, hosts: &[Candidate]) -> Result<Vec<Candidate>, String> {
        let usable = |is_chosen: &dyn Fn(u32) -> bool| {
            let chosen: Vec<Candidate> = hosts.iter().filter(|host| is_chosen(host.node_id)).cloned().collect();
            chosen.iter().any(|host| place::lack(requirements, host).is_none()).then_some(chosen)
        };
        let home = hosts.iter().find(|host| host.node_id == self.home());
        let home = home.and_then(|home| anonymous::as_candidate(self.state, requirements, home));
        if let Some(sharing) = usable(&|id| self.has_same_files(id)) {
            return Ok(sharing);
        }
        // While its host is only busy or briefly away, a replica waits instead of using a copy that may be older.
        if let Some(home) = home.clone().filter(|home| self.has_same_files(home.node_id)) {
            return Ok(vec![home]);
        }
        let emptied = home.filter(|home| self.is_met_on(home.node_id)).map(|home| vec![home]);
        usable(&|id| self.has_copy(id)).or(emptied).ok_or_else(|| self.reason())
    }

    /// Where the data is, as the start of a pending container's reason.
    pub(crate) fn location(&self) -> String {
        let (_, location) = self.all[0];
        format!("its data in {} is on {}", describe(location), location.host)
    }

    fn reason(&self) -> String {
        if let Some((ReplicaData { stack, service, .. }, location)) = self.gone() {
            return format!(
                "its data in {} is missing on {1}; mount or restore it, or start without it: `remuda volume abandon \
                 {stack}/{service} {1}`",
                describe(location),
                location.host
            );
        }
        let (data, DataLocation { node_id, host, .. }) = self.all[0];
        let condition = outage(self.state, *node_id).unwrap_or("cannot run it");
        format!(
            "{}, which {condition}; copy the data to the same path on another host, or start without it: `remuda volume \
             abandon {}/{} {host}`",
            self.location(),
            data.stack,
            data.service
        )
    }
}

/// Forbids the agent to create a bind source whose data is on another host, or belongs to another replica.
pub(crate) fn require(state: &State, container: &Container, mounts: &mut [Mount]) {
    let Some(data) = state.replica_data.get(replica_name(&container.name)).filter(|_| container.pinned_node == 0)
    else {
        return;
    };
    for mount in mounts.iter_mut().filter(|mount| mount.kind == "bind") {
        let found = data.locations.iter().rfind(|at| at.source == mount.source && at.usage == DataUsage::Current);
        mount.must_exist |= found.is_some_and(|location| location.node_id != container.node_id);
        mount.must_exist |= data.required.iter().any(|at| at.source == mount.source && at.node_id == container.node_id);
    }
}
