//! Evaluates a chain of rules for every protocol and port at once.

use std::collections::BTreeMap;

use remuda_abi::netpolicy::{ACTION_ALLOW, ACTION_AUDIT, ACTION_DENY, Ruling, port_number, rule_id};
use remuda_api::assignment::{Policy, PolicyAction, PolicyPorts};

/// The highest [`port_number`].
pub(super) const PORT_LAST: u32 = port_number(u8::MAX, u16::MAX);

/// A rule without its peers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Rule {
    /// The position of its policy in the chain.
    policy: usize,
    effect: Effect,
    /// Inclusive ranges of port numbers.
    ports: Vec<(u32, u32)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Effect {
    Allow(u32),
    Deny(u32),
    Audit(u32),
    Pass,
}

impl Rule {
    pub(super) fn new(position: usize, policy: &Policy, name: &str, action: &str, ports: &[PolicyPorts]) -> Rule {
        let effect = match PolicyAction::from_name(action) {
            PolicyAction::Allow => Effect::Allow(rule_id(name)),
            PolicyAction::Deny if policy.is_audit => Effect::Audit(rule_id(name)),
            PolicyAction::Deny => Effect::Deny(rule_id(name)),
            PolicyAction::Pass => Effect::Pass,
        };
        let range = |ports: &PolicyPorts| {
            let (protocol, first) = (u8::try_from(ports.protocol).ok()?, u16::try_from(ports.first).ok()?);
            let last = u16::try_from(ports.last).unwrap_or(u16::MAX);
            (first <= last).then(|| (port_number(protocol, first), port_number(protocol, last)))
        };
        let ports = if ports.is_empty() { vec![(0, PORT_LAST)] } else { ports.iter().filter_map(range).collect() };
        Rule { policy: position, effect, ports }
    }
}

/// The ruling for every port number: sorted ranges without gaps, each as its first number and its ruling.
pub(super) type Rulings = Vec<(u32, Ruling)>;

/// Undecided ranges by their first number, with their last number and the first rule that audited them, or 0.
type Open = BTreeMap<u32, (u32, u32)>;

/// `rules` are those of a chain that match one peer, in order.
pub(super) fn evaluate<'r>(rules: impl Iterator<Item = &'r Rule>) -> Rulings {
    let allowed = |rule: u32, audited_by: u32| match audited_by {
        0 => Ruling::new(ACTION_ALLOW, rule),
        _ => Ruling::new(ACTION_AUDIT, audited_by),
    };
    let (mut open, mut passed) = (Open::from([(0, (PORT_LAST, 0))]), Open::new());
    let (mut decided, mut policy) = (Rulings::new(), 0);
    for rule in rules {
        if rule.policy != policy {
            open.append(&mut passed);
            policy = rule.policy;
        }
        for (first, last, audited_by) in rule.ports.iter().flat_map(|range| cut(&mut open, *range)) {
            match rule.effect {
                Effect::Allow(id) => decided.push((first, allowed(id, audited_by))),
                Effect::Deny(id) => decided.push((first, Ruling::new(ACTION_DENY, id))),
                Effect::Audit(id) if audited_by == 0 => drop(passed.insert(first, (last, id))),
                Effect::Audit(_) | Effect::Pass => drop(passed.insert(first, (last, audited_by))),
            }
        }
    }
    decided.extend(open.into_iter().chain(passed).map(|(first, (_, audited_by))| (first, allowed(0, audited_by))));
    decided.sort_unstable_by_key(|(first, _)| *first);
    decided.dedup_by_key(|(_, ruling)| *ruling);
    decided
}

/// For every port, the stricter of two rulings.
pub(super) fn stricter(one: Rulings, other: Rulings) -> Rulings {
    let at = |all: &Rulings, port: u32| all[all.partition_point(|(first, _)| *first <= port) - 1].1;
    let strictest = |port: u32| std::cmp::min_by_key(at(&one, port), at(&other, port), |ruling| ruling.action());
    let mut merged: Rulings = one.iter().chain(&other).map(|(first, _)| (*first, strictest(*first))).collect();
    merged.sort_unstable_by_key(|(first, _)| *first);
    merged.dedup_by_key(|(_, ruling)| *ruling);
    merged
}

/// Removes the parts of `open` that lie in a range, and returns them.
fn cut(open: &mut Open, (first, last): (u32, u32)) -> Vec<(u32, u32, u32)> {
    let overlapping = open.range(..=last).rev().take_while(|(_, (end, _))| *end >= first);
    let mut parts: Vec<_> = overlapping.map(|(start, (end, audited_by))| (*start, *end, *audited_by)).collect();
    for (start, end, audited_by) in &mut parts {
        open.remove(start);
        if *start < first {
            open.insert(*start, (first - 1, *audited_by));
        }
        if *end > last {
            open.insert(last + 1, (*end, *audited_by));
        }
        (*start, *end) = (first.max(*start), last.min(*end));
    }
    parts
}

/// The same rulings as prefixes of 32-bit port numbers: number, length in bits and ruling. The longest prefix decides.
pub(super) fn prefixes(rulings: &Rulings) -> Vec<(u32, u32, Ruling)> {
    let Some(&(_, otherwise)) = rulings.last() else { return Vec::new() };
    let mut prefixes = vec![(0, 0, otherwise)];
    for (&(mut first, ruling), &(end, _)) in rulings.iter().zip(&rulings[1..]) {
        while ruling != otherwise && first < end {
            let free_bits = first.trailing_zeros().min((end - first).ilog2());
            prefixes.push((first, u32::BITS - free_bits, ruling));
            first += 1 << free_bits;
        }
    }
    prefixes
}
