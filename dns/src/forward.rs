//! Names that are not the fleet's: from what upstreams said before, or from one of them now.
//!
//! No resolver: code, sections, and record types we never heard of arrive as the upstream sent them. What changes is
//! the id and the spelling (the client's), TTLs of what was kept ([`crate::forward::cache`]), and the OPT, which is ours.

pub(crate) mod cache;
pub(crate) mod exchange;
pub(crate) mod health;
pub(crate) mod origin;
pub(crate) mod search;
pub(crate) mod special;
pub mod upstreams;

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::pin;
use std::time::{Duration, Instant};

use futures::future::FusedFuture;
use futures::{FutureExt, StreamExt, stream};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use remuda_api::dns::DnsWay;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::answer::reply::{Transport, limit_bytes};
use crate::answer::why;
use crate::forward::cache::{Cache, Stale};
use crate::forward::exchange::exchange;
use crate::forward::health::Health;
use crate::forward::origin::Origin;
use crate::forward::search::candidates;
use crate::forward::upstreams::Upstreams;
use crate::limit::Limit;
use crate::stats::{Counter, Counters};
use crate::wire::cut::cut;
use crate::wire::heard::Heard;
use crate::wire::message::{Rcode, write, write_empty};
use crate::wire::options::Told;
use crate::wire::question::{Query, read};

/// Asks upstreams on behalf of clients.
pub(crate) struct Forwarder {
    upstreams: Upstreams,
    origin: Origin,
    /// Our own listeners, which must never be asked.
    ours: Vec<SocketAddr>,
    health: Health,
    cache: Cache,
    /// Queries whose answers are to be fetched anew before they end.
    due: mpsc::Sender<Vec<u8>>,
}

/// Queries that are queued for upstreams or in flight. One client can have half of them: 1,000 names in both families.
const IN_FLIGHT_MAX: u64 = 4096;
/// A query holds up to two sockets, and the rest of the process needs as many descriptors again.
const DESCRIPTORS_PER_QUERY: u64 = 4;
/// For how long each is waited for, whoever else wants its place: resolvers that answer at all mostly do so within this, so
/// that it is names whose servers are silent that give way (Unbound's `jostle-timeout` is the same).
pub(crate) const PATIENCE_MIN: Duration = Duration::from_millis(200);
/// Answers fetched anew at once, beside the above.
const REFRESHES_MAX: usize = 8;
/// Those that wait for it; one more is not worth it, somebody will ask when it has ended.
const REFRESHES_WAITING_MAX: usize = 64;
/// How long one upstream may take before the next is tried; resolvers answer from cache in milliseconds, and cold
/// names mostly within half a second.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1_200);
/// All attempts together: below the 5 s after which glibc gives up on us.
pub(crate) const TOTAL_TIMEOUT: Duration = Duration::from_millis(4_500);
/// The same while there is an old answer to fall back on (RFC 8767, 5).
const STALE_TIMEOUT: Duration = Duration::from_millis(1_800);
/// The cache of a container with its own resolvers, which holds about 2,500 names.
const CONTAINER_CACHE_BYTES: u64 = 1 << 20;
/// The list is gone through this often while time remains.
const ROUNDS: usize = 2;

/// The limit on forwarded queries. Raises the process's descriptor limit to make room for them, as far as it may.
pub(crate) fn in_flight_limit() -> Limit {
    const DEFAULT_DESCRIPTORS: u64 = 1024;
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap_or((DEFAULT_DESCRIPTORS, DEFAULT_DESCRIPTORS));
    let wanted = hard.min(IN_FLIGHT_MAX * DESCRIPTORS_PER_QUERY);
    let is_raised = soft < wanted && setrlimit(Resource::RLIMIT_NOFILE, wanted, hard).is_ok();
    let total = (if is_raised { wanted } else { soft.min(wanted) } / DESCRIPTORS_PER_QUERY) as usize;
    Limit::new(total, total / 2, PATIENCE_MIN)
}

impl Forwarder {
    /// And the queries that [`refresh`] is to ask again.
    pub(crate) fn new(upstreams: Upstreams, ours: Vec<SocketAddr>) -> (Forwarder, mpsc::Receiver<Vec<u8>>) {
        let (due, waiting) = mpsc::channel(REFRESHES_WAITING_MAX);
        let (health, cache) = (Health::default(), Cache::new());
        (Forwarder { upstreams, origin: Origin::Host, ours, health, cache, due }, waiting)
    }

    /// For one container's own resolvers. It does not refresh its cache ahead of time.
    pub(crate) fn of_container(servers: Vec<SocketAddr>, origin: Origin) -> Forwarder {
        let (forwarder, _) = Forwarder::new(Upstreams::fixed(servers), Vec::new());
        Forwarder { origin, cache: Cache::with_size(CONTAINER_CACHE_BYTES), ..forwarder }
    }

    pub(crate) fn is_hosts(&self) -> bool {
        matches!(self.origin, Origin::Host)
    }

    /// Whether the upstreams are queried for a special-use zone. A container's own resolvers always are.
    fn serves(&self, zone: &str) -> bool {
        !self.is_hosts() || self.upstreams.serve(zone, &self.ours)
    }

    /// The resolvers in use, each with whether it answered when it was asked last.
    pub(crate) fn resolvers(&self) -> Vec<(SocketAddr, bool)> {
        let current = self.upstreams.current(&self.ours);
        current.iter().map(|upstream| (*upstream, !self.health.is_silent(*upstream))).collect()
    }

    /// The names that `query` may mean if it is a bare one, where this host searches ([`crate::forward::search`]).
    pub(crate) fn candidates(&self, query: &Query) -> Option<Vec<String>> {
        candidates(query, || self.upstreams.searched(&self.ours)).filter(|_| self.is_hosts())
    }

    /// Where the answer to `query` would come from now.
    pub(crate) fn way(&self, query: &Query) -> DnsWay {
        match special::answer(query, |zone| self.serves(zone)) {
            Some(_) => DnsWay::Full,
            None if self.candidates(query).is_some_and(|names| names.is_empty()) => DnsWay::Full,
            None if self.cache.holds(query, Instant::now()) => DnsWay::Remembered,
            None => DnsWay::Forwarded,
        }
    }

    /// The answer to `query` if nobody need be asked: it must not leave the host, or was heard and still holds, or held
    /// and nobody has just said anything newer. Else what was heard last, for when upstreams are silent.
    pub(crate) fn known(
        &self,
        query: &Query,
        transport: Transport,
        counters: &Counters,
    ) -> Result<Told, Option<Stale>> {
        if let Some(answer) = special::answer(query, |zone| self.serves(zone)) {
            counters.add(Counter::ForwardNever);
            return Ok(write(query, &answer, 0, limit_bytes(query, transport)).into());
        }
        let fresh = match self.cache.fresh(query, Instant::now()) {
            Ok(fresh) => fresh,
            Err(Some(stale)) if stale.is_spared() => return Ok(fit_stale(&stale, query, transport, counters)),
            Err(stale) => return Err(stale),
        };
        if fresh.is_due && self.due.try_send(query.packet.to_vec()).is_ok() {
            counters.add(Counter::UpstreamRefreshes);
        }
        Ok(fit(fresh.write(query), query, transport, Counter::ForwardKnown, counters))
    }

    /// The answer to `query`, always one: what is known, or the upstreams'.
    pub(crate) async fn ask(&self, query: &Query<'_>, transport: Transport, counters: &Counters) -> Told {
        match self.known(query, transport, counters) {
            Ok(told) => told,
            Err(stale) => self.ask_upstreams(query, stale, transport, counters).await,
        }
    }

    /// The upstreams' answer to `query`, of which nothing is known but what is `stale`; SERVFAIL where nobody gives a better
    /// one, now or before.
    pub(crate) async fn ask_upstreams(
        &self,
        query: &Query<'_>,
        stale: Option<Stale>,
        transport: Transport,
        counters: &Counters,
    ) -> Told {
        let began = Instant::now();
        let told = self.ask_anew(query, stale, transport, counters).await;
        counters.took(DnsWay::Forwarded, began.elapsed(), 1);
        told
    }

    async fn ask_anew(
        &self,
        query: &Query<'_>,
        stale: Option<Stale>,
        transport: Transport,
        counters: &Counters,
    ) -> Told {
        let patience = if stale.is_some() { STALE_TIMEOUT } else { TOTAL_TIMEOUT };
        match (self.fetch(query, patience, counters).await, stale) {
            (Some(heard), stale) if stale.is_none() || !heard.is_failure() => {
                let told = heard.write(query, |ttl| ttl);
                self.cache.keep(query, heard, Instant::now());
                fit(told, query, transport, Counter::Forwarded, counters)
            }
            (_, Some(stale)) => {
                stale.spare();
                fit_stale(&stale, query, transport, counters)
            }
            (_, None) => {
                let (result, why) = match *self.upstreams.current(&self.ours) {
                    [] => (Counter::ForwardWithoutUpstream, why::NO_RESOLVER),
                    [..] => (Counter::ForwardFailed, why::SILENT),
                };
                counters.add(result);
                Told { bytes: write_empty(query, Rcode::ServFail, false), why: why.into() }
            }
        }
    }

    /// What the first upstream says that can; an upstream's failure when nobody knows better; `None` = all are silent.
    async fn fetch(&self, query: &Query<'_>, patience: Duration, counters: &Counters) -> Option<Heard> {
        let upstreams = self.health.order(&self.upstreams.current(&self.ours), Instant::now());
        let mut last_resort = None;
        let asked = timeout(patience, self.ask_each(query, &upstreams, counters, &mut last_resort)).await;
        asked.ok().flatten().or(last_resort)
    }

    /// The first question stays open while others are asked, and after: a name whose servers are slow is slow at every resolver.
    async fn ask_each(
        &self,
        query: &Query<'_>,
        upstreams: &[SocketAddr],
        counters: &Counters,
        last_resort: &mut Option<Heard>,
    ) -> Option<Heard> {
        let best = *upstreams.first()?;
        let mut first = pin!(exchange(query, &self.origin, best, counters).fuse());
        for (turn, &upstream) in upstreams.iter().cycle().take(upstreams.len() * ROUNDS).enumerate() {
            let began = Instant::now();
            let attempt = async {
                tokio::select! {
                    said = &mut first => (best, said),
                    said = exchange(query, &self.origin, upstream, counters), if turn > 0 => (upstream, said),
                }
            };
            let (who, said) =
                timeout(ATTEMPT_TIMEOUT, attempt).await.unwrap_or_else(|late| (upstream, Err(late.into())));
            match self.note(who, said, began, counters) {
                Some(heard) if heard.is_failure() => _ = last_resort.get_or_insert(heard),
                Some(heard) => return Some(heard),
                None => continue,
            }
            if turn + 1 >= upstreams.len() {
                return None;
            }
        }
        if first.is_terminated() {
            return None;
        }
        self.note(best, first.await, Instant::now(), counters)
    }

    /// What an upstream that was asked at `began` said, if anything; its health follows.
    fn note(
        &self,
        upstream: SocketAddr,
        said: io::Result<Heard>,
        began: Instant,
        counters: &Counters,
    ) -> Option<Heard> {
        match &said {
            Ok(_) => self.health.answered(upstream, Instant::now()),
            Err(cause) => {
                counters.add(Counter::UpstreamErrors);
                // Who answers what cannot be read is there.
                if cause.kind() != ErrorKind::InvalidData {
                    self.health.failed(upstream, began, Instant::now());
                }
            }
        }
        said.ok()
    }
}

/// Fetches anew what is popular and about to end, until dropped.
pub(crate) async fn refresh(forwarder: &Forwarder, counters: &Counters, due: mpsc::Receiver<Vec<u8>>) {
    let due = stream::unfold(due, |mut due| async move { due.recv().await.map(|packet| (packet, due)) });
    let refresh = async |packet: Vec<u8>| {
        let Ok(query) = read(&packet) else { return };
        let said = forwarder.fetch(&query, TOTAL_TIMEOUT, counters).await;
        if let Some(heard) = said {
            forwarder.cache.keep(&query, heard, Instant::now());
        }
    };
    due.for_each_concurrent(REFRESHES_MAX, refresh).await;
}

/// What was heard once, as nobody says anything newer.
pub(crate) fn fit_stale(stale: &Stale, query: &Query, transport: Transport, counters: &Counters) -> Told {
    fit(stale.write(query), query, transport, Counter::ForwardStale, counters)
}

/// What was `told`, counted as `result`; or a part of it, where this client does not take so much.
fn fit(told: Told, query: &Query, transport: Transport, result: Counter, counters: &Counters) -> Told {
    if told.bytes.len() <= limit_bytes(query, transport) {
        counters.add(result);
        return told;
    }
    counters.add(Counter::ForwardTruncated);
    Told { bytes: cut(told.bytes, query, limit_bytes(query, transport)), ..told }
}
