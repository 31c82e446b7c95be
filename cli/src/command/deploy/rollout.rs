//! `remuda rollout …`: how the containers of a service follow its spec, and the way back.

use std::process::ExitCode;
use std::time::Duration;

use remuda_api::apply::StackApplied;
use remuda_api::resource::{Service, Stack};
use remuda_api::update::{Change, ChangeState, RolloutOrder};
use remuda_output::report::revision::History;
use reqwest::Method;

use super::undo_stack;
use crate::client::name;
use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::common::quantity;
use crate::follow::converge::{Goal, converge};
use crate::follow::requests::Counting;
use crate::output::confirm::Confirm;
use crate::output::listing::{Format, ListingArgs, OutputArgs, json, out, outln, plain, word};

/// A change may replace many containers one after the other.
const DEFAULT_TIMEOUT: &str = "10m";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Show the progress of a rolling update and wait for it to finish
    #[command(after_help = "Examples:
  remuda rollout status shop/web
  remuda rollout status shop/web -o json | jq .change     show the current status without waiting

The exit code is 1 if the latest update is paused or was rolled back automatically, if a published port cannot
be opened, or if the service is not healthy within --timeout.")]
    Status {
        #[command(flatten)]
        follow: Follow,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// List the revisions of a service
    #[command(after_help = "Examples:
  remuda rollout history shop/web
  remuda rollout history shop/web --revision 2      show that revision as a Compose file
  remuda rollout history shop/web -o json | jq '.[1].spec.image'")]
    History {
        /// Service name or unique prefix
        #[arg(value_name = "STACK/SERVICE")]
        service: String,
        /// Show the settings of this revision
        #[arg(long, value_name = "N", conflicts_with = "quiet")]
        revision: Option<u32>,
        #[command(flatten)]
        output: ListingArgs,
    },
    /// Show what changed between two revisions of a service
    #[command(after_help = "Examples:
  remuda rollout diff shop/web         compare the current revision with the previous one
  remuda rollout diff shop/web 2       compare revision 2 with the current one
  remuda rollout diff shop/web 2 4")]
    Diff {
        /// Service name or unique prefix
        #[arg(value_name = "STACK/SERVICE")]
        service: String,
        /// The old revision [default: the one before the new revision]
        from: Option<u32>,
        /// The new revision [default: the current one]
        to: Option<u32>,
        /// Also show values that look like passwords or tokens
        #[arg(long)]
        show_secrets: bool,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Roll back a service to an earlier revision, or the last deployment of a stack
    #[command(after_help = "Examples:
  remuda rollout undo shop/web               roll back to the last working revision
  remuda rollout undo shop/web --to 2
  remuda rollout undo shop                   roll back the services that the last deployment changed
  remuda rollout undo --stack shop --plan    show what that would change

The name of a stack with only one service means that service, unless you pass --stack.")]
    Undo(UndoArgs),
    /// Pause a rolling update
    #[command(after_help = "Examples:
  remuda rollout pause shop/web
  remuda rollout resume shop/web")]
    Pause {
        /// Service name or unique prefix
        #[arg(value_name = "STACK/SERVICE")]
        service: String,
        #[command(flatten)]
        result: ResultArgs,
    },
    /// Resume a paused rolling update
    #[command(after_help = "Examples:
  remuda rollout resume shop/web
  remuda rollout resume shop/web && remuda rollout status shop/web")]
    Resume {
        /// Service name or unique prefix
        #[arg(value_name = "STACK/SERVICE")]
        service: String,
        #[command(flatten)]
        result: ResultArgs,
    },
}

#[derive(clap::Args)]
pub struct Follow {
    /// Service name or unique prefix
    #[arg(value_name = "STACK/SERVICE")]
    service: String,
    /// Maximum time to wait for the change to finish
    #[arg(long, default_value = DEFAULT_TIMEOUT, value_name = "TIME", value_parser = quantity::duration)]
    timeout: Duration,
}

#[derive(clap::Args)]
pub struct UndoArgs {
    /// Service name or unique prefix, or the name of a stack
    #[arg(value_name = "STACK[/SERVICE]")]
    service: String,
    /// Maximum time to wait for the change to finish
    #[arg(long, default_value = DEFAULT_TIMEOUT, value_name = "TIME", value_parser = quantity::duration)]
    timeout: Duration,
    /// Revision to roll back to [default: the last working revision]
    #[arg(long, value_name = "REVISION", conflicts_with = "stack")]
    to: Option<u32>,
    /// Return immediately instead of waiting for the change to finish
    #[arg(short, long)]
    detach: bool,
    /// Treat the name as a stack, even if it also selects a service
    #[arg(long)]
    stack: bool,
    /// Show the changes to a stack without applying them; the exit code is 2 if there are any
    #[arg(long)]
    plan: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    output: OutputArgs,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Status { follow, output } => status(&follow, output.output, client).await,
        Command::History { service, revision, output } => {
            let history = history(&service, client).await?;
            match revision {
                Some(number) => history.show(number, output.output)?,
                None => output.print(&history.revisions)?,
            }
            Ok(ExitCode::SUCCESS)
        }
        Command::Diff { service, from, to, show_secrets, output } => {
            history(&service, client).await?.diff(from, to, show_secrets, output.output)?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Undo(args) => undo(&args, client).await,
        Command::Pause { service, result } => turn(&service, &RolloutOrder::Pause, result, client).await,
        Command::Resume { service, result } => turn(&service, &RolloutOrder::Resume, result, client).await,
    }
}

async fn status(follow: &Follow, format: Format, client: &Client) -> Outcome {
    let (stack, name) = name::find_service(client, &follow.service).await?;
    let service: Service = client.look_up(&["services", &stack, &name]).await.map_err(Refusal::into_failure)?;
    if format == Format::Json {
        out(&json(&service)?)?;
        return Ok(ExitCode::SUCCESS);
    }
    let until =
        |generation| Goal::healthy(&stack, &name, generation, follow.timeout, format!("{stack}/{name} is up to date"));
    let Some(change) = &service.change else {
        outln!("{stack}/{name}: no update in progress")?;
        let serves = service.healthy >= service.desired && service.port_error.is_none();
        let is_job = service.completed.is_some();
        return if serves || is_job { Ok(ExitCode::SUCCESS) } else { converge(client, &[until(0)]).await };
    };
    format!("{stack}/{name}: {}", said(change)).lines().try_for_each(|line| outln!("{line}"))?;
    // What ended long ago is told as what has just ended.
    let goal = until(change.generation);
    if !matches!(change.state, ChangeState::Updating | ChangeState::RollingBack) {
        return converge(client, &[goal]).await;
    }
    let counting = Counting::begin(client, &stack).await;
    pursue(counting, &name, "while waiting", goal, client).await
}

/// Follows a change of one service, and says what clients noticed of it.
async fn pursue(counting: Counting, service: &str, when: &str, goal: Goal, client: &Client) -> Outcome {
    let (followed, counted) = counting.pursue(client, &[goal]).await;
    if let Some(counted) = counted {
        out(&counted.of([service].into_iter()).text(when))?;
    }
    Ok(followed?.code())
}

/// `updating, 2 of 6 containers updated`.
fn said(change: &Change) -> String {
    let reason = change.reason.as_ref().or(change.waiting_for.as_ref());
    let reason = reason.map(|reason| format!(": {}", plain(reason))).unwrap_or_default();
    format!("{}, {} of {} containers updated{reason}", word(&change.state), change.updated, change.desired)
}

async fn history(typed: &str, client: &Client) -> Result<History, Failure> {
    let (stack, service) = name::find_service(client, typed).await?;
    let revisions = client.get(&["services", &stack, &service, "revisions"]).await?;
    Ok(History { stack, service, revisions })
}

/// `remuda service rollback`, which accepts neither a prefix nor a stack.
pub async fn undo_exact(follow: Follow, detach: bool, output: OutputArgs, client: &Client) -> Outcome {
    let Follow { service, timeout } = follow;
    let (stack, name) = name::exact_service(client, &service).await?;
    let confirm = Confirm::default();
    let args = UndoArgs { service, timeout, to: None, detach, stack: false, plan: false, confirm, output };
    undo_service(&args, &stack, &name, client).await
}

/// A name that selects a service means that service. Otherwise it can be the full name of a stack.
async fn undo(args: &UndoArgs, client: &Client) -> Outcome {
    let typed = &args.service;
    let no_service = match args.stack {
        true => None,
        false => match name::find_service(client, typed).await {
            Ok((stack, service)) => return undo_service(args, &stack, &service, client).await,
            Err(failure) if args.to.is_some() || typed.contains('/') => return Err(failure),
            Err(failure) => Some(failure),
        },
    };
    let stacks: Vec<Stack> = client.get(&["stacks"]).await?;
    let stacks: Vec<String> = stacks.into_iter().map(|stack| stack.name).collect();
    let stack = match (stacks.iter().find(|stack| stack.eq_ignore_ascii_case(typed)), no_service) {
        (Some(stack), _) => stack.clone(),
        (None, Some(failure)) => return Err(failure),
        (None, None) => return Err(name::unknown("stack", typed, stacks.clone(), "remuda stacks")),
    };
    let options = undo_stack::Options {
        is_plan: args.plan,
        detach: args.detach,
        confirm: args.confirm,
        format: args.output.output,
        timeout: args.timeout,
    };
    undo_stack::run(&stack, options, client).await
}

async fn undo_service(args: &UndoArgs, stack: &str, name: &str, client: &Client) -> Outcome {
    let (typed, path) = (&args.service, format!("{stack}/{name}"));
    if args.plan {
        return Err(Failure::new(format!("--plan needs a stack, but `{typed}` means the service {path}"))
            .advice(format!("use `remuda rollout undo --stack {stack} --plan` or `remuda rollout diff {path}`")));
    }
    if typed.eq_ignore_ascii_case(stack) {
        errln!("note: to roll back the last deployment of the whole stack, add --stack");
    }
    name::Meant::workload(typed, &path).confirm(client, !args.confirm.yes).await?;
    let counting = Counting::begin(client, stack).await;
    let (wanted, is_json) = (RolloutOrder::Undo { to: args.to }, args.output.output == Format::Json);
    let applied = match is_json {
        true => send(stack, name, &wanted, client).await?,
        false => order(stack, name, &wanted, client).await?,
    };
    if is_json {
        out(&json(&applied)?)?;
    }
    let goal = Goal::healthy(stack, name, applied.generation, args.timeout, format!("{path} is rolled back"));
    match (args.detach, is_json) {
        (true, _) => Ok(ExitCode::SUCCESS),
        (false, true) => converge(client, &[goal]).await,
        (false, false) => pursue(counting, name, "during the change", goal, client).await,
    }
}

async fn turn(service: &str, wanted: &RolloutOrder, result: ResultArgs, client: &Client) -> Outcome {
    let (stack, name) = name::service_to_change(client, service).await?;
    match result.is_json() {
        true => result.json(&send(&stack, &name, wanted, client).await?)?,
        false => drop(order(&stack, &name, wanted, client).await?),
    }
    Ok(ExitCode::SUCCESS)
}

/// Asks for it and prints what it did.
pub async fn order(stack: &str, service: &str, order: &RolloutOrder, client: &Client) -> Result<StackApplied, Failure> {
    let applied = send(stack, service, order, client).await?;
    out(&applied.changes.iter().map(|line| format!("{stack}/{line}\n")).collect::<String>())?;
    Ok(applied)
}

async fn send(stack: &str, service: &str, order: &RolloutOrder, client: &Client) -> Result<StackApplied, Failure> {
    client.send(Method::POST, &["services", stack, service, "rollout"], order).await.map_err(Refusal::into_failure)
}
