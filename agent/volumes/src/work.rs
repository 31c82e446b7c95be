//! Dispatches a task: takes its locks and calls the code for its kind.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::FutureExt;
use futures::future::BoxFuture;
use remuda_api::volume::report::Outcome;
use remuda_api::volume::task::{Source, VolumeRef, Work};

use crate::job::Job;
use crate::locks::{Access, Key};
use crate::store::{self, install, retire};
use crate::transfer::{receive, send};
use crate::{command, drill, preflight, restic, snapshot, source, stopped};

pub(crate) async fn run(job: &Job, work: Work, address: Option<Ipv4Addr>) -> Result<Outcome> {
    job.lock(locks(&work)).await;
    perform(job, work, address).await
}

/// Work that other work contains. Its locks have been taken already.
fn nested(job: &Job, work: Work, address: Option<Ipv4Addr>) -> BoxFuture<'_, Result<Outcome>> {
    perform(job, work, address).boxed()
}

async fn perform(job: &Job, work: Work, own_address: Option<Ipv4Addr>) -> Result<Outcome> {
    let address = own_address.context("this host has no overlay address");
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
            outcome =
                restic::backup(job, &repository, &Source::Copy { copy, volumes }, &tags, limit_bytes_per_s).await?;
        }
        Work::DirectBackup { volumes, repository, tags, limit_bytes_per_s } => {
            outcome = restic::backup(job, &repository, &Source::Stopped(volumes), &tags, limit_bytes_per_s).await?;
        }
        Work::Check { repository, snapshots, read_bytes } => {
            outcome = restic::check(job, &repository, &snapshots, read_bytes).await?;
        }
        Work::Forget { repository, snapshots, tags } => restic::forget(job, &repository, &snapshots, &tags).await?,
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
        Work::Preflight { repository, bind_sources, copy_of } => {
            outcome.lacks_bytes = preflight::run(job, repository.as_ref(), bind_sources, copy_of).await?;
        }
        Work::WhileStopped { containers, limit_ms, work } => {
            let (limit, inner) = (Duration::from_millis(limit_ms), nested(job, *work, own_address));
            let (done, stopped_ms) = stopped::run(job, &containers, limit, inner).await?;
            outcome = Outcome { pause_ms: Some(stopped_ms), ..done };
        }
        Work::Drill { copy, drill } => drill::run(job, &copy, &drill).await?,
    }
    Ok(outcome)
}

fn locks(work: &Work) -> Vec<(Key, Access)> {
    let write = |copy: &String| (Key::Copy(copy.clone()), Access::Write);
    let volume = |volume: &VolumeRef| (Key::Volume(volume.name.clone()), Access::Write);
    let container = |name: &String| (Key::Container(name.clone()), Access::Write);
    match work {
        // A receiver locks its copy only during a pass.
        Work::Receive { .. }
        | Work::Prune { .. }
        | Work::Preflight { .. }
        | Work::Check { .. }
        | Work::Forget { .. } => Vec::new(),
        Work::DirectBackup { volumes, .. } => {
            volumes.iter().map(|read| (Key::Volume(read.name.clone()), Access::Read)).collect()
        }
        Work::WhileStopped { containers, work, .. } => containers.iter().map(container).chain(locks(work)).collect(),
        Work::Drill { copy, .. } => vec![write(copy)],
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
