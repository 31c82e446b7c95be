//! Writes a host's policy to the maps in an order in which a crash at any point opens nothing:
//!
//! 1. new tables, which nothing refers to yet;
//! 2. the identities of local endpoints, each of which switches one endpoint to its new tables;
//! 3. all other identities, which the old tables might not know;
//! 4. the epoch, after which open flows are evaluated again;
//! 5. the removal of the old tables.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use remuda_abi::addr::Ip6;
use remuda_abi::flow::tick;
use remuda_abi::names::map;
use remuda_abi::netpolicy::{
    Identity, IdentityPrefix, PolicyFlow, PolicyFlowKey, RulePrefix, TABLE_CLOSED, TABLE_NAMES,
};
use remuda_agent_model::netpolicy::{Entry, HostPolicy, Table};
use remuda_agent_model::shelf::Shelf;
use remuda_sys::clock::{boot_ns, monotonic_ns};

use super::names::{Change, LIFETIME_MIN_S, Learned};
use super::open;
use crate::bpf::entries::ip_of;
use crate::bpf::maps::Raw;
use crate::bpf::pins::Pins;
use crate::bpf::{self, batch, trial};
use crate::error::{Attempt, KernelError};
use crate::live::LiveMaps;

pub(super) struct Writer {
    node_id: u16,
    identities: OwnedFd,
    rules: OwnedFd,
    epoch: OwnedFd,
    /// The policy that the maps hold completely. Without it, they are read back.
    applied: Option<Arc<HostPolicy>>,
    /// The policy of the last attempt.
    wanted: Arc<HostPolicy>,
    /// The contents of map POLICY_RULES, by table.
    stored: HashMap<u32, HashMap<RulePrefix, u64>>,
    learned: Learned,
    has_raised_epoch: bool,
}

impl Writer {
    pub(super) fn open(pins: &Pins, node_id: u16) -> Result<Writer, KernelError> {
        Ok(Writer {
            node_id,
            identities: open(pins, map::POLICY_IDS)?,
            rules: open(pins, map::POLICY_RULES)?,
            epoch: open(pins, map::POLICY_EPOCH)?,
            applied: None,
            wanted: Arc::default(),
            stored: HashMap::new(),
            learned: Learned::default(),
            has_raised_epoch: false,
        })
    }

    pub(super) fn has_applied(&self, policy: &Arc<HostPolicy>) -> bool {
        self.applied
            .as_ref()
            .is_some_and(|applied| Arc::ptr_eq(applied, policy) || !(applied.is_on() || policy.is_on()))
    }

    /// `resolved`: addresses that are known to match a pattern of the policy.
    pub(super) fn apply(&mut self, policy: &Arc<HostPolicy>, resolved: &[(String, IpAddr)]) -> Result<(), KernelError> {
        let before = self.applied.take();
        let stored_identities = match &before {
            Some(before) => before.identities.clone(),
            None => self.read_back()?,
        };
        self.wanted = policy.clone();
        let is_kept = |number: &u32, table: &Arc<Table>| {
            let old = before.as_ref().and_then(|before| before.tables.get(number));
            old.is_some_and(|old| Arc::ptr_eq(old, table) || old == table) && resolved.is_empty()
        };
        for (pattern, address) in resolved {
            self.learned.add(pattern, *address, 0, now_s());
        }
        let (mut failed, mut first_error) = (BTreeSet::new(), None);
        for (number, table) in policy.tables.iter().filter(|(number, table)| !is_kept(number, table)) {
            if let Err(error) = self.write_table(*number, table) {
                failed.insert(*number);
                first_error.get_or_insert(error);
            }
        }
        self.write_identities(policy, &stored_identities, &failed)?;
        self.remove_old_tables(policy)?;
        if let Some(error) = first_error {
            return Err(error);
        }
        self.applied = Some(policy.clone());
        Ok(())
    }

    /// Adds addresses to every table that has one of `patterns`.
    pub(super) fn learn(&mut self, patterns: &[String], addresses: &[IpAddr], ttl_s: u32) -> Result<(), KernelError> {
        let (policy, now_s) = (self.wanted.clone(), now_s());
        for address in addresses {
            let changes = patterns.iter().map(|pattern| self.learned.add(pattern, *address, ttl_s, now_s));
            let (changes, entries): (Vec<Change>, Vec<Entry>) = changes.filter(|(c, _)| *c != Change::Nothing).unzip();
            self.put(TABLE_NAMES, &entries)?;
            if changes.contains(&Change::Evicted) {
                self.rewrite_names()?;
            }
            // Also for a known address, because an earlier write may have failed. What is there is not written again.
            for (number, table) in &policy.tables {
                let entries = table.named(*number, *address, |pattern| self.learned.has(pattern, *address));
                self.put(*number, &entries)?;
            }
        }
        Ok(())
    }

    pub(super) fn expire(&mut self) -> Result<(), KernelError> {
        if self.learned.has_expired(now_s()) {
            let used = self.recent_peers().attempt(|| "read the flows of network policy")?;
            self.learned.expire(now_s(), &used);
            self.rewrite_names()?;
        }
        Ok(())
    }

    /// Both ends of the flows that had a packet within the lifetime of an address.
    fn recent_peers(&self) -> io::Result<HashSet<IpAddr>> {
        let now_tick = tick(monotonic_ns());
        let is_recent = |flow: &PolicyFlow| u64::from(now_tick.saturating_sub(flow.seen_tick)) <= LIFETIME_MIN_S;
        let (maps, mut used) = (LiveMaps::of_node(self.node_id), HashSet::new());
        for (key, flow) in maps.entries::<PolicyFlowKey, PolicyFlow>(map::POLICY_FLOWS4)? {
            used.extend(
                [key.first_be, key.second_be].into_iter().filter(|_| is_recent(&flow)).map(|ip| IpAddr::V4(ip_of(ip))),
            );
        }
        for (key, flow) in maps.entries::<PolicyFlowKey<Ip6>, PolicyFlow>(map::POLICY_FLOWS6)? {
            used.extend(
                [key.first_be, key.second_be]
                    .into_iter()
                    .filter(|_| is_recent(&flow))
                    .map(|ip| IpAddr::from(ip.octets())),
            );
        }
        Ok(used)
    }

    /// Makes the tables match the learned addresses after some were removed.
    fn rewrite_names(&mut self) -> Result<(), KernelError> {
        let policy = self.wanted.clone();
        for (number, table) in policy.tables.iter().filter(|(_, table)| table.patterns().next().is_some()) {
            self.write_table(*number, table)?;
        }
        self.replace(TABLE_NAMES, &self.learned.entries())?;
        self.raise_epoch()
    }

    /// Reads both maps, and returns the identities.
    fn read_back(&mut self) -> Result<Shelf<u32, Identity>, KernelError> {
        self.stored.clear();
        for (prefix, value) in batch::all::<Raw<RulePrefix>, u64>(&self.rules).attempt(|| "read map POLICY_RULES")? {
            self.stored.entry(prefix.0.key.table).or_default().insert(prefix.0, value);
        }
        if let Some(names) = self.stored.get(&TABLE_NAMES) {
            self.learned.adopt(names);
        }
        let all =
            batch::all::<Raw<IdentityPrefix>, Raw<Identity>>(&self.identities).attempt(|| "read map POLICY_IDS")?;
        Ok(all.into_iter().map(|(prefix, identity)| (prefix.0.ip_be, identity.0)).collect())
    }

    fn write_table(&mut self, number: u32, table: &Table) -> Result<(), KernelError> {
        let mut entries: Vec<Entry> = table.entries(number).collect();
        for address in self.learned.addresses(table.patterns()) {
            entries.extend(table.named(number, address, |pattern| self.learned.has(pattern, address)));
        }
        self.replace(number, &entries)
    }

    /// Endpoints with a table in `failed` are closed: a partial table could allow too much.
    fn write_identities(
        &mut self,
        policy: &HostPolicy,
        stored: &Shelf<u32, Identity>,
        failed: &BTreeSet<u32>,
    ) -> Result<(), KernelError> {
        let mut changed: BTreeSet<u32> = policy.identities.difference(stored).copied().collect();
        if !failed.is_empty() {
            changed
                .extend(policy.identities.iter().filter(|(_, identity)| identity.endpoint_id != 0).map(|(ip, _)| *ip));
        }
        let (mut written, mut removed) = (Vec::new(), Vec::new());
        for ip_be in changed {
            let Some(mut identity) = policy.identities.get(&ip_be).copied() else {
                removed.push(Raw(IdentityPrefix::of(ip_be)));
                continue;
            };
            for table in [&mut identity.ingress_table, &mut identity.egress_table, &mut identity.hidden_table] {
                if failed.contains(table) {
                    *table = TABLE_CLOSED;
                }
            }
            written.push((Raw(IdentityPrefix::of(ip_be)), Raw(identity)));
        }
        // Without a change, the epoch is still raised once, because the previous agent may have died just before that.
        let is_raised = !written.is_empty() || !removed.is_empty() || !self.has_raised_epoch;
        written.sort_by_key(|(_, identity)| identity.0.endpoint_id == 0);
        let (keys, values): (Vec<_>, Vec<_>) = written.into_iter().unzip();
        let mut errors = batch::put(&self.identities, &keys, &values);
        // An address without an identity is closed if it is local and unknown otherwise, which is safer than an old one.
        removed.extend(errors.iter().map(|(at, _)| keys[*at]));
        errors.extend(batch::remove(&self.identities, &removed));
        if is_raised {
            self.raise_epoch()?;
        }
        first_error_of(errors, map::POLICY_IDS)
    }

    fn remove_old_tables(&mut self, policy: &HostPolicy) -> Result<(), KernelError> {
        let is_old = |number: &u32| *number != TABLE_NAMES && !policy.tables.contains_key(number);
        let old: Vec<u32> = self.stored.keys().copied().filter(is_old).collect();
        if !old.is_empty() {
            wait_for_programs();
        }
        for number in old {
            self.replace(number, &[])?;
            self.stored.remove(&number);
        }
        self.learned.keep_only(policy.tables.values().flat_map(|table| table.patterns()));
        self.replace(TABLE_NAMES, &self.learned.entries())
    }

    /// Makes `entries` the contents of a table.
    fn replace(&mut self, number: u32, entries: &[Entry]) -> Result<(), KernelError> {
        self.put(number, entries)?;
        let wanted: HashSet<&RulePrefix> = entries.iter().map(|(prefix, _)| prefix).collect();
        let stored = self.stored.entry(number).or_default();
        let surplus: Vec<_> = stored.keys().filter(|prefix| !wanted.contains(prefix)).copied().map(Raw).collect();
        first_error_of(batch::remove(&self.rules, &surplus), map::POLICY_RULES)?;
        stored.retain(|prefix, _| wanted.contains(prefix));
        Ok(())
    }

    /// Writes, in order, the entries that the table does not have. It stops at the first that the map rejects.
    fn put(&mut self, number: u32, entries: &[Entry]) -> Result<(), KernelError> {
        let stored = self.stored.entry(number).or_default();
        for (prefix, value) in entries {
            if stored.get(prefix) != Some(value) {
                bpf::update(&self.rules, &Raw(*prefix), value).map_err(|cause| rejected(map::POLICY_RULES, cause))?;
                stored.insert(*prefix, *value);
            }
        }
        Ok(())
    }

    fn raise_epoch(&mut self) -> Result<(), KernelError> {
        let stored = trial::look_up(&self.epoch, &[0; 4], size_of::<u32>()).attempt(|| "read map POLICY_EPOCH")?;
        let epoch = stored.first_chunk().map_or(0, |bytes| u32::from_ne_bytes(*bytes)).wrapping_add(1);
        bpf::update(&self.epoch, &0_u32, &epoch).attempt(|| "write map POLICY_EPOCH")?;
        self.has_raised_epoch = true;
        Ok(())
    }
}

/// Returns when no program can still be following an identity that it read before the call.
pub(super) fn wait_for_programs() {
    /// For kernels that lack the barrier. A program runs for microseconds.
    const FALLBACK: Duration = Duration::from_millis(20);
    if bpf::wait_for_programs().is_err() {
        std::thread::sleep(FALLBACK);
    }
}

fn now_s() -> u64 {
    boot_ns() / 1_000_000_000
}

fn rejected(map: &'static str, cause: io::Error) -> KernelError {
    KernelError::Refused { map, what: "apply the network policy".into(), cause }
}

fn first_error_of(errors: batch::Refused, map: &'static str) -> Result<(), KernelError> {
    errors.into_iter().next().map_or(Ok(()), |(_, cause)| Err(rejected(map, cause)))
}
