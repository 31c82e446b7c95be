//! Adds the tasks of volume operations to a host's assignment. Their secrets exist in clear text only in that message.

use prost::Message;
use prost::bytes::Bytes;
use remuda_api::assignment::{Assignment, Delta};
use remuda_api::link::{Update, UpdateKind};
use remuda_decide::state::State;
use remuda_decide::volumes::operations::tasks::Task;
use remuda_storage::vault::Vault;

/// The bytes to append to an encoded [`Update`] so that it also leads from the tasks `before` to `after`, if they differ.
/// Without `before`, the update is a full assignment.
pub(super) fn update(state: &State, vault: &Vault, before: Option<&[Task]>, after: &[Task]) -> Option<Bytes> {
    if before.unwrap_or_default() == after {
        return None;
    }
    let new = after.iter().filter(|task| !before.unwrap_or_default().contains(task));
    let volume_tasks = new.map(|task| task.with_secrets(state, vault, |copy| vault.grant(copy))).collect();
    let kind = match before {
        None => UpdateKind::Full(Assignment { volume_tasks, ..Assignment::default() }),
        Some(before) => {
            let removed = before.iter().filter(|old| after.iter().all(|task| task.id != old.id));
            let removed_volume_tasks = removed.map(|task| task.id.clone()).collect();
            UpdateKind::Delta(Delta { volume_tasks, removed_volume_tasks, ..Delta::default() })
        }
    };
    Some(Update { kind: Some(kind) }.encode_to_vec().into())
}

#[cfg(test)]
mod tests {
    use remuda_api::volume::task::{Grant, Work};

    use super::*;

    fn receive(copy: &str) -> Task {
        let work = Work::Receive { copy: copy.into(), volumes: Vec::new(), grant: Grant::default(), base: None };
        Task { id: copy.into(), work, target: String::new() }
    }

    #[test]
    fn a_delta_has_only_the_changed_tasks_and_each_transfer_has_its_own_grant() {
        let (state, vault) = (State::default(), Vault::of(&[1; 32]));
        let before = [receive("a"), receive("b")];
        assert_eq!((update(&state, &vault, Some(&before), &before), update(&state, &vault, None, &[])), (None, None));

        let bytes = update(&state, &vault, Some(&before), &[receive("b"), receive("c")]).unwrap();
        let Some(UpdateKind::Delta(delta)) = Update::decode(bytes).unwrap().kind else { panic!("not a delta") };
        assert_eq!((delta.volume_tasks.len(), delta.removed_volume_tasks), (1, vec!["a".to_owned()]));
        let Ok(Work::Receive { grant, .. }) = delta.volume_tasks[0].work() else { panic!("another task") };
        assert_eq!((grant.0.len(), &grant.0), (64, &vault.grant("c")));
        assert!(grant.0 != vault.grant("b") && grant.0 != Vault::of(&[2; 32]).grant("c"));
    }
}
