//! Runs a restore drill: starts a service's image on a copy, and tests it with its health checks and a command.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow, bail, ensure};
use nix::sched::{CloneFlags, setns};
use remuda_agent_model::desired::Check;
use remuda_agent_runtime::ExecOutput;
use remuda_agent_runtime::docker::DrillContainer;
use remuda_api::health::HealthCheck;
use remuda_api::volume::drill::Drill;
use rustix::fs::FileType;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

use crate::job::Job;
use crate::store::Store;
use crate::tree::Directory;
use crate::{space, tree};

/// The time between two attempts of a check, and between two inspections of the container.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How much of the end of a failed command's output is reported.
const OUTPUT_KEPT_BYTES: usize = 600;

pub(crate) async fn run(job: &Job, copy: &str, drill: &Drill) -> Result<()> {
    let (path, data) = open(job, copy, drill).await?;
    let container = job.host.storage.prepare_drill(drill, &path).await.map_err(Error::msg)?;
    ensure!(
        has_health_check(&container, drill) || !drill.command.is_empty(),
        "neither the service nor its image has a health check: add one, or give the drill a command"
    );
    // A cancelled drill keeps its copy locked until the container is gone.
    let (drill, activity, (_cancel, cancelled)) = (drill.clone(), job.activity(), oneshot::channel::<()>());
    let task = tokio::spawn(async move {
        let _activity = activity;
        let outcome = match container.start().await {
            Ok(()) => tokio::select! {
                outcome = space::guard(&data, supervise(&container, &drill)) => outcome,
                _ = cancelled => Err(anyhow!("cancelled")),
            },
            Err(error) => Err(Error::msg(error)),
        };
        // The result stands, and the runtime repeats the removal.
        container.remove().await.unwrap_or_else(|error| tracing::warn!("{error}"));
        outcome.map_err(|error| match container.left_out() {
            [] => error,
            targets => anyhow!("{error:#} (the drill ran without the contents of {})", targets.join(", ")),
        })
    });
    task.await?
}

/// Returns the path of the copy, and the directory of the volume to verify. It fails if that volume has no file.
async fn open(job: &Job, copy: &str, drill: &Drill) -> Result<(PathBuf, Directory)> {
    let store = Store::find(job).await?.with_context(|| format!("this host has no copy {copy}"))?;
    let (path, copy, volumes) = (store.copy_path(copy)?, copy.to_owned(), drill.volumes.clone());
    let open = move || {
        let is_old = store.read(&copy)?.is_some_and(|record| record.is_old);
        ensure!(!is_old, "copy {copy} was the data of a volume, so a drill must not change it");
        store.open_complete(&copy, volumes)
    };
    let (_, opened) = job.in_docker(open).await?;
    let (name, data) = opened.into_iter().next().context("the drill names no volume")?;
    job.blocking(move |stop| {
        let mut has_file = false;
        let walked = tree::walk(&data, stop, |entry| {
            has_file = entry.kind() == FileType::RegularFile;
            // An error is the only way to end the walk early.
            ensure!(!has_file, "found a file");
            Ok(())
        });
        if !has_file {
            walked?;
            bail!("the snapshot of volume {name} is empty: it has no file");
        }
        Ok((path, data))
    })
    .await
}

fn has_health_check(container: &DrillContainer, drill: &Drill) -> bool {
    container.health_command().is_some() || drill.health_check.is_some()
}

/// Tests the container until the result is known, it exits or the time is over.
async fn supervise(container: &DrillContainer, drill: &Drill) -> Result<()> {
    let (limit, last_failure) = (Duration::from_millis(drill.timeout_ms), watch::Sender::new(String::new()));
    let exit = async {
        loop {
            sleep(POLL_INTERVAL).await;
            if let Err(reason) = container.namespace().await {
                return reason;
            }
        }
    };
    let result = tokio::select! {
        reason = exit => bail!("{reason}"),
        result = timeout(limit, test(container, drill, &last_failure)) => result,
    };
    // An exit explains a failed command, and invalidates a passed one.
    container.namespace().await.map_err(Error::msg)?;
    let limit = remuda_api::units::duration(limit);
    result.map_err(|_| anyhow!("the drill did not pass within {limit}: {}", *last_failure.borrow()))?
}

async fn test(container: &DrillContainer, drill: &Drill, last_failure: &watch::Sender<String>) -> Result<()> {
    let is_checked = has_health_check(container, drill);
    if is_checked {
        last_failure.send_replace("the health check has not ended".into());
        while let Err(error) = check_health(container, drill).await {
            last_failure.send_replace(format!("the health check failed: {error:#}"));
            sleep(POLL_INTERVAL).await;
        }
    }
    let Some(program) = drill.command.first() else { return Ok(()) };
    last_failure.send_replace(format!("{program} has not ended"));
    loop {
        match execute(container, &drill.command).await {
            // Without a health check, nothing shows whether the service is still starting.
            Err(error) if !is_checked => last_failure.send_replace(format!("{error:#}")),
            result => return result,
        };
        sleep(POLL_INTERVAL).await;
    }
}

/// Runs each kind of health check once.
async fn check_health(container: &DrillContainer, drill: &Drill) -> Result<()> {
    if let Some(command) = container.health_command() {
        let result = timeout(Duration::from_millis(command.timeout_ms), execute(container, &command.argv)).await;
        result.map_err(|_| anyhow!("no response within {} ms", command.timeout_ms))??;
    }
    match &drill.health_check {
        Some(check) => probe(&container.namespace().await.map_err(Error::msg)?, check).await,
        None => Ok(()),
    }
}

async fn execute(container: &DrillContainer, argv: &[String]) -> Result<()> {
    let program = argv.first().context("the command is empty")?;
    let mut pieces = container.exec(argv).await.map_err(|error| anyhow!("run {program}: {error}"))?;
    let mut output = Vec::new();
    let code = loop {
        match pieces.recv().await.with_context(|| format!("{program} ended without an exit code"))? {
            ExecOutput::Stdout(bytes) | ExecOutput::Stderr(bytes) => output.extend(bytes),
            ExecOutput::Exited(code) => break code,
        }
        output.drain(..output.len().saturating_sub(OUTPUT_KEPT_BYTES));
    };
    match (code, String::from_utf8_lossy(&output).trim()) {
        (0, _) => Ok(()),
        (code, "") => bail!("{program} exited with code {code}"),
        (code, output) => bail!("{program} exited with code {code}: {output}"),
    }
}

/// Runs a TCP or HTTP check against the loopback address of a network namespace.
async fn probe(namespace: &Path, check: &HealthCheck) -> Result<()> {
    let (namespace, (send, probed)) = (File::open(namespace)?, oneshot::channel());
    let check = Check {
        endpoint_id: 0,
        target: SocketAddrV4::new(Ipv4Addr::LOCALHOST, check.port),
        request_line: check.request_line.clone(),
        interval_ms: check.interval_ms,
        timeout_ms: check.response_timeout_ms,
        rise: 1,
        fall: 1,
    };
    let inside = move || {
        setns(namespace, CloneFlags::CLONE_NEWNET).context("enter the container's network namespace")?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(remuda_agent_health::probe(&check)).context("cannot open a socket")?.map_err(Error::msg)
    };
    // A thread of the pool would stay in the namespace.
    std::thread::Builder::new().name("remuda-drill".into()).spawn(move || drop(send.send(inside())))?;
    probed.await?
}
