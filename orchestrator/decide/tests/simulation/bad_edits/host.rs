//! A host that applies its assignment at once. Its containers take a second to start.
//!
//! A container listens on the ports in its variable `PORTS` and speaks HTTP/1.1 there. Only the health command `check`
//! passes, and only the request `GET / HTTP/1.0`. A link to a service other than `db` breaks the container. An image
//! exposes the port in its tag, or else 80.

use std::collections::BTreeMap;

use remuda_api::assignment::{Assignment, Check, Container, Trial, TrialResult};
use remuda_api::image::ImageStatus;
use remuda_api::link::{CheckOutcome, CheckResult, ContainerStatus, FailedPort, Report};
use remuda_api::moment::rfc3339;

const START_MS: u64 = 1_000;
const TRIAL_MS: u64 = 2_000;

/// What happens to a container that is created from a broken program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Exits,
    IsUnhealthy,
}

#[derive(Clone, Debug)]
pub struct Unit {
    pub told: Container,
    pub started_ms: u64,
    fault: Option<Fault>,
    /// The ID of its trial, and when that began.
    trial: Option<(u64, u64)>,
}

impl Unit {
    fn is_running(&self, now_ms: u64) -> bool {
        !self.told.stop && now_ms >= self.started_ms && self.fault != Some(Fault::Exits)
    }

    pub fn answers(&self, port: u32, scheme: &str, now_ms: u64) -> bool {
        let ports = self.told.environment.iter().find_map(|pair| pair.strip_prefix("PORTS="));
        let listens = ports.is_some_and(|ports| ports.split(',').any(|own| own == port.to_string()));
        self.is_running(now_ms) && self.is_working() && listens && ["tcp", "http"].contains(&scheme)
    }

    fn passes(&self, check: &Check, now_ms: u64) -> bool {
        self.answers(check.port, "tcp", now_ms) && ["", "GET / HTTP/1.0"].contains(&check.request_line.as_str())
    }

    fn is_working(&self) -> bool {
        self.fault.is_none() && self.told.links.iter().all(|link| link.service == "db")
    }

    fn is_healthy(&self) -> bool {
        self.is_working() && self.told.health_command.as_ref().is_none_or(|command| command.argv == ["check"])
    }

    fn error_of(&self, trial: &Trial, now_ms: u64) -> Option<String> {
        let closed = trial.ports.iter().find(|one| !self.answers(one.port, &one.scheme, now_ms));
        let command = trial.command.iter().find(|command| command.argv != ["check"]);
        let check = trial.check.iter().find(|check| !self.passes(check, now_ms));
        (closed.map(|one| format!("port {} is closed", one.port)))
            .or(command.map(|_| "the command failed".to_owned()))
            .or(check.map(|_| "the check failed".to_owned()))
    }

    fn status(&mut self, now_ms: u64) -> ContainerStatus {
        let (state, health) = match () {
            () if self.told.stop => ("stopped", ""),
            () if now_ms < self.started_ms => ("starting", ""),
            () if self.fault == Some(Fault::Exits) => ("failed", ""),
            () if self.is_healthy() => ("running", "healthy"),
            () => ("running", "unhealthy"),
        };
        let trial = self.told.trial.clone().filter(|_| health == "healthy");
        self.trial =
            trial.as_ref().map(|trial| self.trial.filter(|(id, _)| *id == trial.id).unwrap_or((trial.id, now_ms)));
        let ended = trial.filter(|_| self.trial.is_some_and(|(_, since_ms)| since_ms + TRIAL_MS <= now_ms));
        ContainerStatus {
            name: self.told.name.clone(),
            state: state.into(),
            health: health.into(),
            started: if state == "starting" { String::new() } else { rfc3339(self.started_ms) },
            reason: if self.is_healthy() { String::new() } else { "it is broken".into() },
            spec_revision: self.told.spec_revision,
            image_port: self.told.image.split_once(':').and_then(|(_, tag)| tag.parse().ok()).unwrap_or(80),
            trial: ended.map(|trial| TrialResult::new(trial.id, self.error_of(&trial, now_ms))),
            ..ContainerStatus::default()
        }
    }
}

#[derive(Clone, Default)]
pub struct Host {
    pub held: Assignment,
    pub units: BTreeMap<String, Unit>,
    /// A published port that it cannot open.
    pub blocked_port: Option<u32>,
}

impl Host {
    /// `fault` tells what happens to a container that is created now.
    pub fn apply(&mut self, assignment: Assignment, fault: impl Fn(&Container) -> Option<Fault>, now_ms: u64) {
        let mut before = std::mem::take(&mut self.units);
        for told in assignment.containers.iter().cloned() {
            let unit = match before.remove(&told.name).filter(|unit| unit.told.spec_revision == told.spec_revision) {
                Some(unit) => Unit { told, ..unit },
                None => Unit { fault: fault(&told), told, started_ms: now_ms + START_MS, trial: None },
            };
            self.units.insert(unit.told.name.clone(), unit);
        }
        self.held = assignment;
    }

    /// `fleet` has the containers of all hosts by endpoint ID.
    pub fn report(&mut self, fleet: &BTreeMap<u32, Unit>, now_ms: u64) -> Report {
        let result = |check: &Check| {
            let passes = fleet.get(&check.endpoint_id).is_some_and(|unit| unit.passes(check, now_ms));
            let outcome = if passes { CheckOutcome::Passing } else { CheckOutcome::Failing };
            CheckResult { endpoint_id: check.endpoint_id, outcome: outcome as i32, reason: String::new() }
        };
        let services = || self.held.services.iter();
        let pulls = services().filter_map(|service| Some((service.id, service.prefetch.as_ref()?.request)));
        let blocked = services().filter(|one| one.ports.iter().any(|port| Some(port.published) == self.blocked_port));
        Report {
            generation: self.held.generation,
            complete: true,
            is_applied: true,
            checks: self.held.checks.iter().map(result).collect(),
            images: pulls
                .map(|(service_id, request)| ImageStatus { service_id, request, error: String::new() })
                .collect(),
            failed_ports: blocked
                .map(|one| FailedPort::new(one.id, "8080/tcp".into(), "no room".into()).at(self.held.generation))
                .collect(),
            containers: self.units.values_mut().map(|unit| unit.status(now_ms)).collect(),
            ..Report::default()
        }
    }
}
