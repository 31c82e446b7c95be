//! When hosts are told. Every generation is a message to each of them, so a large fleet that changes fast could be sent more
//! than server and links can carry; reports would wait behind it, hosts be suspected, and that be more to tell.

pub mod copies;
mod packed;
mod volume_tasks;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use remuda_api::blob::Content;
use remuda_decide::publish::{Encoded, Ledger};
use remuda_decide::state::State;
use remuda_decide::volumes::operations::tasks::{self, Task};
use tokio::sync::Mutex;
use tokio::task::JoinError;
use tokio::time::{Instant, sleep_until};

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
}

/// What an assignment stream has delivered so far.
pub struct Sent {
    pub generation: u64,
    copies: HostCopies,
    volume_tasks: Vec<Task>,
    /// Whether the last message was a full assignment.
    pub is_full: bool,
    /// The configuration of the host's ingress proxy.
    pub ingress: Option<Arc<remuda_ingress::delivery::Bundle>>,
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
        Publisher { published: Arc::new(Mutex::new(published)), turn: Mutex::new(Instant::now()) }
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
        let held = sent.map(|sent| sent.generation);
        let mut published = self.published.lock().await;
        let Published { ledger, copies, volume_tasks, packed, state, .. } = &mut *published;
        state.nodes.get(&node_id)?;
        let (generation, mut message) = ledger.tell(node_id, held, |blobs| vault.reveal(state, blobs));
        if state.has_feature(node_id, remuda_api::link::PACKED_FEATURE) {
            message.shared = packed.packed(message.shared);
        }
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
        self.take_turn(message.own.len() + message.shared.len()).await;
        Some((Sent { generation, copies, volume_tasks, is_full, ingress: None }, message))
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
