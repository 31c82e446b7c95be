//! Our entries in the host's packet filter.
//!
//! An `accept` in our own nftables tables ([`tables`]) cannot override a `drop` in another table. Our traffic is
//! therefore also admitted in the firewalls that are made to be shared: [`iptables`], which includes Docker and ufw,
//! and [`firewalld`]. Tables that an administrator wrote for nftables are never changed.

mod command;
pub mod firewalld;
pub(crate) mod intercept;
pub(crate) mod iptables;
pub(crate) mod tables;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use self::tables::Tables;
use crate::error::{Attempt, KernelError};
use crate::netlink::netfilter;

/// The legacy iptables has no generation number, so its rules are polled.
const LEGACY_INTERVAL: Duration = Duration::from_secs(5);
const LEGACY_TABLES: &str = "/proc/net/ip_tables_names";

/// Deletes our rules in the host's firewall when the record of them is lost.
pub(crate) fn remove_unrecorded_rules() {
    iptables::delete_all();
    firewalld::withdraw();
}

/// What the agent has written to the packet filter.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Firewall {
    /// The iptables rules to delete when the host leaves, as `PROGRAM CHAIN RULE`.
    added: BTreeSet<String>,
    /// Our tables, and how `nft` listed them after they were written.
    #[serde(skip)]
    written: Option<(Tables, String)>,
    /// The generation of the ruleset at the last successful check, and the time of that check.
    #[serde(skip)]
    checked: Option<(u32, Instant)>,
}

impl Firewall {
    /// Whether there is nothing to store.
    pub(crate) fn is_empty(&self) -> bool {
        self.added.is_empty()
    }

    /// Whether the ruleset is known to be unchanged since the last check.
    pub(crate) fn is_current(&self) -> bool {
        let has_legacy = || std::fs::read_to_string(LEGACY_TABLES).is_ok_and(|tables| tables.contains("filter"));
        let Some((seen, at)) = self.checked else { return false };
        netfilter::generation().is_ok_and(|now| now == seen) && (at.elapsed() < LEGACY_INTERVAL || !has_legacy())
    }

    /// Makes our tables equal to `wanted` and updates our iptables rules. Returns whether the record of those rules
    /// changed.
    ///
    /// It always compares the tables, because a rule that refers to a recreated device changes without a new generation.
    pub(crate) fn apply(&mut self, wanted: &Tables) -> Result<bool, KernelError> {
        let generation = netfilter::generation().attempt(|| "read the generation of the nftables ruleset")?;
        let listing = self.written.as_ref().filter(|(tables, _)| tables == wanted).map(|(_, listing)| listing);
        self.checked = None;
        if listing.is_none_or(|listing| wanted.list().ok().as_ref() != Some(listing)) {
            if listing.is_some() {
                tracing::warn!("another process changed nftables table {}; restoring it", wanted.name);
            }
            self.written = None;
            wanted.write()?;
            self.written = Some((wanted.clone(), wanted.list().attempt(|| "list our nftables tables")?));
        }
        let before = self.added.clone();
        iptables::admit(wanted.ipv6.is_some(), &mut self.added);
        self.checked = Some((generation, Instant::now()));
        Ok(self.added != before)
    }

    /// Deletes our tables and rules.
    pub(crate) fn remove(&mut self, node_id: u16) -> Result<(), KernelError> {
        tables::remove(&tables::name(node_id))?;
        std::mem::take(self).added.iter().for_each(|rule| iptables::delete(rule));
        firewalld::withdraw();
        Ok(())
    }
}
