//! The parts of the state that health checking keeps between changes.

use std::collections::BTreeMap;

use remuda_api::health::CHECKERS_MAX;
use remuda_api::resource::Health;
use serde::{Deserialize, Serialize};

use super::Verdict;

/// Wait between two replacements in one service, milliseconds, when the one before helped.
const GAP_MIN_MS: u64 = 1_000;
/// The same when many did not help, milliseconds: once a minute is often enough for what does not help.
const GAP_MAX_MS: u64 = 60_000;
/// Healthy for so long, milliseconds, and the container was worth starting.
const HELPED_AFTER_MS: u64 = 60_000;
/// No replacement for so long, milliseconds, and the next one is the first one again.
const FORGIVEN_AFTER_MS: u64 = 30 * 60_000;

/// The last replacement of an unhealthy container of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Recreation {
    /// Unix ms; 0 = none yet.
    pub at_ms: u64,
    /// How many in a row did not help.
    pub in_vain: u32,
}

/// Who checks what. Not stored: made again from the hosts and containers there are, always the same.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checkers {
    /// Hosts that can be asked, ascending.
    pub hosts: Vec<u32>,
    /// Hosts that check their own containers and no others, ascending.
    pub local: Vec<u32>,
    /// The hosts with only IPv4 and those with only IPv6, ascending. They cannot check each other's containers.
    pub apart: [Vec<u32>; 2],
    pub by_endpoint: BTreeMap<u32, Asked>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Asked {
    /// The host the container runs on.
    pub own: u32,
    /// Best first; 0 = none.
    pub hosts: [u32; CHECKERS_MAX],
}

impl Recreation {
    /// The next replacement may be at this time (unix ms).
    pub fn next_ms(self) -> u64 {
        let gap_ms = GAP_MIN_MS.saturating_mul(1 << self.in_vain.min(16)).min(GAP_MAX_MS);
        if self.at_ms == 0 { 0 } else { self.at_ms.saturating_add(gap_ms) }
    }

    pub fn after(self, lost: &Verdict, now_ms: u64) -> Recreation {
        let is_forgiven = now_ms.saturating_sub(self.at_ms) >= FORGIVEN_AFTER_MS;
        let in_vain = match lost.healthy_ms {
            helped if helped >= HELPED_AFTER_MS => 0,
            _ if is_forgiven => 1,
            _ => self.in_vain.saturating_add(1),
        };
        Recreation { at_ms: now_ms, in_vain }
    }
}

impl Checkers {
    /// The hosts asked to check this endpoint.
    pub fn of(&self, endpoint_id: u32) -> impl Iterator<Item = u32> + use<> {
        let asked = self.by_endpoint.get(&endpoint_id).copied().unwrap_or_default();
        asked.hosts.into_iter().filter(|host| *host != 0)
    }

    pub fn asks(&self, node_id: u32, endpoint_id: u32) -> bool {
        self.of(endpoint_id).any(|host| host == node_id)
    }

    /// A host that cannot be asked now and may have been: it has just come back, and says what it found.
    pub fn may_have_asked(&self, node_id: u32, endpoint_id: u32) -> bool {
        self.hosts.binary_search(&node_id).is_err() && self.by_endpoint.contains_key(&endpoint_id)
    }

    /// The table for these hosts (ascending) and endpoints (with the host each runs on), made from this one.
    pub fn next(&self, hosts: Vec<u32>, checked: &[(u32, u32)]) -> Checkers {
        let is_new = |host: &&u32| self.hosts.binary_search(host).is_err();
        let new: Vec<u32> = hosts.iter().filter(is_new).copied().collect();
        let stays = |host: u32| hosts.binary_search(&host).is_ok();
        let pick_for = |(endpoint_id, own): (u32, u32)| match self.by_endpoint.get(&endpoint_id) {
            _ if self.local.binary_search(&own).is_ok() => pick(endpoint_id, own, std::iter::once(own)),
            // The best of the old ones and the new ones are the best of all.
            Some(asked) if asked.own == own && asked.hosts.iter().all(|host| *host == 0 || stays(*host)) => {
                let held = asked.hosts.into_iter().filter(|host| *host != 0);
                if new.is_empty() {
                    *asked
                } else {
                    pick(endpoint_id, own, held.chain(self.reaching(own, new.iter().copied())))
                }
            }
            _ => pick(endpoint_id, own, self.reaching(own, hosts.iter().copied())),
        };
        let by_endpoint = checked.iter().map(|pair| (pair.0, pick_for(*pair))).collect();
        Checkers { hosts, local: self.local.clone(), apart: self.apart.clone(), by_endpoint }
    }

    /// Those of `hosts` that have an address family in common with `own`.
    fn reaching(&self, own: u32, hosts: impl Iterator<Item = u32>) -> impl Iterator<Item = u32> {
        let side = self.apart.iter().position(|side| side.binary_search(&own).is_ok());
        let others = side.map_or(&[][..], |side| &self.apart[1 - side][..]);
        hosts.filter(move |host| others.binary_search(host).is_err())
    }

    pub fn is_for(&self, hosts: &[u32], checked: &[(u32, u32)]) -> bool {
        let has = |(endpoint_id, own): &(u32, u32)| self.by_endpoint.get(endpoint_id).is_some_and(|a| a.own == *own);
        self.hosts == hosts && self.by_endpoint.len() == checked.len() && checked.iter().all(has)
    }
}

impl Verdict {
    /// The container was started: what was found before means another process.
    pub fn started_again(&self, started: &str, now_ms: u64) -> Verdict {
        Verdict {
            started: started.to_owned(),
            // 0 means that it does not run.
            since_ms: now_ms.max(1),
            was_healthy: self.was_healthy,
            ..Verdict::default()
        }
    }

    pub fn turned(self, health: Health, reason: String, now_ms: u64) -> Verdict {
        if self.health == health {
            return self;
        }
        let lasted_ms = now_ms.saturating_sub(self.since_ms);
        Verdict {
            health,
            reason,
            since_ms: now_ms.max(1),
            was_healthy: self.was_healthy || health == Health::Healthy,
            healthy_ms: if self.health == Health::Healthy { lasted_ms } else { 0 },
            started: self.started,
        }
    }
}

/// The hosts with the best scores that are not the container's own; that one if there is no other.
fn pick(endpoint_id: u32, own: u32, hosts: impl Iterator<Item = u32>) -> Asked {
    let mut best = [(0_u64, 0_u32); CHECKERS_MAX];
    let mut own_is_there = false;
    for host in hosts {
        own_is_there |= host == own;
        let mut scored = (score(endpoint_id, host), host);
        if host == own || scored < best[CHECKERS_MAX - 1] {
            continue;
        }
        for place in &mut best {
            if scored > *place {
                std::mem::swap(place, &mut scored);
            }
        }
    }
    let mut hosts = best.map(|(_, host)| host);
    if hosts[0] == 0 && own_is_there {
        hosts[0] = own;
    }
    Asked { own, hosts }
}

/// Evenly spread over all pairs (the finalizer of splitmix64).
fn score(endpoint_id: u32, node_id: u32) -> u64 {
    let mut x = (u64::from(endpoint_id) << 32) | u64::from(node_id);
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}
