//! From what is declared to container records with a place, and from unwanted containers to none.
//!
//! Runs inside every change, on the changed copy of the state, and is idempotent: whatever the cause of a wait was
//! (a label, room, a host, a dependency), the change that removes it places what waited ([`pending`]); what ran on a
//! host that is lost is placed the same way. A host that is drained is left one container after the other, each once
//! another one serves in its place ([`moving`]); a new spec replaces containers batch by batch ([`update`]). Leaving goes in
//! order ([`leave`]): out of names, lists and rings (draining), told to stop once every host has that, forgotten when its
//! host says so.

#[cfg(test)]
pub(crate) mod tests;

use crate::jobs::{cron, one_shot, time_limit};
use crate::network::{balancer, cni, port_backends};
use crate::placement::pending;
use crate::publish::rings;
use crate::replicas::{depends, failing, leave, lifecycle, moving, numbers, sidekicks, surplus};
use crate::rollouts::{trial, update};
use crate::scaling::idle;
use crate::state::State;
use crate::table::Version;
use crate::traffic::ejection;
use crate::volumes::{self, operations, seats};
use crate::{blobs, encryption, health, restore};

pub use crate::replicas::leave::CONFIRM_TIMEOUT_MS;
pub use crate::replicas::select::number;
pub use crate::replicas::single;
pub use crate::rollouts::revisions;
pub use crate::rollouts::update::{confirm, go_back, pause, resume};

/// A controller that needs nothing but the state and the time.
pub struct Rule {
    pub name: &'static str,
    pub reads: Reads,
    pub run: fn(&mut State, u64),
    /// When it has to run although nothing that it reads has changed (unix ms).
    pub deadline_ms: fn(&State) -> Option<u64>,
}

/// The versions of all that a controller reads or writes, except events. It is skipped while they stay the same.
///
/// The second argument is the version of [`State::live`] apart from the generations, which hosts report all the time.
pub type Reads = fn(&State, Version) -> Vec<Version>;

const fn rule(name: &'static str, reads: Reads, run: fn(&mut State, u64)) -> Rule {
    Rule { name, reads, run, deadline_ms: |_| None }
}

impl Rule {
    const fn timed(self, deadline_ms: fn(&State) -> Option<u64>) -> Rule {
        Rule { deadline_ms, ..self }
    }
}

/// In the order in which they run.
pub static RULES: &[Rule] = &[
    rule("encryption", workloads, encryption::advance),
    rule("cni-blocks", workloads, |state, _| cni::assign_blocks(state)),
    rule("one-shot", workloads, end_runs).timed(time_limit::next_deadline_ms),
    rule("wake-on-change", services, idle::follow),
    rule("removed-hosts", workloads, lifecycle::forget_lost),
    rule("volume-identity", workloads, volumes::identity::follow),
    rule("unnamed-data", workloads, volumes::unnamed::learn::follow),
    rule("leases", workloads, single::note_ends).timed(single::next_deadline_ms),
    rule("untie", workloads, |state, _| lifecycle::untie(state)),
    rule("trials", workloads, trial::follow),
    rule("health", workloads, health::judge).timed(health::next_deadline_ms),
    rule("leaving", generations, leave::advance_leaving).timed(leave::next_deadline_ms),
    rule("ordinals", workloads, |state, _| seats::assign(state)),
    rule("rollouts", workloads, update::follow_specs).timed(update::next_deadline_ms),
    rule("unfit", workloads, lifecycle::retire_unfit),
    rule("failing", workloads, failing::follow).timed(failing::next_deadline_ms),
    rule("schedules", workloads, cron::follow).timed(cron::next_deadline_ms),
    rule("volume-operations", volume_reports, operations::follow).timed(operations::next_deadline_ms),
    rule("start-moves", workloads, moving::start_moving).timed(moving::next_deadline_ms),
    rule("surplus", workloads, surplus::retire_surplus),
    rule("missing", workloads, numbers::create_missing),
    rule("sidekicks", workloads, sidekicks::containers::follow),
    rule("new-ordinals", workloads, |state, _| seats::assign(state)),
    rule("names", workloads, |state, _| numbers::reclaim_names(state)),
    rule("service-dependencies", generations, |state, _| depends::release_services(state)),
    rule("placement", generations, pending::place_pending),
    rule("container-dependencies", workloads, |state, _| depends::release_containers(state)),
    rule("finish-moves", workloads, moving::advance_moving).timed(moving::next_deadline_ms),
    rule("removed-services", workloads, |state, _| lifecycle::sweep(state)),
    rule(
        "blobs",
        |state, _| vec![state.services.version(), state.stacks.version(), state.blobs.version()],
        |state, _| blobs::sweep(state),
    ),
    rule("volumes", workloads, |state, _| volumes::follow_hosts(state)),
    rule("readmission", workloads, ejection::follow).timed(ejection::next_deadline_ms),
    rule("balancers", generations, balancer::announce),
    rule("checkers", workloads, |state, _| health::ask(state)),
    rule("port-backends", containers, |state, _| port_backends::follow(state)),
    rule("rings", table_weights, |state, _| rings::follow(state)),
    rule("hooks", access, |state, _| state.remove_orphaned_hooks()),
];

fn end_runs(state: &mut State, now_ms: u64) {
    crate::jobs::imported::complete_jobs(state, now_ms);
    one_shot::finish(state);
    time_limit::enforce(state, now_ms);
}

pub fn services(state: &State, _: Version) -> Vec<Version> {
    vec![state.services.version()]
}

fn containers(state: &State, _: Version) -> Vec<Version> {
    vec![Version::of(&state.fleet), state.nodes.version(), state.services.version(), state.containers.version()]
}

fn access(state: &State, _: Version) -> Vec<Version> {
    vec![state.services.version(), state.access.hooks.version()]
}

/// Everything about hosts, services and containers.
fn workloads(state: &State, hosts: Version) -> Vec<Version> {
    let mut versions = vec![Version::of(&state.fleet), state.nodes.version(), hosts];
    versions.extend([state.stacks.version(), state.services.version(), state.containers.version()]);
    versions.extend([state.histories.version(), state.volumes.version(), state.networks.version()]);
    versions.extend([state.rings.version(), Version::of(&state.restore), Version::of(&state.checkers)]);
    versions.extend([state.volume_operations.version(), state.replica_data.version()]);
    versions
}

/// The same, and the weights of adaptive services.
fn table_weights(state: &State, hosts: Version) -> Vec<Version> {
    let mut versions = workloads(state, hosts);
    versions.push(state.table_weights.version());
    versions
}

/// The workloads, and all else that volume operations depend on.
fn volume_reports(state: &State, hosts: Version) -> Vec<Version> {
    let mut versions = workloads(state, hosts);
    versions.extend([state.volume_reports.version(), state.volume_discards.version(), state.volume_targets.version()]);
    versions.extend([state.volume_target_checks.version(), state.volume_snapshots.version()]);
    versions
}

/// The same, and the generation that each host has applied.
fn generations(state: &State, _: Version) -> Vec<Version> {
    workloads(state, state.live.version())
}

/// Runs every rule once. The server uses the runner of `remuda-control` instead, which skips rules and has further
/// controllers; this is for plans of what a change would do.
pub fn reconcile(state: &mut State, now_ms: u64) {
    RULES.iter().for_each(|rule| (rule.run)(state, now_ms));
    state.vacancies.clear();
}

/// Something will change at this time although nobody says anything (unix ms).
pub fn next_deadline_ms(state: &State) -> Option<u64> {
    if state.restore.is_waiting {
        return restore::deadline_ms(state);
    }
    RULES.iter().filter_map(|rule| (rule.deadline_ms)(state)).min()
}
