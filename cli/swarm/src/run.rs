//! Executes the import or the undo of one group of stacks.

use std::collections::BTreeSet;
use std::time::Duration;

use hyper::Method;
use remuda_api::apply::StackApply;
use remuda_api::resource::{Container, ContainerState, Service, ServiceState};
use remuda_api::traffic::{PortHandover, PortHandoverSet};
use remuda_client::client::{Client, Refusal};
use remuda_client::common::escape::errln;
use remuda_client::common::failure::Failure;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::fleet;
use crate::objects::{self, Snapshot, text};
use crate::plan::{Fleet, Member, Plan};
use crate::record::{self, Kind, Phase, Record};
use crate::step::{Action, Ours, Paused, Seen, Step};
use crate::swarm::Swarm;

/// Each wait adds to the downtime of a database.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time that containers without a health check get to open their ports.
const SETTLE_TIME: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// How long open connections may continue after a port has switched.
    pub drain: Duration,
    /// The limit of each wait.
    pub timeout: Duration,
    /// Undo even if Swarm would start on other data.
    pub force: bool,
}

pub enum Error {
    Failed(Failure),
    /// Another command or a user has changed this Swarm service, so this command must change nothing more.
    Superseded(String),
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        Error::Failed(failure)
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        Error::Failed(refusal.into_stack_failure())
    }
}

pub struct Run<'a> {
    pub swarm: &'a Swarm,
    pub client: &'a Client,
    pub options: Options,
    pub id: &'a str,
    pub plan: &'a Plan,
    pub members: Vec<&'a Member>,
}

struct Observed {
    swarm: Snapshot,
    containers: Vec<Container>,
    group: Vec<Seen>,
}

fn names(members: &[&Member]) -> String {
    members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ")
}

impl Run<'_> {
    fn recorded(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().copied().filter(|member| member.kind != Kind::Finished)
    }

    /// Makes this command the owner of the services, if they are still as planned.
    pub async fn claim(&self, phase: Phase) -> Result<(), Error> {
        for member in self.recorded() {
            let edit = |service: &objects::Service| {
                let mut spec = service.spec.clone();
                Record { phase, run: self.id.to_owned(), ..member.record.clone() }.write(&mut spec);
                (service.spec == member.swarm.spec)
                    .then_some(spec)
                    .ok_or_else(|| Error::Superseded(member.name.clone()))
            };
            self.swarm.update(&member.swarm.id, edit).await?;
        }
        Ok(())
    }

    /// Ends the work: with None, the records are removed.
    pub async fn release(&self, phase: Option<Phase>) -> Result<(), Error> {
        for member in self.recorded() {
            let change = |record: Record, spec: &mut Value| match phase {
                Some(phase) => Record { phase, answered: BTreeSet::new(), ..record }.write(spec),
                None => record::forget(spec),
            };
            self.edit(member, change).await?;
        }
        Ok(())
    }

    /// Stores each spec again, so that `docker service rollback` cannot return to the one that runs tasks.
    pub async fn overwrite_previous_specs(&self) -> Result<(), Error> {
        for member in self.recorded() {
            self.edit(member, |_, _| {}).await?;
        }
        Ok(())
    }

    fn own_record(&self, service: &objects::Service) -> Result<Record, Error> {
        let record = Record::of(service).ok().flatten().filter(|record| record.run == self.id);
        record.ok_or_else(|| Error::Superseded(service.name().to_owned()))
    }

    async fn edit(&self, member: &Member, change: impl Fn(Record, &mut Value)) -> Result<(), Error> {
        let edit = |service: &objects::Service| {
            let mut spec = service.spec.clone();
            change(self.own_record(service)?, &mut spec);
            Ok(spec)
        };
        self.swarm.update(&member.swarm.id, edit).await
    }

    /// Does everything that needs Swarm's tasks, and creates the services stopped.
    pub async fn prepare(&self, known: &mut Fleet) -> Result<(), Error> {
        let is_started = |member: &Member| {
            let mut services = known.services.iter().filter(|service| service.state != ServiceState::Inactive);
            services.any(|service| service.stack == member.stack && service.name == member.service)
        };
        let new: Vec<&Member> = self.members.iter().copied().filter(|member| !is_started(member)).collect();
        errln!("Storing secrets, configs, networks and node labels");
        for stack in &self.plan.stacks {
            fleet::provide(self.client, stack, known).await?;
        }
        errln!("Creating the services, and securing volumes and images");
        for stack in &self.plan.stacks {
            let request = fleet::declaration(stack, &new, false);
            if !request.spec.services.is_empty() {
                fleet::apply(self.client, &request).await?;
            }
            fleet::secure(self.client, stack).await?;
        }
        Ok(())
    }

    /// Executes steps until `next` has none.
    pub async fn converge(&self, next: fn(&[Seen], Paused) -> Option<Step>) -> Result<(), Error> {
        let (mut paused, mut last, mut since) = (Paused::default(), None, Instant::now());
        loop {
            let observed = match self.observe().await {
                Err(Error::Failed(_)) if since.elapsed() < self.options.timeout => {
                    sleep(POLL_INTERVAL).await;
                    continue;
                }
                observed => observed?,
            };
            let Some((action, positions)) = next(&observed.group, paused) else { return Ok(()) };
            let members: Vec<&Member> = positions.iter().map(|at| self.members[*at]).collect();
            if last.replace(action) != Some(action) {
                // The handover of a service without ports only marks its import as unfinished.
                let is_shown = |at: &&usize| !matches!(action, Action::Ports(_)) || observed.group[**at].has_ports;
                let shown: Vec<&Member> = positions.iter().filter(is_shown).map(|at| self.members[*at]).collect();
                if !shown.is_empty() {
                    errln!("{}", self.describe(action, &names(&shown)));
                }
                since = Instant::now();
            } else if since.elapsed() > self.options.timeout {
                return Err(self.timed_out(action, &members, &observed).into());
            } else if !matches!(action, Action::Wait(_)) {
                sleep(POLL_INTERVAL).await;
            }
            match action {
                Action::Settle => paused.has_settled = true,
                Action::Drain => paused.has_drained = true,
                _ => {}
            }
            self.execute(action, &members, &observed).await?;
        }
    }

    fn describe(&self, action: Action, names: &str) -> String {
        match action {
            Action::Start => format!("Starting {names} in the fleet"),
            Action::Stop => format!("Stopping {names} in the fleet"),
            Action::Remove => format!("Removing {names} from the fleet"),
            Action::Park => format!("Stopping {names} in Swarm"),
            Action::Restore => format!("Starting {names} in Swarm"),
            Action::Ports(Some(PortHandover::Taking)) => format!("Switching the ports of {names} to the fleet"),
            Action::Ports(Some(_)) => format!("Switching the ports of {names} to Swarm"),
            Action::Ports(None) => format!("Ending the port handover of {names}"),
            Action::Settle => format!("Giving {names} {} s to open their ports", SETTLE_TIME.as_secs()),
            Action::Drain => format!("Draining the open connections of {names} for {:?}", self.options.drain),
            Action::Wait(what) => format!("Waiting for {names} {what}"),
            Action::Missing => format!("Looking for {names} in the fleet"),
        }
    }

    fn timed_out(&self, action: Action, members: &[&Member], observed: &Observed) -> Failure {
        let mut details = Vec::new();
        for member in members {
            let containers =
                observed.containers.iter().filter(|one| one.stack == member.stack && one.service == member.service);
            details.extend(containers.filter_map(|one| Some(format!("{}: {}", one.name, one.reason.as_ref()?))));
            let tasks = observed.swarm.tasks.iter().chain(&observed.swarm.forwarders);
            let errors = tasks.filter(|task| task.service_id == member.swarm.id).map(|task| text(&task.status["Err"]));
            let errors: BTreeSet<&str> = errors.filter(|error| !error.is_empty()).collect();
            details.extend(errors.into_iter().map(|error| format!("{} in Swarm: {error}", member.name)));
        }
        let step = self.describe(action, &names(members));
        Failure::new(format!("this step did not finish within {:?}: {step}", self.options.timeout)).details(details)
    }

    async fn execute(&self, action: Action, members: &[&Member], observed: &Observed) -> Result<(), Error> {
        match action {
            Action::Wait(_) => sleep(POLL_INTERVAL).await,
            Action::Settle => sleep(SETTLE_TIME).await,
            Action::Drain => sleep(self.options.drain).await,
            Action::Missing => {
                return Err(Failure::new(format!("{} was removed from the fleet", names(members))).into());
            }
            Action::Start => self.start(members).await?,
            Action::Ports(state) => {
                let request = PortHandoverSet { services: members.iter().map(|member| member.path()).collect(), state };
                self.client.send::<IgnoredAny>(Method::PUT, &["port-handover"], &request).await?;
            }
            Action::Stop => {
                for Member { stack, service, .. } in members {
                    self.client
                        .send::<IgnoredAny>(Method::POST, &["services", stack, service, "stop"], &json!({}))
                        .await?;
                }
            }
            Action::Remove => {
                for Member { stack, service, .. } in members {
                    self.client.delete(&["services", stack, service]).await?;
                }
            }
            Action::Park => {
                members.iter().try_for_each(|member| require_planned_tasks(member, &observed.swarm))?;
                for member in members {
                    self.edit(member, |_, spec| record::park(spec)).await?;
                    if member.kind == Kind::Stateful {
                        // From now on, `docker service rollback` must not start a second writer.
                        self.edit(member, |_, _| {}).await?;
                    }
                }
            }
            Action::Restore => {
                let nodes: Vec<&str> = observed.swarm.nodes.iter().map(|node| node.id.as_str()).collect();
                for member in members {
                    self.edit(member, |record, spec| record.restore(spec, &nodes)).await?;
                }
            }
        }
        Ok(())
    }

    async fn start(&self, members: &[&Member]) -> Result<(), Error> {
        for stack in &self.plan.stacks {
            let mut request = fleet::declaration(stack, members, true);
            if request.spec.services.is_empty() {
                continue;
            }
            // An undo first takes the records and then changes the stack, so it fails one of these two checks.
            request.check_index =
                fleet::apply(self.client, &StackApply { dry_run: true, ..request.clone() }).await?.index;
            for member in members.iter().filter(|member| member.kind == Kind::Stateful) {
                let service = self.swarm.service(&member.swarm.id).await?;
                self.own_record(&service)?;
                if !record::is_parked(&service.spec) {
                    return Ok(());
                }
            }
            match fleet::apply(self.client, &request).await {
                Err(Refusal::Changed(_)) => return Ok(()),
                applied => applied?,
            };
            // A deployment does not start a service that a user has stopped.
            for service in request.spec.services.keys() {
                self.client
                    .send::<IgnoredAny>(Method::POST, &["services", &stack.name, service, "start"], &json!({}))
                    .await?;
            }
        }
        Ok(())
    }

    async fn observe(&self) -> Result<Observed, Error> {
        let (mut services, mut containers) = (Vec::<Service>::new(), Vec::<Container>::new());
        for stack in &self.plan.stacks {
            let query = [("stack", stack.name.as_str())];
            services.extend(self.client.look_up_query::<Vec<_>>(&["services"], &query).await?);
            containers.extend(self.client.look_up_query::<Vec<_>>(&["containers"], &query).await?);
        }
        let ids: Vec<&str> = self.members.iter().map(|member| member.swarm.id.as_str()).collect();
        let (swarm, mut group) = (self.swarm.progress(&ids).await?, Vec::new());
        for member in &self.members {
            let ours = services.iter().find(|one| one.stack == member.stack && one.name == member.service);
            let spec = self.plan.stacks.iter().find(|stack| stack.name == member.stack);
            let spec = spec.and_then(|stack| stack.spec.services.get(&member.service));
            let mut seen = Seen {
                kind: member.kind,
                has_ports: ours.is_some_and(|ours| ours.ports.iter().any(|port| port.published.is_some())),
                has_health_check: spec.is_some_and(|spec| spec.healthcheck.is_some()),
                ours: ours.map_or(Ours::Absent, |ours| state_of(member, ours, &containers)),
                ports: ours.and_then(|ours| ours.port_handover),
                ..Seen::default()
            };
            if member.kind != Kind::Finished {
                self.observe_swarm(member, &swarm, &mut seen).await?;
            }
            group.push(seen);
        }
        Ok(Observed { swarm, containers, group })
    }

    async fn observe_swarm(&self, member: &Member, swarm: &Snapshot, seen: &mut Seen) -> Result<(), Error> {
        let service = swarm.services.iter().find(|service| service.id == member.swarm.id);
        let service = service.ok_or_else(|| Error::Superseded(member.name.clone()))?;
        let record = self.own_record(service)?;
        let is_ready = |node: &str| swarm.node(node).is_some_and(objects::Node::is_ready);
        let tasks = || swarm.tasks_of(&service.id).filter(|task| is_ready(&task.node_id));
        let expected = if record.replicas.is_some() {
            record.running
        } else {
            record.nodes.iter().filter(|node| is_ready(node)).count()
        };
        seen.is_parked = record::is_parked(&service.spec);
        seen.is_up_in_swarm = tasks().filter(|task| task.is_running()).count() >= expected;
        let mut forwarders = swarm.forwarders.iter().filter(|task| task.service_id == service.id);
        seen.lacks_forwarder = record.forwarder.is_some() && !forwarders.any(objects::Task::is_running);
        seen.has_swarm_containers = tasks().any(objects::Task::is_active);
        // Swarm can report a task as ended, or delete it, while its container is still stopping.
        if member.kind == Kind::Stateful && seen.is_parked && matches!(seen.ours, Ours::Absent | Ours::Stopped) {
            for host in &member.hosts {
                let node = fleet::swarm_node(self.client, host, true).await?;
                seen.has_swarm_containers |= node.tasks.iter().any(|task| task.service_id == service.id);
            }
        }
        Ok(())
    }
}

/// A task that has replaced a planned one may be on another node, and has other anonymous volumes.
fn require_planned_tasks(member: &Member, swarm: &Snapshot) -> Result<(), Failure> {
    let active = swarm.tasks_of(&member.swarm.id).filter(|task| task.is_active() && task.desired_state != "shutdown");
    let active: BTreeSet<String> = active.map(|task| task.id.clone()).collect();
    match member.kind == Kind::Stateful && member.tasks.as_ref().is_some_and(|planned| *planned != active) {
        true => Err(Failure::new(format!("Swarm has replaced tasks of {} during the import", member.name))),
        false => Ok(()),
    }
}

fn state_of(member: &Member, service: &Service, containers: &[Container]) -> Ours {
    let own: Vec<&Container> =
        containers.iter().filter(|one| one.stack == service.stack && one.service == service.name).collect();
    let has_ended = |one: &&Container| {
        matches!(one.state, ContainerState::Stopped | ContainerState::Failed | ContainerState::Complete)
    };
    let has_run = |one: &&Container| one.started.is_some() || one.restarts > 0;
    // A global service whose constraints no host meets has nothing unhealthy.
    let wanted = service.desired.max(u32::from(member.record.running > 0));
    match service.state {
        ServiceState::Removing => Ours::Removing,
        ServiceState::Inactive if own.iter().all(has_ended) => Ours::Stopped,
        ServiceState::Inactive => Ours::Stopping,
        _ if service.healthy >= wanted || service.completed.is_some() => Ours::Healthy,
        _ if own.len() >= wanted as usize && own.iter().all(has_run) => Ours::Launched,
        _ => Ours::Starting,
    }
}
