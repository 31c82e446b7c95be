//! Returns unused heap memory to the kernel after the assignment has changed.
//!
//! Applying an assignment allocates several times the memory that stays in use, and glibc releases only the end of its heap.

use std::sync::Arc;
use std::time::Duration;

use remuda_agent_model::shown::Shown;
use tokio::sync::watch;

use crate::runner::{Next, Outcome, Step};

/// Trimming locks the allocator briefly, so it runs at most once in this time.
const DELAY: Duration = Duration::from_secs(5);

/// The step that trims the heap.
pub(crate) struct Trimmer {
    shown: watch::Receiver<Arc<Shown>>,
    trimmed_generation: u64,
    is_due: bool,
}

impl Trimmer {
    pub(crate) fn new(shown: watch::Receiver<Arc<Shown>>) -> Trimmer {
        Trimmer { shown, trimmed_generation: 0, is_due: false }
    }
}

impl Step for Trimmer {
    async fn run(&mut self) -> Outcome {
        let generation = self.shown.borrow().generation;
        if !self.is_due {
            self.is_due = generation != self.trimmed_generation;
            return Ok(if self.is_due { Next::After(DELAY) } else { Next::Wait });
        }
        (self.trimmed_generation, self.is_due) = (generation, false);
        // SAFETY: takes no pointer and does not touch allocated memory, whatever other threads do.
        #[cfg(target_env = "gnu")]
        let _ = crate::runner::blocking(|| unsafe { libc::malloc_trim(0) }).await;
        Ok(Next::Wait)
    }
}
