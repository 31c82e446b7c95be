//! The task that inspects this host for the fleet's status.
//!
//! It asks the kernel which ports the containers listen on. A connection would reach the application, wake it and count
//! as its traffic.

mod disks;

use std::time::Duration;

use remuda_agent_dataplane::netlink::inbound::listening_ports;
use remuda_agent_model::shown::Shown;
use remuda_api::inspection::{INTERVAL_MS, Inspection, Listeners};
use remuda_api::link::ContainerStatus;
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::disks::Disks;
use crate::facts::Host;
use crate::handles::Agent;
use crate::runtime::Runtimes;

/// A container with more listeners is left out, to keep the reports small.
const PORTS_MAX: usize = 1024;

/// The latest result.
pub(crate) type Latest = watch::Receiver<Option<Inspection>>;

pub(crate) fn spawn(tasks: &mut JoinSet<()>, host: &Host, agent: &Agent) -> Latest {
    let (shown, runtimes) = (agent.shown.clone(), agent.parts.runtimes.clone());
    let (publish, latest) = watch::channel(None);
    let mut disks = Disks::new(host.options.data_dir.clone(), host.engine.clone());
    tasks.spawn(async move {
        loop {
            let (disks, shown, runtimes) = (disks.measure().await, shown.borrow().clone(), runtimes.clone());
            let listeners = tokio::task::spawn_blocking(move || listeners(&shown, &runtimes)).await.unwrap_or_default();
            publish.send_replace(Some(Inspection { disks, listeners }));
            tokio::time::sleep(Duration::from_millis(INTERVAL_MS)).await;
        }
    });
    latest
}

fn listeners(shown: &Shown, runtimes: &Runtimes) -> Vec<Listeners> {
    let running = shown.containers.iter().filter(|status| status.state == "running");
    let list = |status: &ContainerStatus| {
        let ports =
            listening_ports(&runtimes.namespace(&status.name)?).ok().filter(|ports| ports.len() <= PORTS_MAX)?;
        let (name, started) = (status.name.clone(), status.started.clone());
        Some(Listeners { name, started, ports: ports.into_iter().map(u32::from).collect() })
    };
    running.filter_map(list).collect()
}
