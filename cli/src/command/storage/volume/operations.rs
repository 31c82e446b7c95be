//! `remuda volume operations`, `wait` and `cancel`, and what all commands that start an operation share.

use std::process::ExitCode;

use remuda_api::volume::operation::{OperationState, VolumeOperation};
use reqwest::Method;
use serde::Serialize;

use crate::client::{Client, Refusal};
use crate::command::result::{ResultArgs, ResultFormat};
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::follow::operation::{failure, how_to, summary, until};
use crate::output::listing::{ListingArgs, json, out, outln, plain};

#[derive(clap::Subcommand)]
pub enum Command {
    /// List running and recent moves, backups and other operations
    #[command(after_help = "Examples:
  remuda volume operations
  remuda volume operations shop_data -o wide")]
    Operations {
        /// Show only the operations on this volume
        volume: Option<String>,
        #[command(flatten)]
        output: ListingArgs,
    },
    /// Follow an operation until it ends
    #[command(after_help = "Examples:
  remuda volume wait \"$(remuda volume move shop_data h2 --detach)\"

The exit code is 0 only if the operation has succeeded.")]
    Wait {
        /// The ID from `remuda volume operations`
        id: String,
        #[command(flatten)]
        output: ResultArgs,
    },
    /// Cancel an operation, and wait until it is rolled back
    #[command(after_help = "Examples:
  remuda volume operations
  remuda volume cancel ID

The service keeps its data and its host. An operation cannot be cancelled once it has switched to the new data.")]
    Cancel {
        /// The ID from `remuda volume operations`
        id: String,
        #[command(flatten)]
        follow: FollowArgs,
    },
}

#[derive(Clone, Copy, clap::Args)]
pub struct FollowArgs {
    /// Print the ID of the operation and return immediately
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    result: ResultArgs,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Operations { volume, output } => list(volume.as_deref(), output, client).await,
        Command::Wait { id, output } => {
            let operation = client.get(&["volume-operations", &id]).await?;
            FollowArgs { detach: false, result: output }.follow(operation, client).await
        }
        Command::Cancel { id, follow } => cancel(&id, follow, client).await,
    }
}

async fn list(volume: Option<&str>, output: ListingArgs, client: &Client) -> Outcome {
    let query: Vec<_> = [("all_kinds", "true")].into_iter().chain(volume.map(|volume| ("volume", volume))).collect();
    let found = match client.look_up_query::<Vec<VolumeOperation>>(&["volume-operations"], &query).await {
        // A server of release 0.2.0 rejects the parameter.
        Err(Refusal::Invalid(_)) => client.look_up_query(&["volume-operations"], &query[1..]).await,
        found => found,
    };
    output.print(&found.map_err(Refusal::into_failure)?)?;
    Ok(ExitCode::SUCCESS)
}

async fn cancel(id: &str, args: FollowArgs, client: &Client) -> Outcome {
    client.delete(&["volume-operations", id]).await.map_err(Refusal::into_failure)?;
    let operation = client.get(&["volume-operations", id]).await?;
    if args.detach {
        return args.follow(operation, client).await;
    }
    let operation = until(client, operation, |_| false).await?;
    if args.result.output == ResultFormat::Json {
        out(&json(&operation)?)?;
    }
    if operation.state == OperationState::Succeeded {
        return Err(Failure::new(format!("it was too late to cancel {id}")).details([summary(&operation)]));
    }
    if args.result.output == ResultFormat::Text {
        outln!("{id}: cancelled")?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Starts the operation `action` on a volume.
pub async fn start(
    volume: &str,
    action: &str,
    request: &impl Serialize,
    client: &Client,
) -> Result<VolumeOperation, Failure> {
    client.send(Method::POST, &["volumes", volume, action], request).await.map_err(Refusal::into_failure)
}

impl FollowArgs {
    /// Shows the operation until it ends, and prints its result. It continues after Ctrl-C.
    pub async fn follow(self, operation: VolumeOperation, client: &Client) -> Outcome {
        if self.detach {
            match self.result.output {
                ResultFormat::Json => out(&json(&operation)?)?,
                ResultFormat::Text => outln!("{}", operation.id)?,
            }
            return failure(&operation).map_or(Ok(ExitCode::SUCCESS), Err);
        }
        let id = operation.id.clone();
        let ended = tokio::select! {
            biased;
            _ = tokio::signal::ctrl_c() => None,
            ended = until(client, operation, |_| false) => Some(ended?),
        };
        let Some(operation) = ended else {
            errln!("detached: the operation continues in the background; {}", how_to(&id));
            return Ok(ExitCode::FAILURE);
        };
        self.result.report(&operation)
    }
}

impl ResultArgs {
    /// Prints the result of an operation that has ended, and fails unless it has succeeded.
    pub fn report(self, operation: &VolumeOperation) -> Outcome {
        match self.output {
            ResultFormat::Json => out(&json(operation)?)?,
            ResultFormat::Text if operation.state == OperationState::Succeeded => outln!("{}", summary(operation))?,
            ResultFormat::Text => {}
        }
        check(operation)
    }
}

/// Fails unless the operation has succeeded, and prints its warning if it has one.
pub fn check(operation: &VolumeOperation) -> Outcome {
    if let Some(failure) = failure(operation) {
        return Err(failure);
    }
    if let Some(message) = &operation.message {
        errln!("warning: {}", plain(message));
    }
    Ok(ExitCode::SUCCESS)
}
