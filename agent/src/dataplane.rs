//! The agent's access to the owner of the kernel handle.

pub(crate) use crate::kernel::owner::{Dataplane, Depth};
use crate::kernel::{Kernel, KernelError};
use crate::runner::blocking;

/// The error for an operation that finds no dataplane.
pub(crate) const LEFT: &str = "this host has left the fleet";

/// As [`Dataplane::with`], but off the runtime's threads, because `work` may start other programs.
pub(crate) async fn with_blocking(
    dataplane: &Dataplane,
    work: impl FnOnce(&mut Kernel) -> Result<(), KernelError> + Send + 'static,
) -> Option<Result<(), KernelError>> {
    let turn = dataplane.reserve().await;
    blocking(move || turn.run(work)).await
}
