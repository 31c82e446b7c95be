//! Connects the forwarders that an import has left in Swarm to their services in the fleet.
//!
//! A forwarder is a Swarm task that only holds a network namespace. The agent opens a listener there and passes it to a
//! [`relay`] process, which outlives the agent. A file in [`DIRECTORY`] gives the relay the service's VIP.

mod relay;

use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::FutureExt;
use futures::future::BoxFuture;
use remuda_agent_model::shown::Shown;
use tokio::sync::watch;

pub use self::relay::run_relay;
use crate::kernel::intercept_tcp;
use crate::runner::{Next, Outcome, Step, Trigger, blocking};
use crate::runtime::docker::{Forwarder, Swarm};

/// In the data directory. It has one file for each relay, named after the forwarder's container.
pub(crate) const DIRECTORY: &str = "forwarders";
/// While a forwarder exists, a relay that has died is replaced within this time.
const INTERVAL: Duration = Duration::from_secs(1);
/// The delay before the engine is asked again after an error.
const ENGINE_RETRY: Duration = Duration::from_secs(3);

/// Keeps one relay running for each forwarder whose service exists.
pub(crate) struct Relays {
    swarm: Swarm,
    directory: PathBuf,
    shown: watch::Receiver<Arc<Shown>>,
    /// By container ID. None for a container that only has the label.
    inspected: BTreeMap<String, Option<Forwarder>>,
}

/// The start of a forwarder.
pub(crate) struct Starts {
    swarm: Swarm,
    since: SystemTime,
}

impl Starts {
    pub(crate) fn new(swarm: Swarm) -> Starts {
        Starts { swarm, since: SystemTime::now() }
    }
}

impl Trigger for Starts {
    fn fired(&mut self) -> BoxFuture<'_, ()> {
        async move {
            if !self.swarm.forwarder_started(self.since).await {
                tokio::time::sleep(ENGINE_RETRY).await;
            }
        }
        .boxed()
    }

    fn reset(&mut self) {
        self.since = SystemTime::now();
    }
}

impl Relays {
    pub(crate) fn new(swarm: Swarm, data_dir: &Path, shown: watch::Receiver<Arc<Shown>>) -> Relays {
        Relays { swarm, directory: data_dir.join(DIRECTORY), shown, inspected: BTreeMap::new() }
    }

    /// None if the engine does not answer, which the runtime reports.
    async fn inspect(&mut self) -> Option<()> {
        let ids = self.swarm.forwarder_ids().await.ok()?;
        self.inspected.retain(|id, _| ids.contains(id));
        for id in ids {
            if !self.inspected.contains_key(&id) {
                let found = self.swarm.forwarder(&id).await.ok()?;
                self.inspected.insert(id, found);
            }
        }
        Some(())
    }

    /// By container ID, the forwarders whose services exist, each with its VIP. None before the first assignment.
    fn targets(&self) -> Option<BTreeMap<String, (Forwarder, String)>> {
        let shown = self.shown.borrow().clone();
        let (assignment, mut targets) = (shown.told.as_ref()?, BTreeMap::new());
        for (id, forwarder) in self.inspected.iter().filter_map(|(id, found)| Some((id, found.as_ref()?))) {
            let name = forwarder.service.split_once('/');
            let service = assignment.services().find(|one| name == Some((one.stack.as_str(), one.name.as_str())));
            targets.extend(service.map(|service| (id.clone(), (forwarder.clone(), service.vip.clone()))));
        }
        Some(targets)
    }
}

impl Step for Relays {
    async fn run(&mut self) -> Outcome {
        let since = SystemTime::now();
        if self.inspect().await.is_none() {
            return Ok(Next::After(ENGINE_RETRY));
        }
        let Some(targets) = self.targets() else { return Ok(Next::After(INTERVAL)) };
        let directory = self.directory.clone();
        blocking(move || apply(&directory, &targets)).await?;
        if self.inspected.is_empty() {
            return Ok(Next::Wait);
        }
        // Swarm sends connections to a new forwarder at once.
        let _ = tokio::time::timeout(INTERVAL, self.swarm.forwarder_started(since)).await;
        Ok(Next::After(Duration::ZERO))
    }
}

fn apply(directory: &Path, targets: &BTreeMap<String, (Forwarder, String)>) -> Result<(), String> {
    let mut errors = Vec::new();
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        if !targets.contains_key(&*entry.file_name().to_string_lossy()) {
            let failed = std::fs::remove_file(entry.path()).err();
            errors.extend(failed.map(|error| format!("cannot remove {}: {error}", entry.path().display())));
        }
    }
    for (id, (Forwarder { service, namespace, .. }, vip)) in targets {
        // The task may have ended since it was listed.
        let failed = connect(&directory.join(id), namespace, vip).err().filter(|_| namespace.exists());
        errors.extend(failed.map(|error| format!("cannot forward connections from Swarm to {service}: {error}")));
    }
    errors.into_iter().next().map_or(Ok(()), Err)
}

/// Stores the VIP in `file`, and starts a relay unless one is listening in the namespace.
fn connect(file: &Path, namespace: &Path, vip: &str) -> io::Result<()> {
    if std::fs::read_to_string(file).ok().as_deref() != Some(vip) {
        file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        remuda_sys::durable::write(file, vip.as_bytes(), 0o600)?;
    }
    let Some(listener) = intercept_tcp(namespace)? else { return Ok(()) };
    let mut relay = tokio::process::Command::new("/proc/self/exe");
    relay.arg0("remuda").args(["hold", "--forward"]).arg(file).process_group(0);
    relay.stdin(OwnedFd::from(listener)).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map(drop)
}
