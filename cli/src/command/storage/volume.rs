//! `remuda volume …`: named volumes, and the hosts that have their data.

mod abandon;
mod archive;
mod copies;
mod forget;
mod operations;
mod relocate;
mod snapshots;
mod target;
mod verify;

use std::process::ExitCode;

use remuda_api::resource::{Volume, VolumeAdopt, VolumeCreate, VolumeDetails, VolumeState};
use remuda_api::volume::operation::VolumeCopy;
use remuda_api::volume::report::CopyKind;
use reqwest::Method;

use crate::client::name;
use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::common::quantity;
use crate::output::confirm::{Confirm, Impact, listed};
use crate::output::docker::{ListOptions, help};
use crate::output::listing::{Format, OutputArgs, json, out, outln, print};

#[derive(clap::Subcommand)]
pub enum Command {
    /// List volumes with their hosts and users
    #[command(
        visible_alias = "list",
        after_help = help::<Volume>("Examples:
  remuda volume ls
  remuda volume ls shop -o wide
  remuda volume ls -o json | jq -r '.[] | select(.used_by == []) | .name'")
    )]
    Ls(ListArgs),
    /// Create a volume that does not belong to a stack
    #[command(after_help = "Examples:
  remuda volume create data
  remuda volume create --driver rancher-nfs share
  remuda volume create --opt type=nfs --opt o=addr=192.0.2.7,rw --opt device=:/export share

Refer to the volume in a Compose file with `external: true`. A `local` volume stores its data on the host where it is
first mounted.")]
    #[command(mut_arg("output", |output| output.short(None)))]
    Create {
        /// Volume driver [default: local]
        #[arg(short, long, value_name = "DRIVER")]
        driver: Option<String>,
        /// Driver option; can be repeated
        #[arg(short, long = "opt", value_name = "KEY=VALUE", value_parser = quantity::label)]
        options: Vec<(String, String)>,
        /// Volume name: letters, digits, `_`, `.` and `-`
        name: String,
        #[command(flatten)]
        result: ResultArgs,
    },
    /// Show a volume's ID, its backups and copies, and which hosts have its data
    #[command(after_help = "Examples:
  remuda volume inspect shop_data
  remuda volume inspect shop_data | jq .state")]
    Inspect {
        /// Full name
        name: String,
    },
    /// Use the data that a host has for a volume
    #[command(after_help = "Examples:
  remuda volume adopt shop_data h2      run the volume's containers on h2, with the data that is there
  remuda volume adopt shop_data         the same, if only one host has a volume of this name

A host that rejoins with its volumes is recognized automatically. Use this command if the data was copied or restored
by hand, or if Remuda did not create the volume. It copies and deletes nothing. Data on the volume's previous host
stays there, and is no longer used. To take the data to another host, use `remuda volume move`.")]
    Adopt {
        /// Full name of the volume
        name: String,
        /// Full name of the host that has the data [default: the only host that has a volume of this name]
        host: Option<String>,
        /// Same as the HOST argument
        #[arg(long = "host", value_name = "HOST", conflicts_with = "host")]
        host_option: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Remove volumes and their data
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda volume rm shop_data
  remuda volume rm shop_data shop_cache
  remuda volume rm --old-copies shop_data      delete only the data that a move or a restore has replaced
  remuda volume rm --force-move shop_data      abandon the data on a dead host

A volume cannot be removed while a container mounts it or while its host is unreachable. If its host has left the
fleet, the data there is abandoned, and containers that mount the volume start with an empty one. On a terminal, the
command asks before it deletes or abandons data. Old and standby copies are deleted with the volume, but backups are
not. If a host is lost, try `remuda volume failover` or `remuda volume restore` before you abandon its data. The
standby copy of lost data is kept."
    )]
    Rm {
        /// Abandon the data if its host is dead or no longer has it, so that containers that mount the volume restart with an empty one
        #[arg(long)]
        force_move: bool,
        /// Keep the volume, and delete the old copies that moves, restores, imports and failovers have left
        #[arg(long, conflicts_with = "force_move")]
        old_copies: bool,
        /// Delete only this old copy
        #[arg(long, value_name = "ID", requires = "old_copies")]
        copy: Option<String>,
        #[command(flatten)]
        confirm: Confirm,
        /// Volumes to remove (prefixes are not accepted)
        #[arg(required = true, value_name = "VOLUME")]
        names: Vec<String>,
    },
    #[command(flatten)]
    Abandon(abandon::Command),
    #[command(flatten)]
    Relocate(relocate::Command),
    #[command(flatten)]
    Archive(archive::Command),
    #[command(flatten)]
    Snapshots(snapshots::Command),
    /// Prove that a backup restores, by starting the service on it
    #[command(after_help = verify::HELP)]
    Verify(verify::Args),
    /// Delete snapshots from a backup target
    #[command(after_help = forget::HELP)]
    Forget(forget::Args),
    /// Return a volume to the data that a restore, an import or a move replaced
    #[command(after_help = copies::REVERT_HELP)]
    Revert(copies::RevertArgs),
    #[command(flatten)]
    Operations(operations::Command),
    /// Manage the targets that backups go to
    #[command(subcommand, arg_required_else_help = true, after_help = target::EXAMPLES)]
    Target(target::Command),
}

#[derive(clap::Args)]
pub struct ListArgs {
    /// Show only the volumes of this stack
    #[arg(value_name = "STACK")]
    stack: Option<String>,
    #[command(flatten)]
    options: ListOptions,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Ls(args) => list(args, client).await,
        Command::Create { driver, options, name, result } => {
            let wish = VolumeCreate { name, driver, driver_options: options.into_iter().collect() };
            let made: Volume = client.send(Method::POST, &["volumes"], &wish).await.map_err(Refusal::into_failure)?;
            result.print(&made, &made.name)?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Inspect { name } => {
            let found: Result<serde_json::Value, Refusal> = client.look_up(&["volumes", &name]).await;
            match found {
                Ok(volume) => out(&json(&volume)?).map(|()| ExitCode::SUCCESS),
                Err(refusal) => Err(explained(refusal, &name, client).await),
            }
        }
        Command::Adopt { name, host, host_option, output } => {
            adopt(&name, host.or(host_option), output.output, client).await
        }
        Command::Abandon(command) => abandon::run(command, client).await,
        Command::Relocate(command) => relocate::run(command, client).await,
        Command::Archive(command) => archive::run(command, client).await,
        Command::Snapshots(command) => snapshots::run(command, client).await,
        Command::Verify(args) => verify::run(args, client).await,
        Command::Forget(args) => forget::run(args, client).await,
        Command::Revert(args) => copies::revert(args, client).await,
        Command::Operations(command) => operations::run(command, client).await,
        Command::Target(command) => target::run(command, client).await,
        Command::Rm { old_copies: true, copy, confirm, names, .. } => {
            copies::remove(&names, copy.as_deref(), confirm, client).await
        }
        Command::Rm { force_move, confirm, names, .. } => {
            confirm.check(impact(&names, force_move, client).await, &format!("Remove {}?", listed(&names)))?;
            remove(&names, force_move, client).await
        }
    }
}

async fn adopt(name: &str, host: Option<String>, format: Format, client: &Client) -> Outcome {
    let sent = client.send(Method::POST, &["volumes", name, "adopt"], &VolumeAdopt { host }).await;
    let volume: VolumeDetails = sent.map_err(Refusal::into_failure)?;
    let host = volume.host.as_deref().unwrap_or_default();
    match format {
        Format::Json => out(&json(&volume)?)?,
        Format::Table | Format::Wide => outln!("{name}: adopted on {host}")?,
    }
    if volume.state != VolumeState::Present {
        errln!("note: {host} has not confirmed that it has the volume; without it, its containers do not start");
    }
    if !volume.also_found_on.is_empty() {
        errln!("note: the volume of this name on {} is not used, and was not deleted", listed(&volume.also_found_on));
    }
    Ok(ExitCode::SUCCESS)
}

/// What removing these volumes does to their data.
async fn impact(names: &[String], force_move: bool, client: &Client) -> Result<Impact, Failure> {
    let mut impact = Impact::default();
    for name in names {
        match client.look_up::<VolumeDetails>(&["volumes", name]).await {
            Ok(volume) => impact.extend(consequence(&volume, force_move)?),
            // The removal reports it.
            Err(Refusal::NotFound(_)) => {}
            // Release 0.1.0 has no details of a volume.
            Err(Refusal::Other(_)) => impact.extend(Impact::unknown(format!("will remove {name} and its data"))),
            Err(refusal) => return Err(refusal.into_failure()),
        }
    }
    Ok(impact)
}

/// Fails if the server would reject the removal, so that the user is not asked in vain.
fn consequence(volume: &VolumeDetails, force_move: bool) -> Result<Impact, Failure> {
    let name = &volume.name;
    let hosts = volume.host.clone().unwrap_or_else(|| listed(&volume.stored_on));
    let has_data = volume.host.is_some() || !volume.stored_on.is_empty();
    let is_abandoned = has_data && (force_move || volume.state == VolumeState::HostLeft);
    if force_move && matches!(volume.state, VolumeState::Present | VolumeState::Unverified) {
        return Err(Failure::new(format!("volume {name} is on {hosts}, which is not lost")).advice(format!(
            "--force-move abandons the data, and is only allowed if the host is dead or no longer has it; \
             to keep the data, run `remuda volume move {name} HOST`"
        )));
    }
    let replaced_on = volume.host.as_ref().filter(|_| volume.state == VolumeState::Replaced);
    if let Some(other) = replaced_on.or(volume.also_found_on.first()).filter(|_| force_move && volume.host.is_some()) {
        return Err(Failure::new(format!("{other} has another volume named {name}, which may hold older data")).advice(format!(
            "to use it, run `remuda volume adopt {name} {other}`; to start with an empty volume, first run `docker volume \
             rm {name}` on {other}"
        )));
    }
    if !force_move && !is_abandoned && !volume.used_by.is_empty() {
        return Err(Failure::new(format!("volume {name} is mounted by {}", listed(&volume.used_by)))
            .advice("stop or remove their service first (`remuda stop`, `remuda down`)"));
    }
    let mut lines = vec![match () {
        () if is_abandoned => format!("will abandon the data of {name} on {hosts}"),
        () if volume.external => format!("will remove the record of {name}, and keep its data"),
        () if volume.state == VolumeState::Replaced => {
            format!("will delete {name} on {hosts}, which is a different volume than the one that its containers used")
        }
        () if has_data => format!("will delete {name} and its data on {hosts}"),
        () => format!("will remove {name}, which has no data"),
    }];
    if is_abandoned && !volume.used_by.is_empty() {
        lines.push(format!("{} will start with an empty volume", listed(&volume.used_by)));
    }
    if is_abandoned && !volume.also_found_on.is_empty() {
        let found = listed(&volume.also_found_on);
        lines.push(format!(
            "a volume of this name is on {found}; to use it instead, run `remuda volume adopt {name} HOST`"
        ));
    }
    if is_abandoned && volume.standby.as_ref().is_some_and(|standby| standby.copy.is_some()) {
        lines.push(format!("it has a standby copy; to use that instead, run `remuda volume failover {name}`"));
    }
    if is_abandoned && volume.backup.as_ref().is_some_and(|backup| backup.last.is_some()) {
        lines.push(format!("it has a backup; to use that instead, run `remuda volume restore {name} --host HOST`"));
    }
    let is_lost = volume.state.is_lost();
    let is_deleted = |copy: &&VolumeCopy| copy.kind == CopyKind::Old || (copy.kind == CopyKind::Standby && !is_lost);
    let deleted: Vec<_> = volume.copies.iter().filter(|copy| !force_move && is_deleted(copy)).collect();
    lines.extend(deleted.iter().map(|copy| format!("will delete the {}", copies::describe(name, copy))));
    Ok(Impact { lines, is_destructive: is_abandoned || (has_data && !volume.external) || !deleted.is_empty() })
}

/// A stack that is gone may have left volumes: its name is not looked up.
async fn list(args: ListArgs, client: &Client) -> Outcome {
    let query: Vec<(&str, &str)> = args.stack.as_deref().map(|stack| ("stack", stack)).into_iter().collect();
    let mut volumes: Vec<Volume> = client.look_up_query(&["volumes"], &query).await.map_err(Refusal::into_failure)?;
    args.options.retain(&mut volumes)?;
    if !args.options.print_custom(&volumes)? {
        print(&volumes, args.options.output.output)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Only full names: what is removed is not guessed. The first one that is refused ends it.
async fn remove(names: &[String], force_move: bool, client: &Client) -> Outcome {
    let query: &[(&str, &str)] = if force_move { &[("force_move", "true")] } else { &[] };
    for name in names {
        let left: Vec<VolumeCopy> = match client.delete_patiently(&["volumes", name], query).await {
            Ok(response) => serde_json::from_value(response).unwrap_or_default(),
            Err(refusal) => return Err(explained(refusal, name, client).await),
        };
        outln!("{name}: removed")?;
        let (standby, left): (Vec<_>, Vec<_>) = left.into_iter().partition(|copy| copy.kind == CopyKind::Standby);
        for copy in &standby {
            let copy = copies::describe(name, copy);
            errln!("note: kept the {copy}; to delete it, run `remuda volume rm --old-copies {name}`");
        }
        for copy in &left {
            errln!("warning: could not delete the {}", copies::describe(name, copy));
        }
        if !left.is_empty() {
            errln!("once those hosts are ready, run `remuda volume rm --old-copies {name}`");
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Suggests similar names if the volume does not exist.
async fn explained(refusal: Refusal, name: &str, client: &Client) -> Failure {
    let advice = if matches!(refusal, Refusal::NotFound(_)) { meant(name, client).await } else { None };
    match advice {
        Some(advice) => refusal.into_failure().advice(advice),
        None => refusal.into_failure(),
    }
}

async fn meant(name: &str, client: &Client) -> Option<String> {
    let known: Result<Vec<Volume>, Failure> = client.get(&["volumes"]).await;
    let names: Vec<String> = known.ok()?.into_iter().map(|volume| volume.name).collect();
    Some(name::instead(name, &names, "remuda volume ls"))
}
