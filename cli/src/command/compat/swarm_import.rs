//! `remuda swarm import`: takes over the services of a running Swarm.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use remuda_api::blob::{self, BlobSpec, Origin};
use remuda_swarm_import::{Importer, Kind, Options, Plan, Stack, State, Swarm};

use crate::client::Client;
use crate::client::connection::ConnectionArgs;
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};
use crate::common::quantity;
use crate::output::confirm::Confirm;
use crate::output::listing::{json, out, outln};
use crate::output::yaml;

pub const EXAMPLES: &str = "Examples:
  remuda swarm import --plan             list what will differ and what blocks the import; needs no fleet
  remuda swarm import --export stacks    write stacks/NAME/compose.yaml for each stack
  remuda swarm import                    import all stacks, or continue an interrupted import
  remuda swarm import blog               import one stack; its proxy can stay in Swarm
  remuda swarm import --undo blog        hand it back to Swarm

Each node that runs a task must be a host of the fleet, and the import needs an administrator key. It reads secrets
from running tasks. Services without a stack form the stack `standalone`. --plan exits with 1 if a stack is blocked.";

#[derive(clap::Args)]
pub struct Args {
    /// Stacks to import [default: all]
    #[arg(value_name = "STACK")]
    stacks: Vec<String>,
    /// Docker socket of a Swarm manager
    #[arg(long, value_name = "SOCKET", env = "DOCKER_HOST", default_value = "/var/run/docker.sock")]
    from: String,
    /// Show what would happen, and change nothing
    #[arg(long)]
    plan: bool,
    /// Write the stacks as Compose files to this directory, and import nothing
    #[arg(long, value_name = "DIR")]
    export: Option<PathBuf>,
    /// Hand imported stacks back to Swarm
    #[arg(long, conflicts_with_all = ["plan", "export"])]
    undo: bool,
    /// Undo even if Swarm would start on other data
    #[arg(long, requires = "undo")]
    force: bool,
    /// Accept the import even if a port or site that answered before no longer does
    #[arg(long, conflicts_with_all = ["plan", "export", "undo"])]
    no_check: bool,
    #[command(flatten)]
    confirm: Confirm,
    /// How long open connections may continue after their port has switched
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = quantity::duration)]
    drain: Duration,
    /// How long to wait for each step before the import fails and is undone
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = quantity::duration)]
    timeout: Duration,
    /// Output format
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    output: Format,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    #[default]
    Text,
    Json,
}

pub async fn run(args: Args, connection: &ConnectionArgs) -> Outcome {
    let swarm = Swarm::at(&args.from)?;
    let client = connection.connection().and_then(Client::new);
    if args.plan || args.export.is_some() {
        return preview(&args, &swarm, client).await;
    }
    let client = client?;
    let options = Options { drain: args.drain, timeout: args.timeout, force: args.force };
    let importer = Importer::new(&swarm, &client, options).confirming(args.confirm).checking(!args.no_check);
    match args.undo {
        true => importer.undo(&args.stacks).await?,
        false => importer.import(&args.stacks).await?,
    }
    let plan = Importer::plan(&swarm, Some(&client), &args.stacks).await?;
    match args.output {
        Format::Json => out(&json(&plan)?)?,
        Format::Text if plan.stacks.is_empty() => outln!("The Swarm has no services.")?,
        Format::Text => {
            for stack in &plan.stacks {
                outln!(
                    "{}: {}",
                    stack.name,
                    if stack.state == State::Imported { "imported" } else { "runs in Swarm" }
                )?;
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn preview(args: &Args, swarm: &Swarm, client: Result<Client, Failure>) -> Outcome {
    let reached = async {
        let client = client?;
        client.get::<serde::de::IgnoredAny>(&["version"]).await.map(|_| client)
    };
    let client = reached.await.inspect_err(|failure| errln!("Planning without a fleet: {failure}")).ok();
    let plan = Importer::plan(swarm, client.as_ref(), &args.stacks).await?;
    if let Some(directory) = &args.export {
        export(&plan, directory)?;
    }
    match args.output {
        Format::Json => out(&json(&plan)?)?,
        Format::Text => print(&plan)?,
    }
    Ok(if plan.blockers().is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn print(plan: &Plan) -> Result<(), Failure> {
    for stack in &plan.stacks {
        let is_first = |other: &&Stack| stack.moves_after.contains(&other.name) && other.state != State::Imported;
        let is_needed =
            |other: &&Stack| other.name == stack.name || stack.moves_with.contains(&other.name) || is_first(other);
        let group = plan.stacks.iter().filter(is_needed);
        let state = match stack.state {
            _ if group.flat_map(|other| &other.blockers).next().is_some() => "blocked",
            State::InSwarm => "ready",
            State::InProgress => "in progress",
            State::Imported => "imported",
        };
        let moves = |how: &str, names: Vec<&str>| match names.is_empty() {
            true => String::new(),
            false => format!(", moves {how} {}", names.join(", ")),
        };
        let with = moves("with", stack.moves_with.iter().map(String::as_str).collect());
        let after = moves("after", plan.stacks.iter().filter(is_first).map(|other| other.name.as_str()).collect());
        outln!("{}: {state}{with}{after}", stack.name)?;
        let width = stack.services.iter().map(|member| member.name.len()).max().unwrap_or(0);
        for member in &stack.services {
            let how = match member.kind {
                _ if member.is_imported => "imported",
                Kind::Stateless => "starts beside Swarm's tasks",
                Kind::Stateful => "stops in Swarm first",
                Kind::Finished => "has run, and is imported as completed",
            };
            let hosts = Some(member.hosts.join(", ")).filter(|hosts| !hosts.is_empty() && !member.is_imported);
            outln!(
                "  {:width$}  {how}{}{}",
                member.name,
                hosts.map(|hosts| format!(" (on {hosts})")).unwrap_or_default(),
                if member.has_forwarder { ", with a forwarder in Swarm" } else { "" }
            )?;
        }
        stack.differences.iter().try_for_each(|line| outln!("  differs: {line}"))?;
        stack.blockers.iter().try_for_each(|line| outln!("  blocker: {line}"))?;
    }
    if plan.stacks.is_empty() {
        outln!("The Swarm has no services.")?;
    }
    if !plan.unreadable_secrets.is_empty() {
        outln!(
            "note: no running task mounts these secrets, so they are not imported: {}",
            plan.unreadable_secrets.join(", ")
        )?;
    }
    plan.notes.iter().try_for_each(|line| outln!("note: {line}"))
}

/// Existing files stay as they are, and then nothing is written.
fn export(plan: &Plan, directory: &Path) -> Result<(), Failure> {
    let mut files = Vec::new();
    for stack in plan.stacks.iter().filter(|stack| !stack.spec.services.is_empty()) {
        files.extend(files_of(stack)?.into_iter().map(|(path, bytes)| (directory.join(&stack.name).join(path), bytes)));
    }
    if let Some((path, _)) = files.iter().find(|(path, _)| path.exists()) {
        return Err(Failure::new(format!("{} already exists; nothing was written", path.display()))
            .advice("move the file, or choose another directory"));
    }
    for (path, bytes) in files {
        let write = || {
            std::fs::create_dir_all(path.parent().unwrap_or(directory))?;
            // Environment variables and configs often contain passwords.
            std::fs::File::options().write(true).create_new(true).mode(0o600).open(&path)?.write_all(&bytes)
        };
        write().cannot(format!("write {}", path.display()))?;
        errln!("Wrote {}", path.display());
    }
    Ok(())
}

/// The Compose file and the configs. Secrets stay external, and so do the configs that the stack does not own.
fn files_of(stack: &Stack) -> Result<Vec<(String, Vec<u8>)>, Failure> {
    let (mut spec, mut files) = (stack.spec.clone(), Vec::new());
    for config in stack.configs.iter().filter(|config| blob::check_name(&config.name).is_ok()) {
        let path = format!("configs/{}", config.name);
        if config.labels.get("com.docker.stack.namespace") == Some(&stack.name) {
            let (name, origin) = (Some(config.name.clone()), Some(Origin::File(format!("./{path}"))));
            spec.configs.insert(config.name.clone(), BlobSpec { name, origin, ..BlobSpec::default() });
        }
        files.push((path, config.content.0.clone()));
    }
    files.push(("compose.yaml".to_owned(), yaml::print(&remuda_compose::print(&spec))?.into_bytes()));
    Ok(files)
}
