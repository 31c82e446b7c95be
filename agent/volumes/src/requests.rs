//! Dispatches a request, for which a user waits.

use std::time::Duration;

use anyhow::{Context, Result};
use remuda_api::volume::task::Request;
use tokio::sync::mpsc;

use crate::archive::{self, Input};
use crate::job::Job;
use crate::locks::{Access, Key};
use crate::{restic, source, store};

/// Long enough for a cancelled task to end.
const LOCK_LIMIT: Duration = Duration::from_secs(20);

pub(crate) async fn run(
    job: &Job,
    request: Request,
    input: mpsc::Receiver<Input>,
    output: mpsc::Sender<Vec<u8>>,
) -> Result<()> {
    let locked = tokio::time::timeout(LOCK_LIMIT, job.lock(locks(&request))).await;
    locked.ok().context("another operation is using the copy: try again when it has ended")?;
    match request {
        Request::OpenRepository { repository } => restic::open(job, &repository).await,
        Request::Snapshots { repository, tags } => {
            for snapshot in restic::snapshots(job, &repository, &tags).await? {
                output.send((serde_json::to_string(&snapshot)? + "\n").into_bytes()).await?;
            }
            Ok(())
        }
        Request::Export { source } => archive::export(job, &source, &output).await,
        Request::Import { copy, volume, directory } => {
            archive::import(job, &copy, &volume, directory.as_deref(), input).await
        }
        Request::HasRepository { directory } => {
            Ok(output.send(restic::exists(job, directory.into()).await?.to_string().into_bytes()).await?)
        }
        Request::RemoveCopies { copies, volume } => store::remove_volume(job, copies, volume).await,
    }
}

fn locks(request: &Request) -> Vec<(Key, Access)> {
    let write = |copy: &String| (Key::Copy(copy.clone()), Access::Write);
    match request {
        Request::OpenRepository { .. } | Request::Snapshots { .. } | Request::HasRepository { .. } => Vec::new(),
        Request::Export { source } => source::locks(source),
        Request::Import { copy, .. } => vec![write(copy)],
        Request::RemoveCopies { copies, .. } => copies.iter().map(write).collect(),
    }
}
