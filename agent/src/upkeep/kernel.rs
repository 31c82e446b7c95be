//! The steps that consist of one brief operation on the dataplane.

use std::time::Duration;

use remuda_abi::host::HOST_TELLS_FLOWS;
use tokio::sync::watch;

use crate::dataplane::Dataplane;
use crate::kernel::{Kernel, KernelError};
use crate::runner::{Next, Outcome, Step};

type Operation = Box<dyn FnMut(&mut Kernel) -> Result<Next, KernelError> + Send>;

/// A step that is done when the dataplane has been removed.
pub(crate) struct KernelStep {
    dataplane: Dataplane,
    operation: Operation,
}

pub(crate) fn step(
    dataplane: &Dataplane,
    operation: impl FnMut(&mut Kernel) -> Result<Next, KernelError> + Send + 'static,
) -> KernelStep {
    KernelStep { dataplane: dataplane.clone(), operation: Box::new(operation) }
}

impl Step for KernelStep {
    async fn run(&mut self) -> Outcome {
        let operation = &mut self.operation;
        match self.dataplane.with(move |kernel| operation(kernel)).await {
            None => Ok(Next::Done),
            // The reconcile loop reports why the host is not set up.
            Some(Err(KernelError::HostNotSet)) => Ok(Next::Wait),
            Some(result) => result.map_err(|error| error.to_string()),
        }
    }
}

/// Pins again what another program has unpinned, so that the dataplane outlives this agent.
pub(crate) fn repair_pins(kernel: &mut Kernel) -> Result<Next, KernelError> {
    // A repair may create directories, which only the next run watches.
    Ok(if kernel.mend_pins()? { Next::After(Duration::ZERO) } else { Next::Wait })
}

/// Renews the next hops through which XDP reaches other hosts.
pub(crate) fn refresh_next_hops(kernel: &mut Kernel) -> Result<Next, KernelError> {
    kernel.refresh_ways().map(|()| Next::Wait)
}

/// Logs failed conntrack insertions, and deletes expired entries.
pub(crate) fn reap_flows(kernel: &mut Kernel) -> Result<Next, KernelError> {
    let logged = kernel.tell_of_unwritten_flows();
    let count = kernel.reap_flows()?;
    if count > 0 {
        tracing::debug!(count, "removed expired flows");
    }
    logged.map(|()| Next::Wait)
}

/// Makes the programs report new flows only while there are listeners.
pub(crate) fn switch_flow_events(dataplane: &Dataplane, listeners: watch::Receiver<usize>) -> KernelStep {
    step(dataplane, move |kernel| {
        let is_wanted = *listeners.borrow() > 0;
        kernel.set_flag(HOST_TELLS_FLOWS, is_wanted).map(|()| Next::Wait)
    })
}
