//! `remuda down STACK`: removed, and followed until nothing is left.

use super::impact;
use crate::client::{Client, Refusal};
use crate::command::observe::ps::stack_named;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::follow::Follow;
use crate::follow::converge::{Aim, Goal};
use crate::follow::progress::{Scope, Want};
use crate::output::confirm::Confirm;

#[derive(clap::Args)]
pub struct Args {
    /// Stack to remove (prefixes are not accepted)
    pub stack: String,
    #[command(flatten)]
    pub follow: Follow,
    #[command(flatten)]
    pub confirm: Confirm,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    announce(std::slice::from_ref(&args.stack), &[], args.confirm, client).await?;
    remove(&args.stack, args.follow, client).await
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
