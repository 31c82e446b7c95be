//! Reports the copies in the store, the free space and the installed programs, and measures sizes in the background.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use remuda_api::volume::report::HostCopy;
use tokio::sync::oneshot;

use crate::host::{Host, find_programs};
use crate::job::Job;
use crate::stop::Stop;
use crate::store::{self, Store};
use crate::tree::mirror;
use crate::{snapshot, space, tree};

/// How soon a change is noticed that no task made.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// The time between two attempts to thaw the containers that an earlier agent froze.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(5);
/// How soon a new volume or copy is measured.
const MEASURE_TICK: Duration = Duration::from_secs(2);
/// A new volume fills quickly, so the time between its measurements starts short and doubles up to this.
const SETTLED_INTERVAL: Duration = Duration::from_secs(600);
/// The time between two measurements is at least this multiple of their duration.
const IDLE_FACTOR: u32 = 200;
/// All volumes are measured early if the free space has changed by this fraction of itself.
const SPACE_CHANGE_DIVISOR: u64 = 20;
/// As [`IDLE_FACTOR`], for those early measurements together.
const EARLY_IDLE_FACTOR: u32 = 50;
/// `IOPRIO_WHO_PROCESS` and the class `IOPRIO_CLASS_IDLE` of ioprio_set(2).
const IO_PRIORITY: (libc::c_int, libc::c_int) = (1, 3 << 13);

/// By name and ID, the time of each volume's next measurement, and the interval that led to it.
type Schedule = BTreeMap<(String, String), (Instant, Duration)>;

pub(crate) async fn run(host: Arc<Host>) {
    if host.storage.state().wait_for(|state| state.is_there()).await.is_err() {
        return;
    }
    let job = Job::new(host, String::new());
    let refreshing = async {
        loop {
            refresh(&job).await;
            tokio::time::sleep(REFRESH_INTERVAL).await;
        }
    };
    let cleaning = async {
        while let Err(error) = snapshot::recover(&job).await {
            tracing::warn!("{error:#}");
            tokio::time::sleep(RECOVERY_INTERVAL).await;
        }
        refresh(&job).await;
        if let Err(error) = store::sweep(&job).await {
            tracing::warn!("delete leftover volume copies: {error:#}");
        }
    };
    let measuring = async {
        let (mut schedule, mut last_early) = (BTreeMap::new(), (0, Instant::now()));
        loop {
            measure_early(&job, &mut schedule, &mut last_early).await;
            measure_volumes(&job, &mut schedule).await;
            measure_copies(&job).await;
            tokio::time::sleep(MEASURE_TICK).await;
        }
    };
    tokio::join!(cleaning, refreshing, measuring);
}

/// Reads the store again. While Docker does not respond, the last listing stays in the report.
pub(crate) async fn refresh(job: &Job) {
    let mut sizes = job.host.copy_sizes_bytes.lock().await;
    let listed = list(job).await.inspect_err(|error| tracing::debug!("list volume copies: {error:#}"));
    let Ok((mut copies, (available_bytes, reserve_bytes), has_reflinks)) = listed else { return };
    sizes.retain(|(id, time_ms, _), _| copies.iter().any(|copy| copy.id == *id && copy.time_ms == *time_ms));
    for copy in &mut copies {
        for (volume, size_bytes) in &mut copy.volumes {
            *size_bytes = size_bytes.or(sizes.get(&(copy.id.clone(), copy.time_ms, volume.clone())).copied());
        }
    }
    job.host.edit_report(|report| {
        // Small changes are not worth a report.
        let is_close = report.available_bytes.is_some_and(|bytes| bytes.abs_diff(available_bytes) < bytes / 100);
        if !is_close {
            report.available_bytes = Some(available_bytes);
        }
        (report.copies, report.reserve_bytes, report.has_reflinks) = (Some(copies), reserve_bytes, has_reflinks);
        find_programs(report);
    });
}

/// The copies, the free and the reserved bytes, and whether the file system has reflinks.
async fn list(job: &Job) -> Result<(Vec<HostCopy>, (u64, u64), Option<bool>)> {
    let copies = match Store::find(job).await? {
        Some(store) => job.in_docker(move || store.list()).await?,
        None => Vec::new(),
    };
    let directory = job.volumes_directory().await?;
    let space = space::available_and_reserve(&directory)?;
    let known = job.host.report.borrow().as_ref().and_then(|report| report.has_reflinks);
    let has_reflinks = match known {
        None => job.blocking(move |_| mirror::can_clone(&directory)).await.ok(),
        known => known,
    };
    Ok((copies, space, has_reflinks))
}

/// Notices a volume that grows quickly. `last` has the free space at the previous early measurement, and the earliest
/// time of the next.
async fn measure_early(job: &Job, schedule: &mut Schedule, last: &mut (u64, Instant)) {
    if schedule.is_empty() || last.1 > Instant::now() {
        return;
    }
    let space = job.volumes_directory().await.and_then(|directory| space::available_and_reserve(&directory));
    let Ok((available_bytes, _)) = space else { return };
    if available_bytes.abs_diff(last.0) > available_bytes / SPACE_CHANGE_DIVISOR {
        let began = Instant::now();
        schedule.values_mut().for_each(|(due, _)| *due = began);
        refresh(job).await;
        measure_volumes(job, schedule).await;
        *last = (available_bytes, Instant::now() + began.elapsed() * EARLY_IDLE_FACTOR);
    }
}

async fn measure_volumes(job: &Job, schedule: &mut Schedule) {
    let volumes = job.host.storage.fleet_volumes();
    schedule.retain(|volume, _| volumes.contains(volume));
    if job.host.report.borrow().is_some() {
        job.host
            .edit_report(|report| report.sizes_bytes.retain(|name, _| volumes.iter().any(|known| known.0 == *name)));
    }
    for volume in volumes {
        let began = Instant::now();
        let (due, interval) = schedule.get(&volume).copied().unwrap_or((began, MEASURE_TICK));
        if due > began {
            continue;
        }
        // A host path can be the whole host, or a network share that hangs.
        let found = job.host.storage.volume(&volume.0).await.ok().flatten();
        let path = found.filter(|found| found.is_plain).and_then(|found| found.path);
        if let Some(path) = path
            && let Ok(size_bytes) = measure(job, path).await
        {
            job.host.edit_report(|report| _ = report.sizes_bytes.insert(volume.0.clone(), size_bytes));
        }
        let interval = (interval * 2).min(SETTLED_INTERVAL);
        schedule.insert(volume, (Instant::now() + interval.max(began.elapsed() * IDLE_FACTOR), interval));
    }
}

async fn measure_copies(job: &Job) {
    let copies = job.host.report.borrow().as_ref().and_then(|report| report.copies.clone()).unwrap_or_default();
    for copy in copies.iter().filter(|copy| copy.is_complete || copy.is_old) {
        for (volume, _) in copy.volumes.iter().filter(|(_, size_bytes)| size_bytes.is_none()) {
            let Ok(size_bytes) = measure(job, PathBuf::from(&copy.path).join(volume)).await else { continue };
            job.host.copy_sizes_bytes.lock().await.insert((copy.id.clone(), copy.time_ms, volume.clone()), size_bytes);
            refresh(job).await;
        }
    }
}

/// The disk usage of a directory, measured on a thread with the lowest priority.
async fn measure(job: &Job, path: PathBuf) -> Result<u64> {
    let (directory, stop, (send, measured)) = (job.open(path).await?, Stop::default(), oneshot::channel());
    let _stop_on_drop = stop.clone();
    std::thread::Builder::new().name("remuda-measure".into()).spawn(move || {
        // SAFETY: Both calls take only integers, and change only the calling thread.
        unsafe {
            libc::setpriority(libc::PRIO_PROCESS, 0, 19);
            libc::syscall(libc::SYS_ioprio_set, IO_PRIORITY.0, 0, IO_PRIORITY.1);
        }
        let mut size_bytes = 0;
        let walked = tree::walk(&directory, &stop, |entry| {
            size_bytes += entry.usage_bytes();
            Ok(())
        });
        // The part that could be read is a better estimate than none.
        walked.unwrap_or_else(|error| tracing::debug!("measure a volume: {error:#}"));
        let _ = send.send(size_bytes);
    })?;
    measured.await.context("the measurement has ended")
}
