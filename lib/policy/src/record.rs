//! The connection record of an environment: the counts that its hosts report.

use std::collections::BTreeMap;
use std::net::IpAddr;

use remuda_api::policy::ConnectionCount;
use remuda_api::spec::Protocol;

use crate::check;
use crate::index::{Index, Peer};

/// Most entries that one host can add, so that one host cannot displace the others.
pub const HOST_ENTRIES_MAX: usize = 16_384;
/// Most entries in all, about 50 MB.
const ENTRIES_MAX: usize = 200_000;
/// An entry is dropped if its counts have not changed for a week.
const RETENTION_MS: u64 = 7 * 24 * 3_600_000;
const PRUNE_INTERVAL_MS: u64 = 60_000;
const RULE_NAME_MAX_BYTES: usize = 1_024;
/// Linux sends at most this many SYNs for one connection, with its default settings.
const SYNS_MAX: u64 = 11;
/// [`Record::rates`] returns counts per this many seconds, which keeps low rates in integers.
pub const RATE_SECONDS: u64 = 1000;
/// A host reports counts that keep growing at this interval, or up to a few seconds later.
const REPORT_INTERVAL_MS: u64 = 5000;
const REPORT_INTERVAL_MAX_MS: u64 = 8000;

/// A client and one port of a server. An identity of 0 is outside the overlay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Edge {
    pub client: u32,
    pub server: u32,
    /// Of a server outside the overlay.
    pub address: Option<IpAddr>,
    pub protocol: u8,
    pub port: u16,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub allowed: u64,
    pub denied: u64,
    pub audited: u64,
    pub failed: u64,
}

/// What is known about an [`Edge`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    pub counts: Counts,
    /// The rule that denied or audited a connection. Can be empty.
    pub rule: String,
    /// The name that resolved to the server's address. Can be empty.
    pub dns_name: String,
    pub last_seen_ms: u64,
}

#[derive(Debug, Default)]
struct Entry {
    observed: Observed,
    /// The host's last totals. They start again at 0 if it loses them.
    reported: Counts,
    /// The last increase per [`RATE_SECONDS`], and when it was reported. The first totals are no increase.
    rate: Counts,
    increased_ms: u64,
}

/// The counts of all hosts.
#[derive(Debug, Default)]
pub struct Record {
    /// By node ID, then by edge and whether the client's host counted it.
    hosts: BTreeMap<u32, BTreeMap<(Edge, bool), Entry>>,
    len: usize,
    pruned_ms: u64,
    overflowed_ms: Option<u64>,
}

impl Counts {
    fn add(&mut self, other: Counts) {
        self.allowed = self.allowed.saturating_add(other.allowed);
        self.denied = self.denied.saturating_add(other.denied);
        self.audited = self.audited.saturating_add(other.audited);
        self.failed = self.failed.saturating_add(other.failed);
    }

    /// The increase since `before`, or everything if the counters have restarted.
    fn since(self, before: Counts) -> Counts {
        let increase = || {
            Some(Counts {
                allowed: self.allowed.checked_sub(before.allowed)?,
                denied: self.denied.checked_sub(before.denied)?,
                audited: self.audited.checked_sub(before.audited)?,
                failed: self.failed.checked_sub(before.failed)?,
            })
        };
        increase().unwrap_or(self)
    }
}

impl Edge {
    /// `None` if the count is malformed.
    fn of(count: &ConnectionCount) -> Option<Edge> {
        let (own, peer) = (count.identity, count.peer_identity);
        let (client, server) = if count.is_egress { (own, peer) } else { (peer, own) };
        let address = if server == 0 { Some(count.peer_address.parse().ok()?) } else { None };
        let (protocol, port) = (count.protocol.try_into().ok()?, count.port.try_into().ok()?);
        (own != 0).then_some(Edge { client, server, address, protocol, port })
    }

    /// The rule of `index` that denies this connection, if any. The address of a client outside the fleet is not recorded,
    /// so such a connection is never reported as denied.
    pub fn denied_by<'a>(&self, index: &Index<'a>, dns_name: &str) -> Option<&'a str> {
        let (protocol, port) = (self.protocol.into(), self.port.into());
        let verdict = match self.address {
            _ if self.client == 0 => return None,
            Some(address) => {
                let dns_names = &[dns_name.to_owned()];
                index.decide(self.client, true, Peer::Outside { address, dns_names }, protocol, port)
            }
            None => index.connect(self.client, self.server, protocol, port),
        };
        verdict.rule.filter(|_| !verdict.is_allowed)
    }
}

impl Record {
    /// Takes the counts of one report. `exists` tells whether an identity is still in use.
    pub fn report(&mut self, node_id: u32, counts: &[ConnectionCount], now_ms: u64, exists: &dyn Fn(u32) -> bool) {
        let is_current = |edge: &Edge| [edge.client, edge.server].into_iter().all(|id| id == 0 || exists(id));
        if now_ms.abs_diff(self.pruned_ms) >= PRUNE_INTERVAL_MS {
            self.prune(now_ms, &is_current);
        }
        let entries = self.hosts.entry(node_id).or_default();
        for count in counts.iter().filter(|count| count.idle_ms < RETENTION_MS) {
            let Some(edge) = Edge::of(count).filter(is_current) else { continue };
            let key = (edge, count.is_egress);
            if !entries.contains_key(&key) {
                if entries.len() >= HOST_ENTRIES_MAX || self.len >= ENTRIES_MAX {
                    self.overflowed_ms = Some(now_ms);
                    continue;
                }
                self.len += 1;
            }
            entries.entry(key).or_default().update(count, now_ms);
        }
    }

    /// Whether an entry was rejected within the retention time because the record was full.
    pub fn has_overflowed(&self) -> bool {
        self.overflowed_ms.is_some()
    }

    /// The sums over all hosts, for the edges that satisfy `is_wanted`.
    pub fn edges(&self, is_wanted: &dyn Fn(&Edge) -> bool) -> BTreeMap<Edge, Observed> {
        self.sums(is_wanted, &|entry| Some(entry.observed.counts))
    }

    /// As [`Record::edges`], but with the current rates as counts, and without the edges that are idle.
    pub fn rates(&self, is_wanted: &dyn Fn(&Edge) -> bool, now_ms: u64) -> BTreeMap<Edge, Observed> {
        let is_current = |entry: &Entry| now_ms.saturating_sub(entry.increased_ms) <= REPORT_INTERVAL_MAX_MS;
        self.sums(is_wanted, &|entry| is_current(entry).then_some(entry.rate))
    }

    fn sums(
        &self,
        is_wanted: &dyn Fn(&Edge) -> bool,
        counts_of: &dyn Fn(&Entry) -> Option<Counts>,
    ) -> BTreeMap<Edge, Observed> {
        let mut sums: BTreeMap<Edge, (Observed, Counts)> = BTreeMap::new();
        for ((edge, is_egress), entry) in self.hosts.values().flatten().filter(|((edge, _), _)| is_wanted(edge)) {
            let Some(counts) = counts_of(entry) else { continue };
            let ((sum, at_server), seen) = (sums.entry(*edge).or_default(), &entry.observed);
            let side = if *is_egress { &mut sum.counts } else { at_server };
            side.add(counts);
            let is_newer = seen.last_seen_ms >= sum.last_seen_ms;
            for (text, new) in [(&mut sum.rule, &seen.rule), (&mut sum.dns_name, &seen.dns_name)] {
                if !new.is_empty() && (is_newer || text.is_empty()) {
                    text.clone_from(new);
                }
            }
            sum.last_seen_ms = sum.last_seen_ms.max(seen.last_seen_ms);
        }
        let merge = |(edge, (sum, at_server)): (Edge, (Observed, Counts))| {
            // The client's host counts an attempt that the server's host denies as allowed, and for TCP also as failed. The
            // server's host counts each retransmission. No failure is counted while the client waits, or if it times out.
            let is_tcp = edge.protocol == Protocol::Tcp.number();
            let attempts = at_server.denied.min(sum.counts.failed).max(at_server.denied.div_ceil(SYNS_MAX));
            let dropped = if is_tcp { attempts } else { at_server.denied };
            let counts = Counts {
                allowed: at_server.allowed.max(sum.counts.allowed.saturating_sub(dropped)),
                failed: sum.counts.failed.saturating_sub(dropped),
                denied: sum.counts.denied.saturating_add(at_server.denied),
                audited: sum.counts.audited.max(at_server.audited),
            };
            (edge, Observed { counts, ..sum })
        };
        sums.into_iter().map(merge).collect()
    }

    fn prune(&mut self, now_ms: u64, is_current: &dyn Fn(&Edge) -> bool) {
        let is_recent = |at_ms: u64| now_ms.saturating_sub(at_ms) < RETENTION_MS;
        for entries in self.hosts.values_mut() {
            entries.retain(|(edge, _), entry| is_current(edge) && is_recent(entry.observed.last_seen_ms));
        }
        self.hosts.retain(|_, entries| !entries.is_empty());
        self.len = self.hosts.values().map(BTreeMap::len).sum();
        self.overflowed_ms = self.overflowed_ms.filter(|at_ms| is_recent(*at_ms));
        self.pruned_ms = now_ms;
    }
}

impl Entry {
    fn note_rate(&mut self, increase: Counts, now_ms: u64) {
        if increase == Counts::default() {
            return;
        }
        if self.increased_ms != 0 {
            let elapsed_ms = Some(now_ms.saturating_sub(self.increased_ms));
            let regular = elapsed_ms.filter(|ms| (REPORT_INTERVAL_MS..=REPORT_INTERVAL_MAX_MS).contains(ms));
            let rate = |count: u64| count.saturating_mul(RATE_SECONDS * 1000) / regular.unwrap_or(REPORT_INTERVAL_MS);
            let Counts { allowed, denied, audited, failed } = increase;
            self.rate =
                Counts { allowed: rate(allowed), denied: rate(denied), audited: rate(audited), failed: rate(failed) };
        }
        self.increased_ms = now_ms;
    }

    /// Agents are not trusted, so their text is validated.
    fn update(&mut self, count: &ConnectionCount, now_ms: u64) {
        let totals =
            Counts { allowed: count.allowed, denied: count.denied, audited: count.audited, failed: count.failed };
        let increase = totals.since(self.reported);
        self.note_rate(increase, now_ms);
        let observed = &mut self.observed;
        observed.counts.add(increase);
        self.reported = totals;
        observed.last_seen_ms = observed.last_seen_ms.max(now_ms.saturating_sub(count.idle_ms));
        if (1..=RULE_NAME_MAX_BYTES).contains(&count.rule.len()) && !count.rule.contains(char::is_control) {
            observed.rule.clone_from(&count.rule);
        }
        if check::dns_name(&count.dns_name).is_ok() {
            observed.dns_name = count.dns_name.trim_end_matches('.').to_ascii_lowercase();
        }
    }
}
