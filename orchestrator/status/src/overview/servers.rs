//! The problems of the servers, their backups, login providers and notifications.

use std::collections::BTreeMap;

use remuda_api::notify::Notifier;
use remuda_api::problem::ProblemKind;
use remuda_api::resource::status::Severity::{Critical, Warning};
use remuda_api::servers::{EtcdMember, Server, ServerState, ServerStore};
use remuda_api::units::bytes;
use remuda_decide::restore;
use remuda_decide::state::State;

use super::findings::{Findings, tally};
use super::hosts;
use crate::protection::age;

/// Without scheduled snapshots, an older backup is a problem.
const BACKUP_AGE_MAX_MS: u64 = 7 * 24 * 3600 * 1000;
const NOTIFIER_FAILURES_MAX: u32 = 3;

/// Times are Unix milliseconds.
#[derive(Default)]
pub struct Backups {
    pub downloaded_ms: Option<u64>,
    pub snapshot_ms: Option<u64>,
    pub is_snapshot_failing: bool,
    pub are_snapshots_off: bool,
    pub uploads: Vec<Upload>,
}

/// The uploads of the server's backup to a target, since this server became the leader.
#[derive(Clone, Debug, Default)]
pub struct Upload {
    pub target: String,
    /// The Unix time of the last successful one.
    pub last_ms: Option<u64>,
    /// Why the last attempt failed.
    pub error: Option<String>,
}

/// A follower answers only if it cannot reach a leader.
pub(super) fn report_stale(findings: &mut Findings) {
    let message = "the state of hosts and containers is unknown, because this server has no contact with a leader";
    let added = findings.add(ProblemKind::StateUnknown, Warning, "", message, "run `remuda servers`".into());
    added.unknown(true).caused_by(Some(ProblemKind::NoLeader.id("")));
}

pub(super) fn check(state: &State, servers: &[Server], findings: &mut Findings) {
    let alarm = check_etcd(servers, findings);
    let leader = servers.iter().find(|server| server.is_leader && server.state != ServerState::Unreachable);
    if leader.is_none() {
        let fix = "start a majority of the servers; if they are lost for good, see `remuda recover --help`".into();
        let message = "the servers have no leader, so nothing can be changed or rescheduled";
        findings.add(ProblemKind::NoLeader, Critical, "", message, fix).caused_by(alarm.clone());
    }
    if state.restore.is_waiting || state.nodes.values().any(|node| node.ahead_generation != 0) {
        let message = "the server was restored, and some hosts receive no changes until the resync is complete";
        findings.add(
            ProblemKind::ResyncPending,
            Critical,
            "",
            message,
            "`remuda resync status` shows what it waits for".into(),
        );
    }
    check_lost_changes(state, findings);
    for server in servers.iter().filter(|server| server.state != ServerState::Healthy) {
        let (name, reason) = (&server.name, server.reason.as_deref().unwrap_or_default());
        let fix = match server.state {
            ServerState::Unreachable => format!("start it again, or remove it with `remuda servers rm {name}`"),
            _ => format!("if this persists, read the log on {name} with `journalctl -u remuda-server`"),
        };
        let host = server.host.as_ref().and_then(|host| state.node_by_name(host));
        let cause = host.filter(|_| server.state == ServerState::Unreachable);
        let cause = cause.map(|node| hosts::state_problem(state.host_state(node.id), &node.name));
        let cause = cause.or_else(|| alarm.clone().filter(|_| server.state == ServerState::Degraded));
        let message = format!("the server is {}: {reason}", server.state.name());
        findings.add(ProblemKind::ServerUnhealthy, Warning, name, &message, fix).caused_by(cause);
    }
    let healthy = servers.iter().filter(|server| server.state == ServerState::Healthy).count();
    let mut summary = tally(healthy as u32, servers.len() as u32, "healthy", &[]);
    let is_replicated = |server: &&Server| server.store != ServerStore::Redb;
    summary.extend(leader.filter(is_replicated).map(|leader| format!("; the leader is {}", leader.name)));
    findings.conclude("servers", summary);
}

fn check_lost_changes(state: &State, findings: &mut Findings) {
    let lost = restore::inventory::lost(state).len();
    if lost > 0 {
        let fix = "`remuda resync status` lists them: make them again, or accept them with `remuda resync keep --all`";
        let message = format!("changes after the backup that the restore has lost: {lost}");
        findings.add(ProblemKind::ChangesLost, Warning, "", &message, fix.into());
    }
    if restore::revocations::needs_review(state) {
        let fix = "review `remuda key ls`, `user ls`, `member ls` and `hook ls`, and run `remuda ca rotate --all` if \
                   you have since removed a server or rotated a key; then run `remuda resync keep --all`";
        let message = "the server was restored, and access that was revoked after the backup may be valid again";
        findings.add(ProblemKind::ChangesLost, Warning, "", message, fix.into()).part("keys");
    }
}

/// Returns the ID of an alarm's problem.
fn check_etcd(servers: &[Server], findings: &mut Findings) -> Option<String> {
    let members = || servers.iter().filter_map(|server| Some((server, server.etcd.as_ref()?)));
    if members().any(|(_, member)| member.has_alarm(EtcdMember::CORRUPT)) {
        let fix = "etcd's log names the member: replace it, or restore a backup".to_owned();
        return Some(findings.add(ProblemKind::EtcdCorrupt, Critical, "", "etcd reports corrupt data", fix).id());
    }
    let is_full = members().any(|(_, member)| member.has_alarm(EtcdMember::NO_SPACE));
    let (server, member) =
        members().filter(|(_, one)| is_full || one.is_low()).max_by_key(|(_, one)| one.size_bytes)?;
    let quota = member.quota_bytes.map(|quota| format!(" of {}", bytes(quota))).unwrap_or_default();
    let size = format!("its database has {}{quota}", bytes(member.size_bytes));
    let fix = match server.store {
        ServerStore::Etcd => {
            "the servers defragment it by themselves; if this persists, free disk space on them, or restart them with a larger --etcd-quota"
        }
        _ => "compact and defragment it or raise its quota, and then run `etcdctl alarm disarm`",
    };
    if !is_full {
        findings.add(ProblemKind::EtcdLow, Warning, "", &format!("etcd is near its quota: {size}"), fix.into());
        return None;
    }
    let message = format!("etcd is over its quota, and rejects all writes: {size}");
    Some(findings.add(ProblemKind::EtcdFull, Critical, "", &message, fix.into()).id())
}

pub(super) fn check_backups(backups: &Backups, now_ms: u64, findings: &mut Findings) {
    let is_recent = |time_ms: u64| now_ms.saturating_sub(time_ms) <= BACKUP_AGE_MAX_MS;
    if backups.is_snapshot_failing {
        let fix = "check the server's disk space; `remuda events --kind snapshot-failed` shows the error".into();
        findings.add(ProblemKind::SnapshotFailed, Warning, "", "the last scheduled snapshot failed", fix);
    } else if backups.are_snapshots_off && !backups.downloaded_ms.is_some_and(is_recent) {
        let fix = "run `remuda backup`, or start the server with a --snapshot-interval".into();
        let message = "snapshots are off, and no backup was taken in the last 7 days";
        findings.add(ProblemKind::BackupMissing, Warning, "", message, fix);
    }
    let backup = backups.downloaded_ms.map(|ms| format!("last backup {} ago", age(ms, now_ms)));
    let snapshot = match backups.snapshot_ms {
        _ if backups.are_snapshots_off => "snapshots are off".to_owned(),
        Some(ms) => format!("last snapshot {} ago", age(ms, now_ms)),
        None => "no snapshot yet".to_owned(),
    };
    let mut parts = vec![backup.unwrap_or_else(|| "no backup downloaded".into()), snapshot];
    for Upload { target, last_ms, error } in &backups.uploads {
        if let Some(error) = error {
            let message = format!("the upload of the server's snapshot to target {target} had an error: {error}");
            let fix = "remove the cause on the leader, which retries by the time of the next snapshot".into();
            findings.add(ProblemKind::SnapshotFailed, Warning, "", &message, fix).part(target);
        }
        parts.push(match last_ms {
            Some(ms) => format!("uploaded to {target} {} ago", age(*ms, now_ms)),
            None => format!("not uploaded to {target} yet"),
        });
    }
    findings.conclude("backup", format!("server only, no volume data: {}", parts.join("; ")));
}

/// Only the default environment gets this area, and only while there are errors.
pub(super) fn check_logins(state: &State, errors: &BTreeMap<String, String>, findings: &mut Findings) {
    if errors.is_empty() || !state.fleet.is_default() {
        return;
    }
    for (provider, error) in errors {
        let fix = "repair the provider or its settings, or set it with `--check-interval 0s` to stop the checks; \
                   `remuda user update NAME --disabled true` ends access without them";
        findings.add(ProblemKind::LoginCheckFailing, Warning, "", error, fix.into()).part(provider);
    }
    findings.conclude("logins", "a user who is disabled at the provider may keep access".into());
}

/// An environment without notifiers does not get this area.
pub(super) fn check_notifiers(notifiers: &[Notifier], findings: &mut Findings) {
    let mut working = 0;
    for Notifier { name, origin, failures, error, .. } in notifiers {
        if *failures < NOTIFIER_FAILURES_MAX {
            working += 1;
            continue;
        }
        let message = format!("notifier {name} cannot send to {origin}: {}", error.as_deref().unwrap_or_default());
        let fix = format!("repair the receiver, and check it with `remuda notify test {name}`");
        findings.add(ProblemKind::NotifierFailing, Warning, "", &message, fix).part(name);
    }
    if !notifiers.is_empty() {
        findings.conclude("notifications", tally(working, notifiers.len() as u32, "without errors", &[]));
    }
}
