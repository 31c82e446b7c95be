//! What a host says about itself, written into the state. A host speaks for its own containers only.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::assignment::TrialResult;
use remuda_api::event::EventKind;
use remuda_api::inspection::Inspection;
use remuda_api::link::{ContainerExit, ContainerStatus, FailedPort, HostFacts, Report};
use remuda_api::resource::{ContainerState, HostState};

use crate::health;
use crate::hosts::{facts, underlay};
use crate::replicas::select::scoped;
use crate::state::{Container, Copies, Crashes, Live, Loss, Node, Service, Stage, State};

/// Longest text of a host's that is kept: a reason is a sentence.
const TEXT_MAX_BYTES: usize = 1_024;
/// Longest name of a state, or date.
const WORD_MAX_BYTES: usize = 64;
/// While this many hosts have yet to reach a server that has just started, a reconnecting host records no event. Each event
/// starts a generation, which all hosts receive and report. The last hosts start one when they arrive or are declared dead.
const UNHEARD_QUIET_MIN: usize = 32;

/// Applies one report of host `node_id`.
pub fn apply(state: &mut State, node_id: u32, report: &Report, now_ms: u64) {
    apply_all(state, [(node_id, report)], now_ms);
}

/// Applies reports in this order. Whose containers are whose is looked up once for all.
pub fn apply_all<'a>(state: &mut State, reports: impl IntoIterator<Item = (u32, &'a Report)>, now_ms: u64) {
    let reports: Vec<_> = reports.into_iter().filter(|(node_id, _)| state.nodes.contains_key(node_id)).collect();
    let complete: BTreeSet<u32> = reports.iter().filter(|(_, report)| report.complete).map(|(id, _)| *id).collect();
    let may_be_gone = |c: &Container| c.stage == Stage::Stopping || complete.contains(&c.node_id);
    let mut placed: BTreeMap<u32, Vec<String>> = reports.iter().map(|(node_id, _)| (*node_id, Vec::new())).collect();
    for container in scoped(state, |_, _| !complete.is_empty(), may_be_gone) {
        placed.get_mut(&container.node_id).into_iter().for_each(|names| names.push(container.name.clone()));
    }
    for (node_id, report) in reports {
        apply_one(state, node_id, &placed[&node_id], report, now_ms);
    }
}

/// `placed`: the keys of the host's containers that can be gone without being named in the report.
fn apply_one(state: &mut State, node_id: u32, placed: &[String], report: &Report, now_ms: u64) {
    if let Some(facts) = &report.facts {
        update_facts(state, node_id, facts, now_ms);
    }
    for exit in report.exits.iter().take(ContainerExit::KEPT_MAX) {
        let (name, started) = (shorten(&exit.name), clip(&exit.started, WORD_MAX_BYTES));
        state.add_exit(node_id, ContainerExit::new(name, started, exit.spec_revision, exit.code));
    }
    for status in &report.containers {
        update_container(state, node_id, status, now_ms);
        note_image(state, node_id, &status.name);
        note_image_port(state, node_id, status);
    }
    drop_leftovers(state, node_id, report);
    for name in gone(state, node_id, placed, report) {
        forget_container(state, &name, now_ms);
    }
    update_host(state, node_id, report, now_ms);
    crate::encryption::hear(state, node_id, report.encryption.as_ref());
    health::hear(state, node_id, report, now_ms);
}

/// How a host stands: a verdict of the failure detector ([`crate::detector`]), or of the host's own report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    pub state: HostState,
    pub loss: Loss,
    /// Empty = it is ready.
    pub reason: String,
}

impl Standing {
    pub const READY: Standing = Standing { state: HostState::Ready, loss: Loss::None, reason: String::new() };

    /// It is what the records say already.
    pub fn is_held_by(&self, node: &Node, live: &Live) -> bool {
        (self.state, self.loss, &self.reason) == (live.state, node.loss, &live.reason)
    }
}

/// Writes how a host stands: the one place that does.
pub fn host_state(state: &mut State, node_id: u32, standing: Standing, now_ms: u64) {
    let Some(node) = state.nodes.get(&node_id).cloned() else { return };
    let live = state.live.entry(node_id).or_default();
    if standing.is_held_by(&node, live) {
        return;
    }
    let is_avoided = matches!(standing.state, HostState::Suspect | HostState::Dead);
    // What is avoided is told to every host: a change that is seen there needs a generation of its own.
    let is_news = (live.state, live.is_avoided) != (standing.state, is_avoided);
    let is_arrival = (live.state, live.is_avoided, standing.state) == (HostState::Suspect, false, HostState::Ready);
    let is_reachable = |state| matches!(state, HostState::Ready | HostState::ControlLost);
    if matches!(live.state, HostState::Suspect | HostState::Dead) && is_reachable(standing.state) {
        // 0 means that it always was.
        live.reachable_since_ms = now_ms.max(1);
    }
    (live.state, live.is_lost, live.reason) = (standing.state, standing.loss == Loss::Lost, standing.reason.clone());
    live.is_avoided = is_avoided;
    live.copies = match (standing.loss, standing.state) {
        (Loss::Lost, HostState::ControlLost) => Copies::Unwatched,
        (Loss::Lost, _) => live.copies,
        _ => Copies::Unknown,
    };
    if node.loss != standing.loss {
        state.nodes.insert(node_id, Arc::new(Node { loss: standing.loss, ..Node::clone(&node) }));
    }
    let are_many_unheard = || state.live.values().filter(|live| live.is_unheard()).count() >= UNHEARD_QUIET_MIN;
    if is_news && !(is_arrival && are_many_unheard()) {
        let (kind, message) = event(standing);
        let name = node.name.clone();
        state.record(now_ms, kind, name, message);
    }
}

fn event(standing: Standing) -> (EventKind, String) {
    match standing.state {
        HostState::Ready => (EventKind::HostReady, "connected and applied its assignment".into()),
        HostState::Suspect => (EventKind::HostSuspect, standing.reason),
        HostState::Dead => (EventKind::HostDead, standing.reason),
        HostState::Joining => (EventKind::HostJoining, "connected".into()),
        HostState::ControlLost => (EventKind::HostControlLost, standing.reason),
    }
}

/// Facts as the agent says them now; labels stay what operators made of them.
pub fn update_facts(state: &mut State, node_id: u32, facts: &HostFacts, now_ms: u64) {
    note_rejected_address(state, node_id, facts, now_ms);
    let Some((node, facts)) = state.nodes.get(&node_id).zip(news(state, node_id, facts)) else { return };
    let moved = node.facts.underlay_ip != facts.underlay_ip;
    let message = format!("underlay address {} -> {}", node.facts.underlay_ip, facts.underlay_ip);
    let name = node.name.clone();
    if node.facts.product_version != facts.product_version {
        state.live.entry(node_id).or_default().is_upgrading = true;
    }
    state.nodes.get_mut(&node_id).into_iter().for_each(|node| Arc::make_mut(node).facts = facts.clone());
    if moved {
        state.record(now_ms, EventKind::HostMoved, name, message);
    }
}

/// Why the host cannot move to the address in `facts`. `None` if it can, or has not moved.
fn rejected_address(state: &State, node_id: u32, facts: &HostFacts) -> Option<String> {
    let node = state.nodes.get(&node_id).filter(|node| node.facts.underlay_ip != facts.underlay_ip)?;
    let facts = HostFacts { name: node.name.clone(), ..facts::clean(facts, &[]) };
    let error = underlay::check_address(state, &facts).err()?;
    Some(format!("address change rejected: other hosts still use {}; {error}", node.facts.underlay_ip))
}

fn note_rejected_address(state: &mut State, node_id: u32, facts: &HostFacts, now_ms: u64) {
    let rejected = rejected_address(state, node_id, facts);
    let Some(name) = state.nodes.get(&node_id).map(|node| node.name.clone()) else { return };
    let before = std::mem::replace(&mut state.live.entry(node_id).or_default().rejected_address, rejected.clone());
    if let Some(why) = rejected.filter(|why| before.as_ref() != Some(why)) {
        state.record(now_ms, EventKind::HostProblem, name, why);
    }
}

/// What is kept of a host's facts, if it is other than what is held.
fn news(state: &State, node_id: u32, facts: &HostFacts) -> Option<HostFacts> {
    let facts = &facts::clean(facts, &state.fleet.pools());
    // The address must be one that others can send to, and nobody else's: hosts refuse an assignment with two.
    let valid = rejected_address(state, node_id, facts).is_none();
    let node = state.nodes.get(&node_id)?;
    let mut facts = HostFacts {
        name: node.name.clone(),
        is_manager: state.fleet.is_manager(facts),
        underlay_ip: if valid { facts.underlay_ip.clone() } else { node.facts.underlay_ip.clone() },
        // An engine that is away for a moment has not lost them: what runs there by them stays.
        engine_labels: if facts.engine.is_empty() { &node.facts } else { facts }.engine_labels.clone(),
        anonymous_volumes: if facts.volumes.is_none() { &node.facts } else { facts }.anonymous_volumes.clone(),
        ..facts.clone()
    };
    facts.underlay_ip6 = if valid { underlay::second_address(state, &facts) } else { node.facts.underlay_ip6.clone() };
    (node.facts != facts).then_some(facts)
}

/// What runs from an image proves that it is there.
fn note_image(state: &mut State, node_id: u32, container: &str) {
    let State { containers, services, live, .. } = state;
    let Some(held) = containers.get(container).filter(|held| held.node_id == node_id && held.is_running()) else {
        return;
    };
    let service = services.get(&held.service_id).filter(|service| held.is_current(service));
    if let (Some(image), Some(live)) = (service.and_then(|s| s.spec.image.as_ref()), live.get_mut(&node_id)) {
        live.note_image(image);
    }
}

/// A Traefik router without a port uses that of the image, which only the hosts know.
fn note_image_port(state: &mut State, node_id: u32, status: &ContainerStatus) {
    let Some(port) = u16::try_from(status.image_port).ok().filter(|port| *port != 0) else { return };
    let held = state.containers.get(&status.name).filter(|held| held.node_id == node_id);
    let service = held.and_then(|held| state.services.get(&held.service_id));
    let is_news =
        |service: &&Arc<Service>| service.program() == status.spec_revision && service.image_port != Some(port);
    if let Some(id) = service.filter(is_news).map(|service| service.id) {
        state.services.entry(id).and_modify(|service| Arc::make_mut(service).image_port = Some(port));
        crate::rollouts::trial::include_image_port(state, id);
    }
}

fn update_container(state: &mut State, node_id: u32, status: &ContainerStatus, now_ms: u64) {
    let Some(held) = state.containers.get(&status.name).filter(|container| container.node_id == node_id) else {
        return;
    };
    let status = ContainerStatus { spec_revision: reported_revision(held, status), ..clipped(status) };
    if held.status.as_ref() == Some(&status) {
        return;
    }
    let happened = happened(state, held, &status);
    let name = held.name.clone();
    let is_done = held.is_done || finishes_job(state, held, &status);
    let crashes = held.status.as_ref().and_then(|old| Crashes::after(held.crashes.as_deref(), old, &status, now_ms));
    state.edit_container(&name, |container| {
        (container.status, container.is_done, container.crashes) = (Some(status), is_done, crashes.map(Box::new));
    });
    if let Some((kind, message)) = happened {
        state.record(now_ms, kind, name, message);
    }
}

/// The revision that a container runs. Its host knows only its program, which several revisions can share.
fn reported_revision(held: &Container, status: &ContainerStatus) -> u64 {
    if status.spec_revision == held.program() { held.spec_revision } else { status.spec_revision }
}

/// The work of a job's container is done: it ended well, and was made of what its service says now.
fn finishes_job(state: &State, held: &Container, status: &ContainerStatus) -> bool {
    let is_of_job = state.services.get(&held.service_id).is_some_and(|service| service.spec.job);
    let next = Container { status: Some(status.clone()), ..held.clone() };
    is_of_job && next.state() == ContainerState::Complete && status.spec_revision == held.spec_revision
}

/// What is kept of a status: words of a host's are bounded before they are stored.
fn clipped(status: &ContainerStatus) -> ContainerStatus {
    ContainerStatus {
        state: clip(&status.state, WORD_MAX_BYTES),
        health: clip(&status.health, WORD_MAX_BYTES),
        started: clip(&status.started, WORD_MAX_BYTES),
        reason: shorten(&status.reason),
        trial: status.trial.as_ref().map(|result| TrialResult::new(result.id, result.error.as_deref().map(shorten))),
        ..status.clone()
    }
}

/// The event a new status means, if any.
fn happened(state: &State, held: &Container, status: &ContainerStatus) -> Option<(EventKind, String)> {
    let next = Container { status: Some(status.clone()), ..held.clone() };
    let restarts = |status: &Option<ContainerStatus>| status.as_ref().map_or(0, |status| status.restarts);
    if restarts(&next.status) > restarts(&held.status) {
        let reason = state.exit_reason(held, status);
        return Some((EventKind::ContainerRestarted, format!("restart {}: {reason}", status.restarts)));
    }
    if next.state() == held.state() {
        return None;
    }
    match next.state() {
        ContainerState::Running => Some((EventKind::ContainerStarted, format!("running as process {}", status.pid))),
        ContainerState::Failed => Some((EventKind::ContainerFailed, status.reason.clone())),
        ContainerState::Complete => Some((EventKind::ContainerComplete, format!("exit code {}", status.exit_code))),
        _ => None,
    }
}

/// Containers of this host that it no longer has.
fn gone(state: &State, node_id: u32, placed: &[String], report: &Report) -> Vec<String> {
    let said: BTreeSet<&str> = report.gone.iter().map(String::as_str).collect();
    let present: BTreeSet<&str> = report.containers.iter().map(|status| status.name.as_str()).collect();
    let is_gone = |name: &str| said.contains(name) || (report.complete && !present.contains(name));
    let names: BTreeSet<&str> = placed.iter().chain(&report.gone).map(String::as_str).collect();
    let mine = names.into_iter().filter_map(|name| state.containers.get(name)).filter(|c| c.node_id == node_id);
    // Hosts report only differences. If a predecessor with this name was already `stopped`, this container gets no status.
    let is_up_to_date = |container: &Container| match container.left_revision {
        0 => report.generation != 0 && report.generation == state.revision.saturating_sub(1),
        revision => report.generation >= revision,
    };
    let is_out = |container: &Container| {
        // A stopped one that was told to stop: what is left of it there goes with its record.
        let is_stopped = match &container.status {
            Some(status) => status.state == "stopped" && !container.is_kept,
            None => is_up_to_date(container),
        };
        is_gone(&container.name) || (container.stage == Stage::Stopping && is_stopped)
    };
    mine.filter(|container| is_out(container)).map(|container| container.name.clone()).collect()
}

/// What was placed elsewhere while this host was lost, and is no longer there.
fn drop_leftovers(state: &mut State, node_id: u32, report: &Report) {
    let present = |name: &str| report.containers.iter().any(|status| status.name == name);
    let is_gone = |name: &String| report.gone.contains(name) || (report.complete && !present(name));
    if state.nodes.get(&node_id).is_some_and(|node| node.leftovers.iter().any(|leftover| is_gone(&leftover.name))) {
        state.nodes.entry(node_id).and_modify(|node| Arc::make_mut(node).leftovers.retain(|left| !is_gone(&left.name)));
    }
}

/// One on its way out is done; a wanted one starts again, by its host, from nothing.
fn forget_container(state: &mut State, name: &str, now_ms: u64) {
    let Some(held) = state.containers.get(name) else { return };
    if held.stage != Stage::Wanted {
        state.containers.remove(name);
        state.record(now_ms, EventKind::ContainerStopped, name, "stopped and removed");
    } else if held.status.is_some() && !held.is_done {
        state.edit_container(name, |container| container.status = None);
        state.record(now_ms, EventKind::ContainerLost, name, "missing on its host, which is starting it again");
    }
}

fn update_host(state: &mut State, node_id: u32, report: &Report, now_ms: u64) {
    let problems: Vec<String> = report.problems.iter().take(16).map(|problem| shorten(problem)).collect();
    let name = state.nodes.get(&node_id).map(|node| node.name.clone()).unwrap_or_default();
    let live = state.live.entry(node_id).or_default();
    live.generation = report.generation;
    live.is_upgrading &= !report.has_applied();
    live.prefetched.clone_from(&report.images);
    let failed = report.failed_ports.iter().take(FailedPort::LISTED_MAX);
    live.failed_ports = failed
        .map(|one| {
            FailedPort::new(one.service_id, clip(&one.port, WORD_MAX_BYTES), shorten(&one.error)).at(one.generation)
        })
        .collect();
    live.native = report.native;
    live.is_disk_full = report.inspection.as_ref().map_or(live.is_disk_full, Inspection::is_disk_full);
    let new: Vec<String> = problems.iter().filter(|problem| !live.problems.contains(problem)).cloned().collect();
    live.problems = problems;
    for problem in new {
        state.record(now_ms, EventKind::HostProblem, name.clone(), problem);
    }
    if report.has_applied() {
        host_state(state, node_id, Standing::READY, now_ms);
    }
}

/// A host that connected: known to be there, not yet to have applied anything. `held_generation`: what it goes by;
/// one that this store never reached means that the store is a copy from before, and the host is told nothing more.
pub fn connected(state: &mut State, node_id: u32, facts: Option<&HostFacts>, held_generation: u64, now_ms: u64) {
    if let Some(facts) = facts {
        update_facts(state, node_id, facts, now_ms);
    }
    state.live.entry(node_id).or_default();
    // Inside a change `revision` is the one to come.
    if held_generation >= state.revision {
        rolled_back(state, node_id, held_generation, now_ms);
    }
}

/// Notes that a host has a generation that did not come from this store.
pub fn rolled_back(state: &mut State, node_id: u32, held_generation: u64, now_ms: u64) {
    if let Some(node) = state.nodes.get_mut(&node_id).filter(|node| node.ahead_generation == 0) {
        Arc::make_mut(node).ahead_generation = held_generation;
        let (name, why) = (node.name.clone(), RolledBack(held_generation).to_string());
        state.record(now_ms, EventKind::StoreRolledBack, name, why);
    }
}

/// Whether [`connected`] would change anything: a fleet that comes back after a restart of the server has nothing new to say.
pub fn is_connection_news(state: &State, node_id: u32, facts: Option<&HostFacts>, held_generation: u64) -> bool {
    let rejected = state.live.get(&node_id).and_then(|live| live.rejected_address.clone());
    let is_told = facts.is_none_or(|facts| {
        news(state, node_id, facts).is_none() && rejected_address(state, node_id, facts) == rejected
    });
    let is_ahead = held_generation > state.revision;
    is_ahead || !is_told || !state.live.contains_key(&node_id)
}

/// A host goes by a generation that this server's store never reached. Remembered, as the store soon counts further.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the server's store was restored from an older copy and lacks this host's assignment (generation {0}), so the \
     host keeps its current state. Put the newest store back, or run `remuda resync accept` to bring this one up to \
     date from the hosts without restarting containers"
)]
pub struct RolledBack(pub u64);

fn shorten(text: &str) -> String {
    clip(text, TEXT_MAX_BYTES)
}

fn clip(text: &str, max_bytes: usize) -> String {
    let mut end = text.len().min(max_bytes);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text[..end].to_owned()
}
