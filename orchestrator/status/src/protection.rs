//! The backups and standby copies that would outlast the host of a volume.

use remuda_api::units::counted;
use remuda_decide::state::{StandbyCopy, State, Volume};
use remuda_decide::volumes::operations::evidence;
use remuda_decide::volumes::operations::view;

/// Keeps the prediction for a host with many volumes readable.
const NOTES_MAX: usize = 50;

pub(crate) struct Protection<'a> {
    /// The Unix time of the last backup, if its target still exists.
    pub backup_ms: Option<u64>,
    /// The target is a directory, which can be on any host.
    pub is_in_directory: bool,
    pub standby: Option<&'a StandbyCopy>,
}

impl<'a> Protection<'a> {
    pub fn of(state: &State, volume: &'a Volume, now_ms: u64) -> Protection<'a> {
        let target = state.volume_targets.get(&volume.backup.target).filter(|_| volume.backup.last_ms != 0);
        let is_kept = |copy: &&StandbyCopy| {
            copy.node_id != volume.node_id && view::standby(state, volume, now_ms).is_some_and(|one| one.copy.is_some())
        };
        Protection {
            backup_ms: target.map(|_| volume.backup.last_ms),
            is_in_directory: target.is_some_and(|target| target.location.starts_with('/')),
            standby: volume.standby.copy.as_ref().filter(is_kept),
        }
    }
}

pub(crate) fn is_up(state: &State, node_id: u32) -> bool {
    state.nodes.contains_key(&node_id) && !state.is_down(node_id)
}

/// What would remain of each volume on a host, and which standby copies would be lost with it.
pub(crate) fn without_host(state: &State, node_id: u32, now_ms: u64) -> Vec<String> {
    let mut here = state.volumes.values().filter(|volume| volume.node_id == node_id);
    let mut notes: Vec<_> = here.by_ref().take(NOTES_MAX).map(|volume| remainder(state, volume, now_ms)).collect();
    let more = here.count() as u64;
    if more > 0 {
        notes.push(format!("`remuda volume ls` shows the backups and copies of {}", counted(more, "more volume")));
    }
    let is_kept_here =
        |volume: &Volume| Protection::of(state, volume, now_ms).standby.is_some_and(|copy| copy.node_id == node_id);
    let kept: Vec<_> = state.volumes.values().filter(|one| is_kept_here(one)).map(|one| one.name.as_str()).collect();
    if !kept.is_empty() {
        notes.push(format!("the standby copies of these volumes would be lost: {}", kept.join(", ")));
    }
    notes
}

fn remainder(state: &State, volume: &Volume, now_ms: u64) -> String {
    let Protection { backup_ms, is_in_directory, standby } = Protection::of(state, volume, now_ms);
    let standby = standby.map(|copy| {
        let down = if is_up(state, copy.node_id) { "" } else { ", but that host is down" };
        let outdated = if volume.standby.is_outdated { ", from before the data was replaced" } else { "" };
        format!("a standby copy on {} ({} old{outdated}{down})", copy.host, age(copy.time_ms, now_ms))
    });
    let backup = backup_ms.map(|time_ms| {
        let unless = if is_in_directory { ", unless that directory is on this host" } else { "" };
        let doubt = evidence::doubt(state, volume).map_or(unless, |_| ", but `remuda status` puts it in doubt");
        format!("a backup in target {} ({} old){doubt}", volume.backup.target, age(time_ms, now_ms))
    });
    let remaining: Vec<String> = standby.into_iter().chain(backup).collect();
    if remaining.is_empty() {
        return format!("volume {} has no known backup or standby copy, so nothing would remain", volume.name);
    }
    format!("volume {} would still have {}", volume.name, remaining.join(" and "))
}

/// The time since a Unix time, in its largest sensible unit.
pub(crate) fn age(time_ms: u64, now_ms: u64) -> String {
    match now_ms.saturating_sub(time_ms) / 1000 {
        s @ ..120 => counted(s, "second"),
        s @ ..7_200 => counted(s / 60, "minute"),
        s @ ..172_800 => counted(s / 3600, "hour"),
        s => counted(s / 86_400, "day"),
    }
}
