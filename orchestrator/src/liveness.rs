//! Feeds the failure detector with reports and time, and writes its verdicts into the state.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use remuda_api::event::EventKind;
use remuda_api::link::Report;
use remuda_api::resource::HostState;
use remuda_decide::detector::tunnel::{Failure, Pair, TunnelJudge};
use remuda_decide::detector::{self, Alarm, Detector};
use remuda_decide::report::{self, Standing};
use remuda_decide::restore;
use remuda_decide::state::{Node, State};
use remuda_sys::watchdog::Watchdog;
use tokio::task::JoinHandle;

use crate::fleet::Fleet;

pub struct Liveness {
    /// Monotonic: a wall clock that jumps changes no verdict.
    started: tokio::time::Instant,
    /// The wall clock at `started`, for times in messages.
    started_unix_ms: u64,
    detector: Mutex<Detector>,
    tunnels: Mutex<TunnelJudge>,
    control_lost_timeout_ms: u64,
}

impl Liveness {
    /// Awaits every host the state knows.
    pub fn of(state: &State, control_lost_timeout: Duration) -> Liveness {
        let control_lost_timeout_ms = control_lost_timeout.as_millis() as u64;
        Liveness {
            started: tokio::time::Instant::now(),
            started_unix_ms: crate::clock::now_ms(),
            detector: Mutex::new(awaiting(state, control_lost_timeout_ms, 0)),
            tunnels: Mutex::default(),
            control_lost_timeout_ms,
        }
    }

    /// A restored server resumes with this state. Its hosts get the same grace period as after a server start.
    pub(crate) fn restart(&self, state: &State) {
        *self.tunnels() = TunnelJudge::default();
        *self.detector() = awaiting(state, self.control_lost_timeout_ms, self.now_ms());
    }

    /// The previous leader at `ip` has failed, and probably its host with it. That host gets a shorter grace period.
    pub(crate) fn distrust(&self, state: &State, ip: &str) {
        for node in hosts_at(state, ip) {
            self.detector().restore_after_failover(node.id, node.loss, self.now_ms());
        }
    }

    /// A host has called to resync, which ends its loss as a report does.
    pub(crate) fn returned(&self, node_id: u32) {
        self.detector().reported(node_id, true, self.now_ms());
    }

    /// Why failed hosts are detected much later than usual, if they are.
    pub(crate) fn overload(&self) -> Option<String> {
        let (detector, now_ms) = (self.detector(), self.now_ms());
        if detector.is_overloaded(now_ms) {
            return Some("it is overloaded and declares no host dead meanwhile; give it more CPU time".to_owned());
        }
        let reason = "it or its network is overloaded: many heartbeats are late, so it needs up to a minute to declare a host \
                      dead; give it more CPU time or bandwidth";
        (detector.dead_after_ms(now_ms) >= 2 * detector::DEAD_AFTER_MS).then(|| reason.to_owned())
    }

    /// Gives the checks of late hosts the time that they get after a suspicion. Each change repeats it, because an earlier one
    /// may not have been stored.
    pub(crate) fn excuse_late_hosts(&self, state: &mut State, now_ms: u64) {
        for (node_id, late_ms) in self.detector().late_hosts() {
            let since_ms = now_ms.saturating_sub(self.now_ms().saturating_sub(*late_ms));
            // The two clocks are read at different times, so the same heartbeat can appear slightly later.
            if state.live.get(node_id).is_some_and(|live| since_ms > live.reachable_since_ms + detector::TICK_MS) {
                state.live.entry(*node_id).and_modify(|live| live.reachable_since_ms = since_ms);
            }
        }
    }

    pub fn connected(&self, node_id: u32) {
        self.detector().connected(node_id);
    }

    /// A report arrived: it proves its host's life, and others' of whom it heard. One that has never applied an
    /// assignment is not judged yet.
    pub fn reported(&self, node_id: u32, report: &Report) {
        let now_ms = self.now_ms();
        self.tunnels().reported(node_id, &report.tunnels, now_ms);
        let mut detector = self.detector();
        let is_applied = report.has_applied();
        if is_applied {
            detector.add(node_id, now_ms);
        }
        detector.reported(node_id, is_applied, now_ms);
        detector.vouched(node_id, report.made_ms, &report.peers, now_ms);
    }

    /// Why the tunnel between two hosts is known not to work. If they do not probe each other, a fault of either
    /// host counts.
    pub fn tunnel_failure(&self, state: &State, one: u32, other: u32) -> Option<Failure> {
        let tunnels = self.tunnels();
        match tunnels.pair(state, one, other, self.now_ms()) {
            Pair::Works => None,
            Pair::Failed(failure) => Some(failure),
            Pair::Unknown => tunnels.fault(other).or(tunnels.fault(one)).cloned(),
        }
    }

    /// Lets time pass. `own_ip` is the address of this server.
    fn tick(&self, state: &State, own_ip: &str) -> Vec<Alarm> {
        // Hosts may be unable to find a restored server, so none is judged while it waits for them.
        if state.restore.is_waiting {
            return Vec::new();
        }
        self.tunnels().tick(state, self.now_ms());
        let mut detector = self.detector();
        if !state.restore.awaited.is_empty() {
            // A late merge can add hosts that have never reported to this server.
            let judged: BTreeSet<u32> = detector.verdicts().map(|(node_id, _)| node_id).collect();
            let added =
                state.restore.awaited.keys().filter(|id| !judged.contains(id)).filter_map(|id| state.nodes.get(id));
            added.for_each(|node| detector.restore(node.id, node.loss, self.now_ms()));
        }
        detector.retain(|node_id| state.nodes.contains_key(&node_id));
        hosts_at(state, own_ip).for_each(|node| detector.runs_server(node.id, self.now_ms()));
        detector.tick(self.now_ms())
    }

    /// What the state does not say yet.
    fn news(&self, state: &State) -> Vec<(u32, Standing)> {
        if state.restore.is_waiting {
            return Vec::new();
        }
        let detector = self.detector();
        let standings = detector.verdicts().filter_map(|(node_id, verdict)| {
            let (node, live) = (state.nodes.get(&node_id)?, state.live.get(&node_id)?);
            let reason = detector::reason_with_epoch(verdict, self.started_unix_ms, &node.name, |id| name(state, id));
            let standing = match restore::reason(state, node_id).filter(|_| verdict.state == HostState::Ready) {
                // It sends heartbeats but follows no assignment, so nothing may be scheduled on it.
                Some(reason) => Standing { state: HostState::ControlLost, loss: verdict.loss, reason },
                None => Standing { state: verdict.state, loss: verdict.loss, reason },
            };
            (!standing.is_held_by(node, live)).then_some((node_id, standing))
        });
        standings.collect()
    }

    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    fn tunnels(&self) -> MutexGuard<'_, TunnelJudge> {
        self.tunnels.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn detector(&self) -> MutexGuard<'_, Detector> {
        self.detector.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The hosts that have this address.
fn hosts_at<'a>(state: &'a State, ip: &'a str) -> impl Iterator<Item = &'a Arc<Node>> {
    state
        .nodes
        .values()
        .filter(move |node| node.facts.underlay_ip == ip || node.facts.frontend_ips.iter().any(|own| own == ip))
}

/// A detector that awaits every host of the state.
fn awaiting(state: &State, control_lost_timeout_ms: u64, now_ms: u64) -> Detector {
    let mut detector = Detector::new(control_lost_timeout_ms);
    state.nodes.values().for_each(|node| detector.restore(node.id, node.loss, now_ms));
    detector
}

/// A disk that is slow for this long is a disk that hangs.
const WRITE_MAX: Duration = Duration::from_secs(60);
/// The pause after a change has failed, for example on a full disk.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Judges hosts and starts a change whenever a controller is due, until the fleet is gone.
pub async fn watch(fleet: Weak<Fleet>) {
    let mut clock = tokio::time::interval(Duration::from_millis(detector::TICK_MS));
    clock.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let mut alarms = Vec::new();
    // A slow disk must not look like a pause of ours: the clock goes on while a change is written.
    let mut writing: Option<JoinHandle<Vec<Alarm>>> = None;
    let (mut watchdog, mut idle) = (Watchdog::of_environment(), Instant::now());
    let Some(wake) = fleet.upgrade().map(|fleet| fleet.wake.clone()) else { return };
    loop {
        tokio::select! {
            _ = clock.tick() => {}
            () = wake.notified() => {}
        }
        let Some(fleet) = fleet.upgrade() else { return };
        let state = fleet.state();
        if let Some(written) = writing.take_if(|task| task.is_finished()) {
            // A task that panicked has said so, and took what it was given with it.
            alarms.extend(written.await.unwrap_or_default());
        }
        if writing.is_none() {
            idle = Instant::now();
        }
        // A change that is not written for this long never will be: the supervisor may start us again.
        // Only the default environment is watched: any other that is idle would vouch for it.
        if idle.elapsed() < WRITE_MAX && state.fleet.is_default() {
            watchdog.alive(Instant::now());
        }
        let raised = fleet.liveness.tick(&state, remuda_api::authority::host(&fleet.address));
        raised.iter().for_each(|alarm| log(&state, alarm));
        alarms.extend(raised);
        let is_idle = alarms.is_empty() && !fleet.is_due() && fleet.liveness.news(&state).is_empty();
        let is_idle = is_idle && !fleet.liveness.tunnels().has_news(&state);
        if is_idle || writing.is_some() {
            continue;
        }
        writing = Some(tokio::spawn(write(fleet, std::mem::take(&mut alarms))));
    }
}

/// Answers the alarms that are not written: they are raised once only, and must be tried again.
async fn write(fleet: Arc<Fleet>, alarms: Vec<Alarm>) -> Vec<Alarm> {
    let (judge, raised) = (fleet.clone(), alarms.clone());
    let outcome = fleet.tick(move |state, now_ms| {
        // What the detector says now, not what it said when this change began to wait for its turn.
        for (node_id, standing) in judge.liveness.news(state) {
            report::host_state(state, node_id, standing, now_ms);
        }
        judge.liveness.excuse_late_hosts(state, now_ms);
        judge.liveness.tunnels().apply(state, now_ms);
        for alarm in &raised {
            let (kind, object, message) = said(state, alarm);
            state.record(now_ms, kind, object, message);
        }
    });
    match outcome.await {
        Ok(_) => Vec::new(),
        Err(error) => {
            tracing::error!(%error, "cannot store the state of hosts or the decisions of controllers");
            tokio::time::sleep(RETRY_DELAY).await;
            alarms
        }
    }
}

fn log(state: &State, alarm: &Alarm) {
    let (kind, object, message) = said(state, alarm);
    tracing::warn!(kind = kind.name(), object, message, "alarm");
}

/// Kind, object and words of an alarm's event.
fn said(state: &State, alarm: &Alarm) -> (EventKind, String, String) {
    let (kind, node_id, message) = detector::alarm(alarm, |id| name(state, id));
    (kind, node_id.map_or_else(|| "fleet".to_owned(), |id| name(state, id)), message)
}

fn name(state: &State, node_id: u32) -> String {
    state.nodes.get(&node_id).map_or_else(|| format!("node {node_id}"), |node| node.name.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki::Ca;
    use crate::store::redb::RedbStore;
    use remuda_decide::state::Live;

    #[test]
    fn a_host_that_has_tried_every_step_is_ready_also_while_something_ends_or_fails_there() {
        let mut state = State::default();
        state.nodes.insert(1, Arc::new(Node { id: 1, ..Node::default() }));
        let liveness = Liveness::of(&state, Duration::from_secs(300));
        let found = |report: &Report| {
            liveness.reported(1, report);
            liveness.detector().verdicts().map(|(_, verdict)| verdict.state).collect::<Vec<_>>()
        };
        assert_eq!(found(&Report::default()), [HostState::Suspect]);
        let tried = Report { is_applied: true, generation: 0, ..Report::default() };
        assert_eq!(found(&tried), [HostState::Ready]);
        state.live.insert(1, Live { state: HostState::Suspect, ..Live::default() });
        report::apply(&mut state, 1, &tried, 0);
        assert_eq!(state.host_state(1), HostState::Ready);
    }

    #[tokio::test]
    async fn an_alarm_that_cannot_be_written_is_kept_for_the_next_try() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = RedbStore::open(&dir.path().join("fleet.redb")).expect("a new store");
        let ca = Ca::open(dir.path()).expect("a new CA");
        let fleet = Fleet::open(
            Arc::new(store),
            Arc::new(ca),
            crate::vault::Vault::of(&[0; 32]),
            "192.0.2.1:8443".into(),
            Duration::from_secs(300),
        )
        .await;
        let fleet = fleet.expect("an empty fleet");
        let alarm = Alarm::Brake { node_ids: vec![1, 2] };
        assert_eq!(write(fleet.clone(), vec![alarm.clone()]).await, []);
        let brakes =
            |fleet: &Fleet| fleet.state().events.iter().filter(|event| event.kind == EventKind::Brake.name()).count();
        assert_eq!(brakes(&fleet), 1);
        fleet.close().await;
        assert_eq!(write(fleet.clone(), vec![alarm.clone()]).await, [alarm]);
        assert_eq!(brakes(&fleet), 1, "nothing was changed");
    }
}
