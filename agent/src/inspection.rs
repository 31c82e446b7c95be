//! The task that inspects this host for the fleet's status.
//!
//! It asks the kernel which ports the containers listen on. A connection would reach the application, wake it and count
//! as its traffic.

mod containerd;
mod disks;

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_agent_dataplane::netlink::inbound::listening_ports;
use remuda_agent_model::shown::Shown;
use remuda_api::inspection::{Inspection, Listeners};
use remuda_api::link::ContainerStatus;
use tokio::sync::watch;

use self::disks::Disks;
use crate::facts::Host;
use crate::handles::Agent;
use crate::runner::{Next, Outcome, Step, blocking};
use crate::runtime::Runtimes;

/// A container with more listeners is left out, to keep the reports small.
const PORTS_MAX: usize = 1024;

/// The latest result.
pub(crate) type Latest = watch::Receiver<Option<Inspection>>;

/// The step that inspects the host.
pub(crate) struct Inspector {
    disks: Disks,
    shown: watch::Receiver<Arc<Shown>>,
    runtimes: Arc<Runtimes>,
    publish: watch::Sender<Option<Inspection>>,
}

impl Inspector {
    pub(crate) fn new(host: &Host, agent: &Agent) -> (Inspector, Latest) {
        let (publish, latest) = watch::channel(None);
        let disks = Disks::new(host.options.data_dir.clone(), host.engine.clone());
        (Inspector { disks, shown: agent.shown.clone(), runtimes: agent.parts.runtimes.clone(), publish }, latest)
    }
}

impl Step for Inspector {
    async fn run(&mut self) -> Outcome {
        let binds = bind_sources(&self.shown.borrow());
        let disks = self.disks.measure(binds).await;
        let (shown, runtimes) = (self.shown.borrow().clone(), self.runtimes.clone());
        let listeners = blocking(move || listeners(&shown, &runtimes)).await;
        self.publish.send_replace(Some(Inspection { disks, listeners }));
        Ok(Next::Wait)
    }
}

fn bind_sources(shown: &Shown) -> BTreeSet<String> {
    let units = shown.desired.iter().flat_map(|desired| desired.units.values());
    disks::of_binds(units.flat_map(|unit| &unit.spec.engine.mounts))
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
