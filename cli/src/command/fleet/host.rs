//! `remuda hosts` and `remuda host …`.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::process::ExitCode;

use remuda_api::resource::status::StatusProblem;
use remuda_api::resource::{Host, HostPatch, HostState, Volume};
use reqwest::Method;

use super::drain::{self, DrainArgs, NameArgs};
use crate::client::connection::ConnectionArgs;
use crate::client::name;
use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};
use crate::common::quantity;
use crate::follow::progress::containers;
use crate::output::confirm::listed;
use crate::output::listing::{Format, ListingArgs, first_line, json, out, outln, word};
use crate::output::problems::Problems;
use crate::output::swarm_rows::NodeRow;

/// Conditions that are printed below the table. A fault of the network can give every host one.
const CONDITIONS_SHOWN: usize = 3;

#[derive(clap::Args)]
pub struct ListArgs {
    #[command(flatten)]
    output: ListingArgs,
}

#[derive(clap::Subcommand)]
pub enum Command {
    /// List hosts (same as `remuda hosts`)
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda host ls
  remuda host ls -o json | jq -r '.[].name'"
    )]
    Ls(ListArgs),
    /// Show details of a host
    #[command(after_help = "Examples:
  remuda host inspect h1
  remuda host inspect h1 | jq .labels")]
    Inspect {
        /// Name or unique prefix
        name: String,
    },
    /// Move all containers off a host and stop scheduling on it
    #[command(after_help = "Examples:
  remuda host drain h2                 wait until the host is empty
  remuda host drain h2 --plan          show what would move and what would go down
  remuda host drain h2 --move-volumes  also move its volumes, to retire the host
  remuda host drain h2 --detach        return immediately
  remuda host drain h2 && ssh h2 reboot
  remuda host activate h2              return the host to service

Each replacement starts before the old container is removed from DNS and load balancing. The old container then has
up to the service's drain_timeout_ms to finish its connections before it is stopped. A container that fits on no
other host stays pending, and `remuda ps` shows why. Containers of global services are stopped and not replaced.
Without --move-volumes, containers with a local volume stop until the host is active again.
On a terminal, the command asks first if a service would go down or data would stay behind.
If you press Ctrl-C, the drain continues and the exit code is 1.")]
    Drain(DrainArgs),
    /// Stop scheduling new containers on a host; existing containers keep running
    #[command(after_help = "Examples:
  remuda host pause h2
  remuda host activate h2")]
    Pause(NameArgs),
    /// Resume scheduling containers on a host
    #[command(after_help = "Examples:
  remuda host activate h2

Containers that were moved off the host do not move back automatically. Run `remuda rebalance` to redistribute them.")]
    Activate(NameArgs),
    /// Remove a host from the fleet and reschedule its containers; a running agent cleans up the host
    #[command(after_help = "Examples:
  remuda host rm h3            remove the host, whatever its state
  remuda host rm h3 --dead     remove a failed host; rejected if the host still responds

With --dead, the containers are rescheduled immediately, even if rescheduling is suspended because too many hosts
failed at once (see `remuda hosts -o wide`). If the host comes back, it is no longer a member of the fleet. Run
`remuda leave` on it to stop its containers, and then join it again.

The data of its local volumes does not move. Their containers are pending until a host with that data joins, under
any name. Anonymous volumes stay too, but are not used again. Move the data first with `remuda host drain HOST
--move-volumes`. If the host is lost, use `remuda volume failover` or `remuda volume restore`.")]
    Rm {
        /// Full name (prefixes are not accepted)
        name: String,
        /// Remove the host only if it is dead, and reschedule its containers immediately
        #[arg(long)]
        dead: bool,
        /// Do not prompt for confirmation
        #[arg(short, long, visible_short_alias = 'y', visible_alias = "yes", conflicts_with = "dead")]
        force: bool,
    },
    /// Set or remove host labels
    #[command(after_help = "Examples:
  remuda host label h1 zone=a disk=ssd      set two labels
  remuda host label h1 disk-                remove a label

To restrict a service to hosts with a label, add a constraint to its Compose file:
  deploy: {placement: {constraints: [\"node.labels.zone == a\"]}}")]
    Label {
        /// Name or unique prefix
        name: String,
        /// KEY=VALUE sets a label, KEY- removes it
        #[arg(required = true, value_name = "KEY=VALUE|KEY-")]
        labels: Vec<String>,
        #[command(flatten)]
        result: ResultArgs,
    },
    /// Return the tunnels to IPv4 and the full MTU, after the network between the hosts has been repaired
    #[command(name = "reset-tunnels", alias = "reset-mtu")]
    #[command(after_help = "Examples:
  remuda host reset-tunnels
  remuda doctor --fleet        shows the address and MTU of each path

Dual-stack hosts that changed to IPv6, because the tunnel failed over IPv4, return to IPv4. If it still fails, their
traffic is lost for several seconds until they change again.

An MTU that was lowered for a narrow path is raised at once, without waiting for the hosts to measure the path. If it is
still narrow, large packets are lost for a few seconds until the MTU is lowered again.")]
    ResetMtu,
}

/// `as_swarm`: the table has Swarm's columns.
pub async fn list(args: ListArgs, as_swarm: bool, client: &Client) -> Outcome {
    let hosts: Vec<Host> = client.get(&["hosts"]).await?;
    let code = show(&hosts, args.output, as_swarm)?;
    let is_of_host =
        |problem: &StatusProblem| problem.stack().is_none() && hosts.iter().any(|h| h.name == problem.object);
    Problems::read(client, args.output.output, is_of_host).await.notes().iter().for_each(|note| errln!("note: {note}"));
    Ok(code)
}

/// Prints the hosts, followed by notes on those that need attention.
pub fn show(hosts: &[Host], output: ListingArgs, as_swarm: bool) -> Outcome {
    match as_swarm && output.output == Format::Table {
        true => output.print(&hosts.iter().map(NodeRow).collect::<Vec<_>>())?,
        false => output.print(hosts)?,
    }
    if output.output == Format::Table {
        alarms(hosts).iter().for_each(|line| errln!("{line}"));
    }
    Ok(ExitCode::SUCCESS)
}

/// What needs a look, one line per state: `note: h2, h3 are dead; h2: no report for 8.2 s, …`.
fn alarms(hosts: &[Host]) -> Vec<String> {
    let mut by_state: BTreeMap<String, Vec<&Host>> = BTreeMap::new();
    for host in hosts.iter().filter(|host| !matches!(host.state, HostState::Ready | HostState::Joining)) {
        by_state.entry(word(&host.state)).or_default().push(host);
    }
    let mut lines: Vec<String> = by_state.iter().map(|(state, hosts)| alarm(state, hosts)).collect();
    let sick: Vec<&str> =
        hosts.iter().filter(|host| !host.problems.is_empty()).map(|host| host.name.as_str()).collect();
    if !sick.is_empty() {
        lines.push(format!("note: problems on {} (see `remuda hosts -o wide`)", sick.join(", ")));
    }
    let conditions = hosts.iter().flat_map(|host| host.conditions.iter().map(|found| (&host.name, &found.message)));
    let mut notes = conditions.map(|(host, message)| format!("note: {host}: {message}"));
    lines.extend(notes.by_ref().take(CONDITIONS_SHOWN));
    if notes.next().is_some() {
        lines.push("note: more hosts have a condition (see `remuda hosts -o wide`)".to_owned());
    }
    lines
}

fn alarm(state: &str, hosts: &[&Host]) -> String {
    let names: Vec<&str> = hosts.iter().map(|host| host.name.as_str()).collect();
    let reason = |host: &&Host| host.reason.as_deref().map(first_line).filter(|reason| !reason.is_empty());
    match hosts {
        [one] => {
            format!("note: {} is {state}{}", one.name, reason(one).map(|why| format!(": {why}")).unwrap_or_default())
        }
        _ => {
            let first = hosts.iter().find_map(|host| Some(format!("; {}: {}", host.name, reason(host)?)));
            format!("note: {} are {state}{} (see `remuda hosts -o wide`)", names.join(", "), first.unwrap_or_default())
        }
    }
}

/// The words are checked before a server is looked for.
pub async fn run(command: Command, connection: &ConnectionArgs) -> Outcome {
    let client = || Client::new(connection.connection()?);
    match command {
        Command::Ls(args) => list(args, false, &client()?).await,
        Command::Inspect { name } => inspect(&name, &client()?).await,
        Command::Drain(args) => drain::drain(args, &client()?).await,
        Command::Pause(args) => drain::pause(args, &client()?).await,
        Command::Activate(args) => drain::activate(args, &client()?).await,
        Command::Rm { name, dead, force } => {
            let client = client()?;
            if !dead && !force {
                confirm(&name, &client).await?;
            }
            remove(&name, dead, &client).await
        }
        Command::ResetMtu => {
            client()?.delete(&["path-mtu"]).await.map_err(Refusal::into_failure)?;
            outln!("the tunnels try IPv4 and the full MTU again")?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Label { name, labels, result } => {
            let changes = label_changes(&labels)?;
            label(&name, changes, result, &client()?).await
        }
    }
}

/// Who sits at a terminal is asked before a host that is well goes; scripts know what they do.
async fn confirm(name: &str, client: &Client) -> Result<(), Failure> {
    let hosts: Vec<Host> = client.get(&["hosts"]).await?;
    let Some(host) = hosts.iter().find(|host| host.name == name && host.state == HostState::Ready) else {
        return Ok(());
    };
    if !std::io::stdin().is_terminal() {
        return Ok(());
    }
    let volumes: Vec<Volume> = client.get(&["volumes"]).await?;
    let here = volumes.into_iter().filter(|volume| volume.host.as_deref() == Some(name));
    let here: Vec<String> = here.map(|volume| volume.name).collect();
    if !here.is_empty() {
        errln!("{name} has the data of {}; containers that need it will be pending until it rejoins", listed(&here));
        errln!("to keep them running, first run `remuda host drain {name} --move-volumes`");
    }
    eprint!("{name} is ready and runs {}, which will be rescheduled. Remove it? [y/N] ", containers(host.containers));
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).cannot("read the answer")?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(Failure::new("cancelled; nothing was changed")
            .advice("move its containers first with `remuda host drain`, or skip the prompt with --force")),
    }
}

/// Only the full name: what is removed is not guessed.
pub async fn remove(name: &str, only_dead: bool, client: &Client) -> Outcome {
    let query: &[(&str, &str)] = if only_dead { &[("dead", "true")] } else { &[] };
    match client.delete_query(&["hosts", name], query).await {
        Ok(_) => outln!("{name}: removed")?,
        Err(Refusal::NotFound(problem)) => {
            return Err(match host_named(client, name).await {
                Ok(like) => Refusal::NotFound(problem)
                    .into_failure()
                    .advice(format!("did you mean `{like}`? The full name is required to remove a host")),
                Err(failure) => failure,
            });
        }
        Err(refusal) => return Err(refusal.into_failure()),
    }
    Ok(ExitCode::SUCCESS)
}

pub async fn inspect(typed: &str, client: &Client) -> Outcome {
    let name = host_named(client, typed).await?;
    let host: serde_json::Value = client.get(&["hosts", &name]).await?;
    out(&json(&host)?)?;
    Ok(ExitCode::SUCCESS)
}

async fn label(typed: &str, labels: BTreeMap<String, Option<String>>, result: ResultArgs, client: &Client) -> Outcome {
    let name = host_to_change(client, typed, true).await?;
    let patch = HostPatch { labels, ..HostPatch::default() };
    let host: Host = client.send(Method::PATCH, &["hosts", &name], &patch).await.map_err(Refusal::into_failure)?;
    let labels: Vec<String> = host.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let labels = if labels.is_empty() { "no labels".to_owned() } else { labels.join(" ") };
    result.print(&host, format!("{name}: {labels}"))?;
    Ok(ExitCode::SUCCESS)
}

/// `zone=a` sets, `disk-` removes (None); the same key twice is a mistake.
pub fn label_changes(words: &[String]) -> Result<BTreeMap<String, Option<String>>, Failure> {
    let mut changes = BTreeMap::new();
    for word in words {
        let (key, value) = match (quantity::label(word), word.strip_suffix('-')) {
            (Ok((key, value)), _) => (key, Some(value)),
            (Err(_), Some(key)) if !key.is_empty() => (key.to_owned(), None),
            _ => {
                return Err(Failure::usage(format!("invalid label `{word}`"))
                    .advice("use KEY=VALUE to set a label and KEY- to remove one, such as zone=a disk-"));
            }
        };
        if changes.insert(key.clone(), value).is_some() {
            return Err(Failure::usage(format!("label `{key}` is given twice")));
        }
    }
    Ok(changes)
}

/// The host of this name, id or beginning.
pub async fn host_named(client: &Client, typed: &str) -> Result<String, Failure> {
    name::host_of(&client.get::<Vec<Host>>(&["hosts"]).await?, typed)
}

/// Like [`host_named`], for a command that changes the host. See [`name::Meant::confirm`].
pub async fn host_to_change(client: &Client, typed: &str, may_ask: bool) -> Result<String, Failure> {
    let (host, is_id) = selected(client, typed).await?;
    if !is_id {
        name::Meant::host(typed, &host).confirm(client, may_ask).await?;
    }
    Ok(host)
}

/// The host with this name or ID, for a Docker command that changes it.
pub async fn exact_host(client: &Client, typed: &str) -> Result<String, Failure> {
    let (host, is_id) = selected(client, typed).await?;
    if !is_id {
        name::Meant::host(typed, &host).require_exact()?;
    }
    Ok(host)
}

/// The host's name, and whether `typed` is its ID. The ID `1` is also a prefix of the name `10-0-0-5`.
async fn selected(client: &Client, typed: &str) -> Result<(String, bool), Failure> {
    let hosts: Vec<Host> = client.get(&["hosts"]).await?;
    Ok((name::host_of(&hosts, typed)?, hosts.iter().any(|host| host.node_id.to_string() == typed)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_set_and_removed_in_one_go() {
        let words = ["zone=a", "disk-", "note=b-"].map(String::from);
        let changes = label_changes(&words).unwrap();
        assert_eq!(changes["zone"].as_deref(), Some("a"));
        assert_eq!(changes["disk"], None);
        assert_eq!(changes["note"].as_deref(), Some("b-"));
    }

    fn host(name: &str, state: HostState, reason: Option<&str>) -> Host {
        let bare = r#"{"name":"","node_id":1,"underlay_ip":"","cidrs":[],"state":"ready","availability":"active","labels":{},
            "cpu":1.0,"memory":1,"containers":0,"generation":0,"version":"","reason":null,"problems":[]}"#;
        let bare: Host = serde_json::from_str(bare).unwrap();
        Host { name: name.into(), state, reason: reason.map(Into::into), ..bare }
    }

    #[test]
    fn a_listing_ends_with_what_needs_a_look() {
        let held = Some("no report for 8.2 s; nothing moves before `remuda host rm --dead h2`");
        let sick = Host { problems: vec!["port 80 is taken".into()], ..host("h5", HostState::Ready, None) };
        let hosts = [
            host("h1", HostState::Ready, None),
            host("h2", HostState::Dead, held),
            host("h3", HostState::Dead, held),
            host("h4", HostState::Suspect, Some("no sign of life")),
            sick,
        ];
        let expected = [
            "note: h2, h3 are dead; h2: no report for 8.2 s; nothing moves before `remuda host rm --dead h2` (see `remuda hosts \
             -o wide`)",
            "note: h4 is suspect: no sign of life",
            "note: problems on h5 (see `remuda hosts -o wide`)",
        ];
        assert_eq!(alarms(&hosts), expected);
        assert!(alarms(&hosts[..1]).is_empty());
    }

    #[test]
    fn what_is_no_label_is_wrong_usage() {
        for words in [["zone"].as_slice(), &["-"], &["=a"], &["a=1", "a-"]] {
            let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
            assert!(label_changes(&words).is_err(), "{words:?}");
        }
    }
}
