//! Which host a container goes to: filter, score, explain, in one pass over the hosts.
//!
//! A host is left out by the first filter it fails ([`Lack`], in that order). Of the others the least [`Score`] wins:
//! no penalty for failing containers, then fewest soft rules given up, then the one that a rebalance
//! chose, then the emptiest group of hosts that the service is spread over, then fewest containers
//! of the service, then the least reserved, the fewest containers, one that has its image, the first name. So the counts of one service differ
//! by at most one among hosts that can take it. What decided is told with the choice.
//!
//! - [`place`]: the pass; [`Wish`]: what one container needs; [`Candidate`]: a host with all that is on it
//! - [`lack_of_label`], [`lack_of_kind`], [`lack_of_room`]: groups of filters, for who keeps what is placed in order
//! - [`Shortlist`]: the same choices for many containers of one service, with fewer passes
//! - [`mod@cure`]: the smallest change that would make room for what fits nowhere
//! - [`rebalance`]: who moves after hosts came and went
//!
//! Never here: clocks, randomness, a store. The order in which hosts are given does not matter.

mod candidate;
mod claim;
mod cure;
mod explain;
mod filter;
mod moves;
mod rule;
mod score;
mod shortlist;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use remuda_api::placement::{Constraint, Decision, Placement};
use remuda_api::spec::RuntimeKind;

pub use candidate::{Candidate, listening};
pub use claim::{Claim, HostPort};
pub use cure::cure;
pub use filter::{Lack, lack, lack_of_kind, lack_of_label, lack_of_room};
pub use moves::{Move, Piece, rebalance};
pub use remuda_api::units::bytes;
pub use rule::{REQUIRE_ANY, Reach, Rule};
pub use score::Score;
pub use shortlist::Shortlist;

/// Hosts whose scores are kept with a decision: the one that was taken, and what it was compared with.
const SCORES_KEPT: usize = 3;

/// What one container needs.
#[derive(Clone, Debug)]
pub struct Wish<'a> {
    pub service_id: u32,
    /// Of the container: a host that still has another one of this name is out. Empty = any.
    pub name: &'a str,
    pub claim: &'a Claim,
    /// The container's own: some hosts take only those with certain ones.
    pub labels: &'a BTreeMap<String, String>,
    pub constraints: &'a [Constraint],
    /// Labels over whose values the service is spread.
    pub spread: &'a [String],
    pub rules: Vec<Rule<'a>>,
    /// 0 = no limit.
    pub max_per_host: u32,
    pub runtime: RuntimeKind,
    /// 0 = any host.
    pub pinned_node: u32,
    /// Where its data is; None = it may be anywhere.
    pub data: Option<Pin>,
    pub placement: Placement,
    /// It runs from this one; empty = from none.
    pub image: &'a str,
    /// Taken before all others if it fits: a rebalance chose it. 0 = none.
    pub toward: u32,
    /// The platforms that its image runs on, such as `linux/arm64`. Empty means any.
    pub platforms: &'a [String],
    /// Its image comes from the server instead of a registry.
    pub is_image_pushed: bool,
    /// It has the read-only Docker socket.
    pub needs_docker_api: bool,
    /// It has `pre_start` hooks or an image mount.
    pub needs_pre_start: bool,
    /// Hosts on which containers of the service keep failing. They are chosen only if no other host fits.
    pub penalized: Vec<u32>,
    /// Its host ports may be in use by other programs of the host.
    pub shares_ports: bool,
    /// Its constraints refer to the nodes of an imported Swarm, which host labels describe.
    pub uses_swarm_labels: bool,
}

impl<'a> Wish<'a> {
    /// Of a container that asks for nothing but room.
    pub fn of(service_id: u32, claim: &'a Claim) -> Wish<'a> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        Wish {
            service_id,
            name: "",
            claim,
            labels: &NONE,
            constraints: &[],
            spread: &[],
            rules: Vec::new(),
            max_per_host: 0,
            runtime: RuntimeKind::Process,
            pinned_node: 0,
            data: None,
            placement: Placement::Spread,
            image: "",
            toward: 0,
            platforms: &[],
            is_image_pushed: false,
            needs_docker_api: false,
            needs_pre_start: false,
            penalized: Vec::new(),
            shares_ports: false,
            uses_swarm_labels: false,
        }
    }
}

/// A volume whose data is on one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pin {
    pub volume: String,
    pub node_id: u32,
    /// That host's name, which may have left the fleet.
    pub host: String,
}

/// A host for one container, and what decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Choice {
    pub node_id: u32,
    pub decision: Decision,
}

/// Picks a host for one container, or says in words why there is none.
pub fn place(wish: &Wish, hosts: &[Candidate]) -> Result<Choice, String> {
    let lacks: Vec<Option<Lack>> = hosts.iter().map(|host| lack(wish, host)).collect();
    choose(wish, hosts, &lacks, 0..hosts.len())
}

/// Picks one of the hosts at the positions `among`.
fn choose(
    wish: &Wish,
    hosts: &[Candidate],
    lacks: &[Option<Lack>],
    among: impl Iterator<Item = usize>,
) -> Result<Choice, String> {
    let best = best(wish, hosts, among.filter(|at| lacks[*at].is_none()), SCORES_KEPT);
    let Some((chosen, _)) = best.first() else {
        return Err(explain::in_words(wish, hosts, lacks));
    };
    let decision = Decision {
        hosts: u32::try_from(hosts.len()).unwrap_or(u32::MAX),
        refused: explain::refused(wish, hosts, lacks),
        scores: best.iter().map(|(score, _)| score.told(wish)).collect(),
    };
    Ok(Choice { node_id: chosen.host.node_id, decision })
}

/// The `count` best of the hosts at the positions `among`, each with its position. The least score comes first.
fn best<'a>(
    wish: &Wish<'a>,
    hosts: &'a [Candidate],
    among: impl Iterator<Item = usize>,
    count: usize,
) -> Vec<(Score<'a>, usize)> {
    let groups = score::groups(wish, hosts);
    let mut best: Vec<(Score, usize)> = Vec::with_capacity(count + 1);
    for at in among {
        let score = Score::of(wish, &hosts[at], groups.get(at).copied().unwrap_or_default());
        if best.len() == count && best.last().is_some_and(|(last, _)| *last < score) {
            continue;
        }
        best.insert(best.partition_point(|(better, _)| *better < score), (score, at));
        best.truncate(count);
    }
    best
}
