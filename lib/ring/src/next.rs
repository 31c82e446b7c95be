//! From whatever is held to the ring for the members now: the one way orchestrator and hosts go.

use crate::{Member, Ring, Step, slots_for, walk::mix};

/// The ring for `members`, one step from `before` (raised first, if they are too many for its size), or fresh.
///
/// A ring is never made smaller. `seed` is from [`seed`].
pub fn next(seed: u64, before: Option<&Ring>, members: &[Member]) -> Step {
    next_with(seed, before, members, None)
}

/// Like [`next`], for weights that keep changing. Only `newcomers` can make a slot drop an owner. The others leave them
/// the last place in a history, unless they would get less than half of their share.
pub fn next_weighted(seed: u64, before: Option<&Ring>, members: &[Member], newcomers: &[u32]) -> Step {
    next_with(seed, before, members, Some(newcomers))
}

fn next_with(seed: u64, before: Option<&Ring>, members: &[Member], newcomers: Option<&[u32]>) -> Step {
    let takers = members.iter().filter(|member| member.weight > 0).count();
    let size = slots_for(takers);
    match before.filter(|ring| !ring.slots().is_empty()) {
        Some(ring) => ring.raised(size).as_ref().unwrap_or(ring).step_with(seed, members, newcomers),
        None => {
            let ring = Ring::fresh(seed, members, size);
            Step { moved: ring.slots().len() as u32, ring, forgotten: 0 }
        }
    }
}

/// What a frontend's ring begins from. `hash_seed` is the environment's secret, or the 32 bits of it that programs have.
pub fn seed(hash_seed: u64, frontend_id: u32) -> u64 {
    let folded = (hash_seed ^ (hash_seed >> 32)) & 0xffff_ffff;
    mix(folded << 32 | u64::from(frontend_id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    fn members(ids: core::ops::RangeInclusive<u32>) -> Vec<Member> {
        ids.map(|id| Member { id, weight: 1 }).collect()
    }

    #[test]
    fn programs_and_orchestrator_know_the_same_seed_by_other_widths() {
        let environment = 0x1234_5678_9abc_def0_u64;
        let of_programs = (environment ^ (environment >> 32)) as u32;
        assert_eq!(seed(environment, 7), seed(u64::from(of_programs), 7));
        assert_ne!(seed(environment, 7), seed(environment, 8));
    }

    #[test]
    fn a_ring_is_raised_when_its_members_need_it_and_stays_large_when_they_go() {
        let small = next(1, None, &members(1..=3)).ring;
        let large = next(1, Some(&small), &members(1..=60)).ring;
        let again = next(1, Some(&large), &members(1..=3)).ring;
        assert_eq!([small, large, again].map(|ring| ring.slots().len()), [4093, 16_372, 16_372]);
    }

    #[test]
    fn changes_of_weight_forget_no_owner_and_leave_room_for_a_new_member() {
        let mut ring = next(1, None, &members(1..=6)).ring;
        let owned = |ring: &Ring, id: u32| ring.slots().iter().filter(|slot| slot.owner == id).count();
        for round in 0..200 {
            // One or two members are slow in three rounds of four.
            let slow =
                [0, 8].map(|shift| (mix(round) >> shift) as u32 % 12 + 1).map(|id| id * u32::from(round % 4 != 3));
            let weight = |id: u32| if slow.contains(&id) { 1 + round as u32 % 8 } else { 32 };
            let wanted: Vec<Member> = (1..=6).map(|id| Member { id, weight: weight(id) }).collect();
            let step = next_weighted(1, Some(&ring), &wanted, &[]);
            for (old, new) in ring.slots().iter().zip(step.ring.slots()) {
                let is_kept = |id: &u32| [0, new.owner].contains(id) || new.previous.contains(id);
                assert!(old.previous.iter().chain([&old.owner]).all(is_kept), "{old:?} {new:?}");
            }
            ring = step.ring;
            let total: u32 = (1..=6).map(weight).sum();
            for id in 1..=6 {
                let share = (4093 * weight(id) / total) as usize;
                assert!(owned(&ring, id).abs_diff(share) <= 20, "round {round}: {} of {share}", owned(&ring, id));
            }
        }
        let grown = next_weighted(1, Some(&ring), &members(1..=7), &[7]);
        assert_eq!((grown.forgotten, owned(&grown.ring, 7)), (0, 4093 / 7));
    }

    #[test]
    fn who_drains_does_not_make_a_ring_larger() {
        let draining = members(1..=60).into_iter().map(|member| Member { weight: u32::from(member.id < 4), ..member });
        assert_eq!(next(1, None, &draining.collect::<Vec<_>>()).ring.slots().len(), 4093);
    }
}
