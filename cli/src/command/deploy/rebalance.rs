//! `remuda rebalance`: hosts that came get their share of containers.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::Duration;

use remuda_api::placement::{Rebalance, Rebalanced};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::common::failure::Outcome;
use crate::common::quantity;
use crate::follow::converge::{Aim, Goal, converge};
use crate::follow::progress::{Scope, Want};
use crate::output::listing::{Format, OutputArgs, print};

pub const EXAMPLES: &str = "Examples:
  remuda rebalance --plan      show the moves without making them
  remuda rebalance             move the containers and wait for them
  remuda host activate h2 && remuda rebalance

Rebalancing first spreads each service evenly across its eligible hosts, and then evens out the number of containers
per host, with as few moves as possible. With placement=binpack, only the first step is performed.

Each replacement starts before the old container is drained. If the replacement does not become healthy in time, the
old container is kept.

These containers are not moved: those with a local or anonymous volume, a bind mount or retain_ip, those whose
restart policy is not `always`, those of global services, sidekicks and their primaries, those named in an affinity
rule, and those that are not healthy or are being updated.";

/// Replacements may take a minute each to serve, connections as long as they are given to end.
const TIMEOUT: &str = "5m";

#[derive(clap::Args)]
pub struct Args {
    /// Show the moves without making them; the exit code is 2 if there are any
    #[arg(long)]
    plan: bool,
    /// Return immediately instead of waiting for the change to finish
    #[arg(short, long, conflicts_with = "plan")]
    detach: bool,
    /// Maximum time to wait for the change to finish
    #[arg(long, default_value = TIMEOUT, value_name = "TIME", value_parser = quantity::duration)]
    timeout: Duration,
    #[command(flatten)]
    output: OutputArgs,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let wish = Rebalance { dry_run: args.plan };
    let done: Rebalanced = client.send(Method::POST, &["rebalance"], &wish).await.map_err(Refusal::into_failure)?;
    if !done.moves.is_empty() || args.output.output == Format::Json {
        print(&done.moves, args.output.output)?;
    }
    match done.moves.len() {
        0 => errln!("nothing to move: containers are already spread as evenly as possible"),
        _ if args.plan => return Ok(ExitCode::from(2)),
        _ if args.detach => {}
        _ => return converge(client, &goals(&done, args.timeout)).await,
    }
    Ok(ExitCode::SUCCESS)
}

/// Until every service of which something moves is as wanted again, with nothing left over.
fn goals(done: &Rebalanced, timeout: Duration) -> Vec<Goal> {
    let mut moved: BTreeMap<&String, BTreeSet<&String>> = BTreeMap::new();
    for step in &done.moves {
        moved.entry(&step.stack).or_default().insert(&step.service);
    }
    let goal = |(stack, services): (&String, BTreeSet<&String>)| Goal {
        aim: Aim::Services {
            scope: Scope { stack: stack.clone(), services: Some(services.into_iter().cloned().collect()) },
            want: Want::Deployed,
            generation: done.generation,
        },
        timeout,
        done: format!("{stack} is rebalanced"),
    };
    moved.into_iter().map(goal).collect()
}
