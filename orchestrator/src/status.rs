//! Gathers what the server knows about an environment, and makes the list of its problems.

mod monitor;
pub(crate) mod notify;
pub(crate) mod post;

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Instant;

use remuda_access::admission;
use remuda_api::resource::status::FleetStatus;
use remuda_decide::state::State;
use remuda_ingress::Table;
use remuda_ingress::owners::Claims;
use remuda_ingress::service::with_targets;
use remuda_ingress::view::View;
use remuda_status::inspections::Inspections;
use remuda_status::overview::{self, Backups, Facts, Observations, Rejected, Scope};
use remuda_status::tracker::Tracker;

pub(crate) use self::monitor::run as monitor;
use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::servers::health;

/// The status with all problems, or with those of `stacks`. It reads the whole state, so it must not run in an async task.
pub(crate) fn assess(environments: &Environments, fleet: &Fleet, stacks: Option<BTreeSet<String>>) -> FleetStatus {
    let is_shared = stacks.is_none();
    let compute = || assess_state(environments, fleet, &fleet.observed_state(), stacks);
    if is_shared { fleet.last_status.get(fleet.state().containers.len(), Instant::now(), compute) } else { compute() }
}

fn assess_state(
    environments: &Environments,
    fleet: &Fleet,
    state: &State,
    stacks: Option<BTreeSet<String>>,
) -> FleetStatus {
    let (table, now_ms) = (fleet.memory.routes.table(state), fleet.now_ms());
    let ingress = View::new(state, &table, &fleet.vault, now_ms);
    let scope = stacks.map_or_else(|| Scope::Environment(facts(environments, fleet, state, &ingress)), Scope::Stacks);
    let (ingress, inspections) = (state.ingress.is_enabled.then(|| ingress.status()), inspections(fleet).clone());
    let notifiers = fleet.deliveries.list(state);
    let observations = Observations { notifiers, rejected: &rejected(state, &table), ingress, inspections };
    let mut status = overview::assess(&with_targets(state, &table), &scope, &observations, now_ms);
    tracker(fleet).stamp(&mut status.problems, now_ms);
    status
}

/// The Prometheus metrics of the problems, the disks and the volumes. Like [`assess`], it must not run in an async task.
pub(crate) fn metrics(environments: &Environments, fleet: &Fleet) -> String {
    let state = fleet.observed_state();
    let status = assess_state(environments, fleet, &state, None);
    let inspections = inspections(fleet).clone();
    let servers = health::recent(environments, &state);
    remuda_status::metrics::encode(
        &state,
        &status,
        &servers,
        &overview::disks::all(&state, &servers, &inspections, fleet.now_ms()),
    )
}

pub(crate) fn inspections(fleet: &Fleet) -> MutexGuard<'_, Inspections> {
    fleet.inspections.lock().unwrap_or_else(PoisonError::into_inner)
}

fn tracker(fleet: &Fleet) -> MutexGuard<'_, Tracker> {
    fleet.problems.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The stored references that a limited key could not deploy again.
fn rejected(state: &State, table: &Arc<Table>) -> Vec<Rejected> {
    let claims = LazyCell::new(|| Claims::new(Arc::clone(table), &state.ingress.settings));
    let describe = |one: admission::Rejection| Rejected {
        reason: one.reason(),
        fix: one.fix(),
        stack: one.stack,
        service: one.reference.service,
    };
    admission::stored(state, &|stack| claims.references(table, stack)).into_iter().map(describe).collect()
}

fn facts(environments: &Environments, fleet: &Fleet, state: &State, ingress: &View) -> Facts {
    let backups = &environments.backups;
    let is_own = |(id, _): &&(u32, String)| *id == state.fleet.environment_id;
    let uploads = backups.uploads().iter().filter(|(key, _)| is_own(key)).map(|(_, one)| one.clone()).collect();
    Facts {
        user_check_errors: environments.user_check_errors.lock().unwrap_or_else(PoisonError::into_inner).clone(),
        servers: health::recent(environments, state),
        certificates: ingress.certificates(),
        ca_expires_ms: fleet.ca.keys().not_after_ms(),
        backups: Backups {
            downloaded_ms: environments.default.state().fleet.last_backup_ms,
            snapshot_ms: Some(backups.snapshot_ms.load(Relaxed)).filter(|ms| *ms != 0),
            is_snapshot_failing: backups.is_snapshot_failing.load(Relaxed),
            are_snapshots_off: backups.are_snapshots_off.load(Relaxed),
            uploads,
        },
    }
}
