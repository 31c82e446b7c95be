//! How far the fleet is from what was asked. Pure: what the API shows goes in, what is missing comes out.

use std::collections::BTreeMap;

use remuda_api::engine::JOB_TIMED_OUT;
use remuda_api::resource::{Container, ContainerState, Health, Host, HostState, Service, ServiceState};
use remuda_api::update::{Change, ChangeState};

use crate::output::listing::{first_line, last_lines, word};

/// Keys of [`ServiceProgress::others`] that describe the service and not its containers.
const SERVICE_STATES: [&str; 3] = ["updating", "rolling-back", "to be removed"];

/// What is waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Want {
    /// Every container is running or has completed
    Running,
    /// Every container is running and passes its health checks, if it has any; jobs have completed
    Healthy,
    /// The services and their containers have been removed
    Gone,
    /// As `Healthy`, except for the runs of scheduled jobs, which a change neither starts nor interrupts
    #[value(skip)]
    Deployed,
}

/// Which services of which stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    pub stack: String,
    /// None = all that the stack has, now or later.
    pub services: Option<Vec<String>>,
}

/// What the API shows at one moment.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    pub services: Vec<Service>,
    pub containers: Vec<Container>,
    pub hosts: Vec<Host>,
}

/// The distance at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    pub services: Vec<ServiceProgress>,
    /// Ready hosts that have not yet done every step of the change: names, VIPs and published ports are everywhere.
    pub behind: Vec<String>,
    /// Once done it stays so: nobody has to watch whether it holds.
    pub is_final: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceProgress {
    /// `stack/service`.
    pub name: String,
    pub desired: u32,
    /// Containers that are as wanted.
    pub done: u32,
    /// The others, counted by state.
    pub others: BTreeMap<String, u32>,
    /// Why they are not, each reason once, with how many containers give it.
    pub reasons: BTreeMap<String, u32>,
    /// What one that has failed wrote last: its name and the lines.
    pub last_lines: Option<(String, Vec<String>)>,
    /// How often its containers have been started again so far.
    pub restarts: u32,
    /// Of a global service: the dead hosts whose containers are not waited for.
    pub dead_hosts: Vec<String>,
    /// The fleet ended the change that is followed: how, and why.
    pub given_up: Option<(ChangeState, String)>,
    /// See [`Change::is_restoring`].
    pub is_restoring: bool,
    /// See [`Service::port_error`].
    pub port_error: Option<String>,
}

/// Measures what `scope` lacks. `generation`: hosts must have got this far (0 = any).
pub fn measure(scope: &Scope, want: Want, generation: u64, seen: &Seen) -> Progress {
    let services =
        names(scope, seen).into_iter().map(|name| measure_service(&scope.stack, &name, want, generation, seen));
    let services: Vec<ServiceProgress> = services.collect();
    let behind = if want == Want::Gone { Vec::new() } else { hosts_behind(generation, seen) };
    Progress { services, behind, is_final: want == Want::Gone }
}

impl Progress {
    /// Every container is as wanted, and every host has done its part.
    pub fn is_done(&self) -> bool {
        self.behind.is_empty() && self.has_containers()
    }

    /// Every container is as wanted; some hosts may still have to publish that.
    pub fn has_containers(&self) -> bool {
        self.services.iter().all(ServiceProgress::is_done)
    }

    /// Makes [`Progress::is_done`] wait until all ready hosts have applied `generation`. A removal waits for no host.
    pub fn wait_for_hosts(&mut self, generation: u64, seen: &Seen) {
        if !self.is_final {
            self.behind = hosts_behind(generation, seen);
        }
    }

    /// Some container has failed and waits for its next start.
    pub fn has_failed(&self) -> bool {
        self.services.iter().any(|service| service.others.contains_key("failed"))
    }

    pub fn restarts(&self) -> u32 {
        self.services.iter().map(|service| service.restarts).sum()
    }

    /// One line each: `shop/web (2 containers): no host has …`, and what one that has failed wrote last.
    pub fn reasons(&self) -> Vec<String> {
        let of = |service: &ServiceProgress| {
            let name = service.name.clone();
            let line = move |(reason, count): (&String, &u32)| format!("{name} ({}): {reason}", containers(*count));
            service.reasons.iter().map(line).chain(service.last_words()).collect::<Vec<_>>()
        };
        self.services.iter().flat_map(of).collect()
    }

    /// What is missing, in one line.
    pub fn missing(&self) -> String {
        let open = self.services.iter().filter(|service| !service.is_done());
        let mut parts: Vec<String> = open.map(ToString::to_string).collect();
        if !self.behind.is_empty() && parts.is_empty() {
            parts.push(format!("waiting for {} to apply the change", self.behind.join(", ")));
        }
        parts.join("; ")
    }
}

impl ServiceProgress {
    /// `shop-web-1, last lines:`, and those below it.
    pub fn last_words(&self) -> Vec<String> {
        let Some((name, lines)) = &self.last_lines else { return Vec::new() };
        [format!("{name}, last lines:")].into_iter().chain(lines.iter().map(|line| format!("  {line}"))).collect()
    }

    /// Whether an awaited container has exceeded its job's time limit. It is not retried.
    pub(super) fn has_timed_out(&self, seen: &Seen) -> bool {
        // A replaced container keeps its reason until it is removed, and is shown as failed if its host is dead.
        let is_final = |container: &Container| {
            let is_its_host = |host: &&Host| container.host.as_ref() == Some(&host.name);
            container.state == ContainerState::Failed
                && container.reason.as_deref() == Some(JOB_TIMED_OUT)
                && self.name == format!("{}/{}", container.stack, container.service)
                && seen.hosts.iter().find(is_its_host).is_none_or(|host| host.state != HostState::Dead)
        };
        self.reasons.contains_key(JOB_TIMED_OUT) && seen.containers.iter().any(is_final)
    }

    /// `2 pending` for each state of containers; a state of the whole service has no count.
    pub fn states(&self) -> Vec<String> {
        let of = |(state, count): (&String, &u32)| match SERVICE_STATES.contains(&state.as_str()) {
            true => state.clone(),
            false => format!("{count} {state}"),
        };
        self.others.iter().map(of).collect()
    }

    pub fn is_done(&self) -> bool {
        self.done == self.desired && self.others.is_empty() && self.port_error.is_none()
    }
}

impl std::fmt::Display for ServiceProgress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {} of {}", self.name, self.done, self.desired)?;
        let others = self.states();
        if others.is_empty() { Ok(()) } else { write!(f, " ({})", others.join(", ")) }
    }
}

/// Services named in the scope, or every one of the stack that exists or has containers left.
fn names(scope: &Scope, seen: &Seen) -> Vec<String> {
    if let Some(names) = &scope.services {
        return names.clone();
    }
    let services = seen.services.iter().filter(|s| s.stack == scope.stack).map(|s| s.name.clone());
    let containers = seen.containers.iter().filter(|c| c.stack == scope.stack).map(|c| c.service.clone());
    let mut names: Vec<String> = services.chain(containers).collect();
    names.sort();
    names.dedup();
    names
}

fn measure_service(stack: &str, name: &str, want: Want, generation: u64, seen: &Seen) -> ServiceProgress {
    let service = seen.services.iter().find(|s| s.stack == stack && s.name == name);
    let is_scheduled = service.and_then(|service| service.scaling.as_ref()).is_some_and(|s| s.schedule.is_some());
    let want = match want {
        Want::Deployed if is_scheduled => {
            return ServiceProgress { name: format!("{stack}/{name}"), ..ServiceProgress::default() };
        }
        Want::Deployed => Want::Healthy,
        want => want,
    };
    let desired = match want {
        Want::Gone => 0,
        // A service that does not show yet has not begun: it counts as one that is missing.
        _ => service.map_or(1, |service| service.desired),
    };
    let mut progress = ServiceProgress { name: format!("{stack}/{name}"), desired, ..ServiceProgress::default() };
    // A job is as wanted once its work is done; to run is enough for who waits for no more.
    let is_job = want == Want::Healthy && service.is_some_and(|service| service.completed.is_some());
    let mut containers: Vec<&Container> =
        seen.containers.iter().filter(|c| c.stack == stack && c.service == name).collect();
    if want != Want::Gone && service.is_some_and(|service| service.kind.starts_with("global")) {
        progress.skip_dead_hosts(&mut containers, &seen.hosts);
    }
    if want != Want::Gone && stack == remuda_api::ingress::STACK {
        // A replaced proxy can keep its streams open for hours.
        containers.retain(|container| container.state != ContainerState::Stopping);
    }
    for container in containers {
        progress.count(container, want, is_job);
    }
    if let Some(service) = service.filter(|service| want != Want::Gone && is_without_containers(service)) {
        progress.count_whole(service, want);
    }
    if let Some(service) = service.filter(|_| want != Want::Gone) {
        let is_changing = matches!(service.state, ServiceState::Updating | ServiceState::RollingBack);
        if is_changing && progress.is_done() {
            progress.others.insert(word(&service.state), 1);
            // The old containers still run, so only the service has the reason, such as an image that is being pulled.
            progress.reasons.extend(service.reason.as_deref().map(|reason| (first_line(reason), service.desired)));
        }
        let waiting_for = service.change.as_ref().and_then(|change| change.waiting_for.clone());
        progress.reasons.extend(waiting_for.map(|what| (what, service.desired)));
        progress.is_restoring = service.change.as_ref().is_some_and(|change| change.is_restoring);
        progress.port_error = service.port_error.clone().filter(|_| want == Want::Healthy);
        progress.reasons.extend(progress.port_error.clone().map(|error| (error, service.desired)));
        progress.given_up = service.change.as_ref().and_then(|change| given_up(change, generation));
    }
    if want == Want::Gone && service.is_some() && progress.others.is_empty() {
        progress.others.insert("to be removed".into(), 1);
    }
    progress
}

/// How a change ended without being done: one that is paused, or went back, of revision `generation` or a later one; 0 =
/// nobody asks for one.
fn given_up(change: &Change, generation: u64) -> Option<(ChangeState, String)> {
    let is_over = match change.state {
        ChangeState::Paused => true,
        ChangeState::RolledBack => generation != 0 && change.generation >= generation,
        _ => false,
    };
    is_over.then(|| (change.state, change.reason.clone().unwrap_or_default()))
}

impl ServiceProgress {
    /// As in Swarm, a global service counts only the hosts that are up. If none is, it is still waited for.
    fn skip_dead_hosts(&mut self, containers: &mut Vec<&Container>, hosts: &[Host]) {
        let dead: Vec<&String> =
            hosts.iter().filter(|host| host.state == HostState::Dead).map(|host| &host.name).collect();
        let is_lost = |container: &&Container| container.host.as_ref().is_some_and(|host| dead.contains(&host));
        if !containers.iter().any(is_lost) || containers.iter().all(is_lost) {
            return;
        }
        self.dead_hosts =
            containers.extract_if(.., |container| is_lost(container)).filter_map(|c| c.host.clone()).collect();
        self.dead_hosts.dedup();
        self.desired = self.desired.min(containers.len() as u32);
    }

    /// Of a service without containers: what it says of itself.
    fn count_whole(&mut self, service: &Service, want: Want) {
        self.done = if want == Want::Running { service.running } else { service.healthy };
        let missing = service.desired.saturating_sub(self.done);
        if missing > 0 {
            let state = if service.running < service.desired { "starting".into() } else { word(&service.health) };
            self.others.insert(state, missing);
            self.reasons.extend(service.reason.as_ref().map(|reason| (first_line(reason), missing)));
        }
    }

    fn count(&mut self, container: &Container, want: Want, is_job: bool) {
        self.restarts += container.restarts;
        if is_as_wanted(container, want) && !(is_job && container.state == ContainerState::Running) {
            self.done += 1;
            return;
        }
        if container.state == ContainerState::Stopped && want != Want::Gone {
            return;
        }
        let state = match container.state {
            ContainerState::Running if !is_job => word(&container.health),
            // One word for both phases, or the line would alternate between them during an update.
            ContainerState::Draining => word(&ContainerState::Stopping),
            state => word(&state),
        };
        // A reason that only repeats the state adds nothing.
        let reason = container.reason.as_ref().filter(|reason| **reason != state && **reason != word(&container.state));
        *self.others.entry(state).or_default() += 1;
        // Why something that shall go has not come up is of no interest.
        if let (Some(reason), false) = (reason, want == Want::Gone) {
            // The log lines that may follow differ from container to container: those of one are enough.
            let lines = last_lines(reason);
            if self.last_lines.is_none() && !lines.is_empty() {
                self.last_lines = Some((container.name.clone(), lines));
            }
            *self.reasons.entry(first_line(reason)).or_default() += 1;
        }
    }
}

/// `1 container`, `2 containers`.
pub fn containers(count: u32) -> String {
    match count {
        1 => "1 container".into(),
        _ => format!("{count} containers"),
    }
}

/// Its own state is all there is to see of it.
pub fn is_without_containers(service: &Service) -> bool {
    ["balancer", "external", "alias"].contains(&service.kind.as_str())
}

fn is_as_wanted(container: &Container, want: Want) -> bool {
    match (want, container.state) {
        (Want::Gone, _) => false,
        (_, ContainerState::Complete) => true,
        (Want::Running, ContainerState::Running) => true,
        (Want::Healthy, ContainerState::Running) => container.health == Health::Healthy,
        _ => false,
    }
}

fn hosts_behind(generation: u64, seen: &Seen) -> Vec<String> {
    let is_behind = |host: &&Host| host.state == HostState::Ready && host.generation < generation;
    seen.hosts.iter().filter(is_behind).map(|host| host.name.clone()).collect()
}

#[cfg(test)]
mod tests;
