//! What upstreams said, for as long as they allow it, and a while longer for the hour in which they are silent.
//!
//! Names of the fleet are never in here: those are answered from the view, which is always newer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quick_cache::Weighter;

use crate::answer::why;
use crate::wire::heard::Heard;
use crate::wire::options::Told;
use crate::wire::question::Query;

pub(crate) struct Cache {
    answers: quick_cache::sync::Cache<Key, Arc<Kept>, InBytes>,
}

/// All answers together. Usual ones take 300 to 500 bytes with everything around them, so these are the some 20,000
/// names that a busy host asks for; more would only hold what nobody asks for again.
const BYTES_MAX: u64 = 8 << 20;
/// What the store derives its number of locks from: 4, each over a quarter of the bytes, so that the largest answer
/// there can be (64 KiB) still fits behind any of them.
const ANSWERS_PER_LOCKS: usize = 128;
/// How long after its end an answer is still better than none (RFC 8767, 5: one to three days).
const STALE_MAX: Duration = Duration::from_secs(86_400);
/// TTL of such an answer, in seconds (RFC 8767, 4).
const STALE_TTL_SECONDS: u32 = 30;
/// While upstreams are silent they are not waited for each time a name is asked for (RFC 8767, 5: 30 s).
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// An answer that was asked for so often is asked for again before it ends, so that nobody waits for it.
const POPULAR_COUNT: u32 = 3;
/// The last part of its time, in which that happens: one in …
const LAST_PART: u32 = 10;

impl Cache {
    pub(crate) fn new() -> Cache {
        Cache::with_size(BYTES_MAX)
    }

    pub(crate) fn with_size(bytes: u64) -> Cache {
        Cache { answers: quick_cache::sync::Cache::with_weighter(ANSWERS_PER_LOCKS, bytes, InBytes) }
    }

    /// The answer to `query`, if it still holds at `now`; else the one that held until not too long before.
    pub(crate) fn fresh(&self, query: &Query, now: Instant) -> Result<Fresh, Option<Stale>> {
        let (kept, age) = self.find(query, now).ok_or(None)?;
        if age < kept.heard.lifetime {
            return Ok(Fresh { is_due: kept.is_due(age), kept, age });
        }
        Err((age < kept.heard.lifetime + STALE_MAX).then_some(Stale { kept, age }))
    }

    /// Is there an answer to `query` that still holds? Looking makes it no more popular.
    pub(crate) fn holds(&self, query: &Query, now: Instant) -> bool {
        self.find(query, now).is_some_and(|(kept, age)| age < kept.heard.lifetime)
    }

    fn find(&self, query: &Query, now: Instant) -> Option<(Arc<Kept>, Duration)> {
        let kept = self.answers.get(&key(query))?;
        let age = now.saturating_duration_since(kept.since);
        Some((kept, age))
    }

    /// Keeps what was `heard` at `now`, unless it says that it must not be kept: what was heard before is untrue all the same.
    pub(crate) fn keep(&self, query: &Query, heard: Heard, now: Instant) {
        if heard.lifetime > Duration::ZERO {
            let (asked_count, was_due, spared_until) = Default::default();
            self.answers.insert(key(query), Arc::new(Kept { heard, since: now, asked_count, was_due, spared_until }));
        } else if !heard.is_failure() {
            self.answers.remove(&key(query));
        }
    }
}

struct Kept {
    heard: Heard,
    since: Instant,
    asked_count: AtomicU32,
    was_due: AtomicBool,
    /// Age in seconds before which upstreams are not asked again: they failed to say anything newer.
    spared_until: AtomicU64,
}

impl Kept {
    /// Said once for each answer.
    fn is_due(&self, age: Duration) -> bool {
        let is_popular = self.asked_count.fetch_add(1, Ordering::Relaxed) >= POPULAR_COUNT;
        let is_ending = age >= self.heard.lifetime - self.heard.lifetime / LAST_PART;
        is_popular && is_ending && !self.was_due.swap(true, Ordering::Relaxed)
    }
}

/// An answer that holds.
pub(crate) struct Fresh {
    kept: Arc<Kept>,
    age: Duration,
    /// It is popular and about to end: time to ask again. Said once for each answer.
    pub(crate) is_due: bool,
}

impl Fresh {
    /// For the client of `query`, its TTLs counted down.
    pub(crate) fn write(&self, query: &Query) -> Told {
        let age_seconds = u32::try_from(self.age.as_secs()).unwrap_or(u32::MAX);
        self.kept.heard.write(query, |ttl| ttl.saturating_sub(age_seconds))
    }
}

/// An answer whose time is over: for when nobody says anything newer.
#[derive(Clone)]
pub(crate) struct Stale {
    kept: Arc<Kept>,
    age: Duration,
}

impl Stale {
    pub(crate) fn write(&self, query: &Query) -> Told {
        let why = if self.kept.heard.is_missing() { why::STALE_NXDOMAIN } else { why::STALE };
        Told { why: why.into(), ..self.kept.heard.write(query, |_| STALE_TTL_SECONDS) }
    }

    /// Upstreams have just been silent about it.
    pub(crate) fn is_spared(&self) -> bool {
        self.age.as_secs() < self.kept.spared_until.load(Ordering::Relaxed)
    }

    /// They had nothing newer to say. While they are spared for that, it changes nothing: the next try comes in time,
    /// however often the name is asked for.
    pub(crate) fn spare(&self) {
        if !self.is_spared() {
            self.kept.spared_until.store((self.age + RETRY_PAUSE).as_secs(), Ordering::Relaxed);
        }
    }
}

/// The question in lower case, and the two bits that change its answer: DNSSEC records wanted, checking disabled.
type Key = Box<[u8]>;

fn key(query: &Query) -> Key {
    let mut key = query.question.to_vec();
    let name_len_bytes = key.len() - 4; // type and class are numbers
    key[..name_len_bytes].make_ascii_lowercase();
    let dnssec_ok = query.edns.is_some_and(|edns| edns.dnssec_ok);
    key.push(u8::from(dnssec_ok) << 1 | u8::from(query.checking_disabled));
    key.into()
}

#[derive(Clone)]
struct InBytes;

/// What an entry takes beside them: its place in the store, the parts of fixed size, the heads of five allocations.
const ENTRY_BYTES: usize = 240;

impl Weighter<Key, Arc<Kept>> for InBytes {
    fn weight(&self, key: &Key, kept: &Arc<Kept>) -> u64 {
        (key.len() + kept.heard.len_bytes() + ENTRY_BYTES) as u64
    }
}

#[cfg(test)]
mod tests;
