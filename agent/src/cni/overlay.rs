//! Adds the attached containers to each assignment on its way to the reconcile loop.

use std::sync::Arc;

use remuda_agent_model::attachment::{Attached, with_attached};
use tokio::sync::watch;

use crate::source::{Assignments, Held};

/// Returns the combined assignments, and the task that keeps them current.
pub(super) fn follow(
    mut source: Assignments,
    mut attached: watch::Receiver<Vec<Attached>>,
) -> (Assignments, impl Future<Output = ()> + use<>) {
    let (sender, combined) = watch::channel(combine(&mut source, &mut attached));
    let task = async move {
        loop {
            tokio::select! {
                Ok(()) = source.changed() => {}
                Ok(()) = attached.changed() => {}
                else => return,
            }
            sender.send_replace(combine(&mut source, &mut attached));
        }
    };
    (combined, task)
}

fn combine(source: &mut Assignments, attached: &mut watch::Receiver<Vec<Attached>>) -> Option<Arc<Held>> {
    let attached = attached.borrow_and_update();
    let held = source.borrow_and_update().clone()?;
    if attached.is_empty() {
        return Some(held);
    }
    let (told, desired) = with_attached(&held.told, &held.desired, &attached);
    Some(Arc::new(Held { told, desired: Arc::new(desired), synced: held.synced }))
}
