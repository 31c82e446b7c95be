//! The volumes of a simulated host, which completes every volume task at once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use remuda_api::assignment::Assignment;
use remuda_api::link::{HostFacts, HostVolume, Report, VolumeInventory};
use remuda_api::volume::FEATURE;
use remuda_api::volume::report::{HostCopy, Outcome, TaskStatus, VolumeReport};
use remuda_api::volume::task::Work;

pub const SIZE_BYTES: u64 = 5 << 20;

#[derive(Default)]
pub struct Disk {
    /// The ID of each volume.
    pub volumes: BTreeMap<String, String>,
    pub copies: Vec<HostCopy>,
    /// Tasks stay running.
    pub is_slow: bool,
}

pub type Shared = Arc<Mutex<Disk>>;

impl Disk {
    /// Applies the assignment and adds the result to `report`, if the host runs volume tasks.
    pub fn follow(&mut self, assignment: &Assignment, facts: &HostFacts, node_id: u32, report: Report) -> Report {
        if !facts.features.iter().any(|feature| feature == FEATURE) {
            return report;
        }
        let engines = assignment.containers.iter().filter(|one| !one.stop).flat_map(|one| &one.engine);
        for mount in engines.flat_map(|engine| &engine.mounts).filter(|mount| mount.kind == "volume") {
            self.volumes.entry(mount.source.clone()).or_insert_with(|| format!("{}-{node_id}", mount.source));
        }
        let tasks = assignment.volume_tasks.iter().map(|task| (task.id.clone(), self.run(task.work().unwrap())));
        let own = VolumeReport {
            tasks: tasks.collect(),
            copies: Some(self.copies.clone()),
            sizes_bytes: self.volumes.keys().map(|name| (name.clone(), SIZE_BYTES)).collect(),
            has_rsync: true,
            has_restic: true,
            ..VolumeReport::default()
        };
        let found = |(name, id): (&String, &String)| HostVolume {
            name: name.clone(),
            id: id.clone(),
            creator_node_id: node_id,
        };
        let inventory = VolumeInventory { volumes: self.volumes.iter().map(found).collect(), is_partial: false };
        let facts = Some(HostFacts { volumes: Some(inventory), ..facts.clone() });
        Report { facts, volumes: serde_json::to_string(&own).ok(), ..report }
    }

    fn run(&mut self, work: Work) -> TaskStatus {
        let running = TaskStatus::Running { done_bytes: 0, total_bytes: 0, waiting_for: None };
        match work {
            _ if self.is_slow => return running,
            Work::Receive { copy, volumes, .. } => {
                if copy.ends_with("-standby") && self.copies.iter().all(|other| other.id != copy) {
                    let volumes = volumes.into_iter().map(|name| (name, None)).collect();
                    self.copies.push(HostCopy { id: copy, is_complete: true, volumes, ..HostCopy::default() });
                }
                return running;
            }
            Work::Backup { .. } => {
                return TaskStatus::Done(Outcome { snapshot: Some("b".repeat(64)), ..Outcome::default() });
            }
            Work::Install { volumes, .. } => self.volumes.extend(volumes.into_iter().map(|one| (one.name, one.id))),
            Work::Retire { volume, old } if self.volumes.get(&volume.name) == Some(&volume.id) => {
                self.volumes.remove(&volume.name);
                self.add_old_copy(&old, &volume.name, volume.name.split('_').next().unwrap());
            }
            _ => {}
        }
        TaskStatus::Done(Outcome::default())
    }

    pub fn add_old_copy(&mut self, id: &str, volume: &str, stack: &str) {
        let (id, volumes, stack) = (id.into(), [(volume.into(), None)].into(), stack.into());
        self.copies.push(HostCopy {
            id,
            is_old: true,
            is_complete: true,
            volumes,
            stack,
            path: "/c".into(),
            time_ms: 1,
            ..HostCopy::default()
        });
    }
}
