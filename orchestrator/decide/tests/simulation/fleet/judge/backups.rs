//! The backup target, and two rules about it: only a user deletes the last snapshot of a generation, and a volume that is
//! reported as verified has a snapshot that restores.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::volume::operation::OperationKind;
use remuda_api::volume::report::Outcome;
use remuda_decide::state::{Operation, State};
use remuda_decide::volumes::operations::view;

use crate::fleet::store::{Contents, Problem};

#[derive(Default)]
pub struct Backups {
    /// Everything that was ever uploaded. The IDs are the positions.
    snapshots: Vec<Stored>,
    /// Counts how often each volume's data was replaced, without regard to the server's generations.
    lineages: BTreeMap<String, u32>,
    /// The lineages that each working copy has, by its ID.
    copies: BTreeMap<String, BTreeMap<String, u32>>,
    /// The snapshots that users have asked to delete.
    pub forgotten: BTreeSet<String>,
    /// The snapshots that were deleted or damaged outside Remuda, until a check has reported them.
    unnoticed: BTreeSet<String>,
    /// What each check has found of them, by the ID of its task.
    findings: BTreeMap<String, Vec<String>>,
}

struct Stored {
    contents: Contents,
    lineages: BTreeMap<String, u32>,
    tags: Vec<String>,
    is_deleted: bool,
    is_damaged: bool,
}

impl Backups {
    fn get(&self, id: &str) -> &Stored {
        &self.snapshots[id.parse::<usize>().expect("an ID")]
    }

    pub fn contents(&self, id: &str) -> &Contents {
        &self.get(id).contents
    }

    pub fn exists(&self, id: &str) -> bool {
        !self.get(id).is_deleted
    }

    /// The IDs of the existing snapshots of a volume, oldest first.
    pub fn of_volume(&self, name: &str) -> Vec<String> {
        let all =
            self.snapshots.iter().enumerate().filter(|(_, one)| !one.is_deleted && one.contents.contains_key(name));
        all.map(|(at, _)| at.to_string()).collect()
    }

    /// Notes that a host has copied the present data of these volumes.
    pub fn copied(&mut self, copy: &str, contents: &Contents) {
        let lineage = |name: &String| (name.clone(), self.lineages.get(name).copied().unwrap_or(0));
        self.copies.insert(copy.to_owned(), contents.keys().map(lineage).collect());
    }

    pub fn upload(&mut self, copy: &str, contents: Contents, tags: Vec<String>) -> String {
        let lineages = self.copies[copy].clone();
        self.snapshots.push(Stored { contents, lineages, tags, is_deleted: false, is_damaged: false });
        (self.snapshots.len() - 1).to_string()
    }

    pub fn restore(&self, id: &str) -> Result<Contents, Problem> {
        let snapshot = Some(self.get(id)).filter(|one| !one.is_deleted && !one.is_damaged);
        snapshot.map(|one| one.contents.clone()).ok_or(Problem::Failed("the snapshot is unreadable"))
    }

    /// Deletes or damages a snapshot, as an operator with restic or a bad disk would.
    pub fn harm(&mut self, id: &str, deletes: bool) {
        let snapshot = &mut self.snapshots[id.parse::<usize>().expect("an ID")];
        (snapshot.is_deleted, snapshot.is_damaged) = (deletes, !deletes);
        self.unnoticed.insert(id.to_owned());
        // Retention may rely on it until a check has reported it.
        self.forgotten.insert(id.to_owned());
    }

    /// Runs the task of a check.
    pub fn run_check(&mut self, task: &str, ids: Vec<String>, reads: bool) -> Outcome {
        let is_found = |id: &&String| if self.exists(id) { reads } else { ids.contains(id) };
        let found = self.unnoticed.iter().filter(is_found).cloned().collect();
        self.findings.insert(task.to_owned(), found);
        let is_damaged = reads && self.snapshots.iter().any(|one| one.is_damaged && !one.is_deleted);
        let missing = ids.into_iter().filter(|id| !self.exists(id)).collect();
        Outcome { missing, damage: is_damaged.then(|| "a pack is lost".into()), ..Outcome::default() }
    }

    pub fn forget(&mut self, ids: &[String], tags: &[String]) -> Result<(), String> {
        let has_tags = |id: &&String| self.exists(id) && tags.iter().all(|tag| self.get(id).tags.contains(tag));
        let deleted: Vec<&String> = ids.iter().filter(has_tags).collect();
        for id in &deleted {
            self.snapshots[id.parse::<usize>().expect("an ID")].is_deleted = true;
        }
        for id in deleted.into_iter().filter(|id| !self.forgotten.contains(*id)) {
            let counts = |(at, one): &(usize, &Stored)| !one.is_deleted || self.forgotten.contains(&at.to_string());
            for (name, lineage) in &self.get(id).lineages {
                if !self
                    .snapshots
                    .iter()
                    .enumerate()
                    .filter(counts)
                    .any(|(_, one)| one.lineages.get(name) == Some(lineage))
                {
                    return Err(format!("retention deleted {id}, the last snapshot of a generation of {name}"));
                }
            }
        }
        Ok(())
    }

    pub fn committed(&mut self, operation: &Operation) {
        for name in operation.names().into_iter().filter(|_| operation.kind != OperationKind::Move) {
            *self.lineages.entry(name).or_default() += 1;
        }
    }

    pub fn check(&mut self, state: &State) -> Result<(), String> {
        let has_findings =
            |one: &&Arc<Operation>| one.kind == OperationKind::Check && !one.is_running() && one.has_problem;
        for check in state.volume_operations.values().filter(has_findings) {
            let found = self.findings.remove(&format!("{}-{}", check.id, check.serial)).unwrap_or_default();
            self.unnoticed.retain(|id| !found.contains(id));
        }
        for volume in state.volumes.values().filter(|volume| volume.verification.passed.is_some()) {
            let id = &volume.verification.passed.as_ref().expect("filtered").snapshot;
            let is_verified = view::backup(state, volume, 0).is_some_and(|status| status.verified.is_some());
            if is_verified && self.restore(id).is_err() && !self.unnoticed.contains(id) {
                return Err(format!("{} is reported as verified, but snapshot {id} does not restore", volume.name));
            }
        }
        Ok(())
    }
}
