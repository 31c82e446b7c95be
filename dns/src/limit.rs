//! How much of something may be going on at once: in all, and for one asker. Who is new takes the place of who has had
//! one for long, so that whatever takes all places shuts nobody out.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{Notify, Semaphore};
use tokio::time::timeout;

/// A client with less than this fraction of the busiest one's places displaces it without delay.
const MODEST_FRACTION: usize = 16;
/// The size of one client's window in [`Place::paced`]. A resolver's default socket buffer holds about twice as many queries.
const WINDOW: usize = 128;
/// Slow work leaves the window after this time, so that it cannot hold up the client's queue.
const WINDOW_TIME: Duration = Duration::from_millis(100);

/// Admits up to `total_max` at once, and of these up to `per_asker_max` for each asker.
#[derive(Debug)]
pub(crate) struct Limit {
    total_max: usize,
    per_asker_max: usize,
    /// A place that was not used for so long may be another one's.
    kept_for: Duration,
    taken: Arc<Mutex<Taken>>,
}

#[derive(Debug, Default)]
struct Taken {
    /// Only clients that have a place.
    clients: HashMap<IpAddr, Client>,
    last_id: u64,
}

#[derive(Debug)]
struct Client {
    /// By time of last use and ID. The value is notified when the place is taken away.
    places: BTreeMap<(Instant, u64), Arc<Notify>>,
    window: Arc<Semaphore>,
}

impl Limit {
    pub(crate) fn new(total_max: usize, per_asker_max: usize, kept_for: Duration) -> Limit {
        Limit { total_max, per_asker_max, kept_for, taken: Arc::default() }
    }

    /// A place for `asker`; `None` when there is none left. An asker that has all it may have gets the one it has not used
    /// for longest; else, when all are taken, it gets that one of whoever has most.
    pub(crate) fn admit(&self, asker: IpAddr, now: Instant) -> Option<Place> {
        let mut taken = lock(&self.taken);
        let counts = || taken.clients.values().map(|client| client.places.len());
        let own = taken.clients.get(&asker).map_or(0, |client| client.places.len());
        if own >= self.per_asker_max || counts().sum::<usize>() >= self.total_max {
            let is_candidate = |ip: &IpAddr| own < self.per_asker_max || *ip == asker;
            let candidates = taken.clients.iter().filter(|(ip, _)| is_candidate(ip));
            let oldest = candidates.filter_map(|(ip, one)| Some((one.places.len(), *one.places.keys().next()?, *ip)));
            let (count, key, ip) = oldest.max_by_key(|(count, key, _)| (*count, std::cmp::Reverse(*key)))?;
            if now.saturating_duration_since(key.0) < self.kept_for && own >= count / MODEST_FRACTION {
                return None;
            }
            taken.release(ip, key)?.notify_one();
        }
        taken.last_id += 1;
        let (key, lost) = ((now, taken.last_id), Arc::new(Notify::new()));
        let new = || Client { places: BTreeMap::new(), window: Arc::new(Semaphore::new(WINDOW)) };
        let client = taken.clients.entry(asker).or_insert_with(new);
        client.places.insert(key, lost.clone());
        Some(Place { taken: self.taken.clone(), asker, key: Mutex::new(key), lost, window: client.window.clone() })
    }
}

impl Taken {
    /// `None` if the place was already taken away.
    fn release(&mut self, asker: IpAddr, key: (Instant, u64)) -> Option<Arc<Notify>> {
        let client = self.clients.get_mut(&asker)?;
        let lost = client.places.remove(&key);
        if client.places.is_empty() {
            self.clients.remove(&asker);
        }
        lost
    }
}

/// One place, given back when dropped.
#[derive(Debug)]
pub(crate) struct Place {
    taken: Arc<Mutex<Taken>>,
    asker: IpAddr,
    key: Mutex<(Instant, u64)>,
    lost: Arc<Notify>,
    window: Arc<Semaphore>,
}

impl Place {
    /// It is in use: others give way first.
    pub(crate) fn renew(&self, now: Instant) {
        let (mut taken, mut key) = (lock(&self.taken), lock(&self.key));
        if let Some(client) = taken.clients.get_mut(&self.asker)
            && let Some(lost) = client.places.remove(&key)
        {
            key.0 = now;
            client.places.insert(*key, lost);
        }
    }

    /// Runs `work` when the client's window has room, so that a burst does not overflow the upstream's socket.
    pub(crate) async fn paced<T>(&self, work: impl Future<Output = T>) -> T {
        let (permit, mut work) = (self.window.acquire().await, pin!(work));
        if let Ok(done) = timeout(WINDOW_TIME, &mut work).await {
            return done;
        }
        drop(permit);
        work.await
    }

    /// Waits until it is another one's.
    pub(crate) async fn lost(&self) {
        self.lost.notified().await;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        lock(&self.taken).release(self.asker, *lock(&self.key));
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const GREEDY: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 42, 0, 5));
    const MODEST: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 42, 0, 6));
    const KEPT_FOR: Duration = Duration::from_secs(1);

    #[test]
    fn one_asker_cannot_take_the_places_of_others_and_places_come_back() {
        let (limit, now) = (Limit::new(3, 2, KEPT_FOR), Instant::now());
        let held: Vec<_> = (0..5).filter_map(|_| limit.admit(GREEDY, now)).collect();
        assert_eq!(held.len(), 2, "no more than its share");
        let other = limit.admit(MODEST, now).expect("room for others");
        assert!(limit.admit(MODEST, now).is_none(), "three in all");
        drop((held, other));
        assert!(limit.admit(GREEDY, now).is_some());
        assert!(lock(&limit.taken).clients.is_empty(), "nothing is remembered about askers that wait for nothing");
    }

    #[test]
    fn who_is_new_gets_the_place_that_was_not_used_for_longest_of_whoever_has_most() {
        let (limit, begin) = (Limit::new(4, 3, KEPT_FOR), Instant::now());
        let after = |milliseconds| begin + Duration::from_millis(milliseconds);
        let modest = limit.admit(MODEST, begin).expect("room");
        let greedy = [10, 20, 30].map(|at| limit.admit(GREEDY, after(at)).expect("room"));
        greedy[0].renew(after(40));
        assert!(limit.admit(MODEST, after(1_019)).is_none(), "everybody keeps a place for a while");
        let _new = limit.admit(MODEST, after(1_020)).expect("the greedy one's second");
        let lost = || greedy.each_ref().map(|place| place.lost().now_or_never().is_some());
        assert_eq!(lost(), [false, true, false]);
        let _own = limit.admit(GREEDY, after(1_030)).expect("both have two, and one of them has slept since the begin");
        assert!(modest.lost().now_or_never().is_some());
        assert!(limit.admit(GREEDY, after(1_035)).is_some(), "its own third");
        assert_eq!(lost(), [false, false, true]);
        drop(greedy);
        let count: usize = lock(&limit.taken).clients.values().map(|client| client.places.len()).sum();
        assert_eq!(count, 2, "what was lost is not given back twice");
    }

    #[test]
    fn a_client_with_few_places_does_not_wait_for_a_flood_to_age() {
        let (limit, now) = (Limit::new(64, 64, KEPT_FOR), Instant::now());
        let flood: Vec<_> = (0..99).filter_map(|_| limit.admit(GREEDY, now)).collect();
        let modest: Vec<_> = (0..99).filter_map(|_| limit.admit(MODEST, now)).collect();
        assert_eq!((flood.len(), modest.len()), (64, 3));
    }
}
