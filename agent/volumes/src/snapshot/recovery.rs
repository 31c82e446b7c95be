//! Ends the pauses whose guards were killed together with their agent.
//!
//! The record of a copy names the containers before they are frozen, until the copy is complete or discarded.

use anyhow::{Context, Result};
use remuda_agent_runtime::docker::ContainerInfo;
use remuda_agent_stats::freezer;
use remuda_sys::clock::now_ms;

use super::pause;
use crate::job::Job;
use crate::store::{self, Record, Store};

/// Stores which containers are about to be frozen for this copy.
pub(super) async fn record(job: &Job, store: &Store, copy: &str, running: &[&ContainerInfo]) -> Result<()> {
    let frozen = running.iter().filter(|one| !one.is_paused).map(|one| (one.name.clone(), one.started_at.clone()));
    let record = Record { frozen: frozen.collect(), time_ms: now_ms(), ..Record::default() };
    let (store, copy) = (store.clone(), copy.to_owned());
    job.in_docker(move || store.write(&copy, &record)).await
}

/// Thaws the containers that an earlier agent froze, and discards their copies. After one success it does nothing, so
/// call it before any change to a point-in-time copy.
pub(crate) async fn recover(job: &Job) -> Result<()> {
    let recovered = job.host.recovered.get_or_try_init(|| end_pauses(job)).await;
    recovered.copied().context("end the pauses of an earlier agent")
}

async fn end_pauses(job: &Job) -> Result<()> {
    let Some(store) = Store::find(job).await? else { return Ok(()) };
    let read = move || store.list()?.into_iter().map(|copy| Ok((store.read(&copy.id)?, copy.id))).collect();
    let records: Vec<(Option<Record>, String)> = job.in_docker(read).await?;
    for (record, copy) in records {
        let Some(record) = record.filter(|record| !record.frozen.is_empty()) else { continue };
        for (name, started_at) in &record.frozen {
            // If the guard has ended the pause, a user may have paused or restarted the container since.
            let found = job.host.storage.container(name).await?;
            let same = found.filter(|found| found.is_own && found.started_at == *started_at && !found.is_paused);
            let Some(freezer) = same.and_then(|found| freezer::of_container(found.pid?)) else { continue };
            if pause::thaw(&freezer).with_context(|| format!("thaw container {name}"))? {
                job.host.storage.record_pause(name, record.time_ms, now_ms());
                tracing::warn!("thawed container {name}, which an earlier agent froze for copy {copy}");
            }
        }
        store::discard(job, &copy).await?;
    }
    Ok(())
}
