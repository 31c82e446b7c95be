//! Receives passes from another host into a staging copy.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use remuda_api::volume::task::Grant;

use super::link::{Broken, Link, Message, unexpected};
use super::listener::{Connection, Incoming};
use crate::job::Job;
use crate::locks::{Access, Key};
use crate::pass::plan::{Contents, Method, Summary};
use crate::pass::rsync::{self, Step};
use crate::sandbox::{Exit, find_program, socket_pair};
use crate::store::{self, Record, Store, check_copy_id, check_volume_name};
use crate::tree::{Directory, mirror};
use crate::{space, survey};

/// After a restart, the host's overlay address may not exist yet.
const LISTEN_LIMIT: Duration = Duration::from_secs(15);
const LISTEN_INTERVAL: Duration = Duration::from_millis(100);
/// Writing to the disk during the transfer shortens the flush at its end.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Target {
    pub copy: String,
    pub volumes: Vec<String>,
    pub base: Option<String>,
}

/// A volume of the copy during a pass.
struct Volume {
    name: String,
    directory: Directory,
    /// The same volume in the base copy, as long as files can come from there.
    base: Option<Directory>,
}

/// Returns only if it cannot listen.
pub(crate) async fn run(job: &Job, address: Ipv4Addr, grant: &Grant, target: &Target) -> Result<()> {
    find_program("rsync")?;
    target.base.iter().chain([&target.copy]).try_for_each(|copy| check_copy_id(copy))?;
    target.volumes.iter().try_for_each(|name| check_volume_name(name))?;
    ensure!(target.base.as_ref() != Some(&target.copy), "a copy cannot be its own base");
    let mut incoming = listen(job, address, &target.copy, grant).await?;
    let mut next = None;
    loop {
        let connection = match next.take() {
            Some(connection) => connection,
            None => incoming.connections.recv().await.context("another task receives this copy")?,
        };
        // A sender connects again only if it has given up the previous connection.
        tokio::select! {
            () = serve(job, connection, target) => {}
            Some(connection) = incoming.connections.recv() => next = Some(connection),
        }
        store::conclude(job, false).await;
        survey::refresh(job).await;
    }
}

async fn listen(job: &Job, address: Ipv4Addr, copy: &str, grant: &Grant) -> Result<Incoming> {
    let began = Instant::now();
    loop {
        match job.host.listeners.expect(address, copy, grant).await {
            Err(error) if error.is::<std::io::Error>() && began.elapsed() < LISTEN_LIMIT => {
                job.set_waiting(format!("{error:#}"));
            }
            listening => return listening.inspect(|_| job.set_progress(0, 0)),
        }
        tokio::time::sleep(LISTEN_INTERVAL).await;
    }
}

async fn serve(job: &Job, connection: Connection, target: &Target) {
    let mut link = Link::new(connection);
    match pass(job, &mut link, target).await {
        Ok(()) => {}
        Err(error) if error.is::<Broken>() => tracing::info!("the transfer of copy {} ended: {error:#}", target.copy),
        Err(error) => link.fail(&error).await,
    }
}

async fn pass(job: &Job, link: &mut Link, target: &Target) -> Result<()> {
    let Message::Begin { task, volumes: names } = link.receive().await? else { return Err(unexpected()) };
    let is_granted = names.len() == target.volumes.len() && target.volumes.iter().all(|name| names.contains(name));
    ensure!(is_granted, "the transfer is for other volumes");
    let base = target.base.iter().map(|base| (Key::Copy(base.clone()), Access::Read));
    job.lock(base.chain([(Key::Copy(target.copy.clone()), Access::Write)]).collect()).await;
    let store = Store::create(job).await?;
    let (reader, copy) = (store.clone(), target.copy.clone());
    let record = job.in_docker(move || reader.read(&copy)).await?;
    if record.is_some_and(|record| record.is_complete && record.sent_by == task) {
        return link.send(&Message::Ready(None)).await;
    }
    let (mut volumes, contents) = open(job, &store, target, names).await?;
    let Message::Plan(summaries) = link.ask(&Message::Ready(Some(contents))).await? else { return Err(unexpected()) };
    ensure!(summaries.len() == volumes.len(), unexpected());
    let received = async {
        accept(job, &mut volumes, &summaries).await?;
        link.send(&Message::Accepted).await?;
        run_steps(job, link, &target.copy, &volumes, &summaries).await
    };
    // Only a lost connection leaves something to continue with. A full disk needs the space back.
    let time_ms = received.await.inspect_err(|error| {
        job.edit(|state| state.partial_copy = (!error.is::<Broken>()).then(|| target.copy.clone()));
    })?;
    match (time_ms, volumes.first().map(|volume| volume.directory.clone())) {
        (Some(time_ms), directory) => {
            let sizes =
                volumes.iter().zip(&summaries).map(|(volume, summary)| (volume.name.clone(), summary.size_bytes));
            let record = Record { sent_by: task, ..Record::at(time_ms, sizes.collect()) };
            store.complete(job, &target.copy, directory.as_ref(), record).await?;
        }
        (None, directory) => job.blocking(move |_| directory.iter().try_for_each(Directory::flush)).await?,
    }
    for (volume, summary) in volumes.iter().zip(&summaries) {
        job.host.history.set_last_pass(&target.copy, &volume.name, summary.id);
    }
    // The server must not learn from the sender that a copy is complete before this host can report it.
    survey::refresh(job).await;
    link.send(&Message::Flushed).await
}

/// Opens the volumes, and returns what each already contains or can get from the base.
async fn open(job: &Job, store: &Store, target: &Target, names: Vec<String>) -> Result<(Vec<Volume>, Vec<Contents>)> {
    let mut bases = Vec::new();
    for name in &names {
        let (store, base, name) = (store.clone(), target.base.clone(), name.clone());
        let open = move || Ok(base.and_then(|base| store.open_complete(&base, vec![name]).ok()?.1.pop()));
        bases.push(job.in_docker(open).await?.map(|(_, directory)| directory));
    }
    if bases.iter().any(Option::is_some) {
        // The files of an earlier attempt may be links to the base, which a comparison could modify.
        job.host.history.remove_copy(&target.copy);
        store.begin(job, &target.copy, &[]).await?;
        store::empty_trash(job).await?;
    }
    let directories = store.begin(job, &target.copy, &names).await?;
    let (mut volumes, mut contents) = (Vec::new(), Vec::new());
    for ((name, directory), base) in names.into_iter().zip(directories).zip(bases) {
        let (from, copy) = base.as_ref().zip(target.base.as_ref()).unwrap_or((&directory, &target.copy));
        contents.push(Contents::of(from, &job.host.history, copy, &name)?);
        volumes.push(Volume { name, directory, base });
    }
    Ok((volumes, contents))
}

/// Checks the free space, and links the files of the base if the sender knows which of them have changed.
async fn accept(job: &Job, volumes: &mut [Volume], summaries: &[Summary]) -> Result<()> {
    let mut needed_bytes = 0u64;
    for (volume, summary) in volumes.iter_mut().zip(summaries) {
        needed_bytes = needed_bytes.saturating_add(match (summary.method, volume.base.is_some()) {
            (Method::Everything, _) | (Method::Changes, true) => summary.transfer_bytes,
            (Method::Checksums, true) => summary.size_bytes,
            (_, false) => 0,
        });
        space::require(&volume.directory, needed_bytes)?;
        if let Some(base) = volume.base.take_if(|_| summary.method != Method::Checksums) {
            let directory = volume.directory.clone();
            job.blocking(move |stop| mirror::link_all(&base, &directory, stop)).await?;
        }
    }
    Ok(())
}

/// Returns the time of the data if the pass completes the copy.
async fn run_steps(
    job: &Job,
    link: &mut Link,
    copy: &str,
    volumes: &[Volume],
    summaries: &[Summary],
) -> Result<Option<u64>> {
    loop {
        match link.receive().await? {
            Message::Run { volume, step, uses_deltas } => {
                let (volume, summary) = volumes.get(volume).zip(summaries.get(volume)).ok_or_else(unexpected)?;
                if (summary.method, step) == (Method::Everything, Step::Tree) {
                    // The sparse files are there, so an interrupted first pass can be continued like any other.
                    job.host.history.set_last_pass(copy, &volume.name, summary.id);
                }
                let exit = space::guard(&volume.directory, run_step(job, link, volume, step, uses_deltas)).await?;
                link.send(&Message::Exited(exit)).await?;
            }
            Message::Finish { time_ms } => return Ok(time_ms),
            _ => return Err(unexpected()),
        }
    }
}

async fn run_step(job: &Job, link: &mut Link, volume: &Volume, step: Step, uses_deltas: bool) -> Result<Exit> {
    let (ours, theirs) = socket_pair()?;
    let mut child =
        rsync::receiver(step, &volume.directory, volume.base.as_ref(), uses_deltas, theirs)?.spawn(job).await?;
    // A write error is reported once for each open file, so the final flush uses another one.
    let flushing = async {
        loop {
            tokio::time::sleep(FLUSH_INTERVAL).await;
            let directory = volume.directory.reopen()?;
            job.blocking(move |_| directory.flush()).await?;
        }
    };
    tokio::select! {
        relayed = link.relay(ours, |_| {}) => relayed?,
        failed = flushing => return failed,
    }
    let exit = child.wait().await?;
    ensure!(!exit.stderr.contains("No space left"), "not enough disk space for the copy: {}", exit.summary());
    Ok(exit)
}
