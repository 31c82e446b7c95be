//! `remuda services` and `remuda stacks`.

use std::collections::HashSet;
use std::process::ExitCode;

use remuda_api::resource::status::StatusProblem;
use remuda_api::resource::{Service, Stack};

use super::ps::stack_named;
use crate::client::Client;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::output::docker::ListOptions;
use crate::output::listing::{Format, ListingArgs, print};
use crate::output::problems::Problems;
use crate::output::rows::StackRow;
use crate::output::status;
use crate::output::swarm_rows::ServiceRow;

#[derive(clap::Args)]
pub struct ServicesArgs {
    /// Show only the services of this stack
    pub stack: Option<String>,
    #[command(flatten)]
    pub output: ListingArgs,
}

#[derive(clap::Args)]
pub struct StacksArgs {
    #[command(flatten)]
    pub output: ListingArgs,
}

pub async fn services(args: ServicesArgs, client: &Client) -> Outcome {
    let stack = stack_filter(args.stack, |name, verb| name.to_ascii_lowercase().starts_with(verb), client).await?;
    let services = chosen(stack.as_deref(), client).await?;
    let path = |service: &Service| format!("{}/{}", service.stack, service.name);
    let paths: HashSet<String> = services.iter().map(path).collect();
    let problems = Problems::read(client, args.output.output, |problem| paths.contains(&problem.object)).await;
    let notes = [status::service_notes(&services), problems.notes()].concat();
    let rows = services.into_iter().map(|service| (path(&service), service));
    args.output.print(&problems.mark(rows, |problem| Some(&problem.object)))?;
    if args.output.output == Format::Table && !args.output.quiet {
        notes.iter().for_each(|note| errln!("note: {note}"));
    }
    Ok(ExitCode::SUCCESS)
}

/// The `STACK` argument of a listing. `ls` and `list` are the verb instead, unless `selects(name, verb)` for a stack.
pub async fn stack_filter(
    typed: Option<String>,
    selects: fn(&str, &str) -> bool,
    client: &Client,
) -> Result<Option<String>, Failure> {
    let Some(verb) = typed.as_deref().filter(|typed| matches!(*typed, "ls" | "list")) else { return Ok(typed) };
    let stacks: Vec<Stack> = client.get(&["stacks"]).await?;
    let is_stack = stacks.iter().any(|stack| selects(&stack.name, verb));
    Ok(typed.filter(|_| is_stack))
}

/// The same with Docker's flags; the table has Swarm's columns.
pub async fn as_swarm(stack: Option<&str>, options: &ListOptions, client: &Client) -> Outcome {
    let mut services = chosen(stack, client).await?;
    options.retain(&mut services)?;
    match options.output.output {
        _ if options.print_custom(&services)? => {}
        Format::Table => print(&services.iter().map(ServiceRow).collect::<Vec<_>>(), Format::Table)?,
        format => print(&services, format)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Of one stack, or all.
async fn chosen(stack: Option<&str>, client: &Client) -> Result<Vec<Service>, Failure> {
    let mut services: Vec<Service> = client.get(&["services"]).await?;
    if let Some(typed) = stack {
        let stack = stack_named(client, typed).await?;
        services.retain(|service| service.stack == stack);
    }
    Ok(services)
}

pub async fn stacks(args: StacksArgs, client: &Client) -> Outcome {
    show_stacks(&client.get::<Vec<Stack>>(&["stacks"]).await?, args.output, client).await
}

/// The same with Docker's flags.
pub async fn stacks_as_swarm(options: &ListOptions, client: &Client) -> Outcome {
    let mut stacks: Vec<Stack> = client.get(&["stacks"]).await?;
    options.retain(&mut stacks)?;
    match options.print_custom(&stacks)? {
        true => Ok(ExitCode::SUCCESS),
        false => show_stacks(&stacks, options.output.into(), client).await,
    }
}

async fn show_stacks(stacks: &[Stack], output: ListingArgs, client: &Client) -> Outcome {
    let services: Vec<Service> = match output.output {
        Format::Json => Vec::new(),
        Format::Table | Format::Wide => client.get(&["services"]).await?,
    };
    let problems = Problems::read(client, output.output, |_| true).await;
    let rows = stacks.iter().map(|stack| (stack.name.clone(), StackRow { stack, services: &services }));
    output.print(&problems.mark(rows, StatusProblem::stack))?;
    Ok(ExitCode::SUCCESS)
}
