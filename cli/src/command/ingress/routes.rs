//! `remuda routes` and `remuda trace URL`.

use std::process::ExitCode;

use remuda_api::ingress::{IngressStatus, RouteTrace};

use crate::client::{Client, Refusal};
use crate::command::observe::services::stack_filter;
use crate::common::escape::errln;
use crate::common::failure::Outcome;
use crate::output::listing::{Format, ListingArgs, json, out, outln};

pub const EXAMPLES: &str = "Examples:
  remuda routes
  remuda routes shop -o wide        one stack, with priorities, middlewares and containers
  remuda routes -o json | jq '.[] | select(.state != \"active\")'";

#[derive(clap::Args)]
pub struct Args {
    /// List only the routes of this stack
    stack: Option<String>,
    #[command(flatten)]
    output: ListingArgs,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let mut status: IngressStatus = client.get(&["ingress"]).await?;
    if let Some(stack) = &stack_filter(args.stack, |name, verb| name == verb, client).await? {
        client.get::<serde_json::Value>(&["stacks", stack]).await?;
        status.routes.retain(|route| route.service.split('/').next() == Some(stack));
    }
    args.output.print(&status.routes)?;
    warn(&status);
    if !status.enabled {
        errln!("warning: the ingress is off, so it serves no route: run `remuda ingress enable`");
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints why routes are disabled, and the server's warnings.
pub(super) fn warn(status: &IngressStatus) {
    for (name, error) in status.routes.iter().filter_map(|route| Some((&route.name, route.error.as_ref()?))) {
        errln!("warning: route {name} is disabled: {error}");
    }
    for warning in &status.warnings {
        errln!("warning: {warning}");
    }
}

/// Exits with 1 if the ingress would not serve the URL.
pub async fn trace(url: &str, format: Format, client: &Client) -> Outcome {
    let url = if url.contains("://") { url.to_owned() } else { format!("http://{url}") };
    let trace = client.look_up_query(&["ingress", "trace"], &[("url", url.as_str())]).await;
    let trace: RouteTrace = trace.map_err(Refusal::into_failure)?;
    match format {
        Format::Json => out(&json(&trace)?)?,
        _ => trace.steps.iter().try_for_each(|step| outln!("{step}"))?,
    }
    Ok(if trace.is_served { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
