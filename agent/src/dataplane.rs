//! The owner of the kernel handle. Callers pass it an operation and never hold its lock themselves.
//!
//! Operations run on the caller's thread, in the order of their arrival, and the lock is released after each one.

use std::path::Path;
use std::sync::Arc;

use remuda_agent_model::observed::ObservedKernel;
use tokio::sync::Mutex;

use crate::action::Action;
use crate::kernel::{Kernel, KernelError};
use crate::runner::blocking;

/// The error for an operation that finds no dataplane.
pub(crate) const LEFT: &str = "this host has left the fleet";

/// How much of the observed state is read from the kernel instead of the agent's record.
pub(crate) enum Depth {
    /// [`Kernel::observe`]
    All,
    /// [`Kernel::recall`]
    Recorded,
    /// [`Kernel::recall_forwarding`]
    Forwarding,
}

/// A handle to the host's dataplane. Every operation returns `None` after [`Dataplane::remove`].
#[derive(Clone)]
pub(crate) struct Dataplane(Arc<Mutex<Option<Kernel>>>);

impl Dataplane {
    pub(crate) fn new(kernel: Arc<Mutex<Option<Kernel>>>) -> Dataplane {
        Dataplane(kernel)
    }

    /// Runs `work`, which must be brief, because the withdrawal of a failed backend may be next in line.
    pub(crate) async fn with<T>(&self, work: impl FnOnce(&mut Kernel) -> T) -> Option<T> {
        let mut kernel = self.0.lock().await;
        Some(work(kernel.as_mut()?))
    }

    /// As [`Dataplane::with`], but off the runtime's threads, because `work` may start other programs.
    pub(crate) async fn with_blocking(
        &self,
        work: impl FnOnce(&mut Kernel) -> Result<(), KernelError> + Send + 'static,
    ) -> Option<Result<(), KernelError>> {
        let mut kernel = self.0.clone().lock_owned().await;
        blocking(move || kernel.as_mut().map(work)).await
    }

    pub(crate) async fn is_removed(&self) -> bool {
        self.0.lock().await.is_none()
    }

    pub(crate) async fn apply(&self, action: &Action, netns: Option<&Path>) -> Option<Result<(), KernelError>> {
        let mut kernel = self.0.lock().await;
        Some(kernel.as_mut()?.apply(action, netns).await)
    }

    pub(crate) async fn observe(&self, depth: Depth) -> Option<Result<ObservedKernel, KernelError>> {
        let mut kernel = self.0.lock().await;
        let kernel = kernel.as_mut()?;
        Some(match depth {
            Depth::All => kernel.observe().await,
            Depth::Recorded => kernel.recall().await,
            Depth::Forwarding => kernel.recall_forwarding().await,
        })
    }

    /// Removes the programs, maps, interfaces and rules from the host.
    pub(crate) async fn remove(&self) -> Result<(), KernelError> {
        let Some(kernel) = self.0.lock().await.take() else { return Ok(()) };
        kernel.remove_all().await
    }
}
