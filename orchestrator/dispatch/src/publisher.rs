//! When hosts are told. Every generation is a message to each of them, so a large fleet that changes fast could be sent more
//! than server and links can carry; reports would wait behind it, hosts be suspected, and that be more to tell.

mod buckets;
pub mod copies;
mod packed;
mod transfers;
mod volume_tasks;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use remuda_api::assignment::Blob;
use remuda_api::assignment::buckets::Digests;
use remuda_api::blob::Content;
use remuda_decide::publish::{Encoded, Ledger};
use remuda_decide::state::State;
use remuda_decide::volumes::operations::tasks::{self, Task};
use remuda_ingress::delivery::{self, Bundle};
use tokio::sync::Mutex;
use tokio::task::JoinError;
use tokio::time::{Instant, sleep_until};

use buckets::Held;
use copies::{Copies, HostCopies};
use remuda_storage::vault::Vault;

/// Between two generations that are told, for each host there is. The first one after a while goes at once.
const PAUSE_PER_HOST: Duration = Duration::from_millis(1);
/// The same after a generation that changed several containers per host. Every host plans and reports once per
/// generation, so a large deployment finishes sooner in fewer of them.
const BULK_PAUSE_PER_HOST: Duration = Duration::from_micros(2_500);
/// The fewest changed containers that count as such a generation.
const BULK_MIN: usize = 500;
/// Longer messages take turns: after a restart all hosts come for megabytes at once.
const SHORT_MAX_BYTES: usize = 16 << 10;
/// A gigabit per second, for all of those together.
const NS_PER_BYTE: u64 = 8;
/// Timers wake this late; what could have been sent meanwhile still may.
const TIMER_SLACK: Duration = Duration::from_millis(5);

pub struct Publisher {
    published: Arc<Mutex<Published>>,
    /// When the next long message may go.
    turn: Mutex<Instant>,
    transfers: transfers::Transfers,
}

/// How far an assignment stream has come.
pub struct Position {
    sent: Option<Sent>,
    /// The digests of the assignment that the host had before this stream, until the first message.
    returned: Option<Digests>,
    /// None if the agent takes no digests.
    held: Option<Held>,
}

impl Position {
    /// The start of a stream, with the digests of its request.
    pub fn start(digests: Option<Digests>) -> Position {
        let held = digests.as_ref().map(|_| Held::default());
        Position { sent: None, returned: digests.filter(|digests| *digests != Digests::default()), held }
    }

    /// The generation of the last message.
    pub fn generation(&self) -> Option<u64> {
        self.sent.as_ref().map(|sent| sent.generation)
    }
}

/// A message without the proxy's configuration and without digests.
struct Draft {
    next: Sent,
    message: Encoded,
    digests: Digests,
    /// It is a full assignment without the shared records that the host has.
    is_partial: bool,
}

/// What an assignment stream has delivered so far.
pub struct Sent {
    pub generation: u64,
    copies: HostCopies,
    volume_tasks: Vec<Task>,
    /// Whether the last message was a full assignment.
    pub is_full: bool,
    /// The configuration of the host's ingress proxy.
    pub ingress: Option<Arc<Bundle>>,
}

struct Published {
    ledger: Ledger,
    copies: Copies,
    /// By node ID.
    volume_tasks: BTreeMap<u32, Vec<Task>>,
    packed: packed::Cache,
    /// What the ledger followed last.
    state: Arc<State>,
    /// It follows no other before then.
    until: Instant,
}

impl Default for Publisher {
    fn default() -> Publisher {
        Publisher::new()
    }
}

impl Publisher {
    pub fn new() -> Publisher {
        let published = Published {
            ledger: Ledger::default(),
            copies: Copies::default(),
            volume_tasks: BTreeMap::new(),
            packed: packed::Cache::default(),
            state: Arc::default(),
            until: Instant::now(),
        };
        Publisher {
            published: Arc::new(Mutex::new(published)),
            turn: Mutex::new(Instant::now()),
            transfers: Default::default(),
        }
    }

    /// Returns when `generation` or a later one is what hosts are told; `latest` must have reached it.
    pub async fn reach(
        &self,
        generation: u64,
        latest: impl Fn() -> Arc<State>,
        encrypt: impl Fn(&str, &[u8]) -> Content + Send + 'static,
    ) -> Result<(), JoinError> {
        loop {
            let mut published = self.published.clone().lock_owned().await;
            if published.state.revision >= generation {
                return Ok(());
            }
            let (now, until) = (Instant::now(), published.until);
            if now >= until {
                let state = latest();
                // It goes through the whole state, and connections are to be served meanwhile.
                let followed = tokio::task::spawn_blocking(move || {
                    published.ledger.follow(&state);
                    published.copies.follow(&state, &encrypt);
                    published.volume_tasks = tasks::by_host(&state);
                    published.packed = packed::Cache::default();
                    published.until = now + pause_per_host(&published.state, &state) * state.nodes.len() as u32;
                    published.state = state;
                });
                return followed.await;
            }
            drop(published);
            sleep_until(until).await;
        }
    }

    /// The generation reached and the message that leads there from `sent` (None: nothing), when it is that message's turn.
    /// None for a host that is not of the fleet.
    pub async fn tell(&self, node_id: u32, sent: Option<&Sent>, vault: &Vault) -> Option<(Sent, Encoded)> {
        let Draft { next, message, .. } = self.draft(node_id, sent, None, vault).await?;
        self.take_turn(message.own.len() + message.shared.len()).await;
        Some((next, message))
    }

    /// As [`Publisher::tell`], with the configuration of the host's proxy, and with digests if the host has asked for them.
    pub async fn next(
        &self,
        node_id: u32,
        position: Position,
        vault: &Vault,
        ingress: impl Future<Output = Option<Arc<Bundle>>>,
    ) -> Option<(Position, Encoded)> {
        let Position { sent, returned, held } = position;
        let slot = if sent.is_none() { Some(self.transfers.admit().await) } else { None };
        let Draft { mut next, mut message, mut digests, is_partial } =
            self.draft(node_id, sent.as_ref(), returned.as_ref(), vault).await?;
        next.ingress = ingress.await;
        let before = sent.as_ref().and_then(|sent| sent.ingress.as_deref());
        let routes = delivery::update(next.is_full, before, next.ingress.as_deref());
        if !routes.is_empty() {
            message.own = [message.own, routes.into()].concat().into();
        }
        next.ingress.iter().for_each(|bundle| bundle.add_digests(&mut digests));
        let held = held.map(|held| match returned {
            Some(returned) if is_partial => Held::returned(returned),
            _ if next.is_full => Held::default(),
            _ => held,
        });
        let held = held.map(|held| held.next(digests, vault, is_partial, &mut message));
        self.take_turn(message.own.len() + message.shared.len()).await;
        if let Some(slot) = slot {
            message.shared = slot.until_sent(message.shared);
        }
        Some((Position { sent: Some(next), returned: None, held }, message))
    }

    async fn draft(
        &self,
        node_id: u32,
        sent: Option<&Sent>,
        returned: Option<&Digests>,
        vault: &Vault,
    ) -> Option<Draft> {
        let held = sent.map(|sent| sent.generation);
        let mut published = self.published.lock().await;
        let Published { ledger, copies, volume_tasks, packed, state, .. } = &mut *published;
        state.nodes.get(&node_id)?;
        let reveal = |blobs: &mut Vec<Blob>| vault.reveal(state, blobs);
        let partial = returned.and_then(|returned| ledger.partial(node_id, returned, reveal));
        let is_partial = partial.is_some();
        let (generation, mut message) = partial.unwrap_or_else(|| ledger.tell(node_id, held, reveal));
        if state.has_feature(node_id, remuda_api::link::PACKED_FEATURE) {
            message.shared = packed.packed(message.shared);
        }
        let mut digests = ledger.digests(node_id);
        copies.add_digests(node_id, &mut digests);
        let (copies, is_full) = (copies.of_host(node_id), ledger.is_full(held));
        let volume_tasks = volume_tasks.get(&node_id).cloned().unwrap_or_default();
        let sent_tasks = sent.filter(|_| !is_full).map(|sent| sent.volume_tasks.as_slice());
        if let Some(update) = volume_tasks::update(state, vault, sent_tasks, &volume_tasks) {
            message.own = [message.own, update].concat().into();
        }
        drop(published);
        let before = sent.filter(|_| !is_full).map(|sent| &sent.copies);
        if !copies.is_empty() || before.is_some_and(|before| !before.is_empty()) {
            message.own = [message.own, copies::update(before, &copies)].concat().into();
        }
        let next = Sent { generation, copies, volume_tasks, is_full, ingress: None };
        Some(Draft { next, message, digests, is_partial })
    }

    async fn take_turn(&self, bytes: usize) {
        if bytes <= SHORT_MAX_BYTES {
            return;
        }
        let mut turn = self.turn.lock().await;
        if *turn > Instant::now() {
            sleep_until(*turn).await;
        }
        *turn = Instant::max(*turn, Instant::now() - TIMER_SLACK) + Duration::from_nanos(bytes as u64 * NS_PER_BYTE);
    }
}

fn pause_per_host(before: &State, after: &State) -> Duration {
    let bulk = BULK_MIN.max(2 * after.nodes.len());
    let changed = after.containers.differences(&before.containers).iter().filter(|(.., new)| new.is_some()).count();
    // The first generation after a start has no predecessor to differ from.
    if before.revision > 0 && changed > bulk { BULK_PAUSE_PER_HOST } else { PAUSE_PER_HOST }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use remuda_decide::state::Node;

    use super::*;

    fn fleet(revision: u64) -> Arc<State> {
        let mut state = State { revision, ..State::default() };
        state.nodes.extend((1..=2).map(|id| (id, Arc::new(Node { id, ..Node::default() }))));
        Arc::new(state)
    }

    #[tokio::test]
    async fn hosts_are_told_one_generation_by_the_same_bytes_and_a_stranger_nothing() {
        let (publisher, vault) = (Publisher::new(), Vault::of(&[0; 32]));
        let encrypt = |_: &str, bytes: &[u8]| Content(bytes.to_vec());
        publisher.reach(3, || fleet(5), encrypt).await.unwrap();
        let (first, to_first) = publisher.tell(1, None, &vault).await.unwrap();
        publisher.reach(4, || fleet(6), encrypt).await.unwrap();
        let (second, to_second) = publisher.tell(2, None, &vault).await.unwrap();
        assert_eq!((first.generation, second.generation), (5, 5));
        assert_eq!(to_first.shared.as_ptr(), to_second.shared.as_ptr());
        publisher.reach(6, || fleet(7), encrypt).await.unwrap();
        assert_eq!(publisher.tell(1, Some(&first), &vault).await.unwrap().0.generation, 7);
        assert!(publisher.tell(3, None, &vault).await.is_none());
    }

    #[tokio::test]
    async fn a_long_message_waits_for_the_one_before_it_and_a_short_one_for_none() {
        let publisher = Publisher::new();
        let goes = |bytes| publisher.take_turn(bytes).now_or_never().is_some();
        assert_eq!([1 << 40, SHORT_MAX_BYTES + 1, SHORT_MAX_BYTES].map(goes), [true, false, true]);
    }
}
