//! `remuda service …`: services in the words of Docker Swarm.

use std::process::ExitCode;
use std::time::Duration;

use remuda_api::resource::{Container, Service};

use super::tasks::{self, TaskOptions};
use super::update;
use crate::client::connection::ConnectionArgs;
use crate::client::name::{self, Known, ServiceName};
use crate::client::{Client, Refusal};
use crate::command::deploy::{down, rollout, scale};
use crate::command::observe::{inspect, logs, services};
use crate::common::failure::{Failure, Outcome};
use crate::follow::Follow;
use crate::follow::converge::{Aim, Goal};
use crate::follow::progress::{Scope, Want};
use crate::output::confirm::Confirm;
use crate::output::docker::{ListOptions, help};
use crate::output::listing::{OutputArgs, outln};

pub const EXAMPLES: &str = "Examples:
  remuda service ls
  remuda service scale shop_web=6
  remuda service logs -f shop_web";

#[derive(clap::Subcommand)]
pub enum Command {
    /// List services (same as `remuda services`)
    #[command(
        visible_alias = "list",
        after_help = help::<Service>("Examples:
  remuda service ls
  remuda service ls -o wide
  remuda service ls --filter label=traefik.enable=true --format '{{.Name}} {{.Replicas}}'")
    )]
    Ls(ListOptions),
    /// List the containers of services, and the ones that they replaced
    #[command(after_help = tasks::help("Examples:
  remuda service ps shop_web
  remuda service ps shop_web --filter desired-state=running --format '{{.Node}}'
  remuda service ps shop_web shop_api -o json      only the current containers"))]
    Ps {
        /// Service, as STACK_SERVICE, STACK/SERVICE or a unique prefix
        #[arg(required = true, value_name = "SERVICE")]
        services: Vec<String>,
        #[command(flatten)]
        options: TaskOptions,
    },
    /// Show details of services (same as `remuda inspect`)
    #[command(after_help = "Examples:
  remuda service inspect shop_web
  remuda service inspect shop_web | jq .vip")]
    Inspect {
        /// Service, as STACK_SERVICE, STACK/SERVICE or a unique prefix
        #[arg(required = true, value_name = "SERVICE")]
        services: Vec<String>,
    },
    /// Show the logs of a service or container (same as `remuda logs`)
    #[command(after_help = "Examples:
  remuda service logs shop_web
  remuda service logs -f --tail 20 shop_web")]
    Logs(logs::Args),
    /// Set the number of replicas of services (like `remuda scale`, but needs full names)
    #[command(after_help = "Examples:
  remuda service scale shop_web=6
  remuda service scale shop_web=6 shop_api=3 --detach")]
    Scale(scale::Args),
    /// Remove services and wait for their containers to stop
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda service rm shop_web
  remuda service rm shop_web shop_api --detach

If a removed service is still in the Compose file, the next `remuda up` creates it again. To stop its containers but
keep the service, run `remuda scale shop/web=0`."
    )]
    Rm(RmArgs),
    /// Create a service without a Compose file (same as `remuda run`)
    #[command(after_help = "Examples:
  remuda service create --name shop/web --replicas 3 -p 8080:80 nginx:1.27")]
    Create(crate::command::deploy::run::Args),
    /// Update the image, environment, labels or replica count of a service
    #[command(after_help = update::EXAMPLES)]
    Update(update::Args),
    /// Roll a service back to its last working revision (same as `remuda rollout undo`)
    #[command(after_help = "Examples:
  remuda service rollback shop_web
  remuda service rollback shop_web --detach")]
    Rollback(RollbackArgs),
}

#[derive(clap::Args)]
pub struct RollbackArgs {
    #[command(flatten)]
    follow: rollout::Follow,
    /// Return immediately instead of waiting for the change to finish
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(clap::Args)]
pub struct RmArgs {
    #[command(flatten)]
    follow: Follow,
    #[command(flatten)]
    confirm: Confirm,
    /// Services to remove, as STACK_SERVICE or STACK/SERVICE (prefixes are not accepted)
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

/// The words are checked before a server is looked for.
pub async fn run(command: Command, connection: &ConnectionArgs) -> Outcome {
    let client = || Client::new(connection.connection()?);
    match command {
        Command::Ls(options) => services::as_swarm(None, &options, &client()?).await,
        Command::Ps { services, options } => containers(&services, &options, &client()?).await,
        Command::Inspect { services } => inspect_all(services, &client()?).await,
        Command::Logs(args) => logs::run(args, &client()?).await,
        Command::Scale(args) => scale::run_exact(args, connection).await,
        Command::Rm(args) => {
            let names = args.services.iter().map(|typed| ServiceName::parse(typed));
            let names = names.collect::<Result<Vec<_>, Failure>>()?;
            let client = client()?;
            down::announce(&[], &resolve(&names, &client).await?, args.confirm, &client).await?;
            remove(&names, args.follow, &client).await
        }
        Command::Create(args) => crate::command::deploy::run::run(args, connection).await,
        Command::Update(args) => update::run(args, &client()?).await,
        Command::Rollback(RollbackArgs { follow, detach, output }) => {
            rollout::undo_exact(follow, detach, output, &client()?).await
        }
    }
}

/// Of each service in the order typed.
async fn containers(typed: &[String], options: &TaskOptions, client: &Client) -> Outcome {
    let known = Known::ask(client).await?;
    let (mut found, mut services): (Vec<Container>, Vec<Service>) = (Vec::new(), Vec::new());
    for name in typed {
        let (stack, service) = name::service_named(&known.services, name)?;
        found.extend(known.containers.iter().filter(|c| c.stack == stack && c.service == service).cloned());
        services.extend(known.services.iter().filter(|s| s.stack == stack && s.name == service).cloned());
    }
    tasks::show(&found, &services, None, options, client).await
}

async fn inspect_all(typed: Vec<String>, client: &Client) -> Outcome {
    for name in typed {
        let (stack, service) = name::find_service(client, &name).await?;
        let _ = inspect::run(inspect::Args { name: format!("{stack}/{service}") }, client).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// All names are looked up before the first service is removed.
pub async fn remove(names: &[ServiceName], follow: Follow, client: &Client) -> Outcome {
    let held: Vec<Service> = client.get(&["services"]).await?;
    let paths = names.iter().map(|name| name.resolve(&held)).collect::<Result<Vec<_>, Failure>>()?;
    for (stack, service) in &paths {
        client
            .delete(&["services", stack, service])
            .await
            .map_err(|refusal| explained(refusal, stack, service, &held))?;
        outln!("{stack}_{service}")?;
    }
    let goals: Vec<Goal> = paths.into_iter().map(|(stack, service)| gone(stack, service, follow.timeout)).collect();
    follow.until(&goals, client).await
}

/// The stack and name of each service.
pub async fn resolve(names: &[ServiceName], client: &Client) -> Result<Vec<(String, String)>, Failure> {
    let held: Vec<Service> = client.get(&["services"]).await?;
    names.iter().map(|name| name.resolve(&held)).collect()
}

fn explained(refusal: Refusal, stack: &str, service: &str, held: &[Service]) -> Failure {
    let names: Vec<String> = held.iter().map(|s| format!("{}/{}", s.stack, s.name)).collect();
    match refusal {
        Refusal::NotFound(_) => {
            refusal.into_failure().advice(name::instead(&format!("{stack}/{service}"), &names, "remuda services"))
        }
        other => other.into_failure(),
    }
}

fn gone(stack: String, service: String, timeout: Duration) -> Goal {
    let done = format!("{stack}/{service} is removed");
    let scope = Scope { stack, services: Some(vec![service]) };
    Goal { aim: Aim::Services { scope, want: Want::Gone, generation: 0 }, timeout, done }
}
