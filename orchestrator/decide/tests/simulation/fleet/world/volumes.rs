//! Moves, backups, restores and failovers, with faults while they run.

use std::sync::Arc;

use remuda_api::resource::{Availability, HostPatch, MoveVolumes};
use remuda_api::volume::operation::{VolumeBackup, VolumeFailover, VolumeMove, VolumeRestore, VolumeRevert};
use remuda_api::volume::report::{CopyKind, Outcome};
use remuda_api::volume::spec::{BackupSpec, Retention, SnapshotMode, SnapshotSpec, StandbySpec, VerifySpec};
use remuda_api::volume::task::{Source, VolumeRef, Work};
use remuda_decide::state::{BackupTarget, Operation, State};
use remuda_decide::volumes::operations::{Error, copies, evacuate, request};

use super::World;
use crate::fleet::host::{Host, Trouble};
use crate::fleet::settings::PER_HOST;
use crate::fleet::step::{CLOCK_MAX_MS, Step};
use crate::fleet::store::Problem;
use crate::fleet::wish::{STACK, one_in};

pub(super) const TARGET: &str = "target";
/// One task in so many fails, as on a full disk.
const FAILS_ONE_IN: u64 = 25;

impl World {
    /// Adds a target, and gives the volumes of the file their settings.
    pub(super) fn protect_volumes(&mut self) -> Result<(), String> {
        let random = &mut self.random;
        for (_, volume) in
            self.file.volumes.iter_mut().filter(|(key, one)| !key.starts_with(PER_HOST) && one.driver.is_none())
        {
            let (schedule, last) = (Some("@every 30s".into()), random.range(1, 2) as u32);
            let (keep, mut drills) = (Retention { last, ..Retention::default() }, VerifySpec::default());
            (drills.schedule, drills.command) = (Some("@every 70s".into()), vec!["check".into()]);
            let verify = one_in(random, 2).then_some(drills);
            let backup = BackupSpec { target: TARGET.into(), schedule, keep, verify, ..Default::default() };
            volume.backup = one_in(random, 2).then_some(backup);
            volume.standby = one_in(random, 2).then_some(StandbySpec { every_ms: 60_000, host: None });
            let mode =
                random.pick(&[SnapshotMode::Pause, SnapshotMode::Pause, SnapshotMode::Stop, SnapshotMode::Direct]);
            let command = if one_in(random, 4) { vec!["dump".to_owned()] } else { Vec::new() };
            volume.snapshot =
                Some(SnapshotSpec { mode, before: command.clone(), after: command, ..Default::default() });
        }
        self.change(|state, _| {
            let target = BackupTarget { name: TARGET.into(), check_every_ms: Some(90_000), ..Default::default() };
            state.volume_targets.insert(TARGET.into(), Arc::new(target));
            Ok(())
        })?
    }

    /// Removes the settings, so that the fleet can come to rest.
    pub(super) fn end_schedules(&mut self) -> Result<(), String> {
        let clear = |volume: &mut remuda_api::spec::VolumeSpec| (volume.backup, volume.standby) = (None, None);
        self.file.volumes.values_mut().for_each(clear);
        self.change(|state, _| {
            state
                .stacks
                .get_mut(STACK)
                .into_iter()
                .flat_map(|stack| Arc::make_mut(stack).volumes.values_mut())
                .for_each(clear);
            state.volume_targets.values_mut().for_each(|target| Arc::make_mut(target).check_every_ms = Some(0));
            Ok(())
        })?
    }

    /// A user starts an operation, and often something goes wrong while it runs.
    pub(super) fn operate(&mut self) -> Result<(), String> {
        let all: Vec<_> = self.server.state.volumes.values().filter(|volume| volume.node_id != 0).cloned().collect();
        if all.is_empty() {
            return Ok(());
        }
        let (volume, other) = (self.random.pick(&all), self.random.range(0, self.hosts.len() as u64 - 1) as usize);
        let own = self.hosts.iter().position(|host| host.node_id == volume.node_id);
        let (name, host) = (volume.name.as_str(), self.hosts[other].name.clone());
        let snapshot = self.listed(name);
        match (self.random.range(0, 14), snapshot) {
            (10..=13, Some(snapshot)) => self.use_snapshot(name, snapshot)?,
            (14, _) => self.revert(name)?,
            (0, _) => self.edit_host(volume.node_id, |node| {
                node.availability = Availability::Drain;
                let move_volumes = Some(MoveVolumes { leave_other_data: true, limit_bytes_per_s: 0 });
                evacuate::apply_patch(node, &HostPatch { move_volumes, ..HostPatch::default() })
                    .expect("it is drained");
            })?,
            (1..=2, _) if volume.standby.copy.is_some() => {
                self.disturb(own, 40_000)?;
                self.pass(6_000)?;
                let asked = VolumeFailover { copy: None, leave_other_data: true };
                self.request(format!("failover {name}"), |state| request::plan_failover(state, name, &asked))?;
            }
            (3..=5, None) => {
                self.request(format!("backup {name}"), |state| {
                    request::plan_backup(state, name, &VolumeBackup::default())
                })?;
            }
            (3..=6, Some(snapshot)) => {
                let host = one_in(&mut self.random, 2).then_some(host);
                let asked = VolumeRestore { host, leave_other_data: true, ..VolumeRestore::default() };
                self.request(format!("restore {name}"), |state| {
                    request::plan_restore(state, name, &asked, &snapshot, None)
                })?;
            }
            _ => {
                let asked = VolumeMove { host, limit_bytes_per_s: 0, leave_other_data: true };
                self.request(format!("move {name}"), |state| request::plan_move(state, name, &asked))?;
            }
        }
        let (delay_ms, for_ms) = (self.random.range(1, 6_000), self.random.pick(&[1_000, 10_000, 50_000]));
        self.pass(delay_ms)?;
        match self.random.range(0, 7) {
            0 => self.disturb(own, for_ms),
            1 => self.disturb(Some(other), for_ms),
            2 => self.take(Step::LeaderChanges { ahead_ms: CLOCK_MAX_MS }),
            3 => self.order(format!("cancel on {name}"), |world| {
                world.change(|state, now_ms| {
                    let id = state.running_operations().on(name).first().ok_or("nothing runs")?.id.clone();
                    request::cancel(state, &id, "admin", now_ms).map(|()| id).map_err(|error| error.to_string())
                })
            }),
            _ => Ok(()),
        }
    }

    fn revert(&mut self, name: &str) -> Result<(), String> {
        let Some(found) = copies::of(&self.server.state, name).into_iter().find(|one| one.copy.kind == CopyKind::Old)
        else {
            return Ok(());
        };
        let host = self.hosts.iter().find(|host| host.node_id == found.node_id);
        let stored = host.and_then(|host| host.store.copies.get(&found.copy.id));
        let known = self.judge.operations.reverted.entry(found.copy.id.clone()).or_default();
        known.extend(stored.map(|copy| copy.contents.clone()).unwrap_or_default());
        let mut asked = VolumeRevert::default();
        asked.leave_other_data = true;
        self.request(format!("revert {name}"), |state| request::plan_revert(state, name, &found, &asked))
    }

    fn disturb(&mut self, host: Option<usize>, for_ms: u64) -> Result<(), String> {
        let troubles = [Trouble::Off, Trouble::CutOff { is_heard: true }, Trouble::CutOff { is_heard: false }];
        let trouble = self.random.pick(&troubles);
        host.map_or(Ok(()), |host| self.take(Step::Host { host, trouble, for_ms }))
    }

    pub(super) fn request(
        &mut self,
        words: String,
        plan: impl FnOnce(&State) -> Result<Operation, Error>,
    ) -> Result<(), String> {
        let start =
            |state: &mut State, now_ms| plan(state).and_then(|planned| request::start(state, planned, "admin", now_ms));
        self.order(words, |world| world.change(|state, now_ms| start(state, now_ms).map_err(|error| error.to_string())))
    }

    /// Runs the tasks of one host that are due.
    pub(super) fn run_tasks(&mut self, at: usize) -> Result<(), String> {
        while let Some((id, work)) = self.hosts[at].store.due(self.now_ms) {
            if let Work::Discard { copy } = &work {
                self.judge.operations.may_discard(&self.hosts[at], copy)?;
            }
            let may_fail = !matches!(work, Work::Install { .. } | Work::Retire { .. } | Work::Discard { .. });
            let result = match may_fail && one_in(&mut self.random, FAILS_ONE_IN) {
                true => Err(Problem::Failed("the disk is full")),
                false => match work {
                    Work::Forget { snapshots, tags, .. } => {
                        Ok(self.judge.operations.backups.forget(&snapshots, &tags).map(|()| Outcome::default())?)
                    }
                    work => self.run_task(at, &id, work, &[]),
                },
            };
            self.hosts[at].store.finish(&id, result, self.now_ms);
        }
        Ok(())
    }

    /// `stopped` are the containers that the agent has stopped for it.
    fn run_task(&mut self, at: usize, id: &str, work: Work, stopped: &[String]) -> Result<Outcome, Problem> {
        let (host, backups) = (&mut self.hosts[at], &mut self.judge.operations.backups);
        let read = |host: &Host, volumes: Vec<VolumeRef>, pause: &[String]| {
            let is_writing = |(user, runs): (&String, bool)| runs && !pause.contains(user) && !stopped.contains(user);
            match volumes.iter().any(|volume| host.users(&volume.name).any(is_writing)) {
                true => Err(Problem::Failed("a writer is not paused")),
                false => host.read(&Source::Stopped(volumes)),
            }
        };
        let mut outcome = Outcome::default();
        match work {
            Work::Send { source, into, .. } => {
                let is_cut = |trouble: Option<(Trouble, u64)>| {
                    trouble.is_some_and(|(one, _)| one != Trouble::CutOff { is_heard: true })
                };
                let (contents, is_source_cut) = (host.read(&source)?, is_cut(host.trouble));
                let peer = self.hosts.iter_mut().find(|peer| peer.store.receives(&into) && !is_cut(peer.trouble));
                peer.filter(|_| !is_source_cut).ok_or(Problem::Waiting)?.store.put(&into, contents);
            }
            Work::Prepare { copy, volumes } => {
                let contents = host.read(&Source::Live(volumes))?;
                host.store.put(&copy, contents);
            }
            Work::Snapshot { copy, volumes, pause, .. } => {
                let contents = read(host, volumes, &pause)?;
                backups.copied(&copy, &contents);
                host.store.put(&copy, contents);
            }
            Work::Backup { copy, volumes, tags, .. } => {
                let contents = host.read(&Source::Copy { copy: copy.clone(), volumes })?;
                outcome.snapshot = Some(backups.upload(&copy, contents, tags));
            }
            Work::DirectBackup { volumes, tags, .. } => {
                let contents = read(host, volumes, &[])?;
                backups.copied(id, &contents);
                outcome.snapshot = Some(backups.upload(id, contents, tags));
            }
            Work::WhileStopped { containers, work, .. } => {
                let units = host.units.iter_mut().filter(|(name, _)| containers.contains(name));
                units.for_each(|(_, unit)| unit.restart_for_copy(self.now_ms));
                return self.run_task(at, id, *work, &containers);
            }
            Work::Restore { copy, snapshot, .. } => host.store.put(&copy, backups.restore(&snapshot)?),
            Work::Check { snapshots, read_bytes, .. } => {
                outcome = backups.run_check(id, snapshots, read_bytes.is_some())
            }
            Work::Drill { copy, .. } => drop(host.read(&Source::Copy { copy, volumes: Vec::new() })?),
            Work::Install { copy, volumes, old, .. } => host.install(&copy, &volumes, &old)?,
            Work::Retire { volume, old } => host.retire(&volume, &old)?,
            Work::Discard { copy } => drop(host.store.copies.remove(&copy)),
            Work::Receive { .. } | Work::Command { .. } | Work::Preflight { .. } => {}
            Work::Prune { .. } | Work::Forget { .. } => unreachable!("only `run_tasks` deletes snapshots"),
        }
        Ok(outcome)
    }
}
