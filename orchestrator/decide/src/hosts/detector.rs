//! Which hosts live: signs of life and monotonic time in, verdicts and alarms out. Pure, and the only judge.
//!
//! Signs are a host's own reports (the **lease**), and what other hosts heard of it: its agent answered their
//! **gossip**, its kernel answered their **probe**. The newest sign of each kind decides:
//!
//! | newest sign of any kind | newest report | verdict |
//! |---|---|---|
//! | younger than [`SUSPECT_AFTER_MS`] | younger than [`DEAD_AFTER_MS`] | ready |
//! | younger than [`SUSPECT_AFTER_MS`] | older | control-lost: by gossip its agent lives, by probe only its kernel |
//! | younger than [`DEAD_AFTER_MS`] | | suspect |
//! | older | | dead |
//!
//! While the heartbeats of many hosts are late, these times grow with the delay.
//!
//! A dead host is **lost**: what ran there is placed elsewhere; so is one whose agent was silent for the control-lost
//! timeout. The brake holds instead ([`Loss::Held`]) when too many go at once. Only a report ends a loss.
//!
//! Signs only ever speak for a host's life: nobody can talk a host to death, and who vouches for a dead one is named.

mod brake;
mod congestion;
mod host;
mod overload;
#[cfg(test)]
mod tests;
pub mod tunnel;
mod words;

use std::collections::BTreeMap;

use remuda_api::link::PeerSeen;
use remuda_api::resource::HostState;

use crate::state::Loss;
use brake::Brake;
use congestion::Congestion;
use host::Host;
pub use host::{Cause, Signal, Verdict};
use overload::Overload;
pub use words::{AWAITED, alarm, reason, reason_with_epoch};

/// How often [`Detector::tick`] is called: what a verdict may be late by.
pub const TICK_MS: u64 = 100;
/// No sign of any kind for this long. Promised is 2 s after the cut: below it by a tick and the writing of a state.
pub const SUSPECT_AFTER_MS: u64 = 1_800;
/// Promised is 5 s after the cut, which may lie a round trip before the last sign.
pub const DEAD_AFTER_MS: u64 = 4_700;
/// A tick later than this means that we were away, not the hosts: five ticks, more than a busy machine is late by.
const PAUSE_MS: u64 = 500;
/// What hosts have to come back after the server started: two failed attempts to connect, 3 s each, and their waits.
const RESTART_GRACE_MS: u64 = 10_000;
/// While this many hosts are still awaited, they may be queued, so each arrival extends their grace time.
const QUEUE_MIN: usize = 10;
/// The grace time for the host of a failed leader. Its containers must run elsewhere within 12 s, including the election.
const FAILOVER_GRACE_MS: u64 = 5_500;
/// How long a host whose agent is silent keeps what runs there, as long as its kernel answers.
pub const CONTROL_LOST_TIMEOUT_MS: u64 = 300_000;
/// How long after its last report a host counts as alive because the server runs on it. That covers a machine that
/// swaps, and limits the outage if the host's agent and network have really failed.
const OWN_HOST_GRACE_MS: u64 = 60_000;
/// How long a late heartbeat is remembered. That is longer than the time that checks get after it.
const LATE_KEPT_MS: u64 = 60_000;

pub struct Detector {
    hosts: BTreeMap<u32, Host>,
    control_lost_timeout_ms: u64,
    ticked_ms: Option<u64>,
    brake: Brake,
    overload: Overload,
    congestion: Congestion,
    /// Until then, hosts are still arriving after a start of the server.
    queue_until_ms: u64,
    /// For [`Detector::late_hosts`].
    late_ms: BTreeMap<u32, u64>,
}

/// What people must hear of once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Alarm {
    /// So many hosts are silent that nothing is placed elsewhere.
    Brake { node_ids: Vec<u32> },
    /// Its agent is silent since the control-lost timeout: what ran there is placed elsewhere.
    AgentGone { node_id: u32, silent_ms: u64 },
    /// Its agent lives and does not reach the server since the control-lost timeout; nothing is moved.
    AgentCutOff { node_id: u32, silent_ms: u64 },
}

impl Detector {
    pub fn new(control_lost_timeout_ms: u64) -> Detector {
        Detector {
            hosts: BTreeMap::new(),
            control_lost_timeout_ms,
            ticked_ms: None,
            brake: Brake::default(),
            overload: Overload::default(),
            congestion: Congestion::default(),
            queue_until_ms: 0,
            late_ms: BTreeMap::new(),
        }
    }

    /// Begins to judge a host that reported for the first time; nothing happens when it is judged already.
    pub fn add(&mut self, node_id: u32, now_ms: u64) {
        self.hosts.entry(node_id).or_insert_with(|| Host::new(now_ms));
    }

    /// Begins to judge a host known from before this server started: suspect until it reports, dead if it does not
    /// within a grace time.
    pub fn restore(&mut self, node_id: u32, loss: Loss, now_ms: u64) {
        self.hosts.insert(node_id, Host::restored(loss, now_ms + RESTART_GRACE_MS - DEAD_AFTER_MS));
    }

    /// As [`Detector::restore`], with a shorter grace time, for the host on which the previous leader ran.
    pub fn restore_after_failover(&mut self, node_id: u32, loss: Loss, now_ms: u64) {
        self.hosts.insert(node_id, Host::restored(loss, now_ms + FAILOVER_GRACE_MS - DEAD_AFTER_MS));
    }

    /// Forgets every other host.
    pub fn retain(&mut self, is_known: impl Fn(u32) -> bool) {
        self.hosts.retain(|node_id, _| is_known(*node_id));
    }

    /// A report of the host arrived. `is_applied`: it has applied an assignment; only then is a lost host back.
    pub fn reported(&mut self, node_id: u32, is_applied: bool, now_ms: u64) {
        // After a pause of the server, reports can come before the tick that forgives it.
        let pause_ms = self.pause_ms(now_ms).unwrap_or(0);
        let Some(host) = self.hosts.get_mut(&node_id) else { return };
        let was_awaited = host.is_awaited();
        if host.is_late(now_ms) {
            self.congestion.note_late_heartbeat(host.silence_ms(now_ms).saturating_sub(pause_ms), now_ms);
        }
        host.reported(is_applied, now_ms);
        if was_awaited && self.hosts.values().filter(|host| host.is_awaited()).count() >= QUEUE_MIN {
            self.hosts.values_mut().filter(|host| host.is_awaited()).for_each(|host| host.extend_lease(now_ms));
            self.queue_until_ms = now_ms + DEAD_AFTER_MS;
        }
    }

    /// Whether the server has recently been too slow to judge hosts. No host is declared dead meanwhile.
    pub fn is_overloaded(&self, now_ms: u64) -> bool {
        self.overload.is_active(now_ms)
    }

    /// How long a host may be silent before it is declared dead. That exceeds [`DEAD_AFTER_MS`] while many heartbeats are late.
    pub fn dead_after_ms(&self, now_ms: u64) -> u64 {
        self.congestion.silence_limit_ms(now_ms).unwrap_or(DEAD_AFTER_MS)
    }

    /// The hosts that were late but not marked suspect in the last minute, each with the last time at which it was.
    /// They may have been cut off, so failed checks of and by them prove nothing.
    pub fn late_hosts(&self) -> &BTreeMap<u32, u64> {
        &self.late_ms
    }

    /// A host's report stream begins.
    pub fn connected(&mut self, node_id: u32) {
        if let Some(host) = self.hosts.get_mut(&node_id) {
            host.connected();
        }
    }

    /// What host `voucher` heard of others since its last report, which arrived now and was made at `made_ms` of its
    /// stream's clock. Strangers do not vouch, nor does anybody for itself; ages beyond belief are as old as they say
    /// and change nothing.
    pub fn vouched(&mut self, voucher: u32, made_ms: Option<u64>, peers: &[PeerSeen], now_ms: u64) {
        let Some(host) = self.hosts.get_mut(&voucher) else { return };
        let made_at_ms = now_ms.saturating_sub(made_ms.map_or(0, |made_ms| host.late_ms(made_ms, now_ms)));
        // Each host is named once at most; a longer list is a flood.
        for peer in peers.iter().take(self.hosts.len()).filter(|peer| peer.node_id != voucher) {
            let Some(host) = self.hosts.get_mut(&peer.node_id) else { continue };
            for (signal, age_ms) in [(Signal::Gossip, peer.gossip_ms), (Signal::Probe, peer.probe_ms)] {
                if let Some(age_ms) = age_ms {
                    host.vouched(signal, voucher, made_at_ms.saturating_sub(age_ms.into()));
                }
            }
        }
    }

    /// The server runs on this host, which proves that its kernel works, as an answered probe does.
    pub fn runs_server(&mut self, node_id: u32, now_ms: u64) {
        if let Some(host) =
            self.hosts.get_mut(&node_id).filter(|host| host.has_reported_within(OWN_HOST_GRACE_MS, now_ms))
        {
            host.vouched(Signal::Probe, node_id, now_ms);
        }
    }

    /// Judges every host; [`Detector::verdicts`] shows the outcome. Answers what people must hear of now.
    pub fn tick(&mut self, now_ms: u64) -> Vec<Alarm> {
        self.forgive_pause(now_ms);
        let suspect_after_ms = self.suspect_after_ms(now_ms);
        // The hosts that queue also delay the heartbeats of those that have arrived.
        let may_die = !self.is_overloaded(now_ms) && now_ms >= self.queue_until_ms;
        let dead_after_ms = if may_die { self.dead_after_ms(now_ms) } else { u64::MAX };
        self.hosts.values_mut().for_each(|host| host.judge(suspect_after_ms, dead_after_ms, now_ms));
        let late = self.hosts.iter().filter(|(_, host)| host.state() == HostState::Ready && host.is_late(now_ms));
        self.late_ms.extend(late.map(|(node_id, _)| (*node_id, now_ms)));
        self.late_ms.retain(|_, late_ms| now_ms.saturating_sub(*late_ms) < LATE_KEPT_MS);
        let mut alarms = self.lose(now_ms);
        let timeout_ms = self.control_lost_timeout_ms;
        let cut_off = self.hosts.iter_mut().filter_map(|(id, host)| host.cut_off_alarm(*id, timeout_ms, now_ms));
        alarms.extend(cut_off);
        let reporting: Vec<u32> =
            self.hosts.iter().filter(|(_, host)| host.is_reporting(now_ms)).map(|(id, _)| *id).collect();
        self.hosts.values_mut().for_each(|host| host.conclude(&reporting, now_ms));
        alarms
    }

    /// Every host's verdict as of the last tick, or of a report since.
    pub fn verdicts(&self) -> impl Iterator<Item = (u32, &Verdict)> {
        self.hosts.iter().map(|(node_id, host)| (*node_id, host.verdict()))
    }

    /// How long a silent host stays ready. During congestion, only a few suspicions are harmless.
    fn suspect_after_ms(&self, now_ms: u64) -> u64 {
        let Some(limit_ms) = self.congestion.silence_limit_ms(now_ms) else { return SUSPECT_AFTER_MS };
        let late = self.hosts.values().filter(|host| host.is_late(now_ms)).count();
        if late < congestion::LATE_MIN { DEAD_AFTER_MS } else { limit_ms }
    }

    /// Our own absence is nobody's silence: the clock of every host stood still meanwhile.
    fn forgive_pause(&mut self, now_ms: u64) {
        if let Some(gap_ms) = self.pause_ms(now_ms) {
            self.overload.note_pause(gap_ms, now_ms);
            self.hosts.values_mut().for_each(|host| host.forgive(gap_ms - TICK_MS, now_ms));
        }
        self.ticked_ms = Some(now_ms);
    }

    /// The time since the last tick, if it is so long that the server must have been paused.
    fn pause_ms(&self, now_ms: u64) -> Option<u64> {
        Some(now_ms.saturating_sub(self.ticked_ms?)).filter(|gap_ms| *gap_ms > PAUSE_MS)
    }

    /// Decides about hosts that would be lost now: placed elsewhere, or held by the brake.
    fn lose(&mut self, now_ms: u64) -> Vec<Alarm> {
        let timeout_ms = self.control_lost_timeout_ms;
        let is_going = |host: &Host| host.is_going(timeout_ms, now_ms);
        let going: Vec<u32> = self.hosts.iter().filter(|(_, host)| is_going(host)).map(|(id, _)| *id).collect();
        if going.is_empty() {
            return Vec::new();
        }
        let mut alarms = Vec::new();
        let pull = self.brake.pull(&self.hosts, timeout_ms, now_ms);
        let loss = if pull.holds { Loss::Held } else { Loss::Lost };
        if let Some(node_ids) = pull.alarm {
            alarms.push(Alarm::Brake { node_ids });
        }
        for node_id in going {
            let Some(host) = self.hosts.get_mut(&node_id) else { continue };
            host.lose(loss, now_ms);
            if loss == Loss::Lost && host.state() == HostState::ControlLost {
                alarms.push(Alarm::AgentGone { node_id, silent_ms: host.agent_silence_ms(now_ms) });
            }
        }
        alarms
    }
}
