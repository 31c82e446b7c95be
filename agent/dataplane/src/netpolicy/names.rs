//! The addresses that the DNS server has returned for external names.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, Ipv6Addr};

use remuda_abi::addr::Ip6;
use remuda_abi::netpolicy::{RULE_KEY_BITS, RuleKey, RulePrefix, TABLE_NAMES, rule_id};
use remuda_agent_model::netpolicy::{Entry, dns_name_matches};

/// An address is allowed for at least this long after DNS returned it or a flow used it, because many clients ignore TTLs.
pub(super) const LIFETIME_MIN_S: u64 = 3600;
const _: () = assert!(LIFETIME_MIN_S <= remuda_abi::netpolicy::FLOW_KEPT_TICKS as u64);
/// A longer TTL is cut to this, as in the DNS server's cache.
const LIFETIME_MAX_S: u64 = 86_400;
/// An expiry time is written again only when it has moved by this much.
const REFRESH_S: u64 = 300;
/// The most addresses of one name or wildcard. Beyond it, the quarter that expires first is removed.
const ADDRESSES_MAX: usize = 2048;
/// The size of each of the two generations of [`Recent`].
const RECENT_MAX: usize = 2048;

/// The addresses of the names in rules: by the [`rule_id`] of the pattern, the expiry time in seconds since boot.
#[derive(Default)]
pub(super) struct Learned(BTreeMap<u32, HashMap<IpAddr, u64>>);

/// What [`Learned::add`] has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Change {
    Nothing,
    Expiry,
    Added,
    /// It was added, and other addresses were removed.
    Evicted,
}

impl Learned {
    /// Takes over the entries of [`TABLE_NAMES`] that an earlier agent wrote.
    pub(super) fn adopt(&mut self, entries: &HashMap<RulePrefix, u64>) {
        for (prefix, expires_s) in entries {
            let address = Ipv6Addr::from(prefix.key.data.octets()).to_canonical();
            self.0.entry(prefix.key.kind).or_default().entry(address).or_insert(*expires_s);
        }
    }

    pub(super) fn add(&mut self, pattern: &str, address: IpAddr, ttl_s: u32, now_s: u64) -> (Change, Entry) {
        let (id, expires_s) = (rule_id(pattern), now_s + u64::from(ttl_s).clamp(LIFETIME_MIN_S, LIFETIME_MAX_S));
        let addresses = self.0.entry(id).or_default();
        let change = match addresses.get(&address) {
            Some(stored_s) if stored_s + REFRESH_S > expires_s => Change::Nothing,
            Some(_) => Change::Expiry,
            None if addresses.len() < ADDRESSES_MAX => Change::Added,
            None => {
                let mut by_expiry: Vec<(u64, IpAddr)> = addresses.iter().map(|(ip, at_s)| (*at_s, *ip)).collect();
                by_expiry.sort_unstable();
                for (_, old) in &by_expiry[..ADDRESSES_MAX / 4] {
                    addresses.remove(old);
                }
                Change::Evicted
            }
        };
        if change != Change::Nothing {
            addresses.insert(address, expires_s);
        }
        (change, entry(id, address, expires_s))
    }

    pub(super) fn has(&self, pattern: &str, address: IpAddr) -> bool {
        self.0.get(&rule_id(pattern)).is_some_and(|addresses| addresses.contains_key(&address))
    }

    pub(super) fn addresses<'p>(&self, patterns: impl Iterator<Item = &'p str>) -> BTreeSet<IpAddr> {
        patterns.filter_map(|pattern| self.0.get(&rule_id(pattern))).flat_map(HashMap::keys).copied().collect()
    }

    pub(super) fn keep_only<'p>(&mut self, patterns: impl Iterator<Item = &'p str>) {
        let ids: HashSet<u32> = patterns.map(rule_id).collect();
        self.0.retain(|id, _| ids.contains(id));
    }

    pub(super) fn has_expired(&self, now_s: u64) -> bool {
        self.0.values().flat_map(HashMap::values).any(|expires_s| *expires_s <= now_s)
    }

    /// Removes what has expired, but extends the addresses in `used`.
    pub(super) fn expire(&mut self, now_s: u64, used: &HashSet<IpAddr>) {
        for addresses in self.0.values_mut() {
            addresses.retain(|address, expires_s| {
                if used.contains(address) {
                    *expires_s = (*expires_s).max(now_s + LIFETIME_MIN_S);
                }
                *expires_s > now_s
            });
        }
    }

    /// The contents of [`TABLE_NAMES`].
    pub(super) fn entries(&self) -> Vec<Entry> {
        let all =
            self.0.iter().flat_map(|(id, addresses)| addresses.iter().map(move |(ip, at_s)| entry(*id, *ip, *at_s)));
        all.collect()
    }
}

fn entry(pattern_id: u32, address: IpAddr, expires_s: u64) -> Entry {
    let wide = match address {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    let key = RuleKey { table: TABLE_NAMES, kind: pattern_id, data: Ip6::new(wide.octets()) };
    (RulePrefix { len_bits: RULE_KEY_BITS, key }, expires_s)
}

/// The last name of recently resolved addresses, whether or not a rule has it.
#[derive(Default)]
pub(super) struct Recent {
    newer: HashMap<IpAddr, String>,
    older: HashMap<IpAddr, String>,
}

impl Recent {
    pub(super) fn add(&mut self, names: &[String], addresses: &[IpAddr]) {
        let Some(name) = names.iter().find(|name| name.contains('.')) else { return };
        for address in addresses {
            if self.newer.get(address) == Some(name) {
                continue;
            }
            if self.newer.len() >= RECENT_MAX {
                self.older = std::mem::take(&mut self.newer);
            }
            self.newer.insert(*address, name.clone());
        }
    }

    pub(super) fn name_of(&self, address: IpAddr) -> Option<String> {
        self.newer.get(&address).or_else(|| self.older.get(&address)).cloned()
    }

    /// Each of `patterns` with each address whose name it matches.
    pub(super) fn matching(&self, patterns: &[String]) -> Vec<(String, IpAddr)> {
        let pairs = patterns.iter().flat_map(|pattern| {
            let all = self.newer.iter().chain(&self.older);
            all.filter(|(_, name)| dns_name_matches(pattern, name)).map(|(address, _)| (pattern.clone(), *address))
        });
        pairs.collect()
    }
}

#[cfg(test)]
mod netpolicy_tests {
    use super::*;

    const NAME: &str = "api.example.com";

    fn ip(n: u32) -> IpAddr {
        std::net::Ipv4Addr::from_bits(0xc612_0000 + n).into()
    }

    #[test]
    fn an_address_expires_unless_a_flow_uses_it() {
        let mut learned = Learned::default();
        assert_eq!(
            [1, 2, 2].map(|n| learned.add(NAME, ip(n), 30, 0).0),
            [Change::Added, Change::Added, Change::Nothing]
        );
        assert!(!learned.has_expired(LIFETIME_MIN_S - 1) && learned.has_expired(LIFETIME_MIN_S));
        learned.expire(LIFETIME_MIN_S, &HashSet::from([ip(2)]));
        assert_eq!(learned.addresses([NAME].into_iter()), BTreeSet::from([ip(2)]));
    }

    #[test]
    fn the_next_agent_reads_the_addresses_back() {
        let (mut learned, mut adopted) = (Learned::default(), Learned::default());
        learned.add(NAME, ip(1), 30, 0);
        learned.add("*.example.org", "2001:db8::1".parse().unwrap(), 7200, 0);
        adopted.adopt(&learned.entries().into_iter().collect());
        assert_eq!(adopted.0, learned.0);
    }

    #[test]
    fn a_name_with_too_many_addresses_loses_the_oldest() {
        let mut learned = Learned::default();
        let last = (0..=ADDRESSES_MAX as u32).map(|n| learned.add(NAME, ip(n), 0, n.into()).0).max();
        assert_eq!(last, Some(Change::Evicted));
        assert!(!learned.has(NAME, ip(0)) && learned.has(NAME, ip(ADDRESSES_MAX as u32)));
    }
}
