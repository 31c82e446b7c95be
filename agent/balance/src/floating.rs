//! The election of the host that announces a floating address.
//!
//! Every [`TICK`], each candidate sends the others a heartbeat with the addresses that it holds. If the holder's claims
//! stop, the others probe the link for the address. The holder's kernel answers without its agent, so an agent restart
//! moves nothing. If the probes go unanswered, the first live candidate takes the address.
//!
//! There is no quorum, so both sides of a partition have a holder. That is safe, because every host can serve every
//! packet. When two holders hear each other, the claim with the higher term wins.
//!
//! A host that receives no heartbeats marks its own as isolated. It may be able to send and not to receive, so the others
//! treat it as silent, and only counter its announcements.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

/// The interval of [`Election::tick`] and of heartbeats.
pub const TICK: Duration = Duration::from_millis(200);
/// A host is gone after five missed heartbeats.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Probing starts before the timeout, so it adds no delay.
const PROBE_AFTER: Duration = Duration::from_millis(500);
/// The pause between probes while they are answered.
const PROBE_PAUSE: Duration = Duration::from_millis(300);
/// Unanswered probes before a takeover. This also keeps an agent that was paused from acting on old information.
const PROBES_MIN: u32 = 2;
/// The additional wait for each live candidate that is preferred. It is long enough for that one's claim to arrive.
const STAGGER: Duration = Duration::from_millis(400);
/// A host's tunnel counts as broken after this long without an answer: three probes.
pub const TUNNEL_TIMEOUT: Duration = Duration::from_millis(1600);
/// The pauses between announcements. The last one repeats, for neighbours that missed the others.
const ANNOUNCE_PAUSES_MS: [u64; 5] = [100, 100, 500, 1_000, 10_000];
/// An address as 16 bytes, and a term.
const CLAIM_BYTES: usize = 20;
/// Follows the claims of a host that receives no heartbeats. Older agents ignore it.
const ISOLATED: [u8; 1] = [1];

/// A step for the caller to execute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Ask the link whether another machine has the address.
    Probe,
    /// Make the kernel answer for the address.
    Take,
    /// Send a gratuitous ARP request or an unsolicited neighbour advertisement.
    Announce,
    Release,
}

/// Who answers for an address, as far as this host knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    Host(u16),
    /// A machine that has sent no claim.
    Unknown,
    None,
}

/// One host's part in the elections for all addresses of which it is a candidate. Times count from any fixed moment.
#[derive(Debug)]
pub struct Election {
    node_id: u16,
    addresses: BTreeMap<IpAddr, Address>,
    /// The time of each peer's last heartbeat, except for those marked as [`ISOLATED`].
    heard: BTreeMap<u16, Duration>,
    /// The same for those heartbeats.
    isolated: BTreeMap<u16, Duration>,
    last_tick: Duration,
    /// The time of the first tick after the last pause of this process, or of the last tick at which it was isolated.
    resumed: Duration,
    /// How often this host has released an address because another one held it too.
    pub conflicts: u64,
}

#[derive(Debug, Default)]
struct Address {
    candidates: Vec<u16>,
    held: Option<Held>,
    highest_term: u32,
    /// The last other host that claimed the address, until that host sends a heartbeat without the claim.
    other: Option<u16>,
    /// The time of that claim, or since when this host has been waiting for one.
    claimed: Duration,
    probed: Duration,
    /// When a probe was last answered.
    answered: Option<Duration>,
    unanswered_probes: u32,
    /// When an isolated host last claimed the address.
    isolated_claim: Option<Duration>,
}

#[derive(Debug)]
struct Held {
    /// 0 until the host has been in contact with its peers, so that an isolated or restarted host displaces no other holder.
    term: u32,
    /// The last time at which the host was isolated or had a rival.
    unsettled: Duration,
    /// Since when the previous holder has been reachable although its agent is silent.
    rival_since: Option<Duration>,
    has_lost: bool,
    announcements: usize,
    announce_at: Duration,
}

impl Held {
    fn new(term: u32, now: Duration, announce_at: Duration) -> Held {
        Held { term, unsettled: now, rival_since: None, has_lost: false, announcements: 0, announce_at }
    }

    fn announce_again(&mut self, now: Duration) {
        (self.announcements, self.announce_at) = (0, self.announce_at.min(now + TICK));
    }
}

/// The facts about other hosts that one decision needs.
struct Context {
    /// Another candidate is alive.
    has_peers: bool,
    /// There are other candidates, and no heartbeat arrives.
    is_isolated: bool,
    /// The agent of [`Address::other`] runs, and receives no heartbeat.
    is_other_isolated: bool,
    /// The wait for the live candidates that are preferred to this host.
    stagger: Duration,
    /// The agent of [`Address::other`] is silent, and this is whether its kernel answers through the tunnel.
    is_silent_other_reachable: Option<bool>,
    /// Silence before this time says nothing about other hosts, because this process was paused or isolated.
    resumed: Duration,
}

impl Election {
    pub fn new(node_id: u16) -> Election {
        let (addresses, heard, isolated, last_tick, resumed) = Default::default();
        Election { node_id, addresses, heard, isolated, last_tick, resumed, conflicts: 0 }
    }

    /// Sets the addresses with their candidates, and those that the kernel has. The caller releases all others.
    pub fn configure(&mut self, wanted: &BTreeMap<IpAddr, Vec<u16>>, present: &BTreeSet<IpAddr>, now: Duration) {
        self.addresses.retain(|ip, _| wanted.contains_key(ip));
        for (ip, candidates) in wanted {
            let address = self.addresses.entry(*ip).or_insert_with(|| Address { claimed: now, ..Address::default() });
            address.candidates.clone_from(candidates);
            match (address.held.is_some(), present.contains(ip)) {
                // An earlier agent took it. Another host may have taken over since, so listen before announcing.
                (false, true) => address.held = Some(Held::new(0, now, now + TIMEOUT)),
                (true, false) => address.stand_by(now),
                _ => {}
            }
        }
    }

    /// The heartbeat, and the hosts to send it to.
    pub fn heartbeat(&self) -> (Vec<u8>, BTreeSet<u16>) {
        // An isolated host may no longer be a candidate, and needs a heartbeat to release its addresses.
        let (mut message, mut peers) = (Vec::new(), BTreeSet::from_iter(self.isolated.keys().copied()));
        for (ip, address) in &self.addresses {
            peers.extend(address.candidates.iter().chain(&address.other).filter(|id| **id != self.node_id));
            if let Some(held) = &address.held {
                message.extend(encode(*ip));
                message.extend(held.term.to_be_bytes());
            }
        }
        if self.is_isolated() {
            message.extend(ISOLATED);
        }
        (message, peers)
    }

    /// Processes a peer's heartbeat.
    pub fn receive(&mut self, from: u16, message: &[u8], now: Duration) {
        let (claims, rest) = message.as_chunks::<CLAIM_BYTES>();
        let is_isolated = rest.starts_with(&ISOLATED);
        let is_back = !is_isolated && !self.is_alive(from, now);
        if is_isolated {
            self.isolated.insert(from, now);
        } else {
            self.isolated.remove(&from);
            self.heard.insert(from, now);
        }
        for (ip, address) in &mut self.addresses {
            let claim = claims.iter().find(|claim| claim.starts_with(&encode(*ip)));
            let term = claim.and_then(|claim| claim.last_chunk()).map(|bytes| u32::from_be_bytes(*bytes));
            match term {
                // The claim does not delay a takeover, and displaces no holder.
                Some(term) if is_isolated => {
                    (address.other, address.highest_term) =
                        (address.other.or(Some(from)), address.highest_term.max(term));
                    address.isolated_claim = Some(now);
                }
                Some(term) => {
                    (address.other, address.claimed, address.answered) = (Some(from), now, None);
                    (address.highest_term, address.unanswered_probes) = (address.highest_term.max(term), 0);
                }
                None if address.other == Some(from) => address.other = None,
                None => {}
            }
            let Some(held) = &mut address.held else { continue };
            if let Some(term) = term.filter(|_| !is_isolated) {
                held.has_lost |= (term, Reverse(from)) > (held.term, Reverse(self.node_id));
                held.unsettled = now;
            }
            // The peer's side of a partition may have learned another MAC address.
            if term.is_some() || (is_back && held.term != 0) {
                held.announce_again(now);
            }
        }
    }

    /// Records that another machine has answered a probe.
    pub fn answered(&mut self, ip: IpAddr, now: Duration) {
        if let Some(address) = self.addresses.get_mut(&ip) {
            (address.answered, address.unanswered_probes) = (Some(now), 0);
        }
    }

    /// Decides the next steps. `is_usable` is whether this host can serve an address, and `is_reachable` whether a host
    /// has answered through the tunnel within [`TUNNEL_TIMEOUT`].
    pub fn tick(
        &mut self,
        now: Duration,
        is_usable: &dyn Fn(IpAddr) -> bool,
        is_reachable: &dyn Fn(u16) -> bool,
    ) -> Vec<(IpAddr, Action)> {
        if now.saturating_sub(std::mem::replace(&mut self.last_tick, now)) >= TIMEOUT {
            self.resumed = now;
        }
        self.heard.retain(|_, heard| now.saturating_sub(*heard) < TIMEOUT);
        self.isolated.retain(|_, heard| now.saturating_sub(*heard) < TIMEOUT);
        let (mut actions, is_isolated) = (Vec::new(), self.is_isolated());
        if is_isolated {
            self.resumed = now;
        }
        for (ip, address) in &mut self.addresses {
            let is_alive = |id: &&u16| self.heard.contains_key(id);
            let preferred = address.candidates.iter().take_while(|id| **id != self.node_id).filter(is_alive);
            let context = Context {
                has_peers: address.candidates.iter().any(|id| is_alive(&id)),
                is_isolated: is_isolated && address.candidates.len() > 1,
                is_other_isolated: address.other.is_some_and(|id| self.isolated.contains_key(&id)),
                stagger: STAGGER * preferred.count() as u32,
                is_silent_other_reachable: address.other.filter(|id| !is_alive(&id)).map(is_reachable),
                resumed: self.resumed,
            };
            let has_lost = address.has_lost(&context, now);
            self.conflicts += u64::from(has_lost);
            let mut push = |action| actions.push((*ip, action));
            if has_lost || !is_usable(*ip) {
                if address.held.is_some() {
                    address.stand_by(now);
                    push(Action::Release);
                }
                // The link may have lost the answers, so a takeover needs new probes.
                address.unanswered_probes = 0;
                continue;
            }
            if address.held.is_none() && address.is_vacant(&context, now) {
                let term = if context.has_peers { address.next_term() } else { 0 };
                (address.held, address.answered) = (Some(Held::new(term, now, now)), None);
                push(Action::Take);
            }
            address.keep(&context, now).into_iter().for_each(&mut push);
            address.probe(now).into_iter().for_each(&mut push);
        }
        actions
    }

    /// The hosts whose tunnel has to be probed.
    pub fn watched(&self) -> BTreeSet<u16> {
        self.addresses.values().filter_map(|address| address.other).collect()
    }

    pub fn holder(&self, ip: IpAddr, now: Duration) -> Holder {
        let Some(address) = self.addresses.get(&ip) else { return Holder::None };
        let is_recent = |time: Duration| now.saturating_sub(time) < TIMEOUT;
        let is_answered = address.answered.is_some_and(is_recent);
        match address.other {
            _ if address.held.is_some() => Holder::Host(self.node_id),
            Some(other) if is_answered || is_recent(address.claimed) => Holder::Host(other),
            _ if is_answered => Holder::Unknown,
            _ => Holder::None,
        }
    }

    /// Whether another candidate of the address is alive.
    pub fn has_standby(&self, ip: IpAddr, now: Duration) -> bool {
        self.addresses.get(&ip).is_some_and(|address| address.candidates.iter().any(|id| self.is_alive(*id, now)))
    }

    /// Whether this host holds the address, and a host that receives no heartbeats claims it too.
    pub fn has_isolated_rival(&self, ip: IpAddr, now: Duration) -> bool {
        let claim = self.addresses.get(&ip).and_then(|address| address.held.as_ref().and(address.isolated_claim));
        claim.is_some_and(|claim| now.saturating_sub(claim) < TIMEOUT)
    }

    /// Whether no heartbeat has arrived for so long that this host begins to probe.
    pub fn is_alone(&self, now: Duration) -> bool {
        self.heard.values().chain(self.isolated.values()).all(|heard| now.saturating_sub(*heard) >= PROBE_AFTER)
    }

    fn is_isolated(&self) -> bool {
        self.heard.is_empty() && self.isolated.is_empty()
    }

    fn is_alive(&self, node_id: u16, now: Duration) -> bool {
        self.heard.get(&node_id).is_some_and(|heard| now.saturating_sub(*heard) < TIMEOUT)
    }
}

impl Address {
    fn stand_by(&mut self, now: Duration) {
        (self.held, self.claimed, self.unanswered_probes) = (None, now, 0);
    }

    fn next_term(&mut self) -> u32 {
        self.highest_term = self.highest_term.saturating_add(1);
        self.highest_term
    }

    /// Whether this holder must yield: to a better claim, or to a previous holder that has no agent to make it yield.
    fn has_lost(&mut self, context: &Context, now: Duration) -> bool {
        let Some(held) = &mut self.held else { return false };
        let has_rival = context.is_silent_other_reachable == Some(true) && !context.is_other_isolated;
        held.rival_since = held.rival_since.or(Some(now)).filter(|_| has_rival);
        let is_confirmed = |since| self.answered.is_some_and(|answered| answered >= since + TIMEOUT);
        held.has_lost || held.rival_since.is_some_and(is_confirmed)
    }

    /// Whether no host answers, or only a holder that has lost its connection to the fleet.
    fn is_vacant(&self, context: &Context, now: Duration) -> bool {
        let has_waited = |since: Duration, wait| now.saturating_sub(since) >= wait + context.stagger;
        let last_sign = self.claimed.max(self.answered.unwrap_or_default());
        let is_cut_off = context.has_peers && context.is_silent_other_reachable == Some(false);
        (self.unanswered_probes >= PROBES_MIN && has_waited(last_sign, TIMEOUT))
            || (is_cut_off && has_waited(self.claimed.max(context.resumed), TUNNEL_TIMEOUT))
    }

    fn keep(&mut self, context: &Context, now: Duration) -> Option<Action> {
        let mut held = self.held.take()?;
        if !context.has_peers {
            held.unsettled = now;
        } else if held.term == 0 && now.saturating_sub(held.unsettled) >= TIMEOUT {
            held.term = self.next_term();
            held.announce_again(now);
        }
        // Another host may have taken over, and a repeated announcement would draw its clients here. A host
        // that took the address while it was alone has the term 0, and may be the only survivor.
        let is_withheld = context.is_isolated && held.term != 0 && held.announcements == ANNOUNCE_PAUSES_MS.len() - 1;
        let is_due = now >= held.announce_at && !is_withheld;
        if is_due {
            held.announce_at = now + Duration::from_millis(ANNOUNCE_PAUSES_MS[held.announcements]);
            held.announcements = (held.announcements + 1).min(ANNOUNCE_PAUSES_MS.len() - 1);
        }
        self.held = Some(held);
        is_due.then_some(Action::Announce)
    }

    fn probe(&mut self, now: Duration) -> Option<Action> {
        let is_needed = match &self.held {
            Some(held) => held.rival_since.is_some(),
            None => now.saturating_sub(self.claimed) >= PROBE_AFTER,
        };
        let is_paused = self.unanswered_probes == 0 && now.saturating_sub(self.probed) < PROBE_PAUSE;
        if !is_needed || is_paused {
            return None;
        }
        (self.probed, self.unanswered_probes) = (now, self.unanswered_probes.saturating_add(1));
        Some(Action::Probe)
    }
}

fn encode(ip: IpAddr) -> [u8; 16] {
    let ip: Ipv6Addr = match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    ip.octets()
}

#[cfg(test)]
mod tests;
