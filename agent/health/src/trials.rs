//! Runs the trials of this host's containers: the checks and target ports of an update must each pass once.
//!
//! Results are kept in memory only. A restarted agent runs the open trials again.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::{AbortHandle, abortable, try_join_all, try_join3};
use futures::stream::FuturesUnordered;
use remuda_agent_model::shown::Shown;
use remuda_api::assignment::{self, Container, TargetPort, Trial, TrialResult};
use remuda_api::health::HealthCommand;
use remuda_api::link::CheckOutcome;
use remuda_sys::clock::now_ms;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::probe::probe;
use super::rota::Turn;
use super::tally::Tally;
use super::{commands, target_port};
use crate::desired::Check;
use crate::runtime::Runtimes;

/// The longest pause between two attempts. The container has already started, and the update waits for the result.
const PAUSE_MAX_MS: u64 = 5_000;
const PORT_PAUSE: Duration = Duration::from_millis(250);

/// A container's name, the time of its start in Unix milliseconds, and the trial's ID.
type Key = (String, u64, u64);

/// The trials that have ended.
#[derive(Clone, Debug, Default)]
pub struct Results(BTreeMap<Key, Option<String>>);

impl Results {
    /// `shown`, with the results in the statuses of their containers.
    pub fn add_to(&self, mut shown: Arc<Shown>) -> Arc<Shown> {
        for ((name, started_ms, id), error) in &self.0 {
            let is_same_run = shown.observed.units.get(name).is_some_and(|unit| unit.started_ms == *started_ms);
            if let Some(at) = shown.containers.iter().position(|status| status.name == *name).filter(|_| is_same_run) {
                Arc::make_mut(&mut shown).containers[at].trial = Some(TrialResult::new(*id, error.clone()));
            }
        }
        shown
    }
}

/// Runs each trial once for each start of its container, until the agent ends.
pub async fn run(mut shown: watch::Receiver<Arc<Shown>>, runtimes: Arc<Runtimes>, results: watch::Sender<Results>) {
    let mut begun: BTreeMap<Key, AbortHandle> = BTreeMap::new();
    let mut running = FuturesUnordered::new();
    shown.mark_changed();
    loop {
        tokio::select! {
            changed = shown.changed() => {
                if changed.is_err() {
                    return;
                }
                let now = shown.borrow_and_update().clone();
                let open = open_trials(&now);
                begun.extract_if(.., |key, _| !open.contains_key(key)).for_each(|(_, handle)| handle.abort());
                results.send_if_modified(|all| all.0.extract_if(.., |key, _| !open.contains_key(key)).count() > 0);
                for (key, container) in open.into_iter().filter(|(_, container)| is_ready(&now, container)) {
                    let (Some(trial), Some(ip)) = (container.trial.clone(), address(&now, container)) else { continue };
                    begun.entry(key.clone()).or_insert_with(|| {
                        let (future, handle) = abortable(test(runtimes.clone(), key, ip, *trial));
                        running.push(future);
                        handle
                    });
                }
            }
            Some(ended) = running.next() => {
                if let Ok((key, result)) = ended {
                    results.send_modify(|all| drop(all.0.insert(key, result.err())));
                }
            }
        }
    }
}

/// The trials of the containers that exist with the program that the assignment has.
fn open_trials(shown: &Shown) -> BTreeMap<Key, &Container> {
    let containers = shown.told.iter().flat_map(|assignment| &assignment.rest().containers);
    let open = containers.filter(|container| !container.stop).filter_map(|container| {
        let id = container.trial.as_ref()?.id;
        let unit =
            shown.observed.units.get(&container.name).filter(|unit| unit.spec_revision == container.spec_revision)?;
        Some(((container.name.clone(), unit.started_ms, id), container))
    });
    open.collect()
}

fn is_ready(shown: &Shown, container: &Container) -> bool {
    let status = shown.containers.iter().find(|status| status.name == container.name);
    status.is_some_and(|status| status.state == "running" && status.health == "healthy")
}

/// A container without an overlay address listens on its host's.
fn address(shown: &Shown, container: &Container) -> Option<Ipv4Addr> {
    let host = &shown.desired.as_ref()?.host;
    // A host with only IPv6 has a placeholder as its underlay address.
    let own =
        if remuda_agent_model::action::is_placeholder(host.underlay_ip) { host.overlay_ip } else { host.underlay_ip };
    Some(container.ip.parse().unwrap_or(own))
}

async fn test(runtimes: Arc<Runtimes>, key: Key, ip: Ipv4Addr, trial: Trial) -> (Key, Result<(), String>) {
    let deadline = Instant::now() + Duration::from_millis(trial.port_timeout_ms);
    let result = try_join3(
        try_join_all(trial.command.iter().map(|command| test_command(&runtimes, &key, command))),
        try_join_all(trial.check.iter().map(|check| test_check(ip, check))),
        try_join_all(trial.ports.iter().map(|port| test_port(ip, port, deadline))),
    );
    let result = result.await.map(drop);
    (key, result)
}

async fn pause(interval_ms: u64) {
    sleep(Duration::from_millis(interval_ms.clamp(1, PAUSE_MAX_MS))).await;
}

/// Passes at the first success, and fails after `retries` failures that follow the start period.
async fn test_command(runtimes: &Runtimes, (name, started_ms, _): &Key, command: &HealthCommand) -> Result<(), String> {
    let mut failures = 0;
    loop {
        let is_starting = now_ms().saturating_sub(*started_ms) < command.start_period_ms;
        match commands::take(runtimes, &Turn::extra(name, command)).await {
            Some(Ok(())) => return Ok(()),
            Some(Err(error)) if !is_starting => {
                failures += 1;
                if failures >= command.retries {
                    return Err(format!("the new health check command failed: {error}"));
                }
            }
            Some(Err(_)) | None => {}
        }
        pause(command.interval_ms).await;
    }
}

async fn test_check(ip: Ipv4Addr, record: &assignment::Check) -> Result<(), String> {
    let check = Check {
        endpoint_id: 0,
        target: SocketAddrV4::new(ip, port_number(record.port)?),
        // The text is sent as the first line of a request.
        request_line: record.request_line.lines().next().map(str::to_owned),
        interval_ms: record.interval_ms,
        timeout_ms: record.timeout_ms,
        rise: record.rise,
        fall: record.fall,
    };
    let mut tally = Tally::default();
    loop {
        if let Some(result) = probe(&check).await {
            tally.note(result, check.rise, check.fall);
        }
        match tally.outcome {
            CheckOutcome::Passing => return Ok(()),
            CheckOutcome::Failing => return Err(format!("the new health check failed: {}", tally.reason)),
            CheckOutcome::Unknown => pause(check.interval_ms).await,
        }
    }
}

async fn test_port(ip: Ipv4Addr, port: &TargetPort, deadline: Instant) -> Result<(), String> {
    let address = SocketAddrV4::new(ip, port_number(port.port)?);
    loop {
        let is_last = Instant::now() >= deadline;
        match target_port::test(address, &port.scheme).await {
            Err(_) if !is_last => sleep(PORT_PAUSE).await,
            result => return result,
        }
    }
}

fn port_number(port: u32) -> Result<u16, String> {
    u16::try_from(port).map_err(|_| format!("{port} is not a port number"))
}
