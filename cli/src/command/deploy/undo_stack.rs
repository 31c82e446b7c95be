//! `remuda rollout undo STACK`: shows the plan of a stack's rollback, applies it and follows it.

use std::process::ExitCode;
use std::time::Duration;

use remuda_api::apply::{ChangeAction, StackApplied, StackUndo};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::common::failure::{EXIT_USAGE, Failure, Outcome};
use crate::follow::converge::{Aim, Goal};
use crate::follow::progress::{Scope, Want};
use crate::follow::requests::Counting;
use crate::output::confirm::{Confirm, Impact};
use crate::output::listing::{Format, json, out};
use crate::output::plan;

pub struct Options {
    pub is_plan: bool,
    pub detach: bool,
    pub confirm: Confirm,
    pub format: Format,
    pub timeout: Duration,
}

pub async fn run(stack: &str, options: Options, client: &Client) -> Outcome {
    if options.is_plan {
        show(&send(stack, StackUndo::new(true, None), client).await?, options.format)?;
        // As for `up --plan`, this code means that there are changes.
        return Ok(ExitCode::from(EXIT_USAGE));
    }
    let check_index = match options.confirm.is_interactive() {
        true => review(stack, options.confirm, client).await?,
        false => None,
    };
    let counting = Counting::begin(client, stack).await;
    let applied = send(stack, StackUndo::new(false, check_index), client).await?;
    if check_index.is_none() || options.format == Format::Json {
        show(&applied, options.format)?;
    }
    if options.detach {
        return Ok(ExitCode::SUCCESS);
    }
    let changed = applied.services.iter().filter(|change| change.action.is_any());
    let changed: Vec<String> = changed.map(|change| change.service.clone()).collect();
    // Removed services must be gone too, so the whole stack is followed then.
    let removes = applied.services.iter().any(|change| change.action == ChangeAction::Removed);
    let scope = Scope { stack: stack.to_owned(), services: (!removes).then(|| changed.clone()) };
    let aim = Aim::Services { scope, want: Want::Deployed, generation: applied.generation };
    let goal = Goal { aim, timeout: options.timeout, done: format!("{stack} is rolled back") };
    let (followed, counted) = counting.pursue(client, &[goal]).await;
    if let Some(counted) = counted.filter(|_| options.format != Format::Json) {
        out(&counted.of(changed.iter().map(String::as_str)).text("during the change"))?;
    }
    Ok(followed?.code())
}

/// Shows the plan and asks. Returns the index to check, so that only this plan is applied.
async fn review(stack: &str, confirm: Confirm, client: &Client) -> Result<Option<u64>, Failure> {
    let planned = send(stack, StackUndo::new(true, None), client).await?;
    let mut lines: Vec<String> = plan::text_without_specs(&planned).lines().map(str::to_owned).collect();
    lines.extend(planned.warnings.iter().map(|warning| format!("warning: {warning}")));
    confirm.check(Ok(Impact { lines, is_destructive: true }), &format!("Roll back stack {stack}?"))?;
    Ok(planned.index)
}

async fn send(stack: &str, request: StackUndo, client: &Client) -> Result<StackApplied, Failure> {
    client.send(Method::POST, &["stacks", stack, "undo"], &request).await.map_err(Refusal::into_failure)
}

fn show(applied: &StackApplied, format: Format) -> Result<(), Failure> {
    match format {
        Format::Json => out(&json(applied)?)?,
        Format::Table | Format::Wide => out(&plan::text_without_specs(applied))?,
    }
    plan::notes(applied, true);
    Ok(())
}
