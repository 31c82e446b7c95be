//! `remuda run IMAGE`: one service without a file; or one command, once, with its output.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use futures::StreamExt;
use remuda_api::apply::StackApply;
use remuda_api::resource::{Container, ContainerState};
use remuda_api::spec::StackSpec;
use remuda_compose::{SourceFile, Sources};
use serde_json::{Map, Value, json};

use super::attach;
use crate::client::connection::ConnectionArgs;
use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::common::quantity::duration_words;
use crate::follow::Follow;
use crate::follow::converge::Goal;
use crate::output::listing::{out_raw, plain};
use crate::output::plan;

pub const EXAMPLES: &str = "Examples:
  remuda run --name shop/web -p 8080:80 --replicas 3 nginx:1.27
  remuda run --name shop/migrate --rm -e DB=db.shop example/app ./migrate
  remuda run --name tools/probe --rm --network public curlimages/curl http://web
  remuda run --name tools/date --rm --process date    run a program installed on the host, without an image

With --rm, the command runs once, its output is printed and the service is removed. The exit code is 1 if it fails.
To save a service as a Compose file, run `remuda export STACK`.";

#[derive(clap::Args)]
pub struct Args {
    /// Service name; the stack is created if it does not exist
    #[arg(long, value_name = "STACK/SERVICE")]
    name: String,
    /// Set an environment variable
    #[arg(short, long, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Publish a container port on every host, such as 8080:80
    #[arg(short, long, value_name = "PORTS")]
    publish: Vec<String>,
    /// Attach to a network instead of the stack's default one, or use `host` or `none`; can be repeated
    #[arg(long = "network", value_name = "NETWORK")]
    networks: Vec<String>,
    /// Number of replicas
    #[arg(long, value_name = "N", conflicts_with = "rm")]
    replicas: Option<u32>,
    /// Run a program installed on the host instead of an image
    #[arg(long)]
    process: bool,
    /// Run once, print the output and remove the service
    #[arg(long, conflicts_with_all = ["detach", "output"])]
    rm: bool,
    #[command(flatten)]
    follow: Follow,
    #[command(flatten)]
    result: ResultArgs,
    /// Image, optionally followed by a command that overrides the image's default
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true, value_names = ["IMAGE", "CMD"])]
    words: Vec<String>,
}

/// What was typed is checked before a server is looked for.
pub async fn run(args: Args, connection: &ConnectionArgs) -> Outcome {
    let Some((stack, name)) = args.name.split_once('/') else {
        return Err(Failure::usage(format!("service name `{}` does not include a stack", args.name))
            .advice("use --name STACK/SERVICE"));
    };
    let mut spec = spec(&args, stack, name)?;
    let client = &Client::new(connection.connection()?)?;
    match client.look_up::<Value>(&["services", stack, name]).await {
        Err(Refusal::NotFound(_)) => {}
        Err(refusal) => return Err(refusal.into_failure()),
        Ok(_) => {
            return Err(Failure::new(format!("service {stack}/{name} already exists")).advice(format!(
                "choose another --name, or change the service with `remuda service update {stack}/{name}`"
            )));
        }
    }
    attach::attach(&mut spec, &args.networks, client).await?;
    let body = StackApply { spec, cause: "remuda run".into(), ..StackApply::default() };
    // Naming the service makes this an edit, so it does not replace the deployment that `rollout undo` returns.
    let applied = client.apply_resolving(stack, &body, Some(name)).await.map_err(Refusal::into_stack_failure)?;
    applied.warnings.iter().for_each(|warning| errln!("warning: {warning}"));
    plan::opened_ports(&applied).iter().for_each(|port| errln!("{stack}/{port}"));
    if args.rm {
        let outcome = once(stack, name, args.follow.timeout, client).await;
        // Whatever became of it; and the name is free again for who runs the next one.
        client.delete(&["services", stack, name]).await.map_err(Refusal::into_failure)?;
        gone(stack, name, client).await?;
        return outcome;
    }
    args.result.print(&applied, format!("{stack}/{name}"))?;
    let done = format!("{stack}/{name} is up");
    let goal = Goal::healthy(stack, name, applied.generation, args.follow.timeout, done);
    args.follow.until(&[goal], client).await
}

/// The service as a Compose file has it, read as one: what may stand there and what it means is said in one place.
fn spec(args: &Args, stack: &str, name: &str) -> Result<StackSpec, Failure> {
    // clap takes an unknown flag for the first word, because the command's own flags may follow it.
    if let Some(flag) = args.words.first().filter(|word| word.starts_with('-')) {
        return Err(Failure::usage(format!("unknown option `{flag}`"))
            .advice("see `remuda run --help`; other settings need a Compose file"));
    }
    let (image, command) = args.words.split_at(usize::from(!args.process));
    let mut service = Map::new();
    let mut put = |key: &str, value: Value| service.insert(key.to_owned(), value);
    if let [image] = image {
        put("image", json!(image));
    }
    if !command.is_empty() {
        put("command", json!(command));
    }
    if let Some(mode) = attach::mode(&args.networks)? {
        put("network_mode", json!(mode));
    }
    put("environment", json!(args.env));
    put("ports", json!(args.publish));
    match args.rm {
        true => put("deploy", json!({"mode": "replicated-job", "restart_policy": {"condition": "none"}})),
        false => put("deploy", json!({"replicas": args.replicas.unwrap_or(1)})),
    };
    // Nothing typed here stands for something else.
    let text = json!({"services": {name: service}}).to_string().replace('$', "$$");
    let (files, env) = ([SourceFile { path: "command line".into(), text }], BTreeMap::new());
    let loaded = remuda_compose::load(&Sources::new(&files, &env, stack));
    loaded.map(|loaded| loaded.spec).map_err(|problems| {
        let line = |problem: &remuda_compose::Problem| format!("{}: {}", problem.field, problem.message);
        Failure::usage(format!("invalid options for service {stack}/{name}")).details(problems.iter().map(line))
    })
}

/// Follows a job to its end; what it said goes to standard output.
async fn once(stack: &str, name: &str, timeout: Duration, client: &Client) -> Outcome {
    let ended = tokio::select! {
        ended = tokio::time::timeout(timeout, end(stack, name, client)) => ended,
        _ = tokio::signal::ctrl_c() => return Err(Failure::new(format!("{stack}/{name} was interrupted"))),
    };
    let Ok(container) = ended else {
        return Err(Failure::new(format!("{stack}/{name} did not finish within {}", duration_words(timeout)))
            .advice("the service was removed; raise --timeout to allow more time"));
    };
    let container = container?;
    let mut said = client.bytes(&["containers", &container.name, "logs"], &[]).await.map_err(Refusal::into_failure)?;
    while let Some(piece) = said.next().await {
        out_raw(&String::from_utf8_lossy(&piece?))?;
    }
    match container.state {
        ContainerState::Complete => Ok(ExitCode::SUCCESS),
        _ => Err(Failure::multiline(&plain(container.reason.as_deref().unwrap_or("the container failed")))),
    }
}

/// The container when it has ended.
async fn end(stack: &str, name: &str, client: &Client) -> Result<Container, Failure> {
    let query = [("stack", stack), ("service", name)];
    let is_over = |c: &Container| matches!(c.state, ContainerState::Complete | ContainerState::Failed);
    until(client, async || {
        let all: Vec<Container> = client.look_up_query(&["containers"], &query).await.map_err(Refusal::into_failure)?;
        Ok(all.into_iter().find(is_over))
    })
    .await
}

/// Returns when there is no such service any more.
async fn gone(stack: &str, name: &str, client: &Client) -> Result<(), Failure> {
    until(client, async || match client.look_up::<Value>(&["services", stack, name]).await {
        Err(Refusal::NotFound(_)) => Ok(Some(())),
        Err(refusal) => Err(refusal.into_failure()),
        Ok(_) => Ok(None),
    })
    .await
}

/// Looks again whenever something changed, until there is something to see.
async fn until<T>(client: &Client, look: impl AsyncFn() -> Result<Option<T>, Failure>) -> Result<T, Failure> {
    loop {
        // Before the look, so that no change falls between the two.
        let mut changes = client.events(&["watch"], &[]).await.map_err(Refusal::into_failure)?;
        loop {
            if let Some(seen) = look().await? {
                return Ok(seen);
            }
            match changes.next().await {
                Some(Ok(_)) => changes.skip_ready(),
                _ => break,
            }
        }
    }
}
