//! `remuda up`: the file becomes the fleet's wish, and is followed until it is so.

use std::process::ExitCode;

use remuda_api::apply::{ChangeAction, ServiceChange, StackApplied, StackApply};
use remuda_api::link::AnonymousVolume;
use remuda_api::resource::{Problem, Service, ServiceState, Stack};
use remuda_api::source::{SOURCE_MAX_BYTES, StackSource, StoredSource};
use remuda_api::spec::StackSpec;
use remuda_api::update::RolloutOrder;
use remuda_compose::Build;
use reqwest::Method;
use serde::Serialize;

use super::{impact, rollout, selection, upgraded};
use crate::client::connection::ConnectionArgs;
use crate::client::{Client, Refusal};
use crate::client::{fault, name};
use crate::command::image;
use crate::command::storage::registry;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::compose_file::{self, FileArgs, Given};
use crate::follow::Follow;
use crate::follow::converge::{Aim, Goal, pursue};
use crate::follow::progress::{Scope, Want};
use crate::follow::requests::{Counted, Counting, Requests};
use crate::output::compose_diff::Specs;
use crate::output::confirm::{Confirm, listed};
use crate::output::listing::{Format, json, out};
use crate::output::plan;

/// Leaves room for a source in a request, which can have 4 MiB.
const SPEC_WITH_SOURCE_MAX_BYTES: usize = (4 << 20) - 2 * SOURCE_MAX_BYTES;

#[derive(Default, clap::Args)]
pub struct Args {
    /// Deploy only these services and those that they depend on, and leave the others as they are
    #[arg(value_name = "SERVICE", conflicts_with = "prune")]
    pub services: Vec<String>,
    #[command(flatten)]
    pub files: FileArgs,
    #[command(flatten)]
    pub follow: Follow,
    #[command(flatten)]
    pub images: image::DeployArgs,
    // Set by `stack deploy --with-registry-auth`.
    #[arg(skip)]
    pub sends_credentials: bool,
    /// Remove services that are no longer in the Compose file
    #[arg(long)]
    pub prune: bool,
    #[command(flatten)]
    pub confirm: Confirm,
    /// Let an item such as `ports: ["80"]` publish a port that is deployed as private
    #[arg(long)]
    pub publish_private_ports: bool,
    /// Deploy the files of secrets and configs even if they are unchanged and the values were rotated since
    #[arg(long)]
    pub overwrite_rotated: bool,
    /// Show the changes without applying them; the exit code is 2 if there are any, and 1 on an error
    #[arg(long, conflicts_with = "detach")]
    pub plan: bool,
    /// Apply only if the stack's index still matches the one printed by --plan; 0 requires that the stack does not exist
    #[arg(long, value_name = "INDEX")]
    pub check_index: Option<u64>,
    /// Apply only if the stack, the file and the images behind its tags are still those of the plan with this digest
    #[arg(long, value_name = "DIGEST")]
    pub check_plan: Option<String>,
    /// Output format of the plan or the result
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    pub output: Format,
    /// Stop the old containers but keep them until you confirm (-c) or roll back (-r)
    #[arg(short, long, visible_alias = "recreate", conflicts_with = "plan")]
    pub upgrade: bool,
    /// Like --upgrade, but also replace the containers of unchanged services
    #[arg(long, conflicts_with_all = ["plan", "rollback"])]
    pub force_upgrade: bool,
    /// Replace the containers of unchanged services too, without keeping the old ones
    #[arg(long, conflicts_with = "rollback")]
    pub force_recreate: bool,
    /// Always pull images (sets `pull_policy: always` on every service); with service names, it requires --stack
    #[arg(short, long)]
    pub pull: bool,
    /// Number of containers to replace at a time (overrides `upgrade_strategy` of every service)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub batch_size: Option<u32>,
    /// Delay between batches (overrides `upgrade_strategy` of every service)
    #[arg(long, value_name = "MILLISECONDS")]
    pub interval: Option<u64>,
    /// Confirm an upgrade and remove the old containers; with --upgrade, confirm automatically
    #[arg(short, long, conflicts_with_all = ["rollback", "plan", "prune", "output"])]
    pub confirm_upgrade: bool,
    /// Roll back an unconfirmed upgrade and restart the old containers
    #[arg(short, long, conflicts_with_all = ["upgrade", "plan", "prune", "output"])]
    pub rollback: bool,
    /// Reason for the change, shown by `remuda rollout history`
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT", conflicts_with = "plan")]
    pub cause: String,
    /// Do not store the Compose files and their variables on the server for the editor of the web UI
    #[arg(long)]
    pub no_source: bool,
}

/// The file is read first: what is wrong with it shows without a server.
pub async fn run(mut args: Args, connection: &ConnectionArgs) -> Outcome {
    // In Docker Compose, `-p NAME` names the project.
    if args.pull && !args.services.is_empty() && args.files.stack.is_none() {
        return Err(Failure::usage(
            "`-p` is --pull, which needs a stack name if services are named; nothing was changed",
        )
        .advice("to name the stack, use --project-name (-s); to pull, run `remuda up --pull -s STACK SERVICE`"));
    }
    let is_change = args.upgrade || args.force_upgrade || args.force_recreate;
    if !is_change && (args.confirm_upgrade || args.rollback) {
        return answer(&args, &Client::new(connection.connection()?)?).await;
    }
    // `load` also sets the field if services are named.
    let has_no_source_flag = args.no_source;
    let (spec, builds, files) = load(&mut args)?;
    let recreated = take_recreated(&spec, &mut args)?;
    let client = Client::new(connection.connection()?)?;
    if args.prune && !args.plan {
        args.check_index = confirm_prune(&client, &spec, &args).await?;
    }
    image::build_for(&client, &builds, args.images, args.plan).await?;
    if args.sends_credentials {
        registry::send_local_credentials(&client, &spec).await?;
    }
    let stack = spec.name.clone();
    let services: Vec<String> = spec.services.keys().cloned().collect();
    let counting = match args.plan || args.follow.detach {
        true => None,
        false => Some(Counting::begin(&client, &spec.name).await),
    };
    let mut applied = apply(&client, &spec, files, &args).await?;
    if !args.services.is_empty() {
        // The services that were not selected are not missing from the file.
        applied.surplus.clear();
    }
    if args.plan {
        return plan::show(&applied, &specs(&client, spec, &applied).await?, args.prune, args.output);
    }
    let restarted = recreate(&client, &spec, &recreated, &mut applied).await;
    show(&applied, &args)?;
    if has_no_source_flag {
        note_stored_source(&client, &stack).await;
    }
    restarted?;
    let Some(counting) = counting else { return told(&applied, None, &args).map(|()| ExitCode::SUCCESS) };
    let goal = Goal {
        // Pruned services must be gone too, so the whole stack is followed then.
        aim: Aim::Services {
            scope: Scope { stack: stack.clone(), services: (!args.prune).then_some(services) },
            want: Want::Deployed,
            generation: if applied.changes.is_empty() { 0 } else { applied.generation },
        },
        timeout: args.follow.timeout,
        done: format!("{stack} is up"),
    };
    let (followed, counted) = match applied.changes.is_empty() {
        true => (pursue(&client, &[goal]).await, None),
        false => counting.pursue(&client, &[goal]).await,
    };
    warn_of_image_volumes(&client, &spec, &applied).await;
    told(&applied, counted, &args)?;
    Ok(followed?.code())
}

/// The services to deploy, the images to build for them, and their files.
fn load(args: &mut Args) -> Result<(StackSpec, Vec<Build>, Given), Failure> {
    compose_file::enable_services(&mut args.files, &args.services);
    let (mut spec, mut builds, files) = compose_file::load_whole(&args.files)?;
    if !args.services.is_empty() {
        spec = selection::select(spec, &args.services)?;
        builds.retain(|build| spec.services.contains_key(&build.service));
        // The stored files must describe a deployment of the whole stack.
        args.no_source = true;
    }
    Ok((with_options(spec, args), builds, files))
}

/// The server forces new containers on every listed service, but dependencies must keep theirs. If `spec` has any, this
/// turns `--force-recreate` off and returns the services to restart instead.
fn take_recreated(spec: &StackSpec, args: &mut Args) -> Result<Vec<String>, Failure> {
    let is_dependency = |name: &&String| !args.services.is_empty() && !args.services.contains(name);
    let dependencies: Vec<String> = spec.services.keys().filter(is_dependency).cloned().collect();
    if dependencies.is_empty() || !(args.force_recreate || args.force_upgrade) {
        return Ok(Vec::new());
    }
    if args.force_upgrade || args.upgrade || args.plan {
        let message = format!("with --plan or an upgrade, new containers are also forced on {}", listed(&dependencies));
        return Err(Failure::usage(message).advice("name these services too, or use --force-recreate alone"));
    }
    args.force_recreate = false;
    Ok(args.services.clone())
}

/// Replaces the containers of those of `names` that the deployment did not replace, and adds that to `applied`.
async fn recreate(
    client: &Client,
    spec: &StackSpec,
    names: &[String],
    applied: &mut StackApplied,
) -> Result<(), Failure> {
    for change in applied.services.iter_mut().filter(|change| names.contains(&change.service)) {
        let name = change.service.as_str();
        let runs =
            spec.services.get(name).is_some_and(|service| service.has_containers() && service.schedule.is_none());
        if !runs || change.replaces_containers || change.action == ChangeAction::Created {
            continue;
        }
        if client.get::<Service>(&["services", &spec.name, name]).await?.state == ServiceState::Inactive {
            continue;
        }
        let (path, empty) = (["services", &spec.name, name, "restart"], serde_json::Map::new());
        let restarted: StackApplied = client.send(Method::POST, &path, &empty).await.map_err(Refusal::into_failure)?;
        applied.generation = restarted.generation;
        applied.changes.extend(restarted.changes);
        (change.action, change.replaces_containers) = (ChangeAction::Changed, true);
    }
    Ok(())
}

/// An image's `VOLUME` is only known once a host has created a container from it.
async fn warn_of_image_volumes(client: &Client, spec: &StackSpec, applied: &StackApplied) {
    let services: Vec<Service> =
        client.look_up_query(&["services"], &[("stack", &spec.name)]).await.unwrap_or_default();
    for service in services {
        let Some(declared) = spec.services.get(&service.name) else { continue };
        let warnings = AnonymousVolume::image_warnings(&service.name, &declared.engine, &service.anonymous_volumes);
        warnings
            .iter()
            .filter(|warning| !applied.warnings.contains(warning))
            .for_each(|line| errln!("warning: {line}"));
    }
}

/// Shows what `--prune` removes and asks. Returns the index to check, so that nothing is removed that the user did not
/// see.
async fn confirm_prune(client: &Client, spec: &StackSpec, args: &Args) -> Result<Option<u64>, Failure> {
    let index = match args.confirm.is_interactive() {
        true => current_index(client, &spec.name).await?,
        false => None,
    };
    let impact = impact::of_services(client, &spec.name, |name| !spec.services.contains_key(name)).await;
    let has_asked = args.confirm.check(impact, "Remove these services?")?;
    Ok(args.check_index.or(index.filter(|_| has_asked)))
}

/// The index of a deployed stack. None if it does not exist.
async fn current_index(client: &Client, stack: &str) -> Result<Option<u64>, Failure> {
    match client.look_up::<Stack>(&["stacks", stack]).await {
        Err(Refusal::NotFound(_)) => Ok(None),
        found => found.map(|stack| Some(stack.generation)).map_err(Refusal::into_failure),
    }
}

/// Options that stand for lines of the file.
fn with_options(mut spec: StackSpec, args: &Args) -> StackSpec {
    for service in spec.services.values_mut().filter(|service| service.has_containers()) {
        if args.pull && service.image.is_some() {
            service.engine.pull = "always".into();
        }
        if args.batch_size.is_some() || args.interval.is_some() {
            let strategy = service.upgrade_strategy.get_or_insert_default();
            strategy.batch_size = args.batch_size.or(strategy.batch_size);
            strategy.interval_ms = args.interval.or(strategy.interval_ms);
        }
    }
    spec
}

async fn apply(client: &Client, spec: &StackSpec, files: Given, args: &Args) -> Result<StackApplied, Failure> {
    let stack = spec.name.clone();
    let mut body = StackApply {
        spec: spec.clone(),
        prune: args.prune,
        dry_run: args.plan,
        check_index: args.check_index,
        check_plan: args.check_plan.clone(),
        upgrade: (args.upgrade || args.force_upgrade) && !args.confirm_upgrade,
        confirm: args.confirm_upgrade,
        force: args.force_upgrade || args.force_recreate,
        cause: args.cause.clone(),
        publish_private_ports: args.publish_private_ports,
        hold_ports: false,
        overwrite_rotated: args.overwrite_rotated,
        resolve_image: args.images.resolve_image.into(),
        source: source(spec, &files, args),
    };
    let mut sent = client.send(Method::PUT, &["stacks", &stack], &body).await;
    // An older server does not know the field.
    if matches!(&sent, Err(Refusal::Invalid(problem)) if problem.errors.iter().any(|error| error.field == "source")) {
        body.source = None;
        sent = client.send(Method::PUT, &["stacks", &stack], &body).await;
    }
    match sent {
        Err(Refusal::Changed(problem)) => {
            (body.dry_run, body.check_index, body.check_plan) = (true, None, None);
            let now = client.send(Method::PUT, &["stacks", &stack], &body).await.map_err(Refusal::into_failure)?;
            Err(changed(&problem, &now, &specs(client, body.spec, &now).await?))
        }
        Err(Refusal::Invalid(problem)) => Err(files.report_rejection(spec, &problem.errors)),
        applied => applied.map_err(Refusal::into_failure),
    }
}

/// The files to store with the stack, for the editor of the web UI.
fn source(spec: &StackSpec, files: &Given, args: &Args) -> Option<Box<StackSource>> {
    let has_room = || serde_json::to_vec(spec).is_ok_and(|json| json.len() <= SPEC_WITH_SOURCE_MAX_BYTES);
    let reason = match &files.source {
        _ if args.plan || args.no_source => return None,
        Ok(source) if has_room() => return Some(Box::new(source.clone())),
        Ok(_) => "the stack is too large",
        Err(reason) => reason,
    };
    errln!("note: the server does not store the file for the web UI: {reason}");
    None
}

/// `--no-source` leaves the files of an earlier deployment, which may contain passwords.
async fn note_stored_source(client: &Client, stack: &str) {
    let stored = client.look_up::<StoredSource>(&["stacks", stack, "source"]).await;
    if stored.is_ok_and(|stored| stored.source.is_some()) {
        errln!("note: an earlier deployment's files are still stored; `remuda stack source rm {stack}` deletes them");
    }
}

/// The specs that a plan compares. The deployed one is only fetched if a service has changed fields.
async fn specs(client: &Client, desired: StackSpec, plan: &StackApplied) -> Result<Specs, Failure> {
    let deployed = match plan.services.iter().any(|change| !change.fields.is_empty()) {
        true => client.get(&["stacks", &desired.name, "spec"]).await?,
        false => StackSpec::default(),
    };
    Ok(Specs { deployed, desired })
}

/// The stack is another one than the plan was made for; `now` is today's plan.
fn changed(problem: &Problem, now: &StackApplied, specs: &Specs) -> Failure {
    let failure =
        Failure::new(fault::sentence(problem)).details([format!("current plan:\n{}", plan::text(now, specs))]);
    match plan::check_options(now).filter(|_| !now.changes.is_empty()) {
        Some(options) => failure.advice(format!("nothing was changed; to apply the current plan, use {options}")),
        None => failure,
    }
}

/// `-c` and `-r`: the word that upgraded services of the stack wait for.
async fn answer(args: &Args, client: &Client) -> Outcome {
    let stack = compose_file::name(&args.files)?;
    let mut services: Vec<Service> = client.get(&["services"]).await?;
    services.retain(|service| service.stack == stack);
    let known: Vec<String> = services.iter().map(|service| service.name.clone()).collect();
    if let Some(unknown) = args.services.iter().find(|typed| !known.contains(typed)) {
        return Err(name::unknown("service", unknown, known, "remuda services"));
    }
    let (services, others): (Vec<_>, Vec<_>) =
        services.into_iter().partition(|service| args.services.is_empty() || args.services.contains(&service.name));
    let waiting = upgraded::unconfirmed(&others, &stack);
    if !waiting.is_empty() {
        errln!("warning: other services of {stack} still wait for confirmation: {}", waiting.join(", "));
    }
    let asked = if args.confirm_upgrade { upgraded::to_confirm } else { upgraded::to_take_back };
    let mut goals = Vec::new();
    for service in asked(&services, &stack)? {
        let wanted = if args.confirm_upgrade { RolloutOrder::Confirm } else { RolloutOrder::Undo { to: None } };
        let applied = rollout::order(&service.stack, &service.name, &wanted, client).await?;
        let done =
            format!("{}/{} {}", service.stack, service.name, if args.rollback { "is rolled back" } else { "is up" });
        goals.push(Goal::healthy(&service.stack, &service.name, applied.generation, args.follow.timeout, done));
    }
    args.follow.until(&goals, client).await
}

/// What was done, and what a user should know about it.
fn show(applied: &StackApplied, args: &Args) -> Result<(), Failure> {
    match applied.changes.is_empty() {
        _ if args.output == Format::Json => {}
        true => out("no changes\n")?,
        false => out(&plan::applied_text(applied))?,
    }
    plan::notes(applied, args.prune);
    Ok(())
}

/// What clients noticed of it. For programs that is all there is: an array as the plan's, with `requests`.
fn told(applied: &StackApplied, counted: Option<Counted>, args: &Args) -> Result<(), Failure> {
    let changed = applied.services.iter().filter(|change| change.action.is_any()).map(|change| change.service.as_str());
    let counted = counted.map(|counted| counted.of(changed));
    if args.output == Format::Json {
        let requests = |change: &ServiceChange| counted.as_ref()?.services.get(&change.service).cloned();
        let rows: Vec<Done<'_>> =
            applied.services.iter().map(|change| Done { change, requests: requests(change) }).collect();
        out(&json(&rows)?)?;
    } else if let Some(counted) = counted {
        out(&counted.text("during the change"))?;
    }
    Ok(())
}

#[derive(Serialize)]
struct Done<'a> {
    #[serde(flatten)]
    change: &'a ServiceChange,
    /// Null where they were not counted: nothing changed, or nobody waited.
    requests: Option<Requests>,
}
