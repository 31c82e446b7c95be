//! The owner of the kernel handle. Callers pass it an operation and never hold its lock themselves.
//!
//! Operations run on the caller's thread, in the order of their arrival, and the lock is released after each one.

use std::path::Path;
use std::sync::Arc;

use remuda_agent_model::action::Action;
use remuda_agent_model::observed::ObservedKernel;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::{Kernel, KernelError};

/// How much of the observed state is read from the kernel instead of the agent's record.
#[non_exhaustive]
pub enum Depth {
    /// [`Kernel::observe`]
    All,
    /// [`Kernel::recall`]
    Recorded,
    /// [`Kernel::recall_forwarding`]
    Forwarding,
}

/// A handle to the host's dataplane. Every operation returns `None` after [`Dataplane::remove`].
#[derive(Clone)]
pub struct Dataplane(Arc<Mutex<Option<Kernel>>>);

impl Dataplane {
    pub fn new(kernel: Arc<Mutex<Option<Kernel>>>) -> Dataplane {
        Dataplane(kernel)
    }

    /// Runs `work`, which must be brief, because the withdrawal of a failed backend may be next in line.
    pub async fn with<T>(&self, work: impl FnOnce(&mut Kernel) -> T) -> Option<T> {
        let mut kernel = self.0.lock().await;
        Some(work(kernel.as_mut()?))
    }

    /// Waits for the turn of an operation that will run on another thread.
    pub async fn reserve(&self) -> Turn {
        Turn(self.0.clone().lock_owned().await)
    }

    pub async fn is_removed(&self) -> bool {
        self.0.lock().await.is_none()
    }

    pub async fn apply(&self, action: &Action, netns: Option<&Path>) -> Option<Result<(), KernelError>> {
        let mut kernel = self.0.lock().await;
        Some(kernel.as_mut()?.apply(action, netns).await)
    }

    pub async fn observe(&self, depth: Depth) -> Option<Result<ObservedKernel, KernelError>> {
        let mut kernel = self.0.lock().await;
        let kernel = kernel.as_mut()?;
        Some(match depth {
            Depth::All => kernel.observe().await,
            Depth::Recorded => kernel.recall().await,
            Depth::Forwarding => kernel.recall_forwarding().await,
        })
    }

    /// Removes the programs, maps, interfaces and rules from the host.
    pub async fn remove(&self) -> Result<(), KernelError> {
        let Some(kernel) = self.0.lock().await.take() else { return Ok(()) };
        kernel.remove_all().await
    }
}

/// The right to run one operation. All others wait until it is used or dropped.
pub struct Turn(OwnedMutexGuard<Option<Kernel>>);

impl Turn {
    /// Runs `work` and ends the turn.
    pub fn run<T>(mut self, work: impl FnOnce(&mut Kernel) -> T) -> Option<T> {
        Some(work(self.0.as_mut()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reserved_operation_keeps_its_turn_until_it_has_run() {
        let dataplane = Dataplane::new(Arc::new(Mutex::new(None)));
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let turn = runtime.block_on(dataplane.reserve());
        assert!(dataplane.0.try_lock().is_err());
        assert_eq!(turn.run(|_| 1), None);
        assert!(dataplane.0.try_lock().is_ok());
    }
}
