//! Checks what an operation needs on this host, before it stops any container.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use remuda_api::volume::target::Repository;
use remuda_api::volume::task::{Source, VolumeRef};

use crate::job::Job;
use crate::stop::Stop;
use crate::tree::{self, mirror};
use crate::{restic, source, space};

/// Returns the bytes that a local copy of the volumes would lack.
pub(crate) async fn run(
    job: &Job,
    repository: Option<&Repository>,
    bind_sources: Vec<String>,
    copy_of: Vec<VolumeRef>,
) -> Result<Option<u64>> {
    let host = job.host.storage.host().to_owned();
    job.in_docker(move || bind_sources.iter().try_for_each(|path| ensure_exists(&host, path))).await?;
    if let Some(repository) = repository {
        restic::probe(job, repository).await?;
    }
    if copy_of.is_empty() { Ok(None) } else { lacking_bytes(job, copy_of).await }
}

fn ensure_exists(host: &str, path: &str) -> Result<()> {
    let exists = Path::new(path).try_exists().with_context(|| format!("inspect {path} on host {host}"))?;
    ensure!(
        exists && path.starts_with('/'),
        "the bind source {path} does not exist on host {host}: create or mount it there first"
    );
    Ok(())
}

async fn lacking_bytes(job: &Job, volumes: Vec<VolumeRef>) -> Result<Option<u64>> {
    let (opened, store) = (source::open(job, &Source::Live(volumes)).await?, job.volumes_directory().await?);
    let host = job.host.clone();
    job.blocking(move |stop: &Stop| {
        let mut needed_bytes = 0;
        for (name, directory) in opened.volumes.iter().filter(|(_, data)| !mirror::has_reflinks(data, &store)) {
            let mut size_bytes = 0;
            let walked = tree::walk(directory, stop, |entry| {
                size_bytes += entry.usage_bytes();
                Ok(())
            });
            walked.with_context(|| format!("measure volume {name}"))?;
            host.edit_report(|report| _ = report.sizes_bytes.insert(name.clone(), size_bytes));
            needed_bytes += size_bytes;
        }
        space::lacking_bytes(&store, needed_bytes)
    })
    .await
}
