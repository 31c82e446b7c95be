//! `remuda service update`: one service changed by what is typed, not by its file.

use remuda_api::apply::{StackApplied, StackApply};
use remuda_api::resource::Stack;
use remuda_api::spec::{ServiceMode, ServiceSpec, StackSpec};
use reqwest::Method;

use crate::client::name;
use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::follow::Follow;
use crate::follow::converge::Goal;
use crate::output::listing::out;

pub const EXAMPLES: &str = "Examples:
  remuda service update --image registry.example/web:2 shop_web
  remuda service update --env-add LOG=debug --env-rm TRACE shop/web
  remuda service update --force shop_web          replace the containers without changing the service

The change is applied as a rolling update (see `remuda rollout status`). The next `remuda up` resets the service to
its definition in the Compose file.";

#[derive(clap::Args)]
pub struct Args {
    /// New image
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
    /// Number of replicas
    #[arg(long, value_name = "N")]
    replicas: Option<u32>,
    /// Add or update an environment variable
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    env_add: Vec<(String, String)>,
    /// Remove an environment variable
    #[arg(long, value_name = "NAME")]
    env_rm: Vec<String>,
    /// Add or update a container label
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    label_add: Vec<(String, String)>,
    /// Remove a container label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// Add or update a label of the service itself (`deploy.labels`); no container is replaced
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    service_label_add: Vec<(String, String)>,
    /// Remove a label of the service itself
    #[arg(long, value_name = "KEY")]
    service_label_rm: Vec<String>,
    /// Replace the containers even if the service is unchanged
    #[arg(long)]
    force: bool,
    /// Reason for the change, shown by `remuda rollout history`
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    cause: String,
    #[command(flatten)]
    follow: Follow,
    /// Service, as STACK_SERVICE or STACK/SERVICE (prefixes are not accepted)
    #[arg(value_name = "SERVICE")]
    service: String,
    #[command(flatten)]
    result: ResultArgs,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let (stack, service) = name::exact_service(client, &args.service).await?;
    // The index first: what changes after it is noticed.
    let held: Stack = client.get(&["stacks", &stack]).await?;
    let mut spec: StackSpec = client.get(&["stacks", &stack, "spec"]).await?;
    let wanted =
        spec.services.get_mut(&service).ok_or_else(|| Failure::new(format!("{stack}/{service} was removed")))?;
    // Before the change, because the note also explains why --label-rm does not find a service label.
    for (verb, is_used) in [("add", !args.label_add.is_empty()), ("rm", !args.label_rm.is_empty())] {
        if is_used {
            errln!("note: --label-{verb} changes container labels; for Docker's meaning, use --service-label-{verb}");
        }
    }
    change(wanted, &args)?;
    let body =
        StackApply { spec, check_index: Some(held.generation), cause: args.cause.clone(), ..StackApply::default() };
    // Only a new image is resolved: the tags of the stack's other services may have moved too.
    let sent = client.apply_resolving(&stack, &body, args.image.is_some().then_some(service.as_str())).await;
    let mut applied = sent.map_err(|refusal| match refusal {
        Refusal::Changed(_) => {
            Failure::new(format!("cannot update {stack}/{service}: another client changed the stack at the same time"))
                .advice("nothing was changed; run the command again")
        }
        other => other.into_stack_failure(),
    })?;
    applied.warnings.iter().for_each(|warning| errln!("warning: {warning}"));
    let is_replaced = applied.services.iter().any(|one| one.service == service && one.replaces_containers);
    if args.force && !is_replaced {
        let empty = serde_json::Map::new();
        let path = ["services", &stack, &service, "restart"];
        let restarted: StackApplied = client.send(Method::POST, &path, &empty).await.map_err(Refusal::into_failure)?;
        applied.generation = restarted.generation;
        applied.changes.extend(restarted.changes);
    }
    match applied.changes.as_slice() {
        _ if args.result.is_json() => args.result.json(&applied)?,
        [] => out("no changes\n")?,
        changes => out(&changes.iter().map(|change| format!("{change}\n")).collect::<String>())?,
    }
    let generation = if applied.changes.is_empty() { 0 } else { applied.generation };
    let done = format!("{stack}/{service} is up");
    args.follow.until(&[Goal::healthy(&stack, &service, generation, args.follow.timeout, done)], client).await
}

fn change(service: &mut ServiceSpec, args: &Args) -> Result<(), Failure> {
    if let Some(image) = &args.image {
        service.image = Some(image.clone());
    }
    if let Some(replicas) = args.replicas {
        if service.mode == ServiceMode::Global {
            return Err(Failure::usage("cannot scale a global service: it runs once on every eligible host")
                .advice("omit --replicas"));
        }
        let mode = ServiceMode::Replicated { replicas: Some(replicas) };
        // A deployment keeps the current count of such a service.
        if service.autoscale.is_some() && service.mode != mode {
            return Err(Failure::usage("cannot use --replicas for a service that scales automatically")
                .advice("omit --replicas, and set the count with `remuda scale`"));
        }
        service.mode = mode;
    }
    let pairs = [
        (&mut service.environment, &args.env_add, &args.env_rm, "variable"),
        (&mut service.labels, &args.label_add, &args.label_rm, "label"),
        (&mut service.service_labels, &args.service_label_add, &args.service_label_rm, "service label"),
    ];
    for (held, added, removed, what) in pairs {
        if let Some(unknown) = removed.iter().find(|name| !held.contains_key(*name)) {
            return Err(Failure::new(format!("the service has no {what} `{unknown}`; nothing was changed")));
        }
        held.retain(|name, _| !removed.contains(name));
        held.extend(added.iter().cloned());
    }
    Ok(())
}

fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE".into()),
    }
}
