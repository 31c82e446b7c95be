//! Which of several hosts that all fit.

use std::collections::HashMap;

use remuda_api::placement::{self, Placement, SPREAD_MAX};

use crate::{Candidate, Claim, Wish, explain, rule};

/// How well a host fits: the least is the best. Compared field by field.
#[derive(Clone, Copy, Debug)]
pub struct Score<'a> {
    /// Containers of the service keep failing on the host.
    pub is_penalized: bool,
    /// Soft rules it does not keep: how many, and which, the first rule being the highest bit.
    pub given_up: (u32, u64),
    is_other: bool,
    pub spread: [u32; SPREAD_MAX],
    pub of_service: u32,
    /// How full it is; the other way round where hosts are to be filled up.
    fullness: (u64, u32),
    image: &'a str,
    pub host: &'a Candidate,
}

impl<'a> Score<'a> {
    pub(crate) fn of(wish: &Wish<'a>, host: &'a Candidate, spread: [u32; SPREAD_MAX]) -> Score<'a> {
        let (reserved, containers) = (reserved_permille(host), host.containers);
        Score {
            is_penalized: wish.penalized.contains(&host.node_id),
            given_up: given_up(wish, host),
            is_other: wish.toward != host.node_id,
            spread,
            of_service: host.count_of(wish.service_id),
            fullness: match wish.placement {
                Placement::Spread => (reserved, containers),
                Placement::Binpack => (u64::MAX - reserved, u32::MAX - containers),
            },
            image: wish.image,
            host,
        }
    }

    fn key(&self) -> impl Ord + use<'a> {
        (self.is_penalized, self.given_up, self.is_other, self.spread, self.of_service, self.fullness)
    }

    /// Looked at only where all else is equal.
    fn has_image(&self) -> bool {
        !self.image.is_empty() && self.host.images.contains(self.image)
    }

    /// The same for people.
    pub(crate) fn told(&self, wish: &Wish) -> placement::Score {
        let broken = wish.rules.iter().filter(|rule| rule.affinity.soft && !rule.holds(self.host));
        placement::Score {
            host: self.host.name.clone(),
            given_up: broken.map(|rule| explain::affinity(rule.affinity)).collect(),
            spread: self.spread[..wish.spread.len().min(SPREAD_MAX)].to_vec(),
            of_service: self.of_service,
            reserved_permille: u32::try_from(reserved_permille(self.host)).unwrap_or(u32::MAX),
            containers: self.host.containers,
            has_image: self.has_image(),
            is_rebalanced: wish.toward != 0 && !self.is_other,
        }
    }
}

impl Ord for Score<'_> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        let name = |score: &Self| (&score.host.name, score.host.node_id);
        let by_image = || other.has_image().cmp(&self.has_image());
        self.key().cmp(&other.key()).then_with(by_image).then_with(|| name(self).cmp(&name(other)))
    }
}
impl PartialOrd for Score<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl PartialEq for Score<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}
impl Eq for Score<'_> {}

/// How many are given up, and which: of as many, the later ones go first.
fn given_up(wish: &Wish, host: &Candidate) -> (u32, u64) {
    let soft = wish.rules.iter().enumerate().filter(|(_, rule)| rule.affinity.soft);
    let broken = soft.filter(|(_, rule)| !rule.holds(host));
    let which = broken.fold(0_u64, |bits, (at, _)| bits | (1 << 63_usize.saturating_sub(at)));
    (which.count_ones(), which)
}

/// Of cpu or memory, whichever is reserved more.
pub(crate) fn reserved_permille(host: &Candidate) -> u64 {
    reserved_permille_with(host, &Claim::default())
}

/// The same with one more container there.
pub(crate) fn reserved_permille_with(host: &Candidate, claim: &Claim) -> u64 {
    let share =
        |used: u64, more: u64, all: u64| used.saturating_add(more).saturating_mul(1000).checked_div(all).unwrap_or(0);
    let cpu = share(host.used_cpu_milli, claim.cpu_milli, host.cpu_milli);
    cpu.max(share(host.used_memory_bytes, claim.memory_bytes, host.memory_bytes))
}

/// For each host and each label that the service is spread over: how many of its containers all hosts have that share
/// this one's value, and those of the labels before. Hosts without the label are one group. Empty = it is not.
pub(crate) fn groups(wish: &Wish, hosts: &[Candidate]) -> Vec<[u32; SPREAD_MAX]> {
    if wish.spread.is_empty() {
        return Vec::new();
    }
    let mut counts = vec![[0; SPREAD_MAX]; hosts.len()];
    let mut group_of = vec![0_usize; hosts.len()];
    for (level, key) in wish.spread.iter().take(SPREAD_MAX).enumerate() {
        let mut ids: HashMap<(usize, &str), usize> = HashMap::new();
        let mut sizes: Vec<u32> = Vec::new();
        for (host, group) in hosts.iter().zip(&mut group_of) {
            let value = rule::label(host, key).map_or("", String::as_str);
            *group = *ids.entry((*group, value)).or_insert_with(|| {
                sizes.push(0);
                sizes.len() - 1
            });
            sizes[*group] += host.count_of(wish.service_id);
        }
        counts.iter_mut().zip(&group_of).for_each(|(count, group)| count[level] = sizes[*group]);
    }
    counts
}
