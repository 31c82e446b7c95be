//! What users and faults do to snapshots.

use remuda_api::volume::operation::VolumeVerify;
use remuda_api::volume::target::{Snapshot, TargetCheck};
use remuda_decide::volumes::operations::request;

use super::World;
use super::volumes::TARGET;
use crate::fleet::wish::one_in;

impl World {
    /// One of a volume's snapshots, and mostly its latest.
    pub(super) fn listed(&mut self, name: &str) -> Option<Snapshot> {
        let backups = &self.judge.operations.backups;
        let all = backups.of_volume(name);
        let latest = all.last()?.clone();
        let id = if one_in(&mut self.random, 3) { self.random.pick(&all) } else { latest };
        let volumes = backups.contents(&id).keys().cloned().collect();
        Some(Snapshot { id, target: TARGET.into(), volumes, ..Snapshot::default() })
    }

    pub(super) fn use_snapshot(&mut self, name: &str, snapshot: Snapshot) -> Result<(), String> {
        let id = snapshot.id.clone();
        match self.random.range(0, 3) {
            0 => {
                self.judge.operations.backups.forgotten.insert(id.clone());
                self.request(format!("forget {id}"), |state| request::plan_forget(state, TARGET, &[snapshot]))
            }
            1 => {
                self.tell(|| format!("! snapshot {id} is deleted or damaged"));
                self.judge.operations.backups.harm(&id, one_in(&mut self.random, 2));
                self.request("check".into(), |state| request::plan_check(state, TARGET, &TargetCheck::default()))
            }
            _ => {
                let mut asked = VolumeVerify::default();
                asked.command = vec!["check".into()];
                self.request(format!("verify {name} {id}"), |state| {
                    request::plan_verify(state, name, &asked, &snapshot)
                })
            }
        }
    }
}
