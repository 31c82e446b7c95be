//! `remuda quota …`: resource limits of the environment and its stacks.

use std::process::ExitCode;

use remuda_api::access::{Quota, QuotaLimits};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::common::quantity;
use crate::output::listing::{ListingArgs, OutputArgs, outln, print};

pub const EXAMPLES: &str = "Examples:
  remuda quota set --cpus 16 --memory 64G                    limit the whole environment
  remuda quota set --stack shop --containers 20 --ports 2
  remuda quota ls";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Set limits; those that you omit stay as they are
    #[command(after_help = "Examples:
  remuda quota set --cpus 16 --memory 64G
  remuda quota set --stack shop --containers 20
  remuda quota set --stack shop --containers none      remove one limit")]
    Set(SetArgs),
    /// List quotas and their use
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda quota ls
  remuda quota ls -o json | jq '.[0].used'"
    )]
    Ls(ListingArgs),
    /// Remove all limits of the environment or of a stack
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda quota rm --stack shop"
    )]
    Rm {
        /// The stack whose quota to remove [default: the environment's quota]
        #[arg(short, long, value_name = "NAME")]
        stack: Option<String>,
    },
}

/// `None` removes the limit.
#[derive(Clone, Copy)]
struct Limit(Option<u64>);

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("limits").required(true).multiple(true))]
pub struct SetArgs {
    /// The stack to limit, which need not exist yet [default: the whole environment]
    #[arg(short, long, value_name = "NAME")]
    stack: Option<String>,
    /// CPU cores, such as 2.5, or none
    #[arg(long, alias = "cpu", group = "limits", value_name = "CORES", value_parser = cores)]
    cpus: Option<Limit>,
    /// Memory, such as 8G, or none
    #[arg(long, group = "limits", value_name = "SIZE", value_parser = size)]
    memory: Option<Limit>,
    /// Number of containers, or none
    #[arg(long, group = "limits", value_name = "N", value_parser = count)]
    containers: Option<Limit>,
    /// Number of published ports, or none
    #[arg(long, group = "limits", value_name = "N", value_parser = count)]
    ports: Option<Limit>,
    #[command(flatten)]
    output: OutputArgs,
}

fn limit(text: &str, parse: fn(&str) -> Result<u64, String>) -> Result<Limit, String> {
    if text == "none" { Ok(Limit(None)) } else { parse(text).map(|amount| Limit(Some(amount))) }
}

fn cores(text: &str) -> Result<Limit, String> {
    limit(text, |text| quantity::cpu_cores(text).map(|cores| (cores * 1000.0).round() as u64))
}

fn size(text: &str) -> Result<Limit, String> {
    limit(text, quantity::memory_bytes)
}

fn count(text: &str) -> Result<Limit, String> {
    limit(text, |text| text.parse().map_err(|_| "expected a whole number, or none".to_owned()))
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Set(args) => set(args, client).await?,
        Command::Ls(output) => output.print(&client.get::<Vec<Quota>>(&["quotas"]).await?)?,
        Command::Rm { stack } => {
            let name = stack.as_ref().map_or_else(|| "the environment".to_owned(), |stack| format!("stack {stack}"));
            if current(&stack, client).await? == QuotaLimits::default() {
                return Err(Failure::new(format!("{name} has no quota")).advice("see `remuda quota ls`"));
            }
            put(&stack, QuotaLimits::default(), client).await?;
            outln!("Removed the quota of {name}.")?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn set(args: SetArgs, client: &Client) -> Result<(), Failure> {
    let old = current(&args.stack, client).await?;
    let merged = |new: Option<Limit>, old| new.map_or(old, |Limit(limit)| limit);
    let limits = QuotaLimits {
        cpu_millis: merged(args.cpus, old.cpu_millis),
        memory_bytes: merged(args.memory, old.memory_bytes),
        containers: merged(args.containers, old.containers),
        ports: merged(args.ports, old.ports),
    };
    let quota = put(&args.stack, limits, client).await?;
    let used = [quota.used.cpu_millis, quota.used.memory_bytes, quota.used.containers, quota.used.ports];
    let limits = [limits.cpu_millis, limits.memory_bytes, limits.containers, limits.ports];
    if used.into_iter().zip(limits).any(|(used, limit)| limit.is_some_and(|limit| used > limit)) {
        errln!("warning: the current use is above the quota; nothing is stopped, but the use cannot grow");
    }
    print(&[quota], args.output.output)
}

async fn current(stack: &Option<String>, client: &Client) -> Result<QuotaLimits, Failure> {
    let quotas: Vec<Quota> = client.get(&["quotas"]).await?;
    Ok(quotas.into_iter().find(|quota| quota.stack == *stack).unwrap_or_default().limits)
}

async fn put(stack: &Option<String>, limits: QuotaLimits, client: &Client) -> Result<Quota, Failure> {
    let path: Vec<&str> = std::iter::once("quotas").chain(stack.as_deref()).collect();
    client.send(Method::PUT, &path, &limits).await.map_err(Refusal::into_failure)
}
