//! The task that inspects this host for the fleet's status.

mod disks;

use std::time::Duration;

use remuda_api::inspection::{INTERVAL_MS, Inspection};
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::disks::Disks;
use crate::facts::Host;

/// The latest result.
pub(crate) type Latest = watch::Receiver<Option<Inspection>>;

pub(crate) fn spawn(tasks: &mut JoinSet<()>, host: &Host) -> Latest {
    let (publish, latest) = watch::channel(None);
    let mut disks = Disks::new(host.options.data_dir.clone(), host.engine.clone());
    tasks.spawn(async move {
        loop {
            publish.send_replace(Some(Inspection { disks: disks.measure().await }));
            tokio::time::sleep(Duration::from_millis(INTERVAL_MS)).await;
        }
    });
    latest
}
