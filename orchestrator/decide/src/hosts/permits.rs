//! Who may run what must not run twice (`on_partition: stop_after`).
//!
//! A host asks again and again, and stops such containers when their time has passed since it asked for the last permit it got.
//! So what runs on a host that is lost has ended some time after its last permit. Two things make that certain: none is given to a
//! host that the committed state calls lost, and when the last one was given is looked up in a later change than that.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::state::{Copies, State};

/// When each host got its last permit (unix ms).
pub struct Permits {
    /// When this server began: what the one before it gave is from before then.
    began_ms: u64,
    given: Mutex<BTreeMap<u32, u64>>,
}

impl Permits {
    pub fn since(began_ms: u64) -> Permits {
        Permits { began_ms, given: Mutex::default() }
    }

    /// Those of `asked` that the host may run; `state` is the one that is committed by then.
    pub fn give(&self, node_id: u32, asked: &[String], state: impl Fn() -> Arc<State>, now_ms: u64) -> Vec<String> {
        // Held while the state is read: who looks a permit up after a host was lost finds all there ever will be.
        let mut given = self.given();
        let state = state();
        let is_its = |name: &&String| state.containers.get(*name).is_some_and(|held| held.node_id == node_id);
        let allowed: Vec<String> = match state.is_lost(node_id) {
            true => Vec::new(),
            false => asked.iter().filter(is_its).cloned().collect(),
        };
        if !allowed.is_empty() {
            given.insert(node_id, now_ms);
        }
        allowed
    }

    /// Says of hosts that were lost before this change when they got their last permit.
    pub fn look_up(&self, state: &mut State) {
        let is_open = |live: &crate::state::Live| live.is_lost && live.copies == Copies::Unknown;
        if !state.live.values().any(is_open) {
            return;
        }
        for (node_id, live) in state.live.iter_mut().filter(|(_, live)| is_open(live)) {
            let at_ms = self.given().get(node_id).copied().unwrap_or(self.began_ms);
            live.copies = Copies::Permitted { at_ms, seen_ms: at_ms };
        }
    }

    fn given(&self) -> MutexGuard<'_, BTreeMap<u32, u64>> {
        self.given.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Container, Live};

    fn state(is_lost: bool) -> Arc<State> {
        let mut state = State::default();
        let db = Container { name: "s-db-1".into(), node_id: 1, ..Container::default() };
        state.containers.insert("s-db-1".into(), Arc::new(db));
        state.live.insert(1, Live { is_lost, ..Live::default() });
        Arc::new(state)
    }

    #[test]
    fn a_host_may_run_what_is_placed_there_while_it_is_not_lost() {
        let permits = Permits::since(5);
        let asked = ["s-db-1".to_owned(), "s-db-2".to_owned()];
        assert_eq!(permits.give(1, &asked, || state(false), 10), ["s-db-1"]);
        assert_eq!(permits.give(2, &asked, || state(false), 20), [""; 0]);
        assert_eq!(permits.give(1, &asked, || state(true), 30), [""; 0]);
        let mut lost = (*state(true)).clone();
        permits.look_up(&mut lost);
        assert_eq!(lost.live[&1].copies, Copies::Permitted { at_ms: 10, seen_ms: 10 });
    }

    #[test]
    fn a_server_that_was_started_again_may_have_given_permits_until_then() {
        let mut lost = (*state(true)).clone();
        Permits::since(5).look_up(&mut lost);
        assert_eq!(lost.live[&1].copies, Copies::Permitted { at_ms: 5, seen_ms: 5 });
    }
}
