//! Remuda's state as Docker's objects. Everything here is a pure function of one snapshot.

pub(crate) mod blob;
mod container;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod service;
pub(crate) mod spec;
pub(crate) mod spelling;
pub(crate) mod system;
pub(crate) mod task;
pub(crate) mod task_container;

use std::sync::Arc;

use remuda_decide::ownership::{Kind, Owners};
use remuda_decide::state::{Service, State};

use crate::backend::Backend;
use crate::error::Result;
use crate::names;

/// What one caller can see of a snapshot.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub state: &'a State,
    /// None if all stacks are visible.
    caller: Option<&'a dyn Backend>,
    is_redacted: bool,
}

impl<'a> View<'a> {
    pub fn of(state: &'a State, caller: &'a dyn Backend) -> View<'a> {
        View { state, caller: Some(caller), is_redacted: false }
    }

    /// For the read-only socket, which has no key.
    pub fn redacted(state: &'a State) -> View<'a> {
        View { state, caller: None, is_redacted: true }
    }

    pub fn complete(state: &'a State) -> View<'a> {
        View { state, caller: None, is_redacted: false }
    }

    /// Whether to leave out everything that can contain a password: variables, arguments, options and error texts.
    pub fn is_redacted(self) -> bool {
        self.is_redacted
    }

    fn may_see(self, stack: &str) -> bool {
        self.caller.is_none_or(|caller| caller.may_see(stack))
    }

    /// As in Swarm, a removed service disappears at once, while its containers are still stopping.
    fn shows(self, service: &Service) -> bool {
        !service.removing && self.may_see(&service.stack)
    }

    /// Returns a test of whether the caller sees the secret, config or network of a name.
    pub fn visible(self, kind: Kind) -> impl Fn(&str) -> bool {
        let owners = self.caller.map(|caller| (Owners::of(self.state), caller));
        move |name| owners.as_ref().is_none_or(|(all, caller)| all.is_visible(kind, name, &|one| caller.may_see(one)))
    }

    pub fn services(self) -> impl Iterator<Item = &'a Arc<Service>> {
        self.state.services.values().filter(move |service| self.shows(service))
    }

    /// Finds a service by ID, name or ID prefix.
    pub fn service(self, wanted: &str) -> Result<&'a Arc<Service>> {
        let numbered = names::service_number(wanted).and_then(|number| self.state.services.get(&number));
        if let Some(service) = numbered.filter(|service| self.shows(service) && names::service_id(service) == wanted) {
            return Ok(service);
        }
        let services: Vec<&Arc<Service>> = self.services().collect();
        let known: Vec<_> = services.iter().map(|one| (names::service_id(one), names::service_name(one))).collect();
        Ok(services[names::select("service", wanted, &known)?])
    }
}
