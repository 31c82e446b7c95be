//! How old names are: the time from when this agent learns something until names say so, and how long ago it last could
//! learn anything of other hosts.
//!
//! What is told counts from the moment its message was read; what happens on this host (a unit ends, a health command
//! fails), from the moment its watcher says so, whatever the loop is doing then. Names are switched last of all that
//! grows, the kernel's with them.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use remuda_dns::histogram::{Histogram, Times};
use tokio::sync::Notify;

/// Shared by who hears, who looks and who publishes; clones are the same.
#[derive(Clone)]
pub struct Freshness(Arc<Shared>);

struct Shared {
    awaited: Mutex<Awaited>,
    /// After each [`Awaited::sign`].
    signs: Notify,
    took: Histogram,
}

/// Upper ends in microseconds: what is promised on a host is 10 ms.
const TIMES_US: &[u64] = &[
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    5_000_000, 10_000_000,
];

/// Generations that wait to be published; while more come the oldest are forgotten, and so not counted.
const AWAITED_MAX: usize = 1024;

/// What names do not say yet.
#[derive(Default)]
struct Awaited {
    /// Generations with when they came, oldest first.
    told: VecDeque<(u64, Instant)>,
    /// The newest one that was ever told or published: the whole may be told again.
    newest: u64,
    /// When something first happened on this host that nobody has looked at.
    sign: Option<Instant>,
    /// Since when this host knows something of its own containers that names do not say.
    seen: Option<Instant>,
    /// Endpoints that names leave out for it; None before the first names.
    unlisted: Option<BTreeSet<u32>>,
    /// Since when there is no orchestrator to hear from.
    away: Option<Instant>,
}

impl Default for Freshness {
    fn default() -> Freshness {
        let (awaited, signs) = Default::default();
        Freshness(Arc::new(Shared { awaited, signs, took: Histogram::new(TIMES_US) }))
    }
}

impl Freshness {
    /// This generation was read `at` this time. To be said before anybody else hears of it.
    pub fn told(&self, generation: u64, at: Instant) {
        self.awaited().told(generation, at);
    }

    /// Something happened on this host `at` this time.
    pub fn signal(&self, at: Instant) {
        self.awaited().sign.get_or_insert(at);
        self.0.signs.notify_one();
    }

    /// Something has happened on this host. Whoever waits looks then, so no sign outlives what it was of.
    pub async fn sign(&self) {
        self.0.signs.notified().await;
    }

    /// A look at this host begins. What it finds has been so since the time this returns.
    pub fn look(&self) -> Instant {
        self.awaited().sign.take().unwrap_or_else(Instant::now)
    }

    /// The look that goes back to `since` found that names are to leave out these endpoints.
    pub fn looked(&self, unlisted: &BTreeSet<u32>, since: Instant) {
        self.awaited().looked(unlisted, since);
    }

    /// From now on names say all of `generation`, and leave out `unlisted`.
    pub fn published(&self, generation: u64, unlisted: &BTreeSet<u32>) {
        let begun = self.awaited().published(generation, unlisted);
        self.count(begun);
    }

    /// Ahead of the loop, names leave out these endpoints of this host, as is known `since` then; and say all of `generation`, if any.
    pub fn withdrew(&self, generation: Option<u64>, here: &BTreeSet<u32>, since: Instant) {
        let begun = self.awaited().withdrew(generation.unwrap_or(0), here, since);
        self.count(begun);
    }

    fn count(&self, begun: Vec<Instant>) {
        let now = Instant::now();
        begun.into_iter().for_each(|since| self.0.took.add(now.saturating_duration_since(since), 1));
    }

    /// From learning to names that say so.
    pub fn times(&self) -> Times {
        self.0.took.times()
    }

    /// The orchestrator is heard, or it is not.
    pub fn heard(&self, is_heard: bool) {
        let mut awaited = self.awaited();
        awaited.away = if is_heard { None } else { awaited.away.or_else(|| Some(Instant::now())) };
    }

    /// How old what is known of other hosts may be; zero while the orchestrator would tell what is new.
    pub fn age(&self) -> Duration {
        self.awaited().away.map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn awaited(&self) -> MutexGuard<'_, Awaited> {
        self.0.awaited.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Awaited {
    fn told(&mut self, generation: u64, at: Instant) {
        if generation <= self.newest {
            return;
        }
        self.newest = generation;
        if self.told.len() == AWAITED_MAX {
            self.told.pop_front();
        }
        self.told.push_back((generation, at));
    }

    fn looked(&mut self, unlisted: &BTreeSet<u32>, since: Instant) {
        let is_news = self.unlisted.as_ref().is_some_and(|published| published != unlisted);
        self.seen = if is_news { self.seen.or(Some(since)) } else { None };
    }

    /// When each thing was learned that is said now.
    fn published(&mut self, generation: u64, unlisted: &BTreeSet<u32>) -> Vec<Instant> {
        self.unlisted = Some(unlisted.clone());
        self.seen.take().into_iter().chain(self.said(generation)).collect()
    }

    fn withdrew(&mut self, generation: u64, here: &BTreeSet<u32>, since: Instant) -> Vec<Instant> {
        let unlisted = self.unlisted.get_or_insert_default();
        let news = (!here.is_subset(unlisted)).then_some(since);
        unlisted.extend(here);
        self.said(generation).chain(news).collect()
    }

    fn said(&mut self, generation: u64) -> impl Iterator<Item = Instant> {
        let count = self.told.iter().take_while(|(told, _)| *told <= generation).count();
        self.newest = self.newest.max(generation);
        self.told.drain(..count).map(|(_, at)| at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_that_was_learned_counts_once_from_its_own_moment_until_names_say_it() {
        let begin = Instant::now();
        let at = |ms| begin + Duration::from_millis(ms);
        let mut awaited = Awaited::default();
        (5..=7).for_each(|generation| awaited.told(generation, at(generation)));
        assert_eq!(
            awaited.published(6, &BTreeSet::new()),
            [at(5), at(6)],
            "two came while the loop did something else"
        );
        assert!(awaited.published(6, &BTreeSet::new()).is_empty());
        assert_eq!(awaited.published(7, &BTreeSet::new()), [at(7)]);
        awaited.told(7, at(8));
        assert!(awaited.published(9, &BTreeSet::new()).is_empty(), "a new connection began with the whole");
    }

    #[test]
    fn a_container_that_dies_here_counts_from_the_first_sign_of_it_and_what_changes_no_name_does_not() {
        let begin = Instant::now();
        let at = |ms| begin + Duration::from_millis(ms);
        let (none, dead) = (BTreeSet::new(), BTreeSet::from([11]));
        let mut awaited = Awaited::default();
        awaited.looked(&dead, at(0));
        assert!(awaited.published(1, &none).is_empty(), "there were no names before");
        awaited.looked(&none, at(1));
        awaited.looked(&dead, at(2));
        awaited.looked(&dead, at(3));
        assert_eq!(awaited.published(1, &dead), [at(2)], "publishing failed once");
        awaited.looked(&none, at(4));
        awaited.looked(&dead, at(5));
        assert!(awaited.published(2, &dead).is_empty(), "it was back before anybody was told");
    }

    #[test]
    fn what_is_known_of_others_ages_only_while_the_orchestrator_is_away() {
        let freshness = Freshness::default();
        assert_eq!(freshness.age(), Duration::ZERO);
        freshness.heard(false);
        while freshness.age() == Duration::ZERO {}
        freshness.heard(false);
        assert_ne!(freshness.age(), Duration::ZERO, "still the same absence");
        freshness.heard(true);
        assert_eq!(freshness.age(), Duration::ZERO);
    }
}
