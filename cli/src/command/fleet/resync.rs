//! `remuda resync`: follows a restored server as it catches up with its hosts, and reviews the result.

use std::process::ExitCode;

use remuda_api::resource::{Resync, ResyncAction, ResyncApplied, ResyncOrder, ResyncState};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::common::failure::{Failure, Outcome};
use crate::output::confirm::{Confirm, Impact};
use crate::output::listing::{Format, ListingArgs, OutputArgs, json, or_dash, out, outln, print};

pub const EXAMPLES: &str = "Examples:
  remuda resync status         show the awaited hosts and what is newer than the backup
  remuda resync keep --all     accept the fleet as it is running
  remuda resync remove shop-web-4

After `remuda restore`, the server waits for its hosts and gets from them what has changed since the backup. No
container restarts, except those with `on_partition: stop_after`.";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Show the awaited hosts and what is newer than the backup
    #[command(after_help = "Examples:
  remuda resync status
  remuda resync status -o json | jq -r .state")]
    Status(OutputArgs),
    /// List the containers that were created or updated after the backup
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda resync ls
  remuda resync ls -o json | jq -r '.[] | select(.is_extra) | .name'"
    )]
    Ls(ListingArgs),
    /// Keep containers that are newer than the backup, and take them off the list
    #[command(after_help = "Examples:
  remuda resync keep --all
  remuda resync keep shop-web-4 shop-web-5

With --all, a server administrator also accepts the lost changes that `remuda resync status` lists, and the
restored keys.")]
    Keep(Selection),
    /// Stop containers that the backup did not have, and scale their services down
    #[command(
        visible_alias = "rm",
        after_help = "Examples:
  remuda resync remove shop-web-5
  remuda resync remove --all

Only extra containers can be removed. To undo an update, use `remuda rollout undo`. A service that the backup did not
have is removed with its last container. Anonymous volumes are abandoned, and named volumes are kept."
    )]
    Remove {
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        confirm: Confirm,
    },
    /// Accept an older store that was put back by hand, and update it from the hosts
    #[command(after_help = "Examples:
  remuda resync accept && remuda resync status

Access that was revoked after the store was copied is revoked again when the hosts return their copies.")]
    Accept,
    /// Stop waiting for hosts that have not reconnected
    #[command(after_help = "Examples:
  remuda resync finish

The containers of a missing host keep running if other hosts can reach it, and are rescheduled otherwise. If the host
reconnects later, it stops the containers that were replaced.")]
    Finish,
    /// Send hosts their assignments although the server could not recover their containers
    #[command(after_help = "Examples:
  remuda resync release h3

The host stops the containers that the server does not know, and abandons their anonymous volumes.")]
    Release {
        /// Hosts that `remuda resync status` lists
        #[arg(required = true, value_name = "HOST")]
        hosts: Vec<String>,
        #[command(flatten)]
        confirm: Confirm,
    },
}

#[derive(clap::Args)]
pub struct Selection {
    /// Select every listed container that the command applies to
    #[arg(long, conflicts_with = "names")]
    all: bool,
    /// Containers that `remuda resync ls` lists
    #[arg(required_unless_present = "all", value_name = "CONTAINER")]
    names: Vec<String>,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    let (action, names, all) = match command {
        Command::Status(args) => return status(&get(client).await?, args.output).map(|()| ExitCode::SUCCESS),
        Command::Ls(args) => return args.print(&get(client).await?.containers).map(|()| ExitCode::SUCCESS),
        Command::Keep(Selection { all, names }) => (ResyncAction::Keep, names, all),
        Command::Remove { selection: Selection { all, names }, confirm } => {
            let listed = get(client).await?.containers;
            let chosen = listed.iter().filter(|one| one.is_extra && (all || names.contains(&one.name)));
            confirm.check(Ok(impact(chosen.map(|one| format!("stop {} on {}", one.name, one.host)))), "Continue?")?;
            (ResyncAction::Remove, names, all)
        }
        Command::Accept => (ResyncAction::Accept, Vec::new(), false),
        Command::Finish => (ResyncAction::Finish, Vec::new(), false),
        Command::Release { hosts, confirm } => {
            let line = |host| format!("stop the containers on {host} that the server does not know");
            confirm.check(Ok(impact(hosts.iter().map(line))), "Continue?")?;
            (ResyncAction::Release, hosts, false)
        }
    };
    let order = ResyncOrder { action, names, all };
    let applied: ResyncApplied = client.send(Method::POST, &["resync"], &order).await.map_err(Refusal::into_failure)?;
    for line in &applied.changes {
        outln!("{line}")?;
    }
    if applied.changes.is_empty() {
        eprintln!("nothing to do: no listed container matches");
    }
    Ok(ExitCode::SUCCESS)
}

async fn get(client: &Client) -> Result<Resync, Failure> {
    client.get(&["resync"]).await
}

fn impact(lines: impl Iterator<Item = String>) -> Impact {
    let lines: Vec<String> = lines.map(|line| format!("{line}, abandoning anonymous volumes")).collect();
    Impact { is_destructive: !lines.is_empty(), lines }
}

fn status(resync: &Resync, format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        return out(&json(resync)?);
    }
    out(&(summary(resync) + "\n"))?;
    let hosts: Vec<String> = resync.hosts.iter().map(|host| format!("{}: {}", host.name, host.reason)).collect();
    let sections = [
        ("Hosts that receive no assignment:", &hosts),
        (
            "Services that were removed after the backup; they stay stopped until `remuda start`:",
            &resync.stopped_services,
        ),
        ("Secrets and configs that no host returned; deploy or create them again:", &resync.missing_secrets),
        (
            "Changes that were lost; make them again, or accept them with `remuda resync keep --all`:",
            &resync.lost_changes,
        ),
    ];
    for (heading, lines) in sections.into_iter().filter(|(_, lines)| !lines.is_empty()) {
        out(&format!("\n{heading}\n"))?;
        lines.iter().try_for_each(|line| outln!("  {line}"))?;
    }
    if resync.containers.is_empty() {
        return Ok(());
    }
    out("\nContainers that are newer than the backup; use `remuda resync keep` or `remuda resync remove`:\n")?;
    print(&resync.containers, format)
}

fn summary(resync: &Resync) -> String {
    let source = resync.backup_time.as_ref().map_or("an older store".into(), |time| format!("the backup of {time}"));
    let restored = format!("Restored from {source} at {}.", or_dash(&resync.restore_time));
    match resync.state {
        ResyncState::None => "This environment has never been restored.".into(),
        ResyncState::OutdatedStore => "The server's store is older than its hosts. Put the newest store back, or run \
                                       `remuda resync accept` to update this one from the hosts."
            .into(),
        ResyncState::Waiting => format!(
            "{restored}\nThe server is waiting for hosts{}. Containers keep running, but nothing can be changed.\nIf \
             the hosts will not return, run `remuda resync finish`.",
            resync.deadline.as_ref().map(|time| format!(" until {time}")).unwrap_or_default()
        ),
        ResyncState::Resumed => format!("{restored}\nThe server has resumed normal operation."),
    }
}
