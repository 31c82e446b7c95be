//! One host and its agent: does what its assignment says, and says what it did, both later.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use remuda_api::assignment::{Assignment, Container};
use remuda_api::encryption::{HostReport, Plan, PublicKey};
use remuda_api::image::ImageStatus;
use remuda_api::link::{CheckResult, ContainerStatus, HostFacts, Report, VolumeInventory};
use remuda_api::resource::HostState;
use remuda_api::volume::report::VolumeReport;
use remuda_decide::report::Standing;
use remuda_decide::state::Loss;

use super::copies::Copies;
use super::disk::Disk;
use super::server::Server;
use super::store::Store;
use super::unit::{NEVER_MS, Next, Phase, Unit};
use crate::random::Random;

/// From the last contact to the detector's verdicts, about.
const SUSPECT_MS: u64 = 1_900;
const DEAD_MS: u64 = 4_800;
const CONTROL_LOST_MS: u64 = 30_000;

/// What keeps a host from the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The machine is off, and with it all that ran.
    Off,
    /// Everything runs on; other hosts hear it, or do not.
    CutOff { is_heard: bool },
}

#[derive(Debug)]
pub struct Host {
    pub name: String,
    pub node_id: u32,
    /// And when it is over.
    pub trouble: Option<(Trouble, u64)>,
    pub silent_since_ms: u64,
    /// Of its losses: too many went at once.
    pub is_held: bool,
    /// Of what goes either way, at most.
    pub delay_ms: u64,
    /// How far its wall clock is ahead.
    pub clock_ahead_ms: u64,
    /// On its disk.
    pub held: Option<Assignment>,
    /// Stored with `held`.
    pub copies: Option<Arc<Copies>>,
    pub disk: Disk,
    pub store: Store,
    facts: HostFacts,
    /// The results of its health checks of other hosts' containers.
    pub checks: Vec<CheckResult>,
    /// The names and spec revisions of the containers that have done their work here.
    pub finished: BTreeSet<(String, u64)>,
    /// A restored server does not accept it.
    pub is_rejected: bool,
    pub units: BTreeMap<String, Unit>,
    /// The last generation whose every step is done.
    reached: u64,
    pub stream: Option<Stream>,
    /// It tries to connect then.
    pub dials_ms: u64,
    /// Until when each container may run that must not run twice, and whether all were permitted when it asked last.
    permits: BTreeMap<String, u64>,
    is_permitted: bool,
}

/// A connection, and what it was used for.
#[derive(Debug, Default)]
pub struct Stream {
    /// It takes what the server says then.
    pub takes_ms: Option<u64>,
    /// The server knows what it holds: the next one is a delta.
    pub is_fed: bool,
    said: Option<(u64, BTreeMap<String, ContainerStatus>)>,
    said_details: Details,
    under_way: VecDeque<(u64, Report)>,
}

/// What a host reports besides its containers.
#[derive(Debug, Default, PartialEq)]
struct Details {
    disk: Disk,
    plan: Option<Plan>,
    images: Vec<ImageStatus>,
    checks: Vec<CheckResult>,
    volumes: Option<VolumeReport>,
}

impl Host {
    pub fn new(facts: HostFacts, node_id: u32, now_ms: u64) -> Host {
        Host {
            name: facts.name.clone(),
            node_id,
            trouble: None,
            silent_since_ms: now_ms,
            is_held: false,
            delay_ms: 50,
            clock_ahead_ms: 0,
            held: None,
            copies: None,
            disk: Disk::default(),
            store: Store::default(),
            facts,
            checks: Vec::new(),
            finished: BTreeSet::new(),
            is_rejected: false,
            units: BTreeMap::new(),
            reached: 0,
            stream: None,
            dials_ms: now_ms,
            permits: BTreeMap::new(),
            is_permitted: false,
        }
    }

    pub fn facts(&self) -> HostFacts {
        let volumes = Some(VolumeInventory { volumes: self.disk.named.clone(), is_partial: false });
        let data_sources = self.disk.data_sources(&self.name);
        HostFacts { volumes, anonymous_volumes: self.disk.anonymous.clone(), data_sources, ..self.facts.clone() }
    }

    /// The step of encryption that it has applied.
    pub fn plan(&self) -> Option<Plan> {
        self.held.as_ref()?.fleet.as_ref()?.encryption.clone()
    }

    /// It pulls images at once.
    fn details(&self) -> Details {
        let services = self.held.iter().flat_map(|held| &held.services);
        let pulls = services.filter_map(|service| Some((service.id, service.prefetch.as_ref()?)));
        let pulls = pulls.filter(|(_, pull)| pull.node_ids.contains(&self.node_id));
        let images =
            pulls.map(|(service_id, pull)| ImageStatus { service_id, request: pull.request, error: String::new() });
        let runs_tasks = self.facts.features.iter().any(|feature| feature == remuda_api::volume::FEATURE);
        let (checks, volumes) = (self.checks.clone(), runs_tasks.then(|| self.store.report()));
        Details { disk: self.disk.clone(), plan: self.plan(), images: images.collect(), checks, volumes }
    }

    pub fn is_off(&self) -> bool {
        matches!(self.trouble, Some((Trouble::Off, _)))
    }

    pub fn fall(&mut self, trouble: Trouble, now_ms: u64, until_ms: u64) {
        self.hang_up(now_ms, until_ms);
        self.trouble = Some((trouble, until_ms));
        if trouble == Trouble::Off {
            self.reached = 0;
            self.permits.clear();
            self.store.crash();
            let alive = self.units.values_mut().filter(|unit| unit.is_alive() || unit.phase == Phase::Starting);
            alive.for_each(|unit| unit.crash(now_ms));
        }
    }

    /// The connection is gone with all that was under way.
    pub fn hang_up(&mut self, now_ms: u64, dials_ms: u64) {
        if self.stream.take().is_some() {
            self.silent_since_ms = now_ms;
        }
        self.dials_ms = dials_ms;
    }

    /// What the detector says of a host that is silent; None = nothing new.
    pub fn standing(&self, state: HostState, loss: Loss, now_ms: u64) -> Option<Standing> {
        let silent_ms = now_ms.saturating_sub(self.silent_since_ms);
        if self.stream.is_some() || silent_ms < SUSPECT_MS {
            return None;
        }
        let is_heard = self.trouble.is_none_or(|(trouble, _)| trouble == Trouble::CutOff { is_heard: true });
        let lost = if self.is_held { Loss::Held } else { Loss::Lost };
        let next = match () {
            () if is_heard && silent_ms < DEAD_MS => return None,
            () if is_heard && silent_ms < CONTROL_LOST_MS => (HostState::ControlLost, loss),
            () if is_heard => (HostState::ControlLost, Loss::Lost),
            () if silent_ms < DEAD_MS => (HostState::Suspect, loss),
            () => (HostState::Dead, if loss == Loss::None { lost } else { loss }),
        };
        let reason = || format!("silent for {} s", silent_ms / 1_000);
        (next != (state, loss)).then(|| Standing { state: next.0, loss: next.1, reason: reason() })
    }

    /// When something about it changes although nobody says anything.
    pub fn due_ms(&self, now_ms: u64) -> u64 {
        let trouble_ms = self.trouble.map_or(NEVER_MS, |(_, until_ms)| until_ms);
        let units_ms = self.units.values().map(|unit| unit.due_ms(now_ms)).min().unwrap_or(NEVER_MS);
        let units_ms = if self.is_off() { NEVER_MS } else { units_ms.min(self.store.due_ms()) };
        let stream_ms = match &self.stream {
            Some(stream) => {
                let report_ms = stream.under_way.front().map_or(NEVER_MS, |(at_ms, _)| *at_ms);
                report_ms.min(stream.takes_ms.unwrap_or(NEVER_MS))
            }
            None => {
                let verdicts = [SUSPECT_MS, DEAD_MS, CONTROL_LOST_MS].map(|ms| self.silent_since_ms + ms);
                let verdict_ms = verdicts.into_iter().find(|at_ms| *at_ms > now_ms).unwrap_or(NEVER_MS);
                if self.trouble.is_some() { verdict_ms } else { verdict_ms.min(self.dials_ms) }
            }
        };
        let is_renewed = self.stream.is_some() && self.is_permitted;
        let lapse_ms = self.permits.values().copied().filter(|until_ms| !is_renewed && *until_ms > now_ms).min();
        trouble_ms.min(units_ms).min(stream_ms).min(lapse_ms.unwrap_or(NEVER_MS))
    }

    /// As `agent/src/permits.rs` does each second.
    pub fn ask_for_permits(&mut self, server: &Server, now_ms: u64) {
        let (Some(held), Some(_)) = (&self.held, &self.stream) else { return };
        let wanted = || held.containers.iter().filter(|told| told.stop_after_ms != 0);
        let asked: Vec<String> = wanted().map(|told| told.name.clone()).collect();
        let given = server.permit(self.node_id, &asked, now_ms);
        self.is_permitted = given == asked;
        self.permits.retain(|name, _| asked.contains(name));
        let given = wanted().filter(|told| given.contains(&told.name));
        self.permits.extend(given.map(|told| (told.name.clone(), now_ms + told.stop_after_ms)));
    }

    fn told(&self, name: &str) -> Option<&Container> {
        let held = self.held.as_ref()?;
        held.containers.binary_search_by(|told| told.name.as_str().cmp(name)).ok().map(|at| &held.containers[at])
    }

    /// Does what is due, and sends what is new.
    pub fn look(&mut self, now_ms: u64, random: &mut Random) {
        if self.is_off() {
            return;
        }
        let wall_ms = now_ms + self.clock_ahead_ms;
        let Some(held) = &self.held else { return self.say(now_ms, random) };
        let has_lapsed =
            |told: &Container| told.stop_after_ms != 0 && self.permits.get(&told.name).is_none_or(|ms| *ms <= now_ms);
        let kept = held.environment.as_ref().and_then(|environment| environment.kept_volumes.as_ref());
        kept.into_iter().for_each(|kept| self.disk.retire(kept));
        let with_data = self.units.iter().filter(|(_, unit)| unit.is_alive() && !unit.data.is_empty());
        let running: Vec<String> = with_data.map(|(name, _)| name.clone()).collect();
        let mut create = |told: &Container, random: &mut Random| {
            Unit::of(told, self.disk.mount(self.node_id, told, &running), now_ms, random)
        };
        for told in held.containers.iter().filter(|told| !told.stop && !has_lapsed(told)) {
            if !self.units.contains_key(&told.name) {
                self.units.insert(told.name.clone(), create(told, random));
            }
        }
        let find = |name: &str| held.containers.binary_search_by(|told| told.name.as_str().cmp(name)).ok();
        self.units.retain(|name, unit| {
            let told = find(name).map(|at| &held.containers[at]).filter(|told| !has_lapsed(told));
            loop {
                match unit.step(told, now_ms, wall_ms, random) {
                    Next::Again => {}
                    Next::Nothing => return true,
                    Next::Gone => break,
                }
            }
            let made_anew = told.filter(|told| !told.stop);
            made_anew.inspect(|told| *unit = create(told, random)).is_some()
        });
        let finished = self.units.iter().filter(|(_, unit)| unit.has_finished);
        self.finished.extend(finished.map(|(name, unit)| (name.clone(), unit.spec_revision)));
        let is_surplus = |name: &String| find(name).is_none();
        let is_ending = self.units.iter().any(|(name, unit)| unit.phase == Phase::Stopping || is_surplus(name));
        if !is_ending {
            self.reached = held.generation;
        }
        self.say(now_ms, random);
    }

    /// All there is at first, then what changed.
    fn say(&mut self, now_ms: u64, random: &mut Random) {
        let now: BTreeMap<String, ContainerStatus> = self.statuses(now_ms);
        let (reached, is_applied) = (self.reached, self.held.is_some());
        let Some(stream) = &self.stream else { return };
        let details = self.details();
        let is_said = stream.said.as_ref().is_some_and(|(generation, said)| (*generation, said) == (reached, &now));
        if is_said && details == stream.said_details {
            return;
        }
        let complete = stream.said.is_none();
        let facts = (complete || details.disk != stream.said_details.disk).then(|| self.facts());
        let key = |epoch: &u32| PublicKey { epoch: *epoch, key: format!("{:032x}{epoch:032x}", self.node_id) };
        let encryption = details.plan.as_ref().map(|plan| HostReport {
            keys: plan.epochs.iter().map(key).collect(),
            applied: Some(plan.clone()),
            ..HostReport::default()
        });
        let Some(stream) = &mut self.stream else { return };
        let (_, said) = stream.said.take().unwrap_or_default();
        let volumes = details.volumes.as_ref().filter(|_| details.volumes != stream.said_details.volumes);
        let report = Report {
            volumes: volumes.map(|report| serde_json::to_string(report).expect("JSON")),
            generation: reached,
            containers: now.values().filter(|status| said.get(&status.name) != Some(status)).cloned().collect(),
            gone: said.keys().filter(|name| !now.contains_key(*name)).cloned().collect(),
            complete,
            is_applied,
            facts,
            encryption,
            images: details.images.clone(),
            checks: details.checks.clone(),
            ..Report::default()
        };
        let last_ms = stream.under_way.back().map_or(0, |(at_ms, _)| *at_ms);
        stream.under_way.push_back((last_ms.max(now_ms + random.range(1, self.delay_ms)), report));
        (stream.said, stream.said_details) = (Some((reached, now)), details);
    }

    fn statuses(&self, now_ms: u64) -> BTreeMap<String, ContainerStatus> {
        let missing = self.held.iter().flat_map(|held| &held.containers);
        let missing = missing.filter(|told| !self.units.contains_key(&told.name));
        let missing = missing.map(|told| ContainerStatus {
            name: told.name.clone(),
            state: if told.stop { "stopped".into() } else { "pending".into() },
            ..ContainerStatus::default()
        });
        let units = self
            .units
            .iter()
            .map(|(name, unit)| ContainerStatus { name: name.clone(), ..unit.status(self.told(name), now_ms) });
        missing.chain(units).map(|status| (status.name.clone(), status)).collect()
    }

    /// Reports that have reached the server.
    pub fn arrived(&mut self, now_ms: u64) -> Vec<Report> {
        let Some(stream) = &mut self.stream else { return Vec::new() };
        let count = stream.under_way.iter().take_while(|(at_ms, _)| *at_ms <= now_ms).count();
        stream.under_way.drain(..count).map(|(_, report)| report).collect()
    }

    /// The server has something new for it.
    pub fn notice(&mut self, revision: u64, now_ms: u64, random: &mut Random) {
        let is_old = self.held.as_ref().is_none_or(|held| held.generation != revision);
        let Some(stream) = &mut self.stream else { return };
        if stream.takes_ms.is_none() && (is_old || !stream.is_fed) {
            stream.takes_ms = Some(now_ms + random.range(1, self.delay_ms));
        }
    }
}
