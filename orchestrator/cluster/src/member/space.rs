//! The size of the local etcd member: its status, its defragmentation, and the recovery from a space alarm.
//!
//! An alarm stops all writes, so there is no leader and no lock in etcd. Each server looks after its own member.

use std::time::Duration;

use anyhow::Result;
use etcd_client::{AlarmAction, AlarmOptions, AlarmType, Client, CompactionOptions, GetOptions};
use remuda_api::servers::EtcdMember;

use super::peers::Probe;
use super::protocol::Status;
use super::roster::{client, within};
use crate::etcd::Etcd;

const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// Long enough to copy a database of the default quota on a slow disk.
const WORK_TIMEOUT: Duration = Duration::from_secs(300);
/// A defragmentation pauses the member, so it has to gain at least this much, or a quarter of the quota.
const GAIN_MIN_BYTES: u64 = 256 << 20;

/// The state of the first endpoint that responds. `quota_bytes` is known only for our own member.
pub(super) async fn read(etcd: &Etcd, quota_bytes: Option<u64>) -> Option<EtcdMember> {
    let ask = |mut client: Client| Box::pin(async move { within(STATUS_TIMEOUT, client.status()).await });
    let clients = Some(etcd.clients()).filter(|clients| !clients.is_empty())?;
    let (status, _) = futures::future::select_ok(clients.into_iter().map(ask)).await.ok()?;
    let bytes = |count: i64| u64::try_from(count).unwrap_or(0);
    let is_raised = |alarm: &&str| status.errors().iter().any(|error| error.contains(alarm));
    Some(EtcdMember {
        version: status.version().to_owned(),
        size_bytes: bytes(status.db_size()),
        used_bytes: bytes(status.raft_used_db_size()),
        quota_bytes: quota_bytes.or(Some(bytes(status.db_size_quota())).filter(|quota| *quota > 0)),
        alarms: [EtcdMember::NO_SPACE, EtcdMember::CORRUPT].into_iter().filter(is_raised).map(str::to_owned).collect(),
    })
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    Defragment,
    /// Compact and defragment, because of an alarm.
    Reclaim,
    Disarm,
}

/// The next step for a server with the status `own`.
pub(super) fn plan(own: &Status, others: &[Probe]) -> Step {
    let Some(member) = own.etcd.as_ref().filter(|_| own.store_problem.is_none()) else { return Step::Wait };
    let responded: Vec<&Status> = others
        .iter()
        .filter_map(|probe| if let Probe::Responded(status) = probe { Some(status) } else { None })
        .collect();
    let gain_min_bytes = GAIN_MIN_BYTES.min(member.quota_bytes.unwrap_or(0) / 4);
    let is_worthwhile = gain_bytes(own) >= gain_min_bytes.max(if member.is_low() { 0 } else { member.used_bytes });
    // Pausing this member while another one is down would cost the quorum.
    let are_all_well = responded.len() == others.len() && responded.iter().all(|other| other.store_problem.is_none());
    match member.has_alarm(EtcdMember::NO_SPACE) {
        _ if responded.iter().any(|other| other.is_defragmenting) || member.has_alarm(EtcdMember::CORRUPT) => {
            Step::Wait
        }
        true if member.is_low() => Step::Reclaim,
        // A member that is down and over its quota raises the alarm again when it returns.
        true if responded.iter().filter_map(|other| other.etcd.as_ref()).all(|other| !other.is_low()) => Step::Disarm,
        false if is_worthwhile && are_all_well && has_room(own) => Step::Defragment,
        _ => Step::Wait,
    }
}

fn gain_bytes(status: &Status) -> u64 {
    status.etcd.as_ref().map_or(0, |member| member.size_bytes.saturating_sub(member.used_bytes))
}

/// Whether a twentieth of the database is free.
pub(super) fn is_fragmented(status: &Status) -> bool {
    status.etcd.as_ref().is_some_and(|member| gain_bytes(status) > member.size_bytes / 20)
}

/// Whether the disk has room for a second copy of the data. etcd crashes if a defragmentation fills it.
pub(super) fn has_room(status: &Status) -> bool {
    let needed_bytes = status.etcd.as_ref().map_or(0, |member| member.used_bytes + member.used_bytes / 4);
    status.disk.as_ref().is_none_or(|disk| !disk.error.is_empty() || disk.available_bytes > needed_bytes)
}

/// The member's current revision.
pub(super) async fn revision(etcd: &Etcd) -> Result<i64> {
    let response = within(STATUS_TIMEOUT, client(etcd)?.get("/remuda/health", Some(GetOptions::new()))).await?;
    Ok(response.header().map_or(0, |header| header.revision()))
}

/// Discards the history before `revision`, and returns when this member has done so.
pub(super) async fn compact(etcd: &Etcd, revision: i64) -> Result<()> {
    match within(WORK_TIMEOUT, client(etcd)?.compact(revision, Some(CompactionOptions::new().with_physical()))).await {
        Err(error) if !error.to_string().contains("has been compacted") => Err(error),
        _ => Ok(()),
    }
}

pub(super) async fn defragment(etcd: &Etcd) -> Result<()> {
    within(WORK_TIMEOUT, client(etcd)?.defragment()).await.map(drop)
}

/// Clears the space alarms of all members, including those that are down.
pub(super) async fn disarm(etcd: &Etcd) -> Result<()> {
    let mut client = client(etcd)?;
    let raised = within(WORK_TIMEOUT, client.alarm(AlarmAction::Get, AlarmType::Nospace, None)).await?;
    for alarm in raised.alarms().iter().filter(|alarm| alarm.alarm() == AlarmType::Nospace) {
        let mut options = AlarmOptions::new();
        options.with_member(alarm.member_id());
        within(WORK_TIMEOUT, client.alarm(AlarmAction::Deactivate, AlarmType::Nospace, Some(options))).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With a quota of 1,000 MiB.
    fn status(size_mib: u64, used_mib: u64, alarms: &[&str]) -> Status {
        let (size_bytes, used_bytes, quota_bytes) = (size_mib << 20, used_mib << 20, Some(1000 << 20));
        let alarms = alarms.iter().map(|alarm| (*alarm).to_owned()).collect();
        let member = EtcdMember { size_bytes, used_bytes, quota_bytes, alarms, ..EtcdMember::default() };
        Status { etcd: Some(member), ..Status::default() }
    }

    #[test]
    fn a_member_is_defragmented_only_for_a_real_gain_and_while_all_others_serve() {
        let (well, down) = (Probe::Responded(status(10, 10, &[])), Probe::Unreachable(String::new()));
        let busy = Probe::Responded(Status { is_defragmenting: true, ..Status::default() });
        let slow = Probe::Responded(Status { store_problem: Some(String::new()), ..Status::default() });
        let steps = [well.clone(), down, busy, slow].map(|other| plan(&status(400, 10, &[]), &[well.clone(), other]));
        assert_eq!(steps, [Step::Defragment, Step::Wait, Step::Wait, Step::Wait]);
        assert_eq!([status(200, 10, &[]), status(700, 400, &[])].map(|own| plan(&own, &[])), [Step::Wait, Step::Wait]);
    }

    #[test]
    fn a_member_near_its_quota_is_defragmented_earlier_if_the_disk_has_room_for_the_copy() {
        let step = |available_mib: u64| {
            let disk = remuda_api::inspection::Disk { available_bytes: available_mib << 20, ..Default::default() };
            plan(&Status { disk: Some(Box::new(disk)), ..status(900, 500, &[]) }, &[])
        };
        assert_eq!([step(1000), step(510)], [Step::Defragment, Step::Wait]);
    }

    #[test]
    fn an_alarm_is_cleared_only_when_every_member_that_responds_has_room() {
        let [full, empty] = [1000, 10].map(|size_mib| status(size_mib, size_mib, &["NOSPACE"]));
        let down = Probe::Unreachable(String::new());
        assert_eq!(plan(&full, std::slice::from_ref(&down)), Step::Reclaim);
        assert_eq!(plan(&empty, &[Probe::Responded(full)]), Step::Wait);
        assert_eq!(plan(&empty, &[Probe::Responded(empty.clone()), down]), Step::Disarm);
        assert_eq!(plan(&status(1000, 10, &["NOSPACE", "CORRUPT"]), &[]), Step::Wait);
    }
}
