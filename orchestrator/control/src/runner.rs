//! Runs the controllers in order, skips those whose inputs are unchanged, and keeps their deadlines.

use remuda_decide::change::{self, Changed, Unchanged};
use remuda_decide::restore;
use remuda_decide::state::{Live, State};
use remuda_decide::table::{Map, Version};

use crate::controller::{Controller, Effect, Inputs, Step};
use crate::memory::Memory;

/// What the controllers have seen of one state. A change returns a new runner, which replaces this one only if the change
/// is committed.
#[derive(Clone)]
pub struct Runner {
    slots: Vec<Slot>,
    hosts: Hosts,
    deadline_ms: Option<u64>,
    /// [`Memory::volume_news`] in the last change.
    volume_news: u64,
}

#[derive(Clone)]
struct Slot {
    controller: &'static dyn Controller,
    /// What it read when it last started. Its own changes therefore make it run again in the next change.
    seen: Option<Vec<Version>>,
    /// What `deadline_ms` was computed from.
    planned: Option<Vec<Version>>,
    deadline_ms: Option<u64>,
    due_ms: u64,
}

pub struct Outcome<T> {
    pub changed: Changed<T>,
    pub effects: Vec<Effect>,
    pub runner: Runner,
}

impl Runner {
    /// For a state that was just read from the store. The first change runs every controller.
    pub fn new(state: &State) -> Runner {
        let slot = |controller| Slot { controller, seen: None, planned: None, deadline_ms: None, due_ms: 0 };
        let slots = crate::controllers().map(slot).collect();
        let mut runner = Runner { slots, hosts: Hosts::default(), deadline_ms: None, volume_news: 0 };
        runner.plan(state);
        runner
    }

    /// When a change is needed although nothing is edited or reported (unix ms).
    pub fn deadline_ms(&self) -> Option<u64> {
        self.deadline_ms
    }

    /// Whether a change is needed now.
    pub fn is_due(&self, memory: &Memory, now_ms: u64) -> bool {
        self.deadline_ms.is_some_and(|deadline_ms| deadline_ms <= now_ms)
            || self.volume_news != memory.volume_news()
            || self.slots.iter().any(|slot| slot.controller.has_input(memory))
    }

    /// Applies `edit` to a copy of `old`, which is the state of this runner, and runs the controllers on it.
    pub fn change<T, E>(
        &self,
        old: &State,
        inputs: Inputs,
        edit: impl FnOnce(&mut State, u64) -> Result<T, E>,
    ) -> Result<Outcome<T>, Unchanged<E>> {
        let (mut runner, mut effects) = (self.clone(), Vec::new());
        let mut volume_news = 0;
        let edit = |state: &mut State, now_ms| {
            volume_news = inputs.memory.observe(state, now_ms);
            inputs.memory.permits.look_up(state);
            edit(state, now_ms)
        };
        let changed =
            change::change_with(old, inputs.now_ms, edit, |state| runner.run(old, state, inputs, &mut effects))?;
        runner.volume_news = volume_news;
        if changed.next.restore.is_waiting {
            inputs.memory.discard_inputs();
        }
        runner.plan(&changed.next);
        Ok(Outcome { changed, effects, runner })
    }

    fn run(&mut self, committed: &State, state: &mut State, inputs: Inputs, effects: &mut Vec<Effect>) {
        for slot in &mut self.slots {
            let reads = Some(slot.controller.reads(state, self.hosts.version(state)));
            let is_due = slot.deadline_ms.is_some_and(|deadline_ms| deadline_ms <= inputs.now_ms);
            let runs = is_due || reads != slot.seen || slot.controller.has_input(inputs.memory);
            if runs {
                slot.controller.run(state, &mut Step { inputs, committed, is_due, effects });
                slot.seen = reads;
            }
            if is_due {
                (slot.due_ms, slot.planned) = (inputs.now_ms, None);
            }
            inputs.server.observe(slot.controller, runs, state);
        }
    }

    fn plan(&mut self, state: &State) {
        if state.restore.is_waiting {
            self.slots.iter_mut().for_each(|slot| (slot.seen, slot.planned, slot.deadline_ms) = (None, None, None));
            self.deadline_ms = restore::deadline_ms(state);
            return;
        }
        for slot in &mut self.slots {
            let reads = Some(slot.controller.reads(state, self.hosts.version(state)));
            if reads != slot.planned {
                (slot.deadline_ms, slot.planned) = (slot.controller.deadline_ms(state, slot.due_ms), reads);
            }
        }
        self.deadline_ms = self.slots.iter().filter_map(|slot| slot.deadline_ms).min();
    }
}

/// Gives [`State::live`] a version that stays the same when hosts only report newer generations.
#[derive(Clone, Default)]
struct Hosts {
    compared: Option<Version>,
    reference: Map<u32, Live>,
}

impl Hosts {
    fn version(&mut self, state: &State) -> Version {
        if self.compared.replace(state.live.version()) != Some(state.live.version()) {
            // A host that has reported no generation yet counts as not reconnected.
            let masked = |(id, live): (&u32, &Live)| (*id, Live { generation: live.generation.min(1), ..live.clone() });
            if !self.reference.iter().map(masked).eq(state.live.iter().map(masked)) {
                self.reference = state.live.clone();
            }
        }
        self.reference.version()
    }
}
