//! Keeps the host's WireGuard devices as the assignment's plan demands, and reports their state.
//!
//! The reconcile loop decides whether the dataplane may send clear text. This task only provides the devices, so if it
//! fails, traffic stops instead of leaking.

mod device;
mod keys;
mod peers;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use remuda_agent_model::shown::Shown;
use remuda_api::assignment::Assignment;
use remuda_api::encryption::{HostReport, Plan, PublicKey, slot};
use tokio::sync::watch;
use tokio::time::sleep_until;

use self::device::Slot;
pub(crate) use self::keys::DIRECTORY;
use self::peers::Sessions;
use crate::action::Protection;
use crate::dataplane::Dataplane;
use crate::kernel::KernelError;
use crate::problems::Problems;

const PROBLEM: &str = "encryption";
/// How often the devices are read. This also bounds the time for which a crashed `wireguard-go` goes unnoticed.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The same while a change waits for handshakes, for at most [`EAGER_TIME`].
const EAGER_INTERVAL: Duration = Duration::from_millis(100);
const EAGER_TIME: Duration = Duration::from_secs(10);
/// Reading a device takes longer with every peer.
const INTERVAL_PER_PEER: Duration = Duration::from_millis(2);
/// A device that is no longer in the plan still delivers the packets that are on their way.
const LINGER: Duration = Duration::from_secs(1);
/// A newer handshake alone is reported only this often, because each changed report is work for the server.
const HANDSHAKE_LAG_MS: u64 = 60_000;

/// The task and its state.
pub(crate) struct Encryptor {
    data_dir: PathBuf,
    dataplane: Dataplane,
    problems: Problems,
    report: watch::Sender<Option<HostReport>>,
    slots: [Slot; 2],
    /// Since when each device that may exist has not been in the plan.
    unwanted_since: [Option<Instant>; 2],
    may_exist: [bool; 2],
}

impl Encryptor {
    /// Also returns the receiver of its reports.
    pub(crate) fn new(
        data_dir: PathBuf,
        dataplane: Dataplane,
        problems: Problems,
    ) -> (Encryptor, watch::Receiver<Option<HostReport>>) {
        let (report, reports) = watch::channel(None);
        // Keys are created before devices and deleted after them.
        let may_exist = [keys::exist(&data_dir); 2];
        let (slots, unwanted_since) = (Default::default(), [None; 2]);
        (Encryptor { data_dir, dataplane, problems, report, slots, unwanted_since, may_exist }, reports)
    }

    /// Runs until the host leaves the fleet. Without encryption, it only waits for a plan.
    pub(crate) async fn run(mut self, mut shown: watch::Receiver<Arc<Shown>>) {
        let (mut last, mut changed_at) = (None, Instant::now());
        loop {
            let assignment = assignment_of(&shown.borrow_and_update());
            let mut due = None;
            if let Some(assignment) = &assignment {
                if last.as_ref().is_none_or(|last: &Arc<Assignment>| !is_same_plan(last, assignment)) {
                    changed_at = Instant::now();
                }
                if plan_of(assignment).is_some() || self.may_exist.contains(&true) {
                    if self.dataplane.is_removed().await {
                        return;
                    }
                    let is_settled = self.pass(assignment).await;
                    let is_eager = !is_settled && changed_at.elapsed() < EAGER_TIME;
                    let interval = if is_eager { EAGER_INTERVAL } else { CHECK_INTERVAL };
                    due = Some(Instant::now() + interval + INTERVAL_PER_PEER * assignment.nodes.len() as u32);
                }
            }
            last = assignment.filter(|assignment| plan_of(assignment).is_some());
            let has_changed = |shown: &Arc<Shown>| match (assignment_of(shown), &last) {
                (Some(now), Some(last)) => !is_same_plan(last, &now),
                (Some(now), None) => plan_of(&now).is_some() || (due.is_none() && self.may_exist.contains(&true)),
                (None, _) => false,
            };
            let timer = sleep_until(due.unwrap_or_else(Instant::now).into());
            tokio::select! {
                is_open = async { shown.wait_for(has_changed).await.is_ok() } => if !is_open { return },
                () = timer, if due.is_some() => {}
            }
        }
    }

    /// Makes the devices match the assignment and publishes the report. Returns whether nothing is pending.
    async fn pass(&mut self, assignment: &Assignment) -> bool {
        let plan = plan_of(assignment).cloned().unwrap_or_default();
        let in_use = if plan.send_epoch == 0 { plan.epochs.first().copied().unwrap_or(0) } else { plan.send_epoch };
        let (mut report, mut errors) = (HostReport::default(), Vec::new());
        let mut sessions: [Option<Sessions>; 2] = [None, None];
        for &epoch in plan.epochs.iter().take(2) {
            (self.may_exist[slot(epoch)], self.unwanted_since[slot(epoch)]) = (true, None);
            match self.keep(assignment, epoch, &mut report).await {
                Ok(found) => sessions[slot(epoch)] = Some(found),
                Err(error) => errors.push(error.to_string()),
            }
        }
        let removed = self.remove_unwanted(assignment.node_id, &plan).await;
        let is_clean = removed.unwrap_or_else(|error| {
            errors.push(error.to_string());
            false
        });
        let ifindexes = [self.slots[0].ifindex, self.slots[1].ifindex];
        let protection = self.dataplane.with(|kernel| kernel.use_wireguard(ifindexes, slot(in_use))).await;
        match protection {
            Some(Ok(protection)) if is_clean && protection == Protection::of(&plan) => {
                report.applied = Some(plan.clone())
            }
            Some(Ok(_) | Err(KernelError::HostNotSet)) | None => {}
            Some(Err(error)) => errors.push(error.to_string()),
        }
        if let Some(current) = &sessions[slot(in_use)] {
            let next = plan.epochs.iter().find(|epoch| **epoch > in_use).map(|epoch| &sessions[slot(*epoch)]);
            current.describe(next.and_then(Option::as_ref), &mut report);
        }
        report.error = errors.into_iter().next().unwrap_or_default();
        let is_settled = report.applied.is_some() && report.unconnected.is_empty() && report.unprepared.is_empty();
        let is_blocked = plan.send_epoch != 0 && sessions[slot(in_use)].is_none();
        let is_failing = !report.error.is_empty();
        self.publish(&plan, report, is_blocked);
        is_settled || is_failing
    }

    async fn keep(
        &mut self,
        assignment: &Assignment,
        epoch: u32,
        report: &mut HostReport,
    ) -> Result<Sessions, KernelError> {
        let device = &mut self.slots[slot(epoch)];
        let key = device.key(&self.data_dir, assignment.node_id, epoch)?;
        report.keys.push(PublicKey { epoch, key: hex::encode(key.public) });
        device.keep(&self.dataplane, assignment, epoch, &key).await
    }

    /// Deletes the devices and keys that the plan no longer has. Returns whether none is left.
    async fn remove_unwanted(&mut self, node_id: u32, plan: &Plan) -> Result<bool, KernelError> {
        let mut is_clean = true;
        for index in (0..2).filter(|index| plan.epochs.iter().all(|epoch| slot(*epoch) != *index)) {
            if !self.may_exist[index] {
                continue;
            }
            if self.unwanted_since[index].get_or_insert_with(Instant::now).elapsed() < LINGER {
                is_clean = false;
                self.slots[index].adopt_ifindex(index);
                continue;
            }
            self.dataplane.with(|kernel| kernel.remove_wireguard(index)).await.transpose()?;
            (self.slots[index], self.may_exist[index]) = (Slot::default(), false);
        }
        if is_clean {
            keys::keep_only(&self.data_dir, node_id, &plan.epochs)?;
        }
        Ok(is_clean)
    }

    fn publish(&self, plan: &Plan, mut report: HostReport, is_blocked: bool) {
        match report.error.as_str() {
            "" => self.problems.clear(PROBLEM),
            why if is_blocked => self.problems.set(PROBLEM, format!("no traffic to or from other hosts: {why}")),
            why => self.problems.set(PROBLEM, why),
        }
        self.report.send_if_modified(|current| {
            let before_ms = current.as_ref().map_or(0, |current| current.last_handshake_ms);
            if before_ms != 0 && report.last_handshake_ms.abs_diff(before_ms) < HANDSHAKE_LAG_MS {
                report.last_handshake_ms = before_ms;
            }
            let now = (!plan.epochs.is_empty()).then_some(report);
            std::mem::replace(current, now) != *current
        });
    }
}

fn assignment_of(shown: &Shown) -> Option<Arc<Assignment>> {
    shown.told.as_ref().map(|assignment| assignment.rest().clone())
}

fn plan_of(assignment: &Assignment) -> Option<&Plan> {
    assignment.fleet.as_ref()?.encryption.as_ref().filter(|plan| !plan.epochs.is_empty())
}

fn is_same_plan(one: &Arc<Assignment>, other: &Arc<Assignment>) -> bool {
    Arc::ptr_eq(one, other) || (plan_of(one) == plan_of(other) && one.nodes == other.nodes)
}
