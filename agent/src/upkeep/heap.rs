//! Returns unused heap memory to the kernel after the assignment has changed.
//!
//! Applying an assignment allocates several times the memory that stays in use, and glibc releases only the end of its heap.

use std::sync::Arc;
use std::time::Duration;

use remuda_agent_model::shown::Shown;
use tokio::sync::watch;

/// Trimming locks the allocator briefly, so it runs at most once in this time.
const DELAY: Duration = Duration::from_secs(5);

/// Runs until the reconcile loop ends.
pub async fn trim_after_changes(mut shown: watch::Receiver<Arc<Shown>>) {
    let mut trimmed_generation = 0;
    while shown.wait_for(|shown| shown.generation != trimmed_generation).await.is_ok() {
        tokio::time::sleep(DELAY).await;
        trimmed_generation = shown.borrow().generation;
        // SAFETY: takes no pointer and does not touch allocated memory, whatever other threads do.
        #[cfg(target_env = "gnu")]
        let _ = tokio::task::spawn_blocking(|| unsafe { libc::malloc_trim(0) }).await;
    }
}
