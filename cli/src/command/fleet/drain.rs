//! `remuda host drain|pause|activate`: whether a host gets containers, keeps those it has, or gives them all away.

use std::process::ExitCode;
use std::time::Duration;

use remuda_api::resource::{Address, Availability, DrainPlan, Host, HostPatch, HostState, MoveVolumes};
use reqwest::Method;

use super::host::{host_named, host_to_change};
use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{EXIT_USAGE, Failure, Outcome};
use crate::common::quantity;
use crate::follow::converge::{Aim, End, Goal, look, pursue};
use crate::follow::emptying::Emptying;
use crate::follow::evacuation::Evacuation;
use crate::follow::progress::containers;
use crate::output::confirm::{Confirm, Impact};
use crate::output::drain_plan;
use crate::output::listing::{Format, word};

/// Replacements may take a minute each to serve, connections and programs as long as they are given to end.
const DRAIN_TIMEOUT: &str = "5m";

#[derive(clap::Args)]
pub struct DrainArgs {
    /// Name or unique prefix
    name: String,
    /// Return immediately instead of waiting for the change to finish
    #[arg(short, long)]
    detach: bool,
    /// Maximum time to wait for the change to finish, not counting the time in which volumes move
    #[arg(long, default_value = DRAIN_TIMEOUT, value_name = "TIME", value_parser = quantity::duration)]
    timeout: Duration,
    /// Show what would move and what would go down, without draining; the exit code is 2 if the host has containers, and 1 on an error
    #[arg(long, conflicts_with = "detach")]
    pub plan: bool,
    /// Output format of the plan [default: table]
    #[arg(short, long, value_enum, value_name = "FORMAT", requires = "plan")]
    output: Option<Format>,
    /// Also move the host's volumes, each with its containers
    #[arg(long)]
    move_volumes: bool,
    /// Maximum bytes per second of a move, such as 50MB
    #[arg(long, value_name = "RATE", value_parser = quantity::bytes_per_s, requires = "move_volumes")]
    limit: Option<u64>,
    /// Move volumes although their containers have anonymous volumes or writable bind mounts, which stay behind
    #[arg(long, requires = "move_volumes")]
    leave_other_data: bool,
    #[command(flatten)]
    confirm: Confirm,
}

impl DrainArgs {
    fn moves(&self) -> Option<MoveVolumes> {
        let (limit_bytes_per_s, leave_other_data) = (self.limit.unwrap_or(0), self.leave_other_data);
        self.move_volumes.then_some(MoveVolumes { limit_bytes_per_s, leave_other_data })
    }

    fn plan_query(&self) -> Vec<(&'static str, &'static str)> {
        let flags = [("move_volumes", self.move_volumes), ("leave_other_data", self.leave_other_data)];
        flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| (name, "true")).collect()
    }
}

#[derive(clap::Args)]
pub struct NameArgs {
    /// Name or unique prefix
    name: String,
    #[command(flatten)]
    result: ResultArgs,
}

/// Gives every container away and follows until none is left.
pub async fn drain(args: DrainArgs, client: &Client) -> Outcome {
    let name = match args.plan {
        true => host_named(client, &args.name).await?,
        false => host_to_change(client, &args.name, !args.confirm.yes).await?,
    };
    let query = args.plan_query();
    // An older server has no operations, so this fails before it could return a plan that ignores the volumes.
    let evacuation = match args.move_volumes {
        true => Some(Evacuation::prepare(&name, &query, client).await?),
        false => None,
    };
    if args.plan {
        let plan = client.look_up_query(&["hosts", &name, "drain-plan"], &query).await;
        let plan: DrainPlan = plan.map_err(Refusal::into_failure)?;
        drain_plan::show(&plan, args.output.unwrap_or_default())?;
        let is_empty = plan.containers.is_empty() && plan.volumes.is_empty();
        return Ok(if is_empty { ExitCode::SUCCESS } else { ExitCode::from(EXIT_USAGE) });
    }
    announce(&name, &query, args.confirm, client).await?;
    // These only serve a warning, and older servers have none.
    let addresses: Vec<Address> = client.get(&["addresses"]).await.unwrap_or_default();
    let patch =
        HostPatch { availability: Some(Availability::Drain), move_volumes: args.moves(), ..HostPatch::default() };
    let host: Host = client.send(Method::PATCH, &["hosts", &name], &patch).await.map_err(Refusal::into_failure)?;
    let seen = look(client).await?;
    let emptying = Emptying::of(&host.name, &seen);
    errln!("{}: draining, {}", host.name, containers(emptying.before));
    if host.state != HostState::Ready {
        let reason = host.reason.as_deref().unwrap_or("it is not responding");
        errln!("note: {} is {}: {reason}", host.name, word(&host.state));
    }
    if host.state == HostState::ControlLost {
        for warning in addresses.iter().filter_map(|address| stuck_address(&host.name, address)) {
            errln!("warning: {warning}");
        }
    }
    if let Some(evacuation) = evacuation.filter(|_| !args.detach) {
        tokio::select! {
            moved = evacuation.follow(args.timeout, client) => moved?,
            _ = tokio::signal::ctrl_c() => {
                errln!("detached: the drain continues; see `remuda volume operations`, or end it with `remuda host activate {name}`");
                return Ok(ExitCode::FAILURE);
            }
        }
    }
    if args.detach || emptying.before == 0 {
        return Ok(ExitCode::SUCCESS);
    }
    let done = format!("{} is empty", host.name);
    let goal = Goal { aim: Aim::Empty(emptying.clone()), timeout: args.timeout, done };
    let end = pursue(client, &[goal]).await?;
    if end == End::Done {
        say_what_waits(&emptying, client).await?;
        errln!("to schedule containers on it again, run `remuda host activate {}`", host.name);
        confirm_alive(&host.name, client).await?;
    }
    Ok(end.code())
}

/// Without its agent, a host keeps a floating address until its lifetime ends. One that an older agent took has no limit.
fn stuck_address(host: &str, Address { address, announce }: &Address) -> Option<String> {
    let announce = announce.as_ref().filter(|announce| announce.host.as_deref() == Some(host))?;
    let (length, interface) = (if address.contains(':') { 128 } else { 32 }, announce.interface.as_deref());
    Some(format!(
        "{address} stays on {host} for 30 seconds or more after its agent stopped, and is forwarded to the backends that it knew last; \
         to move it now, run `ip address del {address}/{length} dev {}` on {host}",
        interface.unwrap_or("INTERFACE")
    ))
}

/// Shows what draining this host moves and stops, and asks if a service goes down or data stays behind.
pub async fn announce(name: &str, query: &[(&str, &str)], confirm: Confirm, client: &Client) -> Result<(), Failure> {
    let impact = match client.look_up_query::<DrainPlan>(&["hosts", name, "drain-plan"], query).await {
        // Release 0.1.0 makes no plans.
        Err(Refusal::Other(_)) if confirm.is_interactive() => {
            Ok(Impact::unknown(format!("the server has no plan for {name}: services with data on it will stop")))
        }
        plan => plan.map(|plan| drain_plan::impact(&plan)).map_err(Refusal::into_failure),
    };
    confirm.check(impact, &format!("Drain {name}?")).map(drop)
}

/// The fleet asks nothing of it any more; whether it does, only a host that answers can say.
async fn confirm_alive(name: &str, client: &Client) -> Result<(), Failure> {
    let host: Host = client.get(&["hosts", name]).await?;
    if host.state == HostState::Ready {
        return Ok(());
    }
    let failure = Failure::new(format!("{name} is now {}, so its containers may still be running", word(&host.state)));
    Err(failure.advice("check the machine; its agent stops the containers when it reconnects"))
}

/// Nothing new is placed there; what runs goes on.
pub async fn pause(args: NameArgs, client: &Client) -> Outcome {
    let host = set(&args.name, Availability::Pause, client).await?;
    let effect = "existing containers keep running, and no new ones are scheduled on it";
    args.result.print(&host, format!("{}: paused; {effect}", host.name))?;
    Ok(ExitCode::SUCCESS)
}

pub async fn activate(args: NameArgs, client: &Client) -> Outcome {
    let host = set(&args.name, Availability::Active, client).await?;
    let effect = "new containers can be scheduled on it (run `remuda rebalance` to move existing ones)";
    args.result.print(&host, format!("{}: active; {effect}", host.name))?;
    Ok(ExitCode::SUCCESS)
}

/// Sets it on the host of this name or beginning.
async fn set(typed: &str, availability: Availability, client: &Client) -> Result<Host, Failure> {
    let name = host_to_change(client, typed, true).await?;
    let patch = HostPatch { availability: Some(availability), ..HostPatch::default() };
    client.send(Method::PATCH, &["hosts", &name], &patch).await.map_err(Refusal::into_failure)
}

/// What left the host and found no other place.
async fn say_what_waits(emptying: &Emptying, client: &Client) -> Result<(), Failure> {
    for (reason, count) in emptying.waiting(&look(client).await?) {
        errln!("note: {reason} ({})", containers(count));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use remuda_api::assignment::floating::AnnounceStatus;

    use super::*;

    #[test]
    fn only_the_holder_of_an_address_is_told_how_to_release_it() {
        let (host, interface) = (Some("h2".to_owned()), Some("eth1".to_owned()));
        let announce = Some(AnnounceStatus { host, interface, ..AnnounceStatus::default() });
        let held = Address { address: "2001:db8::200".into(), announce };
        let warning = stuck_address("h2", &held).unwrap();
        assert!(warning.ends_with("run `ip address del 2001:db8::200/128 dev eth1` on h2"), "{warning}");
        assert_eq!(stuck_address("h1", &held), None);
        assert_eq!(stuck_address("h2", &Address { announce: None, ..held }), None);
    }
}
