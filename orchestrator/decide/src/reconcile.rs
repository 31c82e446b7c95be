//! From what is declared to container records with a place, and from unwanted containers to none.
//!
//! Runs inside every change, on the changed copy of the state, and is idempotent: whatever the cause of a wait was
//! (a label, room, a host, a dependency), the change that removes it places what waited ([`pending`]); what ran on a
//! host that is lost is placed the same way. A host that is drained is left one container after the other, each once
//! another one serves in its place ([`moving`]); a new spec replaces containers batch by batch ([`update`]). Leaving goes in
//! order ([`mod@leave`]): out of names, lists and rings (draining), told to stop once every host has that, forgotten when its
//! host says so.

#[cfg(test)]
pub(crate) mod tests;

use crate::jobs::one_shot;
use crate::network::{balancer, cni};
use crate::placement::pending::place_pending;
use crate::publish::rings;
use crate::replicas::leave::{self, advance_leaving};
use crate::replicas::lifecycle::{forget_lost, retire_unfit, sweep, untie};
use crate::replicas::moving::{self, advance_moving, start_moving};
use crate::replicas::numbers::{create_missing, reclaim_names};
use crate::replicas::surplus::retire_surplus;
use crate::replicas::{depends, failing, sidekicks};
use crate::rollouts::update::{self, follow_specs};
use crate::state::State;
use crate::volumes::{self, seats};
use crate::{blobs, health};

pub use crate::replicas::leave::CONFIRM_TIMEOUT_MS;
pub use crate::replicas::select::number;
pub use crate::replicas::single;
pub use crate::rollouts::revisions;
pub use crate::rollouts::update::{confirm, go_back, pause, resume};

/// Brings the records in line with what is declared and with what hosts said.
pub fn reconcile(state: &mut State, now_ms: u64) {
    crate::encryption::advance(state, now_ms);
    cni::assign_blocks(state);
    one_shot::finish(state);
    crate::scaling::idle::follow(state, now_ms);
    forget_lost(state, now_ms);
    volumes::identity::follow(state, now_ms);
    single::note_ends(state, now_ms);
    untie(state);
    health::judge(state, now_ms);
    advance_leaving(state, now_ms);
    seats::assign(state);
    follow_specs(state, now_ms);
    retire_unfit(state, now_ms);
    failing::follow(state, now_ms);
    crate::jobs::cron::follow(state, now_ms);
    start_moving(state, now_ms);
    retire_surplus(state, now_ms);
    create_missing(state, now_ms);
    sidekicks::containers::follow(state, now_ms);
    seats::assign(state);
    reclaim_names(state);
    depends::release_services(state);
    place_pending(state, now_ms);
    depends::release_containers(state);
    advance_moving(state, now_ms);
    sweep(state);
    blobs::sweep(state);
    volumes::follow_hosts(state);
    crate::traffic::ejection::follow(state, now_ms);
    balancer::announce(state, now_ms);
    health::ask(state);
    rings::follow(state);
    state.vacancies.clear();
}

/// Something will change at this time although nobody says anything (unix ms).
pub fn next_deadline_ms(state: &State) -> Option<u64> {
    if state.restore.is_waiting {
        return crate::restore::deadline_ms(state);
    }
    let deadlines = [
        leave::next_deadline_ms,
        moving::next_deadline_ms,
        update::next_deadline_ms,
        failing::next_deadline_ms,
        health::next_deadline_ms,
        single::next_deadline_ms,
        crate::traffic::ejection::next_deadline_ms,
        crate::jobs::cron::next_deadline_ms,
    ];
    deadlines.into_iter().filter_map(|of| of(state)).min()
}
