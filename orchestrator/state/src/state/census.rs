//! An index of the containers, so that a rule need not read the many that simply run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::resource::Health;

use super::{Container, State};

/// It is built when it is first used after a change of the containers.
#[derive(Debug, Default)]
pub struct Census {
    /// The containers that are not [steady](Container::is_steady), in key order.
    pub unsteady: Vec<Arc<Container>>,
    /// By service id, for the services that have containers.
    pub services: BTreeMap<u32, Tally>,
    /// The hosts that containers are on or pinned to.
    pub hosts: BTreeSet<u32>,
}

/// A summary of the containers of one service.
#[derive(Debug, Default)]
pub struct Tally {
    /// How many count towards its scale.
    pub staying: u32,
    /// Their common spec revision, or `None` if they differ.
    pub spec_revision: Option<u64>,
    pub has_pinned: bool,
    pub has_sidekick: bool,
    /// Whether a key has letters after the replica number.
    pub has_suffix: bool,
}

impl Container {
    /// Whether it runs, its host and its verdict both say that it is healthy, and it is not being moved, replaced or changed.
    pub fn is_steady(&self) -> bool {
        let is_staying = self.is_staying() && !self.is_superseded && self.toward == 0 && !self.is_kept;
        let is_placed = self.node_id != 0 && !self.is_waiting && !self.is_done;
        let is_well = self.verdict.health == Health::Healthy && self.failing.is_none() && !self.is_ejected();
        let is_judged = self.status.as_ref().is_some_and(|status| {
            status.health == "healthy" && self.verdict.since_ms != 0 && self.verdict.started == status.started
        });
        let is_changing = self.trial.is_some() || !self.port_backends.is_empty() || self.is_drained_for_copy;
        is_staying && is_placed && is_well && is_judged && !is_changing && self.is_running()
    }
}

impl Tally {
    fn add(&mut self, container: &Container) {
        self.spec_revision.take_if(|revision| *revision != container.spec_revision);
        self.staying += u32::from(container.is_staying());
        self.has_pinned |= container.pinned_node != 0;
        self.has_sidekick |= !container.beside.is_empty();
        self.has_suffix |= container.has_suffix();
    }
}

impl Census {
    fn of(containers: &BTreeMap<String, Arc<Container>>) -> Census {
        let (mut census, mut hosts) = (Census::default(), Vec::with_capacity(containers.len()));
        let mut all = containers.values().peekable();
        // The containers of a service mostly follow each other.
        while let Some(first) = all.peek() {
            let (id, spec_revision) = (first.service_id, Some(first.spec_revision));
            let tally = census.services.entry(id).or_insert(Tally { spec_revision, ..Tally::default() });
            while let Some(container) = all.next_if(|next| next.service_id == id) {
                tally.add(container);
                hosts.extend([container.node_id, container.pinned_node].into_iter().filter(|id| *id != 0));
                if !container.is_steady() {
                    census.unsteady.push(container.clone());
                }
            }
        }
        hosts.sort_unstable();
        hosts.dedup();
        census.hosts = hosts.into_iter().collect();
        census
    }

    /// How many containers count towards the scale of a service.
    pub fn staying(&self, service_id: u32) -> u32 {
        self.services.get(&service_id).map_or(0, |tally| tally.staying)
    }
}

impl State {
    pub fn census(&self) -> &Census {
        self.containers.index(Census::of)
    }
}
