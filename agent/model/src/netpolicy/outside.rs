//! Finds the rules of a chain that match an address outside the overlay.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use remuda_api::assignment::PolicyRule;

/// An address range. The bits of either family start at the top.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Range {
    pub(super) is_v6: bool,
    pub(super) bits: u128,
    pub(super) len_bits: u32,
}

impl Range {
    pub(super) fn of(address: IpAddr) -> Range {
        match address {
            IpAddr::V4(ip) => Range { is_v6: false, bits: u128::from(ip.to_bits()) << 96, len_bits: 32 },
            IpAddr::V6(ip) => Range { is_v6: true, bits: ip.to_bits(), len_bits: 128 },
        }
    }

    pub(super) fn parse(cidr: &str) -> Option<Range> {
        let network: IpNetwork = cidr.parse().ok()?;
        Some(Range::of(network.ip()).widened(network.prefix().into()))
    }

    fn widened(self, len_bits: u32) -> Range {
        Range { bits: self.bits & !u128::MAX.checked_shr(len_bits).unwrap_or(0), len_bits, ..self }
    }
}

/// A range in a rule: the rule's position, the position of the CIDR in the rule, and whether the range is an exception.
type Use = (u32, usize, bool);

/// The outside peers of a chain's rules. Rules are identified by their position.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct OutsidePeers {
    any: Vec<u32>,
    ranges: BTreeMap<Range, Vec<Use>>,
    lengths: BTreeSet<u32>,
    pub(super) names: BTreeMap<String, Vec<u32>>,
}

impl OutsidePeers {
    pub(super) fn add_any(&mut self, position: u32) {
        self.any.push(position);
    }

    pub(super) fn add(&mut self, position: u32, rule: &PolicyRule) {
        if rule.any_outside {
            return self.add_any(position);
        }
        for (index, cidr) in rule.cidrs.iter().enumerate() {
            let texts = [(&cidr.cidr, false)].into_iter().chain(cidr.except.iter().map(|text| (text, true)));
            for (range, is_exception) in
                texts.filter_map(|(text, is_exception)| Some((Range::parse(text)?, is_exception)))
            {
                self.ranges.entry(range).or_default().push((position, index, is_exception));
                self.lengths.insert(range.len_bits);
            }
        }
        rule.dns_names.iter().for_each(|name| self.names.entry(name.clone()).or_default().push(position));
    }

    /// The ranges that need an entry. All addresses for which one of them is the longest match have the same rules.
    pub(super) fn ranges(&self) -> BTreeSet<Range> {
        let everything = [false, true].map(|is_v6| Range { is_v6, bits: 0, len_bits: 0 });
        self.ranges.keys().copied().chain(everything).collect()
    }

    /// The rules that match every address of `range`, apart from rules by name. They are not sorted.
    pub(super) fn matching(&self, range: Range) -> Vec<u32> {
        self.rules_of(&self.uses(range).collect())
    }

    /// Divides `range` into the parts that rules treat differently, and returns the rules whose CIDRs match each, sorted.
    pub(super) fn by_cidr_within(&self, range: Range) -> impl Iterator<Item = Vec<u32>> {
        let is_part = move |part: &Range| part.len_bits > range.len_bits && part.widened(range.len_bits) == range;
        self.ranges.keys().copied().filter(is_part).chain([range]).map(move |part| {
            let mut rules: Vec<u32> = cidr_rules(&self.uses(part).collect()).collect();
            rules.dedup();
            rules
        })
    }

    /// The rules that match a node, sorted. A CIDR matches if it contains any of the node's addresses and excepts none.
    /// An exception for the overlay address is meant for pods, so it does not count against the node's own addresses.
    pub(super) fn matching_node(&self, own: &[Range], overlay: Range) -> Vec<u32> {
        let mut uses: BTreeSet<Use> = own.iter().flat_map(|range| self.uses(*range)).collect();
        let mut rules = self.rules_of(&uses);
        uses.extend(self.uses(overlay));
        rules.extend(self.rules_of(&uses));
        rules.sort_unstable();
        rules.dedup();
        rules
    }

    /// The uses of the ranges that contain `range`.
    fn uses(&self, range: Range) -> impl Iterator<Item = Use> {
        let lengths = self.lengths.range(..=range.len_bits);
        lengths.filter_map(move |len| self.ranges.get(&range.widened(*len))).flatten().copied()
    }

    fn rules_of(&self, uses: &BTreeSet<Use>) -> Vec<u32> {
        cidr_rules(uses).chain(self.any.iter().copied()).collect()
    }
}

/// The rules of the CIDRs that have no exception among `uses`.
fn cidr_rules(uses: &BTreeSet<Use>) -> impl Iterator<Item = u32> {
    uses.iter().filter(|(rule, cidr, _)| !uses.contains(&(*rule, *cidr, true))).map(|(rule, ..)| *rule)
}
