//! `remuda down`: removes a stack and waits until its containers are gone.

use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;

use remuda_api::resource::Stack;

use super::impact;
use crate::client::connection::ConnectionArgs;
use crate::client::{Client, Refusal};
use crate::command::observe::ps::stack_named;
use crate::command::project;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::compose_file::FileArgs;
use crate::follow::Follow;
use crate::follow::converge::{Aim, Goal};
use crate::follow::progress::{Scope, Want};
use crate::output::confirm::Confirm;

#[derive(clap::Args)]
pub struct Args {
    /// Stack to remove (prefixes are not accepted) [default: the one that `remuda up` deploys from this directory,
    /// which needs a confirmation or --yes; without a terminal, only with -f or COMPOSE_PROJECT_NAME]
    pub stack: Option<String>,
    /// Same as STACK
    #[arg(short = 's', long, alias = "stack", value_name = "STACK")]
    project_name: Option<String>,
    /// Compose file or directory that gives the stack its name
    #[arg(short, long = "file", value_name = "FILE", conflicts_with = "stack")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    pub follow: Follow,
    #[command(flatten)]
    pub confirm: Confirm,
}

pub async fn run(args: Args, connection: &ConnectionArgs) -> Outcome {
    let (stack, is_named) = match (args.stack, args.project_name) {
        (Some(_), Some(_)) => return Err(Failure::usage("the stack is named twice")),
        (Some(stack), None) | (None, Some(stack)) => (stack, true),
        (None, None) if !may_infer_stack(&args.files) => {
            return Err(Failure::usage("no stack is named, and standard input is not a terminal")
                .advice("name the stack with an argument, --project-name, -f or COMPOSE_PROJECT_NAME"));
        }
        (None, None) => (project::stack(&FileArgs { files: args.files, ..FileArgs::default() })?, false),
    };
    let client = &Client::new(connection.connection()?)?;
    match is_named {
        true => announce(std::slice::from_ref(&stack), &[], args.confirm, client).await?,
        false => confirm_inferred(&stack, args.confirm, client).await?,
    }
    remove(&stack, args.follow, client).await
}

/// In a script, a missing name can be an unset variable, so the current directory must not select the stack.
fn may_infer_stack(files: &[PathBuf]) -> bool {
    let has_variable = std::env::var_os("COMPOSE_PROJECT_NAME").is_some_and(|name| !name.is_empty());
    has_variable || !files.is_empty() || std::io::stdin().is_terminal()
}

/// The user did not type this name, so the removal needs a confirmation even in a script, and even if nothing runs.
async fn confirm_inferred(stack: &str, confirm: Confirm, client: &Client) -> Result<(), Failure> {
    client.get::<Stack>(&["stacks", stack]).await?;
    let mut impact = impact::of_services(client, stack, |_| true).await?;
    impact.lines.insert(0, format!("the Compose project is the stack {stack}"));
    impact.is_destructive = true;
    confirm.require(&impact, &format!("Remove {stack}?"))
}

/// Shows what removing these stacks and services stops and deletes, and asks once for all of them.
pub async fn announce(
    stacks: &[String],
    services: &[(String, String)],
    confirm: Confirm,
    client: &Client,
) -> Result<(), Failure> {
    let paths = services.iter().map(|(stack, service)| format!("{stack}/{service}"));
    let question = format!("Remove {}?", paths.chain(stacks.iter().cloned()).collect::<Vec<_>>().join(", "));
    confirm.check(impact::of_removal(client, stacks, services).await, &question).map(drop)
}

/// Removes one stack after the other. A failure or Ctrl-C leaves the remaining ones.
pub async fn remove_all(stacks: &[String], follow: Follow, client: &Client) -> Outcome {
    let all = async {
        for stack in stacks {
            let code = remove(stack, follow, client).await?;
            if code != ExitCode::SUCCESS {
                return Ok(code);
            }
        }
        Ok(ExitCode::SUCCESS)
    };
    // Once a removal has been followed, Ctrl-C no longer ends the process, so it must also be noticed between two.
    tokio::select! {
        biased;
        outcome = all => outcome,
        _ = tokio::signal::ctrl_c() => Err(Failure::new("interrupted; `remuda stack ls` lists the stacks that remain")),
    }
}

/// Removes a stack without asking.
pub async fn remove(stack: &str, follow: Follow, client: &Client) -> Outcome {
    match client.delete(&["stacks", stack]).await {
        Ok(_) => {}
        Err(Refusal::NotFound(problem)) => {
            let like = stack_named(client, stack).await;
            let failure = Refusal::NotFound(problem).into_failure();
            return Err(match like {
                Ok(name) => {
                    failure.advice(format!("did you mean `{name}`? The full name is required to remove a stack"))
                }
                Err(failure) => failure,
            });
        }
        Err(refusal) => return Err(refusal.into_failure()),
    }
    if follow.detach {
        errln!("{stack} is being removed");
    }
    let goal = Goal {
        aim: Aim::Services {
            scope: Scope { stack: stack.to_owned(), services: None },
            want: Want::Gone,
            generation: 0,
        },
        timeout: follow.timeout,
        done: format!("{stack} is removed"),
    };
    follow.until(&[goal], client).await
}
