//! A rule table: one direction of one identity, as entries of map POLICY_RULES.
//!
//! Peers that have the same ruling on every port share a class, so a table grows with its peers plus its ports.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;

use remuda_abi::addr::Ip6;
use remuda_abi::netpolicy::{
    ACTION_ALLOW, ACTION_DENY, KIND_NAMED4, KIND_NAMED6, KIND_RANGE4, KIND_RANGE6, RULE_HEAD_BITS, RuleKey, RulePrefix,
    Ruling, rule_id,
};
use remuda_api::assignment::Policy;
use remuda_policy::Index;

use super::forwarded::ROUTED_IDENTITY;
use super::nodes::Addresses;
use super::outside::{OutsidePeers, Range};
use super::ports::{self, Rule, Rulings};

/// A key and a value of map POLICY_RULES.
pub type Entry = (RulePrefix, u64);

/// The rule that a ping to the VIP of a hidden service is attributed to.
const HIDDEN_RULE: &str = "networks";

/// See the module. Its entries have the table number 0 until [`Table::entries`] sets one.
#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub struct Table {
    /// The ports of a class come before the peers that lead to it.
    entries: Vec<Entry>,
    /// What [`Table::named`] needs. It is present only if a rule has DNS names.
    by_name: Option<(Vec<Rule>, OutsidePeers)>,
    /// Some address outside the overlay is denied or audited.
    pub(super) restricts_outside: bool,
}

impl Table {
    /// `known` and `nodes`: every identity that a peer can have, apart from 0 and that of the `routed` ranges.
    pub(super) fn of_chain(
        index: &Index,
        subject: u32,
        chain: &[&Policy],
        known: &BTreeSet<u32>,
        nodes: &BTreeMap<u32, Addresses>,
        routed: &[Range],
    ) -> Table {
        let (mut rules, mut outside) = (Vec::new(), OutsidePeers::default());
        let (mut for_all, mut by_peer) = (Vec::new(), BTreeMap::<u32, Vec<u32>>::new());
        for (at, policy) in chain.iter().enumerate() {
            for rule in &policy.rules {
                let position = rules.len() as u32;
                rules.push(Rule::new(at, policy, &rule.name, &rule.action, &rule.ports));
                outside.add(position, rule);
                if rule.any_endpoint {
                    for_all.push(position);
                } else {
                    index.peers(subject, rule).into_iter().for_each(|id| by_peer.entry(id).or_default().push(position));
                }
            }
            for_all.push(rules.len() as u32);
            outside.add_any(rules.len() as u32);
            rules.push(Rule::new(at, policy, &policy.name, &policy.otherwise, &[]));
        }
        let mut builder = Builder::default();
        let mut classes: HashMap<&[u32], u64> = HashMap::new();
        let mut peers = Vec::with_capacity(known.len() + 1);
        for id in [&0].into_iter().chain(known) {
            let own = by_peer.get(id).map_or(&[][..], Vec::as_slice);
            let class =
                classes.entry(own).or_insert_with(|| builder.class(&evaluate(&rules, [own, &for_all].concat())));
            peers.push((*id, *class));
        }
        // As a destination, a node's overlay address is like any other that has no identity.
        let is_egress = chain.iter().any(|policy| policy.is_egress);
        for (id, addresses) in nodes {
            let positions = if is_egress { for_all.clone() } else { addresses.matching(&outside) };
            peers.push((*id, builder.class(&evaluate(&rules, positions))));
        }
        if let Some(rulings) = of_routed_clients(&rules, &for_all, &outside, routed, is_egress) {
            peers.push((ROUTED_IDENTITY, builder.class(&rulings)));
        }
        builder.identities(&peers);
        let mut restricts_outside = false;
        for range in outside.ranges() {
            let rulings = evaluate(&rules, outside.matching(range));
            restricts_outside |= rulings.iter().any(|(_, ruling)| ruling.action() != ACTION_ALLOW);
            builder.address(range, [KIND_RANGE4, KIND_RANGE6], &rulings);
        }
        let by_name = (!outside.names.is_empty()).then_some((rules, outside));
        Table { entries: builder.entries, by_name, restricts_outside }
    }

    /// Denies the identities in `hidden`, and allows all others.
    pub(super) fn of_hidden(hidden: &BTreeSet<u32>, known: &BTreeSet<u32>) -> Table {
        let mut builder = Builder::default();
        let denied = builder.class(&vec![(0, Ruling::new(ACTION_DENY, rule_id(HIDDEN_RULE)))]);
        let allowed = builder.class(&vec![(0, Ruling::OPEN)]);
        let class = |id: &u32| (*id, if hidden.contains(id) { denied } else { allowed });
        builder.identities(&[&0].into_iter().chain(known).map(class).collect::<Vec<_>>());
        Table { entries: builder.entries, ..Table::default() }
    }

    pub(super) fn entry_count(&self) -> usize {
        self.entries.len()
    }

    /// Its entries as table `number`, in an order that is safe to write.
    pub fn entries(&self, number: u32) -> impl Iterator<Item = Entry> {
        self.entries.iter().map(move |entry| numbered(*entry, number))
    }

    /// The DNS names and wildcards in its rules.
    pub fn patterns(&self) -> impl Iterator<Item = &str> {
        self.by_name.iter().flat_map(|(_, outside)| outside.names.keys().map(String::as_str))
    }

    /// The further entries for an address that DNS returned. `has` returns whether it did so for a name that matches a pattern.
    pub fn named(&self, number: u32, address: IpAddr, has: impl Fn(&str) -> bool) -> Vec<Entry> {
        let Some((rules, outside)) = &self.by_name else { return Vec::new() };
        let matched = outside.names.iter().filter(|(pattern, _)| has(pattern));
        let mut positions: Vec<u32> = matched.flat_map(|(_, positions)| positions).copied().collect();
        if positions.is_empty() {
            return Vec::new();
        }
        let (range, mut builder) = (Range::of(address), Builder::default());
        positions.extend(outside.matching(range));
        builder.address(range, [KIND_NAMED4, KIND_NAMED6], &evaluate(rules, positions));
        builder.entries.into_iter().map(|entry| numbered(entry, number)).collect()
    }
}

/// A routed client is a peer that no rule names, except that ingress rules for its address come first. The address is not
/// known here, so a port is open only if it is open to all routed clients. `None` if there are none.
fn of_routed_clients(
    rules: &[Rule],
    for_all: &[u32],
    outside: &OutsidePeers,
    routed: &[Range],
    is_egress: bool,
) -> Option<Rulings> {
    let parts = routed.iter().flat_map(|range| outside.by_cidr_within(*range));
    let distinct: BTreeSet<Vec<u32>> = parts.map(|by_cidr| if is_egress { Vec::new() } else { by_cidr }).collect();
    let rulings = |by_cidr: &Vec<u32>| ports::evaluate(by_cidr.iter().chain(for_all).map(|at| &rules[*at as usize]));
    distinct.iter().map(rulings).reduce(ports::stricter)
}

fn numbered((mut prefix, value): Entry, number: u32) -> Entry {
    prefix.key.table = number;
    (prefix, value)
}

fn evaluate(rules: &[Rule], mut positions: Vec<u32>) -> Rulings {
    positions.sort_unstable();
    positions.dedup();
    ports::evaluate(positions.into_iter().map(|position| &rules[position as usize]))
}

/// The same for equal values in every run of one build, so a restarted agent finds its entries unchanged.
pub(super) fn digest(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[derive(Default)]
struct Builder {
    entries: Vec<Entry>,
    classes: HashSet<u64>,
}

impl Builder {
    fn push(&mut self, key: RuleKey, data_bits: u32, value: u64) {
        self.entries.push((RulePrefix { len_bits: RULE_HEAD_BITS + data_bits, key }, value));
    }

    /// Adds the ports of a class unless they are there, and returns the class, which is never 0.
    fn class(&mut self, rulings: &Rulings) -> u64 {
        let class = digest(rulings).max(1);
        if self.classes.insert(class) {
            for (port, len_bits, ruling) in ports::prefixes(rulings) {
                self.push(RuleKey::port(0, class, port), u64::BITS + len_bits, ruling.0);
            }
        }
        class
    }

    /// The most common class takes a single entry, which matches every identity.
    fn identities(&mut self, peers: &[(u32, u64)]) {
        let mut counts: BTreeMap<u64, usize> = BTreeMap::new();
        peers.iter().for_each(|(_, class)| *counts.entry(*class).or_default() += 1);
        let most_common = counts.into_iter().max_by_key(|(_, count)| *count).map_or(0, |(class, _)| class);
        for (id, class) in peers.iter().filter(|(_, class)| *class != most_common) {
            self.push(RuleKey::identity(0, *id), u32::BITS, *class);
        }
        self.push(RuleKey::identity(0, 0), 0, most_common);
    }

    /// `kinds`: of IPv4 and of IPv6.
    fn address(&mut self, range: Range, kinds: [u32; 2], rulings: &Rulings) {
        let (class, data) = (self.class(rulings), Ip6::new(range.bits.to_be_bytes()));
        self.push(RuleKey { table: 0, kind: kinds[usize::from(range.is_v6)], data }, range.len_bits, class);
    }
}
