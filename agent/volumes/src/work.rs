//! Dispatches a task: takes its locks and calls the code for its kind.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result};
use remuda_api::volume::report::Outcome;
use remuda_api::volume::task::{VolumeRef, Work};

use crate::job::Job;
use crate::locks::{Access, Key};
use crate::store::{self, install, retire};
use crate::transfer::{receive, send};
use crate::{command, restic, snapshot, source};

pub(crate) async fn run(job: &Job, work: Work, address: Option<Ipv4Addr>) -> Result<Outcome> {
    job.lock(locks(&work)).await;
    let address = address.context("this host has no overlay address");
    let mut outcome = Outcome::default();
    match work {
        Work::Receive { copy, volumes, grant, base } => {
            receive::run(job, address?, &grant, &receive::Target { copy, volumes, base }).await?;
        }
        Work::Send { source, peer, into, grant, limit_bytes_per_s } => {
            let peer = peer.parse().with_context(|| format!("{peer:?} is not an overlay address"))?;
            send::run(job, &source, &send::Route { address: address?, peer, into, grant, limit_bytes_per_s }).await?;
        }
        Work::Prepare { copy, volumes } => snapshot::prepare(job, &copy, volumes).await?,
        Work::Snapshot { copy, volumes, pause, max_pause_ms } => {
            outcome.pause_ms = snapshot::take(job, &copy, volumes, &pause, Duration::from_millis(max_pause_ms)).await?;
        }
        Work::Command { container, argv, timeout_ms } => {
            command::run(job, &container, &argv, Duration::from_millis(timeout_ms)).await?;
        }
        Work::Backup { copy, volumes, repository, tags, limit_bytes_per_s } => {
            outcome.snapshot = Some(restic::backup(job, &repository, copy, volumes, &tags, limit_bytes_per_s).await?);
        }
        Work::Prune { repository, tags, keep } => restic::prune(job, &repository, &tags, keep).await?,
        Work::Restore { copy, repository, snapshot, volumes } => {
            restic::restore(job, &repository, &snapshot, &copy, &volumes).await?;
        }
        Work::Install { copy, volumes, stack, other_stacks, old } => {
            install::run(job, install::Order { copy, volumes, stack, other_stacks, old }).await?;
        }
        Work::Retire { volume, old } => retire::run(job, &volume, &old).await?,
        Work::Discard { copy } => {
            snapshot::recover(job).await?;
            store::discard(job, &copy).await?;
        }
    }
    Ok(outcome)
}

fn locks(work: &Work) -> Vec<(Key, Access)> {
    let write = |copy: &String| (Key::Copy(copy.clone()), Access::Write);
    let volume = |volume: &VolumeRef| (Key::Volume(volume.name.clone()), Access::Write);
    let container = |name: &String| (Key::Container(name.clone()), Access::Write);
    match work {
        // A receiver locks its copy only during a pass.
        Work::Receive { .. } | Work::Prune { .. } => Vec::new(),
        Work::Send { source, .. } => source::locks(source),
        Work::Prepare { copy, .. } | Work::Restore { copy, .. } | Work::Discard { copy } => vec![write(copy)],
        Work::Snapshot { copy, pause, .. } => pause.iter().map(container).chain([write(copy)]).collect(),
        Work::Command { container: name, .. } => vec![container(name)],
        Work::Backup { copy, .. } => vec![(Key::Copy(copy.clone()), Access::Read)],
        Work::Install { copy, volumes, old, .. } => {
            volumes.iter().map(volume).chain([write(copy), write(old)]).collect()
        }
        Work::Retire { volume: retired, old } => vec![volume(retired), write(old)],
    }
}
