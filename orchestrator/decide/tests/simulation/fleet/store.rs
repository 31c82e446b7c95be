//! The data in one host's volumes and copies, and the volume tasks of its agent.
//!
//! The data of a volume is a number, which each write replaces with a new one. 0 is an empty volume.

use std::collections::BTreeMap;

use remuda_api::link::HostVolume;
use remuda_api::volume::report::{HostCopy, Outcome, TaskStatus, VolumeReport};
use remuda_api::volume::task::{Source, VolumeRef, Work};
use remuda_decide::volumes::operations::tasks::Task;

use super::disk::Data;
use super::host::Host;
use super::unit::NEVER_MS;
use crate::random::Random;

/// What a pass leaves that read a volume while containers may have written to it.
pub const PARTIAL: u64 = u64::MAX;
const TASK_MS: (u64, u64) = (10, 1_500);
const RETRY_MS: u64 = 2_000;

/// By volume name.
pub type Contents = BTreeMap<String, u64>;

#[derive(Debug, Default)]
pub struct Store {
    /// By volume ID.
    pub data: BTreeMap<String, u64>,
    pub copies: BTreeMap<String, Copy>,
    /// By task ID, each with its status and the time of its next attempt.
    tasks: BTreeMap<String, (Work, TaskStatus, u64)>,
}

#[derive(Clone, Debug, Default)]
pub struct Copy {
    pub contents: Contents,
    pub is_complete: bool,
    pub is_old: bool,
    is_installed: bool,
}

/// Why a task is not done.
pub enum Problem {
    Waiting,
    Failed(&'static str),
}

impl Store {
    /// Tasks that are no longer assigned are cancelled.
    pub fn assign(&mut self, tasks: Vec<Task>, now_ms: u64, random: &mut Random) {
        self.tasks.retain(|id, _| tasks.iter().any(|task| task.id == *id));
        for Task { id, work, .. } in tasks {
            let receives = matches!(work, Work::Receive { .. });
            let due_ms = if receives { NEVER_MS } else { now_ms + random.range(TASK_MS.0, TASK_MS.1) };
            self.tasks.entry(id).or_insert((work, running(None), due_ms));
        }
    }

    /// An agent does not store its tasks.
    pub fn crash(&mut self) {
        self.tasks.clear();
    }

    pub fn due_ms(&self) -> u64 {
        self.tasks.values().map(|(.., due_ms)| *due_ms).min().unwrap_or(NEVER_MS)
    }

    pub fn due(&self, now_ms: u64) -> Option<(String, Work)> {
        let mut due = self.tasks.iter().filter(|(_, (.., due_ms))| *due_ms <= now_ms);
        due.next().map(|(id, (work, ..))| (id.clone(), work.clone()))
    }

    pub fn finish(&mut self, id: &str, result: Result<Outcome, Problem>, now_ms: u64) {
        let Some((_, status, due_ms)) = self.tasks.get_mut(id) else { return };
        (*status, *due_ms) = match result {
            Ok(outcome) => (TaskStatus::Done(outcome), NEVER_MS),
            Err(Problem::Failed(why)) => (TaskStatus::Failed(why.into()), NEVER_MS),
            Err(Problem::Waiting) => (running(Some("a peer or a container".into())), now_ms + RETRY_MS),
        };
    }

    pub fn receives(&self, into: &str) -> bool {
        self.tasks.values().any(|(work, ..)| matches!(work, Work::Receive { copy, .. } if copy == into))
    }

    pub fn put(&mut self, id: &str, contents: Contents) {
        let is_complete = contents.values().all(|data| *data != PARTIAL);
        self.copies.insert(id.to_owned(), Copy { contents, is_complete, ..Copy::default() });
    }

    fn set_aside(&mut self, old: &str, volume: &VolumeRef) {
        let data = self.data.remove(&volume.id).unwrap_or(0);
        let copy = self.copies.entry(old.to_owned()).or_default();
        (copy.is_old, copy.is_complete) = (true, true);
        copy.contents.insert(volume.name.clone(), data);
    }

    pub fn report(&self) -> VolumeReport {
        let listed = |(id, copy): (&String, &Copy)| HostCopy {
            id: id.clone(),
            is_old: copy.is_old,
            is_complete: copy.is_complete,
            volumes: copy.contents.keys().map(|name| (name.clone(), None)).collect(),
            ..HostCopy::default()
        };
        VolumeReport {
            tasks: self.tasks.iter().map(|(id, (_, status, _))| (id.clone(), status.clone())).collect(),
            copies: Some(self.copies.iter().map(listed).collect()),
            has_rsync: true,
            has_restic: true,
            ..VolumeReport::default()
        }
    }
}

fn running(waiting_for: Option<String>) -> TaskStatus {
    TaskStatus::Running { done_bytes: 0, total_bytes: 0, waiting_for }
}

/// These methods leave out the agent's own checks for running containers, so that only the server protects the data.
impl Host {
    pub fn volume_id(&self, name: &str) -> Option<&String> {
        self.disk.named.iter().find(|volume| volume.name == name).map(|volume| &volume.id)
    }

    pub fn data_of(&self, name: &str) -> u64 {
        self.volume_id(name).and_then(|id| self.store.data.get(id)).copied().unwrap_or(0)
    }

    pub fn read(&self, source: &Source) -> Result<Contents, Problem> {
        let (volumes, is_live) = match source {
            Source::Live(volumes) => (volumes, true),
            Source::Stopped(volumes) => (volumes, false),
            Source::Copy { copy, .. } => {
                let copy = self.store.copies.get(copy).filter(|copy| copy.is_complete);
                return copy.map(|copy| copy.contents.clone()).ok_or(Problem::Failed("there is no such copy"));
            }
        };
        let read = |VolumeRef { name, id }: &VolumeRef| match self.volume_id(name) == Some(id) {
            true => Ok((name.clone(), if is_live { PARTIAL } else { self.data_of(name) })),
            false => Err(Problem::Failed("there is no such volume")),
        };
        volumes.iter().map(read).collect()
    }

    /// The containers that mount a volume, and whether each runs.
    pub fn users(&self, name: &str) -> impl Iterator<Item = (&String, bool)> {
        let data = Data::Local(name.to_owned());
        self.units.iter().filter(move |(_, unit)| unit.data.contains(&data)).map(|(key, unit)| (key, unit.is_alive()))
    }

    pub fn install(&mut self, id: &str, volumes: &[VolumeRef], old: &str) -> Result<(), Problem> {
        let copy = self.store.copies.get(id).ok_or(Problem::Failed("there is no such copy"))?.clone();
        if copy.is_installed && volumes.iter().all(|volume| !copy.contents.contains_key(&volume.name)) {
            return Ok(());
        }
        if volumes.iter().any(|volume| self.volume_id(&volume.name).is_some_and(|id| *id != volume.id)) {
            return Err(Problem::Failed("another volume has this name"));
        }
        let mut contents = copy.contents;
        for volume @ VolumeRef { name, id } in volumes {
            match self.volume_id(name) {
                Some(_) => self.store.set_aside(old, volume),
                None => self.disk.named.push(HostVolume {
                    name: name.clone(),
                    id: id.clone(),
                    creator_node_id: self.node_id,
                }),
            }
            self.store.data.insert(id.clone(), contents.remove(name).unwrap_or(PARTIAL));
        }
        self.store.copies.insert(id.to_owned(), Copy { contents, is_installed: true, ..copy });
        Ok(())
    }

    pub fn retire(&mut self, volume: &VolumeRef, old: &str) -> Result<(), Problem> {
        if self.volume_id(&volume.name) == Some(&volume.id) {
            self.users(&volume.name).next().map_or(Ok(()), |_| Err(Problem::Waiting))?;
            self.store.set_aside(old, volume);
            self.disk.named.retain(|other| other.name != volume.name);
        }
        Ok(())
    }
}
