//! Stores what a client sent and Remuda's own records do not keep, so that the client reads it back unchanged.

mod stored_form;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_decide::revisions::spec_digest;
use remuda_decide::state::{DockerRecord, Service, State};
use serde_json::Value;

use crate::view::{View, spec, spelling};

/// An extension of a request to the REST API. Its handler calls [`Sent::store`] within the same change.
///
/// It cannot come from the network, so no client can make a service appear as something that it is not.
#[derive(Clone)]
pub struct Sent(Arc<Object>);

enum Object {
    Service { stack: String, name: String, docker: Value },
    Network { name: String, attachable: bool, options: BTreeMap<String, String> },
}

impl Sent {
    pub(crate) fn service(stack: &str, name: &str, docker: Value) -> Sent {
        Sent(Arc::new(Object::Service { stack: stack.to_owned(), name: name.to_owned(), docker }))
    }

    pub(crate) fn network(name: &str, attachable: bool, options: BTreeMap<String, String>) -> Sent {
        Sent(Arc::new(Object::Network { name: name.to_owned(), attachable, options }))
    }

    /// The request has turned `before` into `state`.
    pub fn store(&self, before: &State, state: &mut State, now_ms: u64) {
        match &*self.0 {
            Object::Service { stack, name, docker } => {
                let Some(service) = state.service(stack, name) else { return };
                let next = with_record(before, state, service, docker.clone(), now_ms);
                if next != **service {
                    state.services.insert(next.id, Arc::new(next));
                }
            }
            Object::Network { name, attachable, options } => {
                if let Some(network) = state.networks.get_mut(name).map(Arc::make_mut) {
                    (network.attachable, network.driver_options) = (*attachable, options.clone());
                }
            }
        }
    }
}

fn with_record(before: &State, state: &State, service: &Service, docker: Value, now_ms: u64) -> Service {
    let old = before.services.get(&service.id).filter(|old| !old.removing);
    let previous_spec = old.map(|old| spec::shown_spec(View::complete(before), old, &old.spec)).unwrap_or_default();
    let derived = spec::service_spec(View::complete(state), service, &service.spec);
    let sent = stored_form::of(state, service, &derived, docker);
    let spelling = spelling::of(&service.spec, &derived, &sent);
    let mut record = old.and_then(|old| old.docker.as_deref()).cloned().unwrap_or_default();
    let earlier: Vec<String> = service.history.iter().map(|revision| spec_digest(&revision.spec)).collect();
    record.spellings.retain(|other| other.spec_digest != spelling.spec_digest && earlier.contains(&other.spec_digest));
    record.spellings.push(spelling);
    // As in Swarm, every update is a new version. But that would wake a sleeping service, even if nothing has changed.
    let primary = state.services.get(&service.sidekick_of);
    let is_asleep = service.scaling.sleep.is_some() || primary.is_some_and(|primary| primary.scaling.sleep.is_some());
    let is_changed = !is_asleep || service.generation == state.revision || sent != previous_spec;
    let (generation, updated_ms) =
        if is_changed { (state.revision, now_ms) } else { (service.generation, record.updated_ms) };
    let record = DockerRecord { previous_spec, revision: service.about.number, updated_ms, ..record };
    Service { generation, docker: Some(Arc::new(record)), ..service.clone() }
}
