//! The volume tasks of the live assignment. They contain passwords, so they are removed before it is stored or shown.

use std::net::Ipv4Addr;

use remuda_agent_volumes::Assigned;
use remuda_api::link::UpdateKind;
use remuda_api::volume::task::VolumeTask;
use tokio::sync::watch;

#[derive(Default)]
pub(super) struct VolumeTasks(watch::Sender<Assigned>);

impl VolumeTasks {
    pub(super) fn subscribe(&self) -> watch::Receiver<Assigned> {
        self.0.subscribe()
    }

    /// Moves the tasks out of an update, and returns all tasks of its generation.
    pub(super) fn take(&self, update: Option<&mut UpdateKind>) -> Vec<VolumeTask> {
        let mut tasks = self.0.borrow().tasks.clone();
        match update {
            Some(UpdateKind::Full(assignment)) => tasks = std::mem::take(&mut assignment.volume_tasks),
            Some(UpdateKind::Delta(delta)) => {
                let removed = std::mem::take(&mut delta.removed_volume_tasks);
                tasks.retain(|old| !removed.contains(&old.id) && delta.volume_tasks.iter().all(|new| new.id != old.id));
                tasks.append(&mut delta.volume_tasks);
            }
            None => {}
        }
        tasks
    }

    /// Whether one of `tasks` is new, or still waits for its assignment to be stored.
    pub(super) fn need_flush(&self, tasks: &[VolumeTask]) -> bool {
        let current = self.0.borrow();
        tasks.iter().any(|task| !current.is_stored || !current.tasks.contains(task))
    }

    /// The tasks, if they wait for their assignment to be stored.
    pub(super) fn waiting(&self) -> Option<Vec<VolumeTask>> {
        let current = self.0.borrow();
        (!current.is_stored && !current.tasks.is_empty()).then(|| current.tasks.clone())
    }

    pub(super) fn publish(&self, tasks: Vec<VolumeTask>, address: Option<Ipv4Addr>, is_stored: bool) {
        let next = Assigned { tasks, address, is_stored };
        self.0.send_if_modified(|current| std::mem::replace(current, next) != *current);
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::assignment::{Assignment, Delta};

    use super::*;

    #[test]
    fn tasks_follow_the_updates_and_stay_in_none_of_them() {
        let task = |id: &str| VolumeTask { id: id.into(), work: "hunter2".into() };
        let tasks = VolumeTasks::default();
        let mut full = UpdateKind::Full(Assignment { volume_tasks: vec![task("a"), task("b")], ..Default::default() });
        let first = tasks.take(Some(&mut full));
        assert!(tasks.need_flush(&first));
        tasks.publish(first, None, true);
        assert!(!tasks.need_flush(&[task("b")]));
        let (volume_tasks, removed_volume_tasks) = (vec![task("c")], vec!["a".to_owned()]);
        let mut delta = UpdateKind::Delta(Delta { volume_tasks, removed_volume_tasks, ..Delta::default() });
        assert_eq!(tasks.take(Some(&mut delta)), [task("b"), task("c")]);
        assert_eq!((full, delta), (UpdateKind::Full(Assignment::default()), UpdateKind::Delta(Delta::default())));
    }
}
