//! `--detach` and `--timeout`, of every command that changes something and follows it.

pub mod converge;
pub mod display;
pub mod emptying;
pub mod evacuation;
pub mod operation;
pub mod patience;
pub mod progress;
pub mod requests;

use std::process::ExitCode;
use std::time::Duration;

use crate::client::Client;
use crate::common::failure::Outcome;
use crate::common::quantity;
use crate::follow::converge::{DEFAULT_TIMEOUT, Goal, converge};

#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct Follow {
    /// Return immediately instead of waiting for the change to finish
    // With a value as Swarm has it: --detach=true.
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false",
        hide_default_value = true, hide_possible_values = true, value_name = "BOOL")]
    pub detach: bool,
    /// Maximum time to wait for the change to finish
    #[arg(long, default_value = DEFAULT_TIMEOUT, value_name = "TIME", value_parser = quantity::duration)]
    pub timeout: Duration,
}

impl Follow {
    /// Until everything is as wanted; or not at all.
    pub async fn until(self, goals: &[Goal], client: &Client) -> Outcome {
        match self.detach || goals.is_empty() {
            true => Ok(ExitCode::SUCCESS),
            false => converge(client, goals).await,
        }
    }
}
