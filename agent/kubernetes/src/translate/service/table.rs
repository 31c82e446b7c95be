//! Computes a Maglev table, including its previous owners, from the current backends alone.
//!
//! Nodes see different sequences of changes, so they cannot step a table as the server does. Instead, every backend has
//! a fixed score in every slot and the serving one with the highest score owns it (rendezvous hashing). A backend can
//! have owned a slot earlier unless one with a higher score has been serving since before it existed.

use std::net::SocketAddrV4;

use remuda_ring::{REMEMBERED, Ring, Slot, mix};

/// The allowance for clock differences between a kubelet and the API server.
const CLOCK_MARGIN_S: i64 = 5;
/// Set in the rank of a backend that can have owned the slot. Scores leave this bit free.
const POSSIBLE: u64 = 1 << 63;

#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Member {
    /// This node's ID for it. It has no influence on the choice.
    pub(super) id: u32,
    pub(super) address: SocketAddrV4,
    pub(super) node_id: u32,
    pub(super) is_serving: bool,
    /// The Unix time before which it had no connections. 0 if that is unknown.
    pub(super) created_s: i64,
    /// The Unix time since which it has been ready without interruption, if that is known.
    pub(super) ready_since_s: Option<i64>,
}

/// Takes `slot_count` times `members.len()` steps. The order of `members` does not matter.
pub(super) fn table(seed: u64, members: &[Member], slot_count: u32) -> Ring {
    let mut members = members.to_vec();
    let since_s = |member: &Member| member.ready_since_s.unwrap_or(i64::MAX);
    members.sort_by_key(|member| (since_s(member), member.address));
    let senior_count =
        |member: &Member| members.partition_point(|one| since_s(one) < member.created_s - CLOCK_MARGIN_S);
    let senior_counts: Vec<usize> = members.iter().map(senior_count).collect();
    let key = |member: &Member| u64::from(member.address.ip().to_bits()) << 16 | u64::from(member.address.port());
    let keys: Vec<u64> = members.iter().map(|member| mix(seed ^ mix(key(member)))).collect();
    let mut scores = vec![0; members.len()];
    // Entry `n` is the highest score of a serving member among the first `n`.
    let mut best_of_first = vec![0; members.len() + 1];
    let slot = |index: u32| {
        let (salt, mut owner) = (mix(index.into()), None);
        for (at, member) in members.iter().enumerate() {
            scores[at] = mix(keys[at] ^ salt) >> 1;
            best_of_first[at + 1] = best_of_first[at];
            if member.is_serving && scores[at] >= best_of_first[at] {
                (owner, best_of_first[at + 1]) = (Some(member), scores[at]);
            }
        }
        // A node finds the flows of all its backends, so the owner's node needs no entry. A backend outside the cluster has no node.
        let is_elsewhere =
            |member: &Member| member.node_id != 0 && owner.is_none_or(|owner| owner.node_id != member.node_id);
        let mut previous = Shortlist::default();
        for (at, member) in members.iter().enumerate().filter(|(_, member)| is_elsewhere(member)) {
            let is_possible = scores[at] >= best_of_first[senior_counts[at]];
            previous.offer(if is_possible { scores[at] | POSSIBLE } else { scores[at] }, member);
        }
        if let Some(member) = longest_owner(&members, &scores).filter(|member| is_elsewhere(member)) {
            previous.include(member);
        }
        Slot { owner: owner.map_or(0, |owner| owner.id), previous: previous.0.map(|entry| entry.id) }
    };
    Ring::from_slots((0..slot_count).map(slot).collect())
}

/// The member that had the highest score for the longest time before it lost it. `members` are in the order in which
/// they became ready. After many backends were added at once, this one has the old flows.
fn longest_owner<'a>(members: &'a [Member], scores: &[u64]) -> Option<&'a Member> {
    let (mut current, mut best_score, mut longest, mut longest_s) = (None, 0, None, 0);
    for (member, score) in members.iter().zip(scores) {
        let Some(since_s) = member.ready_since_s else { break };
        if *score < best_score {
            continue;
        }
        best_score = *score;
        if let Some((before, from_s)) = current.replace((member, since_s))
            && since_s - from_s > longest_s
        {
            (longest, longest_s) = (Some(before), since_s - from_s);
        }
    }
    longest
}

#[derive(Clone, Copy, Default)]
struct Entry {
    rank: u64,
    id: u32,
    node_id: u32,
    is_draining: bool,
}

/// The backends with the highest ranks, best first, and at most one of each node.
#[derive(Default)]
struct Shortlist([Entry; REMEMBERED]);

impl Shortlist {
    fn offer(&mut self, rank: u64, member: &Member) {
        if rank <= self.0[REMEMBERED - 1].rank {
            return;
        }
        let mut at = self.0.iter().position(|entry| entry.node_id == member.node_id).unwrap_or(REMEMBERED - 1);
        if rank <= self.0[at].rank {
            return;
        }
        while at > 0 && self.0[at - 1].rank < rank {
            self.0[at] = self.0[at - 1];
            at -= 1;
        }
        self.0[at] = Entry { rank, id: member.id, node_id: member.node_id, is_draining: !member.is_serving };
    }

    /// Gives the last place to `member`, unless its node is listed or a draining backend has that place.
    fn include(&mut self, member: &Member) {
        if self.0.iter().all(|entry| entry.node_id != member.node_id) && !self.0[REMEMBERED - 1].is_draining {
            self.0[REMEMBERED - 1] = Entry { id: member.id, node_id: member.node_id, ..Entry::default() };
        }
    }
}

#[cfg(test)]
mod kubernetes_source {
    use std::net::Ipv4Addr;

    use super::*;

    const SLOTS: u32 = 4093;

    /// A backend on a node of its own, which is the worst case, created in the given minute.
    fn member(id: u32, minute: u32) -> Member {
        let (address, created_s) =
            (SocketAddrV4::new(Ipv4Addr::from(0x0af4_0002 + (id << 8)), 80), 60 * i64::from(minute));
        Member { id, address, node_id: id, is_serving: true, created_s, ready_since_s: Some(created_s + 2) }
    }

    fn owners(members: &[Member]) -> Vec<u32> {
        table(7, members, SLOTS).slots().iter().map(|slot| slot.owner).collect()
    }

    /// The percentage of flows from the table of `before` that the table of `after` cannot find, although their backend exists.
    fn lost_percent(before: &[Member], after: &[Member]) -> f64 {
        let ring = table(7, after, SLOTS);
        let is_lost = |(owner, slot): &(u32, &Slot)| {
            after.iter().any(|member| member.id == *owner) && slot.owner != *owner && !slot.previous.contains(owner)
        };
        owners(before).into_iter().zip(ring.slots()).filter(is_lost).count() as f64 * 100.0 / f64::from(SLOTS)
    }

    #[test]
    fn the_table_does_not_depend_on_the_order_or_the_ids_of_its_members() {
        let members: Vec<_> = (1..=9).map(|id| member(id, id % 3)).collect();
        let renumbered: Vec<_> = members.iter().rev().map(|member| Member { id: 100 - member.id, ..*member }).collect();
        let restored = |slot: &Slot| Slot { owner: 100 - slot.owner, previous: slot.previous.map(|id| 100 - id) };
        let restored: Vec<_> = table(7, &renumbered, SLOTS).slots().iter().map(restored).collect();
        assert_eq!(restored, table(7, &members, SLOTS).slots());
    }

    #[test]
    fn only_the_slots_of_a_backend_that_comes_or_goes_move() {
        let members: Vec<_> = (1..=10).map(|id| member(id, 1)).collect();
        let (with, without) = (owners(&members), owners(&members[1..]));
        assert!(with.iter().zip(&without).all(|(with, without)| with == without || *with == 1));
    }

    #[test]
    fn shares_are_even() {
        for (count, tolerance) in [(2, 0.05), (10, 0.2), (40, 0.4)] {
            let owners = owners(&(1..=count).map(|id| member(id, 1)).collect::<Vec<_>>());
            let share = |id| owners.iter().filter(|owner| **owner == id).count() as f64 * f64::from(count);
            let worst = (1..=count).map(|id| (share(id) / f64::from(SLOTS) - 1.0).abs()).fold(0.0, f64::max);
            println!("{count} backends: largest deviation {:.1}%", worst * 100.0);
            assert!(worst < tolerance, "{count} backends: {worst}");
        }
    }

    #[test]
    fn a_draining_backend_owns_nothing_and_keeps_its_flows() {
        let before: Vec<_> = (1..=20).map(|id| member(id, 1)).collect();
        let mut after = before.clone();
        after[..3].iter_mut().for_each(|member| member.is_serving = false);
        assert!(owners(&after).iter().all(|owner| *owner > 3));
        assert_eq!(lost_percent(&before, &after), 0.0);
    }

    #[test]
    fn flows_are_found_while_every_backend_drains() {
        let before: Vec<_> = (1..=8).map(|id| member(id, id)).collect();
        let after: Vec<_> = before.iter().map(|member| Member { is_serving: false, ..*member }).collect();
        assert!(owners(&after).iter().all(|owner| *owner == 0));
        assert_eq!(lost_percent(&before, &after), 0.0);
    }

    #[test]
    fn a_rolling_update_with_one_surge_pod_loses_no_flow_between_steps() {
        let mut members: Vec<_> = (1..=12).map(|id| member(id, 1)).collect();
        for step in 1..=12 {
            let before = members.clone();
            members.retain(|member| member.is_serving);
            members.push(member(12 + step, 1 + step));
            members[0].is_serving = false;
            let lost = lost_percent(&before, &members);
            assert!(lost < 0.5, "step {step}: {lost}%");
        }
    }

    #[test]
    fn one_scale_up_of_any_size_loses_no_flow() {
        for (before, after) in [(30, 33), (4, 16), (2, 60)] {
            let members: Vec<_> =
                (1..=after).map(|id| member(id, if id <= before { 1 } else { 60 + id % 3 })).collect();
            assert_eq!(lost_percent(&members[..before as usize], &members), 0.0, "{before} to {after}");
        }
    }

    #[test]
    fn replacing_all_backends_at_once_loses_no_flow() {
        let before: Vec<_> = (1..=10).map(|id| member(id, 1)).collect();
        let draining = before.iter().map(|member| Member { is_serving: false, ..*member });
        let after: Vec<_> = draining.chain((11..=20).map(|id| member(id, 60))).collect();
        assert_eq!(lost_percent(&before, &after), 0.0);
    }

    #[test]
    fn creation_times_keep_old_flows_that_scores_alone_would_lose() {
        let members: Vec<_> = (1..=16).map(|id| member(id, id.max(4))).collect();
        let untimed: Vec<_> = members.iter().map(|member| Member { ready_since_s: None, ..*member }).collect();
        let (timed, untimed) = (lost_percent(&members[..4], &members), lost_percent(&members[..4], &untimed));
        println!("4 to 16 backends, one at a time: {timed:.1}% lost, {untimed:.1}% without times");
        assert!(timed < untimed / 3.0, "{timed} against {untimed}");
    }
}
