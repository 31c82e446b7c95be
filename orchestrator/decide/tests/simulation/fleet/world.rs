//! Hosts, the server, who orders something, and time.

mod ending;
mod happen;
mod restore;
mod snapshots;
mod unplaced;
mod volumes;

use std::sync::Arc;

use remuda_api::link::{HostFacts, PROTOCOL_VERSION, Report};
use remuda_api::spec::StackSpec;
use remuda_decide::join;
use remuda_decide::report::{self, Standing};
use remuda_decide::state::{Service, State};
use remuda_decide::traffic::analysis;
use remuda_decide::volumes::operations::tasks;

use super::coverage::Coverage;
use super::focus::Focus;
use super::host::{Host, Stream};
use super::judge::Judge;
use super::server::Server;
use super::step::{self, CLOCK_MAX_MS};
use super::unit::NEVER_MS;
use super::wish::{self, GIB, one_in};
use super::{clients, operator, settings, told};
use crate::random::Random;

/// A run begins at this time (unix ms).
pub const BEGIN_MS: u64 = 1_700_000_000_000;
const HOSTS: (u64, u64) = (3, 6);
/// Most of what goes wrong takes few steps, and a short story is read sooner; one run in so many is long.
const STEPS: (u64, u64) = (4, 16);
const LONG_STEPS: (u64, u64) = (30, 80);
const LONG_ONE_IN: u64 = 20;
/// What happens within this time is one change, as reports are that wait for one.
const BATCH_MS: u64 = 100;
/// One seed in so many checks each rule that the runner skips.
const AUDITED_ONE_IN: u64 = 16;
/// Without connections, controllers that poll have made their decisions within this time of the last change.
const POLLING_MS: u64 = 20_000;
/// The same for the analysis of a rolling update.
const ANALYSIS_MS: u64 = 90_000;
/// The optional parts of the protocol that every host implements.
const FEATURES: [&str; 9] = [
    remuda_api::assignment::COPIES_FEATURE,
    remuda_api::assignment::floating::FEATURE,
    remuda_api::encryption::FEATURE,
    remuda_api::image::FEATURE,
    remuda_api::ingress::FEATURE,
    remuda_api::link::docker_api::FEATURE,
    remuda_api::login::identity::FEATURE,
    remuda_api::policy::FEATURE,
    remuda_api::scaling::WAKE_FEATURE,
];

/// Something people order of one service, at this time; what it did, or why it was refused.
type Order = fn(&mut State, &Service, u64) -> Result<String, String>;

pub struct World {
    pub server: Server,
    pub hosts: Vec<Host>,
    pub now_ms: u64,
    pub judge: Judge,
    pub coverage: Coverage,
    focus: Focus,
    /// Each service gets this many connections in ten seconds.
    rate: u64,
    /// When hosts last sent measurements, and when the state or the rate last changed.
    measured_ms: u64,
    active_ms: u64,
    random: Random,
    file: StackSpec,
    version: u64,
    joined: u32,
    /// None = nobody listens.
    story: Option<Vec<String>>,
}

impl World {
    pub fn new(seed: u64, is_told: bool) -> World {
        let mut random = Random(seed);
        let (focus, mut file) = (Focus::draw(&mut random), wish::file(&mut random));
        settings::extend(&mut file, focus, &mut random);
        let mut world = World {
            server: Server::new(CLOCK_MAX_MS),
            hosts: Vec::new(),
            now_ms: BEGIN_MS,
            judge: Judge::default(),
            coverage: Coverage::default(),
            focus,
            rate: if focus.has_clients() { step::rate(&mut random) } else { 0 },
            measured_ms: BEGIN_MS,
            active_ms: BEGIN_MS,
            file,
            random,
            version: 1,
            joined: 0,
            story: is_told.then(Vec::new),
        };
        world.server.platform.audit.get_mut().checks_skips = seed.is_multiple_of(AUDITED_ONE_IN);
        let count = world.random.range(HOSTS.0, HOSTS.1);
        (0..count).for_each(|_| world.join());
        world
    }

    pub fn run(&mut self) -> Result<(), String> {
        self.pass(2_000)?;
        if self.focus.has_operations() {
            self.protect_volumes()?;
        }
        let file = self.story.as_ref().and_then(|_| serde_json::to_string(&self.file).ok()).unwrap_or_default();
        self.order(format!("up {file}"), |world| world.up(operator::Up::default())?.map(Ok))?;
        if self.focus.has_ingress {
            self.order("ingress enable".into(), |world| world.change(operator::enable_ingress)?.map(Ok))?;
        }
        if self.focus.has_restores {
            self.back_up()?;
        }
        let (least, most) = if one_in(&mut self.random, LONG_ONE_IN) { LONG_STEPS } else { STEPS };
        let steps = self.random.range(least, most);
        for _ in 0..steps {
            let pause_ms = [50, 1_000, 5_000, 30_000][self.random.range(0, 3) as usize];
            let pause_ms = self.random.range(1, pause_ms);
            self.pass(pause_ms)?;
            let step = step::draw(self.focus, &mut self.random);
            self.take(step)?;
            if self.focus.has_operations() && one_in(&mut self.random, 2) {
                self.turn()?;
                self.operate()?;
            }
            self.turn()?;
        }
        self.mend()?;
        self.rest()?;
        self.judge.rested(&self.server.state, &self.hosts)?;
        self.check_idle()?;
        if self.focus.has_volumes { self.check_unplaced_stack() } else { Ok(()) }
    }

    pub fn story(&self) -> String {
        self.story.iter().flatten().fold(String::new(), |all, line| all + line + "\n")
    }

    fn tell(&mut self, line: impl FnOnce() -> String) {
        let now_ms = self.now_ms;
        if let Some(story) = &mut self.story {
            story.push(told::at(now_ms, &line()));
        }
    }

    fn order(
        &mut self,
        words: String,
        order: impl FnOnce(&mut World) -> Result<Result<String, String>, String>,
    ) -> Result<(), String> {
        self.tell(|| format!("> {words}"));
        match order(self)? {
            Ok(done) => self.tell(|| format!("  {done}")),
            Err(refused) => self.tell(|| format!("  refused: {refused}")),
        }
        Ok(())
    }

    /// A change that a user asks for. The inner error is a refusal.
    fn change<T>(
        &mut self,
        edit: impl FnOnce(&mut State, u64) -> Result<T, String>,
    ) -> Result<Result<T, String>, String> {
        if self.server.is_available() { self.commit(edit) } else { Ok(Err("the server is not available".into())) }
    }

    /// One change of the server's, judged. The inner error is a refusal.
    fn commit<T>(
        &mut self,
        edit: impl FnOnce(&mut State, u64) -> Result<T, String>,
    ) -> Result<Result<T, String>, String> {
        if self.server.down_until_ms.is_some() {
            return Ok(Err("the server is down".into()));
        }
        let (value, before) = match self.server.change(self.now_ms, edit) {
            Ok(changed) => changed,
            Err(refused) => return Ok(Err(refused)),
        };
        let after = self.server.state.clone();
        if let Some(story) = &mut self.story {
            story.extend(told::changes(&before, &after, self.now_ms));
        }
        self.server.check_runner()?;
        if after.revision != before.revision {
            for host in &mut self.hosts {
                host.notice(after.revision, self.now_ms, &mut self.random);
            }
            if before.restore.is_waiting && !after.restore.is_waiting {
                // The failure detector starts again.
                self.hosts.iter_mut().for_each(|host| host.silent_since_ms = self.now_ms);
            }
            self.active_ms = self.now_ms;
            self.coverage.note(&before, &after);
            self.judge.changed(&before, &after, &self.hosts, (self.now_ms, self.server.now_ms(self.now_ms)))?;
        }
        Ok(Ok(value))
    }

    /// Lets time pass, from one thing that happens to the next.
    pub fn pass(&mut self, ms: u64) -> Result<(), String> {
        let until_ms = self.now_ms + ms;
        while let Some(due_ms) = self.due_ms().filter(|due_ms| *due_ms <= until_ms) {
            self.now_ms = due_ms.max(self.now_ms) + self.random.range(1, BATCH_MS);
            self.turn()?;
        }
        self.now_ms = self.now_ms.max(until_ms);
        // They have asked all the while.
        self.hosts.iter_mut().for_each(|host| host.ask_for_permits(&self.server, self.now_ms));
        Ok(())
    }

    fn due_ms(&self) -> Option<u64> {
        let hosts_ms = self.hosts.iter().map(|host| host.due_ms(self.now_ms)).min().unwrap_or(NEVER_MS);
        let due_ms = self.server.due_ms().unwrap_or(NEVER_MS).min(hosts_ms).min(self.measures_ms());
        (due_ms != NEVER_MS).then_some(due_ms)
    }

    /// When hosts send their next measurements. Those that cannot lead to a decision are left out.
    fn measures_ms(&self) -> u64 {
        let is_judged = self.server.state.services.values().any(|service| analysis::is_judged(service));
        let window_ms = if is_judged { ANALYSIS_MS } else { POLLING_MS };
        let is_needed = self.rate > 0 || (self.server.is_polling() && self.now_ms < self.active_ms + window_ms);
        if is_needed { self.measured_ms + clients::INTERVAL_MS } else { NEVER_MS }
    }

    fn measure(&mut self) -> Result<(), String> {
        self.measured_ms = self.now_ms;
        if self.server.is_available() {
            let reports = clients::measure(&self.hosts, self.rate, self.now_ms, &mut self.random);
            let now_ms = (self.now_ms, self.server.now_ms(self.now_ms));
            self.judge.measured(&self.server.state, &self.hosts, &reports, now_ms);
            self.server.measured(&reports, self.rate as f64 / 40.0, self.now_ms);
            if let Some(host) = self.server.platform.order.take() {
                self.commit(|state, now_ms| operator::answer_order(state, &host, now_ms))??;
            }
        }
        Ok(())
    }

    /// Everybody does what is due.
    fn turn(&mut self) -> Result<(), String> {
        let now_ms = self.now_ms;
        if self.server.down_until_ms.is_some_and(|until_ms| until_ms <= now_ms) {
            self.server.start(now_ms)?;
            self.judge.started();
            self.tell(|| "the server is there again".into());
        }
        for at in 0..self.hosts.len() {
            self.host_turns(at)?;
        }
        self.hosts.retain(|host| !host.is_rejected);
        self.judge.looked(&self.server.state, &self.hosts)?;
        if self.focus.has_operations() {
            self.judge.operations.write(&mut self.hosts)?;
        }
        let is_measured = self.measures_ms() <= now_ms;
        if is_measured {
            self.measure()?;
        }
        if self.server.down_until_ms.is_some() {
            return Ok(());
        }
        let mut reports: Vec<(u32, Report)> = Vec::new();
        let mut standings: Vec<(u32, Standing)> = Vec::new();
        for host in &mut self.hosts {
            reports.extend(host.arrived(now_ms).into_iter().map(|report| (host.node_id, report)));
            let state = &self.server.state;
            let loss = state.nodes.get(&host.node_id).map(|node| node.loss).unwrap_or_default();
            let standing = host.standing(state.host_state(host.node_id), loss, now_ms);
            let standing = standing.filter(|_| !state.restore.is_waiting && state.nodes.contains_key(&host.node_id));
            standings.extend(standing.map(|standing| (host.node_id, standing)));
        }
        reports.iter().for_each(|(node_id, report)| self.server.observe(*node_id, report));
        let is_due = self.server.due_ms().is_some_and(|due_ms| due_ms <= now_ms);
        if reports.is_empty() && standings.is_empty() && !is_due && !(is_measured && self.server.has_work(now_ms)) {
            return Ok(());
        }
        let is_woken = reports.is_empty() && standings.is_empty();
        let before = self.server.state.revision;
        let changed = self.commit(|state, now_ms| {
            standings.into_iter().for_each(|(id, standing)| report::host_state(state, id, standing, now_ms));
            reports.iter().for_each(|(id, said)| report::apply(state, *id, said, now_ms));
            Ok(())
        })?;
        let is_in_vain = before == self.server.state.revision && (is_due || self.server.has_work(now_ms));
        self.judge.woken(is_woken && is_in_vain)?;
        changed
    }

    fn host_turns(&mut self, at: usize) -> Result<(), String> {
        let (now_ms, is_down) = (self.now_ms, self.server.down_until_ms.is_some());
        let host = &mut self.hosts[at];
        if host.trouble.is_some_and(|(_, until_ms)| until_ms <= now_ms) {
            host.trouble = None;
            let name = host.name.clone();
            self.tell(|| format!("{name} is well again"));
        }
        let host = &mut self.hosts[at];
        if host.stream.is_none() && host.trouble.is_none() && host.dials_ms <= now_ms {
            host.dials_ms = now_ms + 1_000;
            if !is_down && self.resync(at)? {
                self.connect(at)?;
            }
        }
        let host = &mut self.hosts[at];
        if let Some(stream) = host.stream.as_mut().filter(|stream| stream.takes_ms.is_some_and(|ms| ms <= now_ms)) {
            stream.takes_ms = None;
            let shared = self.server.shared();
            self.judge.told(&self.server.state, &shared, host)?;
            host.copies = self.server.copies();
            let tasks = tasks::by_host(&self.server.state).remove(&host.node_id);
            host.store.assign(tasks.unwrap_or_default(), now_ms, &mut self.random);
        }
        self.run_tasks(at)?;
        self.hosts[at].checks = clients::check(&self.hosts, &self.hosts[at], now_ms);
        self.hosts[at].ask_for_permits(&self.server, now_ms);
        self.hosts[at].look(now_ms, &mut self.random);
        Ok(())
    }

    fn connect(&mut self, at: usize) -> Result<(), String> {
        let host = &mut self.hosts[at];
        let (node_id, held) = (host.node_id, host.held.as_ref().map_or(0, |held| held.generation));
        host.stream = Some(Stream::default());
        host.is_held = false;
        let facts = host.facts();
        self.commit(|state, now_ms| {
            report::connected(state, node_id, Some(&facts), held, now_ms);
            Ok(())
        })??;
        self.hosts[at].notice(self.server.state.revision, self.now_ms, &mut self.random);
        Ok(())
    }

    fn join(&mut self) {
        self.joined += 1;
        let n = self.joined;
        let cni = one_in(&mut self.random, 10).then_some(remuda_api::network::CNI_FEATURE);
        let volumes = self.focus.has_operations().then_some(remuda_api::volume::FEATURE);
        // Every fourth host has an older agent.
        let trials = (!n.is_multiple_of(4)).then_some(remuda_api::assignment::TRIAL_FEATURE);
        let checks = volumes.and(trials).map(|_| remuda_api::volume::CHECKS_FEATURE);
        let facts = HostFacts {
            features: FEATURES
                .into_iter()
                .chain([cni, volumes, trials, checks].into_iter().flatten())
                .map(str::to_owned)
                .collect(),
            runtimes: vec!["process".into(), "docker".into()],
            arch: if n.is_multiple_of(3) { "aarch64".into() } else { "x86_64".into() },
            name: format!("h{n}"),
            underlay_ip: format!("192.0.2.{n}"),
            protocol_version: PROTOCOL_VERSION,
            cpu_milli: 4_000,
            memory_bytes: 4 * GIB,
            labels: if one_in(&mut self.random, 2) { vec!["zone=a".into()] } else { vec!["zone=b".into()] },
            ..HostFacts::default()
        };
        let joined = self.server.change(self.now_ms, |state, now_ms| {
            let node_id = join::join(state, &facts, now_ms).map_err(drop)?;
            // A host's name stands for the key of its certificate.
            state.nodes.entry(node_id).and_modify(|node| Arc::make_mut(node).keys = vec![facts.name.clone()]);
            Ok::<u32, ()>(node_id)
        });
        if let Ok((node_id, _)) = joined {
            self.hosts.push(Host::new(facts, node_id, self.now_ms));
        }
    }

    fn up(&mut self, how: operator::Up) -> Result<Result<String, String>, String> {
        let file = self.file.clone();
        self.change(|state, now_ms| operator::up(state, &file, how, now_ms))
    }
}
