//! `remuda ps`: containers.

use std::collections::BTreeSet;
use std::process::ExitCode;

use remuda_api::resource::{Container, ContainerState, Service, Stack};

use crate::client::name;
use crate::client::{Client, Refusal};
use crate::command::fleet::host::host_named;
use crate::command::project::ProjectArgs;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::output::listing::{Format, ListingArgs, last_lines};

#[derive(clap::Args)]
pub struct Args {
    /// Show only this stack or service, such as shop, shop/web, shop_web, or web in its Compose project
    #[arg(value_name = "STACK[/SERVICE]")]
    scope: Option<String>,
    /// Show only containers on this host (name, ID or unique prefix)
    #[arg(long, value_name = "HOST")]
    host: Option<String>,
    #[command(flatten)]
    pub project: ProjectArgs,
    #[command(flatten)]
    output: ListingArgs,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let (mut stack, mut service) = (None, None);
    if args.scope.is_some() || args.project.project_name.is_some() {
        let (stacks, services) = stacks_and_services(client).await?;
        let found =
            args.project.resolve(args.scope.as_deref(), &stacks, |typed| name::scope_of(&stacks, &services, typed))?;
        (stack, service) = (Some(found.0), found.1);
    }
    let host = match &args.host {
        Some(typed) => Some(host_named(client, typed).await?),
        None => None,
    };
    let given = [("stack", stack.as_deref()), ("service", service.as_deref()), ("host", host.as_deref())];
    let query: Vec<(&str, &str)> = given.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
    let containers: Vec<Container> =
        client.look_up_query(&["containers"], &query).await.map_err(Refusal::into_failure)?;
    show(&containers, args.output)
}

/// As a listing; what failed ones said last is beside it.
pub fn show(containers: &[Container], output: ListingArgs) -> Outcome {
    output.print(containers)?;
    if output.output == Format::Table && !output.quiet {
        last_words(containers).iter().for_each(|line| errln!("{line}"));
    }
    Ok(ExitCode::SUCCESS)
}

/// What failed containers wrote last, of each service one.
pub fn last_words(containers: &[Container]) -> Vec<String> {
    let mut told = BTreeSet::new();
    let failed = containers.iter().filter(|container| container.state == ContainerState::Failed);
    let words = failed.filter_map(|container| {
        let lines = last_lines(container.reason.as_deref()?);
        let is_news = !lines.is_empty() && told.insert((&container.stack, &container.service));
        is_news.then(|| {
            [format!("{}, last lines:", container.name)].into_iter().chain(lines.into_iter().map(|l| format!("  {l}")))
        })
    });
    words.flatten().collect()
}

/// The stack, and the service of it, that were typed.
pub async fn scope_named(client: &Client, typed: &str) -> Result<(String, Option<String>), Failure> {
    let (stacks, services) = stacks_and_services(client).await?;
    name::scope_of(&stacks, &services, typed)
}

async fn stacks_and_services(client: &Client) -> Result<(Vec<String>, Vec<Service>), Failure> {
    let (stacks, services): (Vec<Stack>, Vec<Service>) =
        tokio::try_join!(client.get(&["stacks"]), client.get(&["services"]))?;
    Ok((stacks.into_iter().map(|stack| stack.name).collect(), services))
}

/// The stack of this name or beginning.
pub async fn stack_named(client: &Client, typed: &str) -> Result<String, Failure> {
    let stacks: Vec<Stack> = client.get(&["stacks"]).await?;
    let names: Vec<String> = stacks.into_iter().map(|stack| stack.name).collect();
    name::one_of("stack", typed, &names, "remuda stacks").cloned()
}
