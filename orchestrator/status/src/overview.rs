//! The one list of problems, from which the status, the listings, the metrics and the notifications are made.

mod addresses;
mod blocks;
mod data;
pub mod disks;
mod findings;
mod hosts;
mod ingress;
mod overdue;
mod ports;
mod security;
mod servers;
mod services;
mod volumes;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use remuda_api::ingress::{Certificate, IngressStatus};
use remuda_api::notify::Notifier;
use remuda_api::problem::ProblemKind;
use remuda_api::resource::status::{FleetStatus, Severity};
use remuda_api::servers::Server;
use remuda_decide::state::State;
use remuda_decide::view;

use crate::inspections::Inspections;
use findings::Findings;
pub use servers::{Backups, Upload};

/// These limits keep the response small, whatever the size of the fleet.
pub const PROBLEMS_MAX: usize = 50;
pub const LISTED_MAX: usize = 48;

/// What is known outside the environment's state.
#[derive(Default)]
pub struct Facts {
    pub servers: Vec<Server>,
    pub certificates: Vec<Certificate>,
    pub ca_expires_ms: u64,
    pub backups: Backups,
    /// By login provider.
    pub user_check_errors: BTreeMap<String, String>,
}

/// What the caller may see.
pub enum Scope {
    Environment(Facts),
    /// These stacks, and the list of hosts.
    Stacks(BTreeSet<String>),
}

/// A service's reference to an object that a key which is limited to its stack may not use.
pub struct Rejected {
    pub stack: String,
    pub service: String,
    pub reason: String,
    pub fix: String,
}

impl Rejected {
    fn report(&self, findings: &mut Findings) {
        let message = format!("a key that is limited to its stack cannot deploy it again: {}", self.reason);
        let path = format!("{}/{}", self.stack, self.service);
        findings.add(ProblemKind::ReferenceRejected, Severity::Warning, &path, &message, self.fix.clone());
    }
}

/// What the server has found out, in any scope.
#[derive(Default)]
pub struct Observations<'a> {
    pub rejected: &'a [Rejected],
    /// None if the ingress is disabled.
    pub ingress: Option<IngressStatus>,
    pub inspections: Inspections,
    pub notifiers: Vec<Notifier>,
}

pub fn status(state: &State, scope: &Scope, now_ms: u64) -> FleetStatus {
    status_with(state, scope, &[], now_ms)
}

/// The status, with `rejected` among the problems of services.
pub fn status_with(state: &State, scope: &Scope, rejected: &[Rejected], now_ms: u64) -> FleetStatus {
    shorten(assess(state, scope, &Observations { rejected, ..Observations::default() }, now_ms))
}

/// Keeps the worst [`PROBLEMS_MAX`] problems.
pub fn shorten(mut status: FleetStatus) -> FleetStatus {
    status.problems.truncate(PROBLEMS_MAX);
    status
}

/// The status with all of its problems, which have no start times yet.
pub fn assess(state: &State, scope: &Scope, observations: &Observations, now_ms: u64) -> FleetStatus {
    let (mut findings, all_hosts) = (Findings::default(), view::hosts(state));
    let mut status = FleetStatus {
        environment: state.fleet.environment.clone(),
        generation: state.revision,
        hosts: hosts::count(&all_hosts),
        ..FleetStatus::default()
    };
    let is_visible = |stack: &str| match scope {
        Scope::Environment(_) => true,
        Scope::Stacks(stacks) => stacks.contains(stack),
    };
    if state.is_stale {
        servers::report_stale(&mut findings);
    }
    if let Scope::Environment(facts) = scope {
        servers::check(state, &facts.servers, &mut findings);
        blocks::check(state, &mut findings);
        hosts::check(state, &all_hosts, status.hosts, now_ms, &mut findings);
        disks::check(state, &facts.servers, &observations.inspections, now_ms, &mut findings);
        hosts::check_tunnels(state, &all_hosts, &mut findings);
        security::check_encryption(state, &mut findings);
        addresses::check(state, &mut findings);
    } else {
        addresses::check_stacks(state, &is_visible, &mut findings);
    }
    observations.rejected.iter().filter(|one| is_visible(&one.stack)).for_each(|one| one.report(&mut findings));
    services::check(state, &is_visible, &mut status, &mut findings, now_ms);
    ports::check(state, &observations.inspections, &is_visible, now_ms, &mut findings);
    if let Some(ingress) = &observations.ingress {
        ingress::check(state, ingress, &is_visible, matches!(scope, Scope::Stacks(_)), now_ms, &mut findings);
    }
    volumes::check(state, &is_visible, now_ms, &mut findings);
    data::check(state, &is_visible, &mut findings);
    if let Scope::Environment(facts) = scope {
        security::check_exposed_keys(state, &mut findings);
        security::check_certificates(&facts.certificates, facts.ca_expires_ms, now_ms, &mut findings);
        servers::check_backups(&facts.backups, now_ms, &mut findings);
        servers::check_logins(state, &facts.user_check_errors, &mut findings);
        servers::check_notifiers(&observations.notifiers, &mut findings);
    }
    findings.resolve();
    status.host_list = hosts::list(&all_hosts, &findings);
    services::list_stacks(state, &is_visible, &findings, &mut status);
    let Findings { checks, mut problems, .. } = findings;
    problems.sort_by_key(|problem| (Reverse(problem.severity), problem.caused_by.is_some()));
    status.severity = problems.first().map(|problem| problem.severity).unwrap_or_default();
    status.problems_total = problems.len() as u32;
    FleetStatus { checks, problems, ..status }
}
