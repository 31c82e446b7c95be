//! One step from ring and members to the next ring: only what must move does.

use crate::{
    Ids, Member, REMEMBERED, Ring, Slot,
    member::{known, quotas},
    walk::Walker,
};
use alloc::{vec, vec::Vec};

/// Each pass of `even_out` can move a surplus one member further.
const EVENING_PASSES: usize = 4;

/// What a step made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub ring: Ring,
    /// Slots with another owner than before.
    pub moved: u32,
    /// Owners still alive that a slot had to forget, because its memory was full and its owner went.
    pub forgotten: u32,
}

impl Ring {
    /// The ring for these members, from this one.
    ///
    /// Slots of owners that are gone or of weight 0 move, those with a full memory to somebody in it; then as many of the overloaded as balance needs: first back
    /// to who is remembered there, then where most can still be remembered, never where memory is full. Only for a
    /// member that would own less than half its share even those move, unless all they remember drain: without that, a
    /// service that grew by one at a time would leave its newest members idle. Who is no member any more is forgotten;
    /// who has weight 0 (draining) is remembered. With nobody of weight, every slot is nobody's and remembers its last
    /// owner. `seed` is the frontend's, as for [`crate::fresh()`].
    pub fn step(&self, seed: u64, members: &[Member]) -> Step {
        self.step_with(seed, members, None)
    }

    /// With `newcomers`, this is the step of [`crate::next_weighted`].
    pub(crate) fn step_with(&self, seed: u64, members: &[Member], newcomers: Option<&[u32]>) -> Step {
        let members = known(members);
        let mut next = Next::new(self, &members);
        next.newcomers = newcomers;
        let slots = self.slots().len() as u32;
        let mut walkers: Vec<Walker> = members.iter().map(|m| Walker::of(*m, seed, slots.max(1))).collect();
        if next.available(Fit::Free) > 0 {
            next.give_back(Fit::Free);
            next.spare_the_living();
            next.hand_out(&mut walkers, Fit::Free);
        }
        next.give_back(Fit::Room(0));
        for room in (1..=REMEMBERED).rev() {
            next.hand_out(&mut walkers, Fit::Room(room));
        }
        next.hand_out(&mut walkers, Fit::Forgetful);
        if newcomers.is_some() {
            (0..EVENING_PASSES).for_each(|_| next.even_out());
        }
        next.leave_to_nobody();
        let moved = self.slots().iter().zip(&next.slots).filter(|(old, new)| old.owner != new.owner).count() as u32;
        Step { ring: Ring::from_slots(next.slots), moved, forgotten: next.forgotten }
    }
}

/// Which slots may be taken.
#[derive(Clone, Copy)]
enum Fit {
    /// The owner is gone, or owns nothing any more.
    Free,
    /// The owner has too many, and the slot can remember at least so many more.
    Room(usize),
    /// The owner has too many, and the slot can forget somebody who does not drain.
    Forgetful,
}

/// The ring in the making.
struct Next<'a> {
    members: &'a [Member],
    /// Theirs, in the same order.
    ids: Ids,
    quotas: Vec<u32>,
    counts: Vec<u32>,
    slots: Vec<Slot>,
    /// Position in `members` of each slot's owner; None = nobody, or gone.
    owners: Vec<Option<u32>>,
    forgotten: u32,
    /// If set, only these members may drop an owner from a slot's history. Others fill one only for half of their share.
    newcomers: Option<&'a [u32]>,
}

impl<'a> Next<'a> {
    fn new(ring: &Ring, members: &'a [Member]) -> Self {
        let ids = Ids::of(members.iter().map(|member| member.id));
        let owners = ring.slots().iter().map(|slot| ids.position(slot.owner).map(|at| at as u32)).collect();
        let mut next = Next {
            members,
            quotas: quotas(members, ring.slots().len() as u32),
            counts: vec![0; members.len()],
            slots: ring.slots().iter().map(|slot| without_the_gone(slot, &ids)).collect(),
            ids,
            owners,
            forgotten: 0,
            newcomers: None,
        };
        for owner in next.owners.iter().flatten() {
            if let Some(count) = next.counts.get_mut(*owner as usize) {
                *count += 1;
            }
        }
        next
    }

    /// Slots that fit and remember a member which lacks some go to the newest such: its flows are there already, and
    /// nobody is remembered in vain.
    fn give_back(&mut self, fit: Fit) {
        if self.have_enough(fit) {
            return;
        }
        for at in 0..self.slots.len() {
            let Some(slot) = self.slots.get(at).copied().filter(|slot| slot.previous != [0; REMEMBERED]) else {
                continue;
            };
            let lacking = |id: &u32| self.ids.position(*id).filter(|i| self.lacks(*i, fit));
            if self.fits(at as u32, fit)
                && let Some(to) = slot.previous.iter().filter(|id| **id != 0).find_map(lacking)
            {
                self.give(at as u32, to);
            }
        }
    }

    /// Free slots whose memory is full, of those who drain and at least one who does not, go to the latter, however many it
    /// has: it would be forgotten, and with it the flows it has there. Later steps even that out, when those who drain are
    /// gone.
    fn spare_the_living(&mut self) {
        for at in 0..self.slots.len() as u32 {
            let Some(slot) = self.slots.get(at as usize).copied() else { continue };
            if self.owner(at).is_none() || slot.previous.contains(&0) || !self.fits(at, Fit::Free) {
                continue;
            }
            let living = slot.previous.iter().filter(|id| self.weight(**id) != 0);
            let load = |i: &usize| {
                let (count, quota) = (self.counts.get(*i).copied(), self.quotas.get(*i).copied());
                i64::from(count.unwrap_or(0)) - i64::from(quota.unwrap_or(0))
            };
            if let Some(to) = living.filter_map(|id| self.ids.position(*id)).min_by_key(load) {
                self.give(at, to);
            }
        }
    }

    /// Gives each surplus slot to a previous owner that has less for its weight, even if that one has its share.
    fn even_out(&mut self) {
        for at in 0..self.slots.len() as u32 {
            let Some((slot, owner)) = self.slots.get(at as usize).copied().zip(self.owner(at)) else { continue };
            let share = |i: usize| [&self.counts, &self.quotas].map(|all| u64::from(all.get(i).copied().unwrap_or(0)));
            let [count, quota] = share(owner);
            let has_less = |i: &usize| matches!(share(*i), [own, own_quota] if (own + 1) * quota < count * own_quota);
            if count > quota
                && let Some(to) = slot.previous.iter().filter_map(|id| self.ids.position(*id)).find(has_less)
            {
                self.give(at, to);
            }
        }
    }

    /// Members that lack slots take, in turn, the next one on their way that fits, while there are any.
    fn hand_out(&mut self, walkers: &mut [Walker], fit: Fit) {
        if self.have_enough(fit) {
            return;
        }
        let slots = self.slots.len() as u32;
        let mut left = self.available(fit);
        loop {
            let before = left;
            for (i, walker) in walkers.iter_mut().enumerate() {
                if left > 0
                    && self.lacks(i, fit)
                    && let Some(at) = walker.find(slots, |at| self.fits(at, fit))
                {
                    self.give(at, i);
                    left -= 1;
                }
            }
            if left == 0 || left == before {
                return;
            }
        }
    }

    /// How many slots can be taken before none fits: an owner gives no more than it has too many. Knowing it spares
    /// the walks that would find nothing.
    fn available(&self, fit: Fit) -> u32 {
        let fitting = (0..self.slots.len() as u32).filter(|at| self.fits(*at, fit));
        if matches!(fit, Fit::Free) {
            return fitting.count() as u32;
        }
        let mut of_owner = vec![0; self.members.len()];
        for at in fitting {
            if let Some(count) = self.owner(at).and_then(|owner| of_owner.get_mut(owner)) {
                *count += 1;
            }
        }
        let excess = self.counts.iter().zip(&self.quotas).map(|(count, quota)| count.saturating_sub(*quota));
        excess.zip(of_owner).map(|(excess, fitting): (u32, u32)| excess.min(fitting)).sum()
    }

    fn have_enough(&self, fit: Fit) -> bool {
        !(0..self.members.len()).any(|member| self.lacks(member, fit))
    }

    fn lacks(&self, member: usize, fit: Fit) -> bool {
        let is_new = |ids: &[u32]| self.members.get(member).is_some_and(|member| ids.contains(&member.id));
        let is_limited = !self.newcomers.is_none_or(is_new);
        let enough = |quota: &u32| match fit {
            Fit::Forgetful if is_limited => 0,
            Fit::Room(1) if is_limited => *quota / 2,
            Fit::Forgetful => *quota / 2,
            _ => *quota,
        };
        self.counts.get(member).copied() < self.quotas.get(member).map(enough)
    }

    #[inline(always)]
    fn fits(&self, at: u32, fit: Fit) -> bool {
        let owner = self.owner(at);
        let is_overloaded = || owner.is_some_and(|i| self.counts.get(i) > self.quotas.get(i));
        let memory = || self.slots.get(at as usize).map_or([0; REMEMBERED], |slot| slot.previous);
        match fit {
            Fit::Free => owner.and_then(|i| self.members.get(i)).is_none_or(|member| member.weight == 0),
            Fit::Room(room) => is_overloaded() && memory().iter().filter(|id| **id == 0).count() >= room,
            Fit::Forgetful => is_overloaded() && memory().iter().any(|id| self.weight(*id) != 0),
        }
    }

    fn owner(&self, at: u32) -> Option<usize> {
        self.owners.get(at as usize).copied().flatten().map(|owner| owner as usize)
    }

    fn give(&mut self, at: u32, to: usize) {
        let old = self.owner(at);
        self.write(at, self.members.get(to).map_or(0, |member| member.id));
        if let Some(count) = old.and_then(|i| self.counts.get_mut(i)) {
            *count -= 1;
        }
        if let Some(count) = self.counts.get_mut(to) {
            *count += 1;
        }
        if let Some(owner) = self.owners.get_mut(at as usize) {
            *owner = Some(to as u32);
        }
    }

    /// The new owner, and the old one first in memory if it still exists. Who drains is forgotten last: its flows
    /// are why it drains.
    fn write(&mut self, at: u32, owner: u32) {
        let Some(slot) = self.slots.get(at as usize).copied() else { return };
        let old = if self.owner(at).is_some() { slot.owner } else { 0 };
        let mut all = [0; REMEMBERED + 1];
        let mut places = all.iter_mut();
        for id in core::iter::once(old).chain(slot.previous).filter(|id| *id != 0 && *id != owner) {
            if let Some(place) = places.next() {
                *place = id;
            }
        }
        if all[REMEMBERED] != 0 {
            let oldest = all.iter().rposition(|id| self.weight(*id) != 0).unwrap_or(REMEMBERED);
            all.copy_within(oldest + 1.., oldest);
            self.forgotten += 1;
        }
        if let Some(place) = self.slots.get_mut(at as usize) {
            let [a, b, c, _] = all;
            *place = Slot { owner, previous: [a, b, c] };
        }
    }

    /// What could not be handed out, because nobody has weight.
    fn leave_to_nobody(&mut self) {
        for at in 0..self.slots.len() as u32 {
            if self.fits(at, Fit::Free) && self.slots.get(at as usize).is_some_and(|slot| slot.owner != 0) {
                self.write(at, 0);
            }
        }
    }

    fn weight(&self, id: u32) -> u32 {
        self.ids.position(id).and_then(|i| self.members.get(i)).map_or(0, |m| m.weight)
    }
}

/// An owner that is gone stays, as a mark that the slot must move, until it is handed out.
fn without_the_gone(slot: &Slot, ids: &Ids) -> Slot {
    let mut previous = [0; REMEMBERED];
    let living = slot.previous.into_iter().filter(|id| ids.position(*id).is_some());
    previous.iter_mut().zip(living).for_each(|(place, id)| *place = id);
    Slot { owner: slot.owner, previous }
}
