//! Sends one pass to another host.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use remuda_api::volume::TRANSFER_PORT;
use remuda_api::volume::task::{Grant, Source};
use tokio::net::TcpSocket;
use tokio_rustls::TlsConnector;

use super::link::{Broken, Link, Message, unexpected};
use super::listener::{HANDSHAKE_LIMIT, buffered};
use super::tls;
use crate::job::Job;
use crate::pass::plan::Planner;
use crate::pass::rsync;
use crate::sandbox::{find_program, socket_pair};
use crate::source::{self, Opened};
use crate::store::check_copy_id;

/// Long enough for the receiving agent to restart and get its task again.
const OUTAGE_LIMIT: Duration = Duration::from_secs(30);
/// The receiver usually gets its task at the same moment, and a move's downtime may wait for the retry.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// A link that keeps breaking after the handshake, for example because it drops large packets, is given up.
const BREAKS_MAX: u32 = 5;
/// A connection that has carried this much has made progress.
const PROGRESS_BYTES: u64 = 64 << 20;

pub(crate) struct Route {
    /// This host's overlay address.
    pub address: Ipv4Addr,
    pub peer: Ipv4Addr,
    pub into: String,
    pub grant: Grant,
    pub limit_bytes_per_s: u64,
}

pub(crate) async fn run(job: &Job, source: &Source, route: &Route) -> Result<()> {
    find_program("rsync")?;
    check_copy_id(&route.into)?;
    let opened = source::open(job, source).await?;
    let (mut heard, mut breaks) = (Instant::now(), 0);
    loop {
        let error = match connect(route).await {
            Ok(mut link) => {
                job.set_progress(0, 0);
                let Err(error) = pass(job, &mut link, source, &opened, route).await else { return Ok(()) };
                // Nothing reads the link while a pass is planned, which can take longer than the limit.
                let earliest = Instant::now().checked_sub(OUTAGE_LIMIT / 2).unwrap_or(heard);
                heard = link.heard().map_or(heard, |last| last.max(earliest));
                breaks = if job.edit(|state| state.done_bytes) < PROGRESS_BYTES { breaks + 1 } else { 0 };
                error
            }
            Err(error) => error,
        };
        let Some(cause) = error.downcast_ref::<Broken>() else { return Err(error) };
        let problem = format!("the connection to {}:{TRANSFER_PORT} failed: {cause}", route.peer);
        ensure!(
            heard.elapsed() < OUTAGE_LIMIT && breaks < BREAKS_MAX,
            "{problem}; check that the other host is up, and run `remuda doctor` on both"
        );
        job.set_waiting(problem);
        job.settle().await;
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn connect(route: &Route) -> Result<Link> {
    let (connector, name) = (TlsConnector::from(tls::client(&route.grant)?), tls::server_name(&route.into)?);
    let connecting = async {
        let socket = TcpSocket::new_v4()?;
        socket.bind((route.address, 0).into())?;
        let stream = socket.connect((route.peer, TRANSFER_PORT).into()).await?;
        connector.connect(name, buffered(stream)?).await
    };
    let connected = tokio::time::timeout(HANDSHAKE_LIMIT, connecting).await.map_err(|_| Broken("timed out".into()))?;
    Ok(Link::new(connected.map_err(Broken::from)?.into()))
}

async fn pass(job: &Job, link: &mut Link, source: &Source, opened: &Opened, route: &Route) -> Result<()> {
    let is_live = matches!(source, Source::Live(_));
    let contents = match link.ask(&Message::Begin { task: job.id.clone(), volumes: opened.names() }).await? {
        Message::Ready(Some(contents)) if contents.len() == opened.volumes.len() => contents,
        Message::Ready(None) => return Ok(()),
        _ => return Err(unexpected()),
    };
    let planner = Planner::new(job, matches!(source, Source::Copy { .. })).await?;
    let mut plans = Vec::new();
    for ((name, directory), contents) in opened.volumes.iter().zip(contents) {
        plans.push(planner.plan(job, directory, contents, None).await.with_context(|| format!("read volume {name}"))?);
    }
    job.set_progress(0, plans.iter().map(|plan| plan.summary.transfer_bytes).sum());
    let Message::Accepted = link.ask(&Message::Plan(plans.iter().map(|plan| plan.summary).collect())).await? else {
        return Err(unexpected());
    };
    let limit_bytes_per_s = route.limit_bytes_per_s;
    for (volume, (plan, (name, directory))) in plans.into_iter().zip(&opened.volumes).enumerate() {
        for (step, list) in plan.steps {
            let (ours, theirs) = socket_pair()?;
            let mut child = rsync::sender(step, list, directory, limit_bytes_per_s, theirs).spawn(job).await?;
            link.send(&Message::Run { volume, step, uses_deltas: rsync::uses_deltas(limit_bytes_per_s) }).await?;
            link.relay(ours, |bytes| job.edit(|state| state.done_bytes += bytes)).await?;
            let Message::Exited(mut remote) = link.receive().await? else { return Err(unexpected()) };
            // Most errors of the receiver are printed by the sender.
            let mut local = child.wait().await?;
            local.stderr.insert_str(0, &remote.stderr);
            remote.stderr.clone_from(&local.stderr);
            let checked = rsync::check(&local, is_live).and_then(|()| rsync::check(&remote, is_live));
            checked.with_context(|| format!("send volume {name}"))?;
            if rsync::may_have_skipped(&local, step) {
                job.host.history.remove_baseline(plan.summary.id);
            }
        }
    }
    opened.verify(job).await?;
    match link.ask(&Message::Finish { time_ms: (!is_live).then_some(opened.time_ms) }).await? {
        Message::Flushed => Ok(()),
        _ => Err(unexpected()),
    }
}
