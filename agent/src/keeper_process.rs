//! The process that stands in for an agent that has exited.

use std::process::ExitCode;

use crate::names::keeper;
use crate::upkeep::floating::abandoned;

/// Answers DNS queries and watches the floating addresses until the next agent starts. See [`keeper::keep`].
pub fn run_keeper() -> ExitCode {
    keeper::keep_beside(abandoned::watch)
}
