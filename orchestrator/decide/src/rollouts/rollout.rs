//! What a change of a service's containers does next. Pure: containers and the pace go in, one step comes out.
//!
//! A batch of old containers gives way, its successors come into service, `delay` passes, then the next batch. New
//! containers are watched for `monitor` longer, beside the batches that follow: one that fails before is counted, and too
//! many end the change as `failure_action` says (Docker Swarm's rules).

use remuda_api::spec::ServiceSpec;
use remuda_api::update::{FailureAction, UpdateOrder, UpdateSpec};

use crate::state::{Phase, Rollout, Service, replica_name};

/// One container that counts towards the scale of its service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub name: String,
    /// Made from an older spec.
    pub is_behind: bool,
    /// Since when it serves (unix ms); None = it does not.
    pub serves_since_ms: Option<u64>,
    /// Why it counts as failed; None = it does not.
    pub failure: Option<String>,
    pub is_placed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Until something happens, or this time (unix ms).
    Wait(Option<u64>),
    /// These give way now.
    Replace(Vec<String>),
    /// Too many failed, in words.
    GiveUp(FailureAction, String),
    /// Every container has the new spec and served long enough.
    Finish,
}

/// A program that cannot start has ended after this, mostly: where nobody checks the new containers, the next ones wait
/// for so long.
const STEADY_MS: u64 = 500;

/// How containers of `spec` give way to it, or on the way back.
pub fn pace(spec: &ServiceSpec, phase: Phase) -> UpdateSpec {
    let asked = asked(spec, phase);
    let is_checked = spec.health_check.is_some() || spec.healthcheck.is_some();
    let least_ms = if is_checked || asked.parallelism == 0 { 0 } else { STEADY_MS };
    UpdateSpec { delay_ms: asked.delay_ms.max(least_ms), ..asked }
}

fn asked(spec: &ServiceSpec, phase: Phase) -> UpdateSpec {
    if phase == Phase::RollingBack {
        return spec.rollback;
    }
    let Some(rancher) = &spec.upgrade_strategy else { return spec.update };
    UpdateSpec {
        parallelism: rancher.batch_size.unwrap_or(spec.update.parallelism),
        delay_ms: rancher.interval_ms.unwrap_or(spec.update.delay_ms),
        order: if rancher.start_first { UpdateOrder::StartFirst } else { spec.update.order },
        ..spec.update
    }
}

/// The change with what is known of its new containers by now.
pub fn noted(held: &Rollout, pace: &UpdateSpec, members: &[Member], now_ms: u64) -> Rollout {
    let mut rollout = held.clone();
    for member in members.iter().filter(|member| !member.is_behind && !held.settled.contains(&member.name)) {
        let is_settled =
            member.serves_since_ms.is_some_and(|since_ms| since_ms.saturating_add(pace.monitor_ms) <= now_ms);
        if let Some(why) = &member.failure {
            if rollout.failed.insert(member.name.clone()) {
                rollout.reason = format!("{} failed: {why}", replica_name(&member.name));
            }
        } else if is_settled {
            rollout.settled.insert(member.name.clone());
        }
    }
    rollout
}

/// What is next. `rollout` has been [`noted`]; members are those that count, old and new.
pub fn next(rollout: &Rollout, pace: &UpdateSpec, members: &[Member], now_ms: u64) -> Step {
    let (behind, new): (Vec<&Member>, Vec<&Member>) = members.iter().partition(|member| member.is_behind);
    if is_too_much(rollout.failures(), members.len(), pace.max_failure_permille)
        && pace.failure_action != FailureAction::Continue
    {
        return Step::GiveUp(pace.failure_action, rollout.reason.clone());
    }
    // What failed and is tolerated holds up nobody, nor does what failed after it had served long enough.
    let is_over = |member: &Member| {
        rollout.failed.contains(&member.name) || (member.failure.is_some() && rollout.settled.contains(&member.name))
    };
    let new: Vec<&Member> = new.into_iter().filter(|member| !is_over(member)).collect();
    // A container that had no host at the start is waited for as soon as it gets one.
    let excused = new.iter().filter(|member| !member.is_placed).count().min(rollout.unplaced as usize);
    if behind.is_empty() {
        let open: Vec<_> = new.iter().filter(|member| !rollout.settled.contains(&member.name)).collect();
        let settles_ms = open.iter().filter_map(|member| Some(member.serves_since_ms?.saturating_add(pace.monitor_ms)));
        let settles_ms = settles_ms.min();
        let is_done = settles_ms.is_none() && open.len() <= excused;
        return if is_done { Step::Finish } else { Step::Wait(settles_ms) };
    }
    if new.iter().filter(|member| member.serves_since_ms.is_none()).count() > excused {
        return Step::Wait(None);
    }
    let served_ms = new.iter().filter_map(|member| member.serves_since_ms).max();
    let due_ms = served_ms.map_or(0, |served_ms| served_ms.saturating_add(pace.delay_ms));
    if pace.delay_ms > 0 && due_ms > now_ms {
        return Step::Wait(Some(due_ms));
    }
    // While containers lack a host, the old ones that do not serve are replaced in a batch of their own.
    let is_short = excused > 0 && behind.iter().any(|member| member.serves_since_ms.is_none());
    let behind = behind.into_iter().filter(|member| !is_short || member.serves_since_ms.is_none()).collect();
    Step::Replace(batch(behind, pace.parallelism))
}

/// Those that do not serve go first and cost nothing; then by name.
fn batch(mut behind: Vec<&Member>, parallelism: u32) -> Vec<String> {
    behind.sort_by_key(|member| {
        (member.serves_since_ms.is_some(), replica_name(&member.name).len(), member.name.clone())
    });
    let idle = behind.iter().filter(|member| member.serves_since_ms.is_none()).count();
    let count = match parallelism {
        0 => behind.len(),
        most => idle.max(most as usize),
    };
    behind.into_iter().take(count).map(|member| member.name.clone()).collect()
}

fn is_too_much(failed: usize, all: usize, permille: u32) -> bool {
    failed > 0 && failed * 1_000 > all * permille as usize
}

/// Whether a change of the service is running or paused.
pub fn is_open(service: &Service) -> bool {
    service.rollout.is_under_way() || service.rollout.phase == Phase::Paused
}

/// Whether the service's running or paused change leads to the last revision that worked.
pub fn is_restoring(service: &Service) -> bool {
    is_open(service) && service.rollout.from == service.spec_revision
}

/// What an upgrade waits for, to be read after the name of its service; None = none is open.
pub fn open_upgrade(service: &Service) -> Option<String> {
    let (stack, path) = (&service.stack, service.path());
    let back = format!("roll it back (`remuda up -r -s {stack}`)");
    service.rollout.keeps_old.then(|| match service.rollout.phase {
        Phase::Paused => format!("has a paused upgrade: deploy a corrected file with `remuda up`, or {back}"),
        Phase::Updating => format!("is still being upgraded: wait for it (`remuda wait {path}`), or {back}"),
        _ => format!("has an unconfirmed upgrade: confirm it first (`remuda up -c -s {stack}`) or {back}"),
    })
}

#[cfg(test)]
mod tests;
