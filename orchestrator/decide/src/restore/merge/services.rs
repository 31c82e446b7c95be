//! Merges the copy of a service, and stops services that were removed after the backup.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::spec::{PortSpec, PublishMode, ServiceSpec};

use super::Merge;
use crate::restore::records::Key;
use crate::stack::declare::ports::overlap;
use crate::state::{HostPort, Rest, Revision, Rollout, Service, State};

impl Merge<'_> {
    /// The backup may have been restored to get such a service back, but starting it could repeat a job or write to a
    /// volume that another service has taken over. It therefore keeps its spec and waits for `remuda start`.
    pub(super) fn stop_removed_services(&mut self) {
        let removed: Vec<u32> =
            self.restore.known.services.difference(&self.restore.newest.services).copied().collect();
        for id in removed {
            let is_unchanged = |service: &&mut Arc<Service>| service.generation < self.restore.generation;
            let Some(service) = self.state.services.get_mut(&id).filter(is_unchanged) else { continue };
            if !self.restore.stopped.insert(id) {
                continue;
            }
            let service = Arc::make_mut(service);
            (service.rest, service.rollout) = (Some(Rest::Stopped), Rollout::default());
            // The backup lacks it too.
            service.removing |= self.restore.scales.get(&id) == Some(&None);
            self.state.containers.retain(|_, container| container.service_id != id);
        }
    }

    pub(super) fn service(&mut self, version: u64, copy: Arc<Service>) {
        let (id, key) = (copy.id, Key::Service(copy.id));
        let current = self.state.services.get(&id).cloned();
        // A known service that is absent was removed after the restore. An unknown one that is present has the same id
        // by coincidence.
        if !self.restore.newest.services.contains(&id) || self.restore.known.services.contains(&id) != current.is_some()
        {
            return;
        }
        if self.is_newer(&key, version) {
            let merged = match current.as_deref() {
                Some(current) if current.generation >= self.restore.generation => with_history(current, &copy),
                Some(current) => with_history(&copy, current),
                None => Service::clone(&copy),
            };
            let has_same_ids =
                |current: &Arc<Service>| (current.vip, &current.frontend_ids) == (merged.vip, &merged.frontend_ids);
            if !current.as_ref().is_some_and(has_same_ids) && !self.make_room(&merged) {
                return;
            }
            if current.as_ref().is_none_or(|current| current.scale != merged.scale) {
                self.restore.scales.entry(id).or_insert(current.map(|current| current.scale));
            }
            self.restore.known.services.insert(id);
            self.state.services.insert(id, Arc::new(merged));
        }
        self.take(&key, version);
    }

    /// Deletes removed services that have the name, VIP or ids of `service`. Returns false if another service has them.
    fn make_room(&mut self, service: &Service) -> bool {
        let is_own_id = |id: &u32| *id != 0 && (*id == service.id || service.frontend_ids.contains(id));
        let collides = |other: &&Arc<Service>| {
            other.id != service.id
                && ((&other.name, &other.stack) == (&service.name, &service.stack)
                    || (other.vip.is_some() && other.vip == service.vip)
                    || other.frontend_ids.iter().chain([&other.id]).any(is_own_id))
        };
        let others: Vec<Arc<Service>> = self.state.services.values().filter(collides).cloned().collect();
        let is_removed = |other: &Arc<Service>| {
            self.restore.stopped.contains(&other.id) && other.generation < self.restore.generation
        };
        if !others.iter().all(is_removed) {
            return false;
        }
        for other in others {
            self.state.services.remove(&other.id);
            self.state.histories.retain(|_, history| history.service_id != other.id);
        }
        true
    }
}

/// `winner`, with the specs of `loser` added to its history, so that their containers and a rollback find them.
fn with_history(winner: &Service, loser: &Service) -> Service {
    let mut merged = winner.clone();
    let last = Revision {
        about: loser.about.clone(),
        spec: loser.spec.clone(),
        spec_revision: loser.spec_revision,
        program_revision: loser.program_revision,
        image_port: loser.image_port,
        ..Revision::default()
    };
    for revision in loser.history.iter().chain([&last]) {
        let is_it =
            |spec: &ServiceSpec, spec_revision: u64| revision.spec_revision == spec_revision && revision.spec == *spec;
        let is_listed = merged.history.iter().any(|other| is_it(&other.spec, other.spec_revision));
        if !is_listed && !is_it(&winner.spec, winner.spec_revision) {
            merged.history.push(revision.clone());
        }
    }
    merged.history.sort_by_key(|revision| revision.about.number);
    merged
}

/// Hosts reject an assignment that publishes a port twice. The service whose record is newest keeps the port.
pub fn resolve_ports(state: &mut State, now_ms: u64) {
    let restore = state.restore.clone();
    let publishes = |service: &&Arc<Service>| !service.removing && !service.spec.ports.is_empty();
    let mut services: Vec<Arc<Service>> = state.services.values().filter(publishes).cloned().collect();
    services.sort_by_cached_key(|service| {
        let is_edited = service.generation >= restore.generation;
        Reverse((
            is_edited,
            !restore.stopped.contains(&service.id),
            restore.version(&Key::Service(service.id).to_string()),
        ))
    });
    let mut owners: BTreeMap<HostPort, Vec<(Arc<Service>, PortSpec)>> = BTreeMap::new();
    for service in services {
        for (index, port) in service.spec.ports.iter().enumerate() {
            let Some(published) = HostPort::of(port) else { continue };
            let earlier = owners.entry(published).or_default();
            let excludes = |(owner, other): &&(Arc<Service>, PortSpec)| {
                owner.id != service.id
                    && (other.mode, port.mode) != (PublishMode::Host, PublishMode::Host)
                    && overlap(state, port, other)
            };
            let Some((owner, _)) = earlier.iter().find(excludes) else {
                earlier.push((service.clone(), port.clone()));
                continue;
            };
            if let Some(loser) = state.services.get_mut(&service.id).map(Arc::make_mut) {
                (loser.spec.ports[index].published, loser.spec.ports[index].auto_publish) = (None, false);
                loser.frontend_ids.get_mut(index).into_iter().for_each(|id| *id = 0);
            }
            let message = format!("no longer publishes {published}, which {} has taken over", owner.path());
            state.record(now_ms, EventKind::StoreResynced, service.path(), message);
        }
    }
}
