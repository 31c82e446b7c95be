//! Places several containers of one service with one pass over the hosts.
//!
//! A placement changes one host. A host that is not among the best N + 3 therefore cannot be among the best three for the
//! next N containers, so only those N + 3 need to be ranked again.

use std::collections::BTreeSet;

use crate::{Candidate, Choice, Lack, SCORES_KEPT, Wish, best, choose, lack, place};

/// How many placements one pass serves.
const PLACEMENTS: usize = 32;

/// It makes the same choices as [`place`], as long as the hosts and the services' specs stay the same. Call
/// [`Shortlist::note_change`] for each host that takes a container.
#[derive(Debug, Default)]
pub struct Shortlist {
    service_id: u32,
    /// By the position of the host.
    lacks: Vec<Option<Lack>>,
    /// The positions of the hosts that are ranked again for each container.
    positions: BTreeSet<usize>,
    changes_left: usize,
}

impl Shortlist {
    /// Picks a host for one container.
    ///
    /// # Errors
    ///
    /// The text says why there is none.
    pub fn place(&mut self, wish: &Wish, hosts: &[Candidate]) -> Result<Choice, String> {
        // These make the ranking of a host depend on the container or on other hosts.
        let is_particular = wish.pinned_node != 0 || wish.toward != 0 || wish.data.is_some();
        if is_particular || !wish.rules.is_empty() || !wish.spread.is_empty() {
            return place(wish, hosts);
        }
        if self.service_id != wish.service_id || self.changes_left == 0 {
            *self = Shortlist::of(wish, hosts);
        }
        for at in &self.positions {
            self.lacks[*at] = lack(wish, &hosts[*at]);
        }
        choose(wish, hosts, &self.lacks, self.positions.iter().copied())
    }

    /// Notes that the host at this position has changed.
    pub fn note_change(&mut self, at: usize) {
        self.positions.insert(at);
        self.changes_left = self.changes_left.saturating_sub(1);
    }

    fn of(wish: &Wish, hosts: &[Candidate]) -> Shortlist {
        let lacks: Vec<Option<Lack>> = hosts.iter().map(|host| lack(wish, host)).collect();
        // A host with leftovers refuses some names and accepts others.
        let has_leftovers = |at: &usize| !hosts[*at].leftovers.is_empty();
        let eligible = (0..hosts.len()).filter(|at| lacks[*at].is_none() && !has_leftovers(at));
        let best = best(wish, hosts, eligible, PLACEMENTS + SCORES_KEPT).into_iter().map(|(_, at)| at);
        let positions = best.chain((0..hosts.len()).filter(has_leftovers)).collect();
        Shortlist { service_id: wish.service_id, lacks, positions, changes_left: PLACEMENTS }
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::placement::Placement;
    use remuda_api::resource::HostState;

    use super::*;
    use crate::Claim;

    fn host(n: u32) -> Candidate {
        Candidate {
            node_id: n,
            name: format!("h{}", n * 37 % 101),
            state: if n.is_multiple_of(17) { HostState::Dead } else { HostState::Ready },
            cpu_milli: u64::from(n % 5 + 1) * 1_000,
            leftovers: n.is_multiple_of(11).then(|| format!("c{}", n % 7)).into_iter().collect(),
            ..Candidate::default()
        }
    }

    #[test]
    fn it_gives_the_choices_and_reasons_of_a_full_pass_until_the_hosts_are_full() {
        for placement in [Placement::Spread, Placement::Binpack] {
            let (mut hosts, mut shortlist) = ((1..=100).map(host).collect::<Vec<_>>(), Shortlist::default());
            let mut refusals = 0;
            for n in 0..700_u32 {
                let (service_id, name) = (n / 90 + 1, format!("c{}", n % 7));
                let claim = Claim { cpu_milli: u64::from(service_id) * 100, ..Claim::default() };
                let pinned_node = if n.is_multiple_of(13) { n % 100 + 1 } else { 0 };
                let wish = Wish { name: &name, placement, pinned_node, ..Wish::of(service_id, &claim) };
                let choice = shortlist.place(&wish, &hosts);
                assert_eq!(choice, place(&wish, &hosts), "container {n}");
                let Ok(Choice { node_id, .. }) = choice else {
                    refusals += 1;
                    continue;
                };
                hosts[node_id as usize - 1].take(service_id, &claim);
                shortlist.note_change(node_id as usize - 1);
            }
            assert!((20..300).contains(&refusals), "{refusals}");
        }
    }
}
