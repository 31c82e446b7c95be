//! `remuda volume backup`, `snapshots` and `restore`.

use std::process::ExitCode;

use remuda_api::moment::unix_ns;
use remuda_api::resource::{Host, HostState, VolumeDetails};
use remuda_api::volume::operation::{OperationKind, OperationState, VolumeBackup, VolumeOperation, VolumeRestore};
use remuda_api::volume::target::{Snapshot, SnapshotOrigin, Target};

use super::operations::{FollowArgs, start};
use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};
use crate::common::quantity;
use crate::follow::operation::short_id;
use crate::output::confirm::{Confirm, Impact, listed};
use crate::output::listing::ListingArgs;
use crate::output::volume_rows::{origin, time_and_age};

#[derive(clap::Subcommand)]
pub enum Command {
    /// Back up a volume to a target
    #[command(after_help = "Examples:
  remuda volume backup shop_data
  remuda volume backup shop_data --target offsite

The snapshot has all volumes of the volume's containers, at one point in time. Retention never deletes a manual backup.
For regular backups, set `x-remuda.backup` on the volume. Its host needs restic and rsync.")]
    Backup {
        /// Full name of the volume
        volume: String,
        /// Backup target [default: the one in the volume's settings, or the only one]
        #[arg(long)]
        target: Option<String>,
        /// Maximum bytes per second, such as 50MB
        #[arg(long, value_name = "RATE", value_parser = quantity::bytes_per_s)]
        limit: Option<u64>,
        #[command(flatten)]
        follow: FollowArgs,
    },
    /// List the backups of volumes
    #[command(after_help = "Examples:
  remuda volume snapshots
  remuda volume snapshots shop_data --target offsite")]
    Snapshots(ListArgs),
    /// Replace the data of a volume with a backup
    #[command(after_help = "Examples:
  remuda volume restore shop_data                          this fleet's latest snapshot
  remuda volume restore shop_data 4f2cb8f7
  remuda volume restore shop_data --host h2                after its host was lost
  remuda volume restore shop_data --name shop_check        into a new volume

All volumes of the snapshot are restored into a new copy while the containers run. Then they restart on that copy. The
replaced data is kept as an old copy. Without a terminal, replacing data needs --yes.")]
    Restore(RestoreArgs),
}

#[derive(clap::Args)]
pub struct ListArgs {
    /// Show only the snapshots with this volume
    volume: Option<String>,
    /// Backup target [default: the volume's, or without VOLUME all targets]
    #[arg(long)]
    target: Option<String>,
    /// The host that reads the target [default: the server chooses one]
    #[arg(long)]
    host: Option<String>,
    /// Include the snapshots of other environments; needs an administrator
    #[arg(long)]
    all_environments: bool,
    #[command(flatten)]
    output: ListingArgs,
}

#[derive(clap::Args)]
pub struct RestoreArgs {
    /// Full name of the volume in the snapshot
    volume: String,
    /// The ID of the snapshot, or its start [default: this fleet's latest]
    snapshot: Option<String>,
    /// Backup target [default: the one in the volume's settings, or the only one]
    #[arg(long)]
    target: Option<String>,
    /// The host that gets the data [default: the volume's host]
    #[arg(long)]
    host: Option<String>,
    /// Restore into a volume of this name; implies --only
    #[arg(long, value_name = "NEW")]
    name: Option<String>,
    /// Do not restore the other volumes of the snapshot
    #[arg(long)]
    only: bool,
    /// Change the host although the containers have anonymous volumes or writable bind mounts, which stay behind
    #[arg(long)]
    leave_other_data: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    follow: FollowArgs,
}

impl RestoreArgs {
    /// The start of the ID that the user has given.
    fn named(&self) -> Option<&str> {
        self.snapshot.as_deref().filter(|id| *id != "latest")
    }
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Backup { volume, target, limit, follow } => {
            let request = VolumeBackup { target, limit_bytes_per_s: limit.unwrap_or(0) };
            follow.follow(start(&volume, "backup", &request, client).await?, client).await
        }
        Command::Snapshots(args) => list(args, client).await,
        Command::Restore(args) => restore(args, client).await,
    }
}

pub async fn fetch(path: &[&str], query: &[(&str, Option<&str>)], client: &Client) -> Result<Vec<Snapshot>, Failure> {
    let query: Vec<(&str, &str)> = query.iter().filter_map(|(key, value)| Some((*key, (*value)?))).collect();
    client.get_patiently(path, &query).await.map_err(Refusal::into_failure)
}

async fn list(args: ListArgs, client: &Client) -> Outcome {
    let query = [("host", args.host.as_deref()), ("all_environments", args.all_environments.then_some("true"))];
    let (mut snapshots, mut code) = (Vec::new(), ExitCode::SUCCESS);
    match (&args.volume, args.target.as_deref()) {
        (Some(volume), target) => {
            snapshots =
                fetch(&["volumes", volume, "snapshots"], &[query[0], query[1], ("target", target)], client).await?;
        }
        (None, Some(target)) => snapshots = fetch(&["volume-targets", target, "snapshots"], &query, client).await?,
        (None, None) => {
            let targets: Vec<Target> = client.get(&["volume-targets"]).await?;
            if targets.is_empty() {
                errln!("note: there is no backup target; add one with `remuda volume target add`");
            }
            // One broken target must not hide the snapshots in the others.
            for target in &targets {
                match fetch(&["volume-targets", &target.name, "snapshots"], &query, client).await {
                    Ok(found) => snapshots.extend(found),
                    Err(failure) => code = failure.report(),
                }
            }
            snapshots.sort_by(|a, b| a.time.cmp(&b.time));
        }
    }
    args.output.print(&snapshots)?;
    Ok(code)
}

async fn restore(args: RestoreArgs, client: &Client) -> Outcome {
    let snapshot = choose(&args, client).await?;
    let impact = impact(&args, &snapshot, client).await?;
    if snapshot.origin == SnapshotOrigin::OtherFleet && impact.is_destructive && args.named().is_none() {
        let (volume, id) = (&args.volume, short_id(&snapshot.id));
        return Err(Failure::new(format!("only another fleet has snapshots of volume {volume}, so name one"))
            .advice(format!("to replace the data with its latest one, run `remuda volume restore {volume} {id}`")));
    }
    if matches!(snapshot.origin, SnapshotOrigin::OtherFleet | SnapshotOrigin::Unordered) {
        errln!("warning: this server did not order snapshot {}", short_id(&snapshot.id));
    }
    args.confirm.require(&impact, "Restore it?")?;
    let RestoreArgs { volume, host, name, only, leave_other_data, follow, .. } = args;
    let (target, snapshot) = (Some(snapshot.target), Some(snapshot.id));
    let request = VolumeRestore { snapshot, target, host, name, only, leave_other_data };
    let started = client.post_patiently(&["volumes", &volume, "restore"], &request).await;
    follow.follow(started.map_err(Refusal::into_failure)?, client).await
}

async fn choose(args: &RestoreArgs, client: &Client) -> Result<Snapshot, Failure> {
    let (volume, id) = (&args.volume, args.named());
    let path = ["volumes", volume.as_str(), "snapshots"];
    let query = [("host", args.host.as_deref()), ("target", args.target.as_deref()), ("id", id)];
    let found = match fetch(&path, &query, client).await {
        // Only an administrator may list snapshots on a host that has none of the caller's volumes yet.
        Err(failure) if args.host.is_some() => fetch(&path, &query[1..], client).await.map_err(|_| failure)?,
        result => result?,
    };
    let advice = "list the snapshots with `remuda volume snapshots -o wide`";
    match (&found[..], id) {
        ([], None) => Err(Failure::new(format!("there is no snapshot of volume {volume}")).advice(advice)),
        ([], Some(id)) => Err(Failure::new(format!("there is no snapshot `{id}` of volume {volume}")).advice(advice)),
        ([only], Some(_)) => Ok(only.clone()),
        (_, Some(id)) => {
            Err(Failure::new(format!("`{id}` is the start of {} snapshot IDs", found.len())).advice(advice))
        }
        (_, None) => {
            let Some(chosen) = Snapshot::preferred(&found) else {
                let message = format!("this server has ordered no snapshot of volume {volume}, so name one");
                return Err(Failure::new(message).advice(advice));
            };
            warn_of_lost_fleet(volume, chosen, &found, client).await;
            Ok(chosen.clone())
        }
    }
}

/// If a stack is deployed on a new fleet before its data is restored, the preferred snapshot is of an empty volume.
async fn warn_of_lost_fleet(volume: &str, chosen: &Snapshot, all: &[Snapshot], client: &Client) {
    let Some(lost) = latest_of_previous_fleet(all) else { return };
    let operations: Vec<VolumeOperation> =
        client.look_up_query(&["volume-operations"], &[("volume", volume)]).await.unwrap_or_default();
    if operations.iter().any(|operation| is_recovery_before(operation, chosen, all)) {
        return;
    }
    let (id, time) = (short_id(&lost.id), time_and_age(&lost.time));
    errln!("warning: another fleet backed up {volume} before this one did; this fleet's snapshot may lack that data");
    errln!("  the other fleet's latest snapshot is {id} of {time}");
    errln!("  unless you had restored it before this fleet's snapshot was made, run this with the same options:");
    errln!("  `remuda volume restore {volume} {id}`");
}

/// The latest snapshot of another fleet that made none after this fleet's first one. `all` is sorted by time.
fn latest_of_previous_fleet(all: &[Snapshot]) -> Option<&Snapshot> {
    let (before, since) = all.split_at(all.iter().position(|snapshot| snapshot.origin.is_own())?);
    let has_ended = |old: &Snapshot| since.iter().all(|new| new.fleet != old.fleet);
    before.iter().rfind(|old| old.origin == SnapshotOrigin::OtherFleet && has_ended(old))
}

/// Whether `operation` restored another fleet's snapshot before `chosen` was made.
fn is_recovery_before(operation: &VolumeOperation, chosen: &Snapshot, all: &[Snapshot]) -> bool {
    let restored = all.iter().find(|snapshot| operation.snapshot.as_ref() == Some(&snapshot.id));
    let times_ns = operation.finished.as_deref().and_then(unix_ns).zip(unix_ns(&chosen.time));
    operation.kind == OperationKind::Restore
        && operation.state == OperationState::Succeeded
        && restored.is_some_and(|snapshot| snapshot.origin == SnapshotOrigin::OtherFleet)
        && times_ns.is_some_and(|(restored_ns, chosen_ns)| restored_ns <= chosen_ns)
}

/// `snapshot ID in TARGET (ORIGIN, environment NAME, stack NAME) of TIME`.
pub fn describe(snapshot: &Snapshot) -> String {
    let Snapshot { target, environment, .. } = snapshot;
    let (id, time, origin) = (short_id(&snapshot.id), time_and_age(&snapshot.time), origin(snapshot));
    let stack = snapshot.stack.as_ref().map(|stack| format!(", stack {stack}")).unwrap_or_default();
    format!("snapshot {id} in {target} (origin: {origin}; environment {environment}{stack}) of {time}")
}

async fn impact(args: &RestoreArgs, snapshot: &Snapshot, client: &Client) -> Result<Impact, Failure> {
    let names = match &args.name {
        Some(name) => std::slice::from_ref(name),
        None if args.only => std::slice::from_ref(&args.volume),
        None => &snapshot.volumes,
    };
    let mut impact = Impact { lines: vec![format!("will restore {}", describe(snapshot))], is_destructive: false };
    for name in names {
        impact.extend(replacement(name, args.host.as_deref(), client).await?);
    }
    Ok(impact)
}

/// What putting new data into the volume `name` does, optionally on another host.
pub async fn replacement(name: &str, new_host: Option<&str>, client: &Client) -> Result<Impact, Failure> {
    let (hosts, has_users) = match client.look_up::<VolumeDetails>(&["volumes", name]).await {
        Ok(VolumeDetails { host: Some(host), used_by, .. }) => (vec![host], !used_by.is_empty()),
        Ok(volume) => ([volume.stored_on, volume.also_found_on].concat(), !volume.used_by.is_empty()),
        Err(Refusal::NotFound(_)) => (Vec::new(), false),
        Err(refusal) => return Err(refusal.into_failure()),
    };
    let new_host = new_host.filter(|new| hosts != [*new]);
    if hosts.is_empty() {
        let place = new_host.map(|host| format!(" on {host}")).unwrap_or_default();
        return Ok(Impact { lines: vec![format!("will create {name}{place}")], is_destructive: false });
    }
    let warning = if new_host.is_some() { partition_warning(&hosts, client).await } else { None };
    let (hosts, place) = (listed(&hosts), new_host.map(|new| format!(" with a copy on {new}")).unwrap_or_default());
    let restart = if has_users { ", and restart its containers" } else { "" };
    let line = format!("will replace the data of {name} on {hosts}{place}{restart}; that data is kept as an old copy");
    Ok(Impact { lines: [line].into_iter().chain(warning).collect(), is_destructive: true })
}

/// The server does not wait for the containers on a host that is down to stop.
async fn partition_warning(hosts: &[String], client: &Client) -> Option<String> {
    let all: Vec<Host> = client.get(&["hosts"]).await.unwrap_or_default();
    let is_ready = |name: &String| all.iter().any(|host| host.name == *name && host.state == HostState::Ready);
    let host = hosts.iter().find(|name| !is_ready(name))?;
    Some(format!("warning: if {host} is only partitioned from the server, its containers may still accept writes"))
}
