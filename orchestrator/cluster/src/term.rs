//! One server's time as the leader: its lease and its commits.
//!
//! Every write is a transaction that compares `meta/leader` with this term's value, so safety depends on no clock. The
//! lease only decides when another server may take over.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use etcd_client::{Compare, CompareOp, DeleteOptions, GetOptions, Txn, TxnOp};
use remuda_sys::supervise;
use tokio::sync::watch;

use crate::Error;
use crate::etcd::{self, Timing};
use crate::layout::{self, Head, Leader};
use crate::record::{Change, Position, Record};
use crate::replica::Replica;

/// Followers take over after they have seen no renewal for this long.
pub(crate) const LEASE: Duration = Duration::from_secs(2);
const RENEW_INTERVAL: Duration = Duration::from_millis(250);
/// The leader considers its lease expired this much earlier, which allows for different clock rates.
const LEASE_MARGIN: Duration = Duration::from_millis(100);
/// A server that stops must not wait long for an etcd without a quorum.
const RESIGN: Timing = Timing { limit: Duration::from_secs(1), ..Timing::SMALL };

pub struct Term {
    pub number: u64,
    /// The address of the previous leader, unless it resigned.
    pub predecessor: Option<String>,
    pub replica: Arc<Replica>,
    /// The size of this term's commits.
    pub(crate) logged_bytes: AtomicU64,
    /// Held while a snapshot is written.
    pub(crate) snapshotting: tokio::sync::Mutex<()>,
    /// The value of `meta/leader`.
    value: Vec<u8>,
    /// When the last successful renewal was sent.
    renewed: Mutex<Instant>,
    has_ended: watch::Sender<bool>,
}

impl Term {
    /// Writes `leader` if `condition` holds, together with `others`. Returns `None` if it does not hold.
    pub(crate) async fn acquire(
        replica: &Arc<Replica>,
        previous: &Leader,
        address: &str,
        condition: Compare,
        mut others: Vec<TxnOp>,
    ) -> Result<Option<Arc<Term>>, Error> {
        let leader = Leader { term: previous.term + 1, address: address.to_owned(), nonce: rand::random() };
        let (key, value, sent) = (replica.layout.meta("leader"), layout::json(&leader), Instant::now());
        others.push(TxnOp::put(key.clone(), value.clone(), None));
        others.push(TxnOp::put(replica.layout.meta("lease"), "", None));
        let txn = Txn::new().when([condition]).and_then(others).or_else([TxnOp::get(key, None)]);
        if !etcd::was_applied(&replica.etcd.txn(txn, Timing::SMALL).await?, &value) {
            return Ok(None);
        }
        let term = Arc::new(Term {
            number: leader.term,
            predecessor: Some(previous.address.clone()).filter(|previous| !previous.is_empty()),
            replica: replica.clone(),
            logged_bytes: AtomicU64::new(0),
            snapshotting: tokio::sync::Mutex::new(()),
            value,
            renewed: Mutex::new(sent),
            has_ended: watch::Sender::new(false),
        });
        etcd::runtime()?.spawn(supervise::task("lease renewal", keep_renewed(Arc::downgrade(&term))));
        Ok(Some(term))
    }

    /// Whether the lease is current by this server's clock. It can become true again until the term has ended.
    pub fn has_lease(&self) -> bool {
        let renewed = *self.renewed.lock().unwrap_or_else(PoisonError::into_inner);
        !self.has_ended() && renewed.elapsed() < LEASE - LEASE_MARGIN
    }

    pub fn has_ended(&self) -> bool {
        *self.has_ended.borrow()
    }

    /// Completes when the term has ended. The future does not keep the term alive.
    pub fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut has_ended = self.has_ended.subscribe();
        async move {
            // An error means that the term was dropped.
            let _ = has_ended.wait_for(|has_ended| *has_ended).await;
        }
    }

    /// Succeeds only if this server was still the leader at some time after the call began.
    pub async fn confirm(&self) -> Result<(), Error> {
        if self.has_ended() {
            return Err(Error::Deposed);
        }
        let read = self.replica.etcd.get(&self.replica.layout.meta("leader"), GetOptions::new(), Timing::SMALL).await?;
        if read.kvs().iter().any(|pair| pair.value() == self.value) {
            return Ok(());
        }
        self.end(&Error::Deposed);
        Err(Error::Deposed)
    }

    /// Ends the term and leaves the lease to expire.
    pub fn abandon(&self) {
        self.has_ended.send_replace(true);
    }

    /// Ends the term and lets another server take over at once.
    pub async fn resign(&self) {
        self.abandon();
        let vacant = layout::json(&Leader { term: self.number, ..Leader::default() });
        let [leader, lease] = ["leader", "lease"].map(|name| self.replica.layout.meta(name));
        let txn = self.fenced(None).and_then([TxnOp::put(leader, vacant, None), TxnOp::put(lease, "", None)]);
        // If this fails, the lease expires.
        let _ = self.replica.etcd.txn(txn, RESIGN).await;
    }

    /// Ends the term and deletes all of the fleet's data in etcd. This cleans up after a failed migration.
    pub async fn discard(&self) {
        self.abandon();
        let delete = TxnOp::delete(self.replica.layout.root.clone(), Some(DeleteOptions::new().with_prefix()));
        if let Err(error) = self.write(None, vec![delete], Timing::SMALL).await {
            tracing::warn!("cannot delete the unused keys below {}: {error}", self.replica.layout.root);
        }
    }

    /// Applies all of `changes` or none, whatever their size. Runs to its end even if the caller goes away.
    ///
    /// Any failure ends the term, because a request that is still under way could otherwise mix with the next commit.
    pub async fn commit(self: &Arc<Self>, changes: Vec<Change>) -> Result<(), Error> {
        let term = self.clone();
        let task = tokio::spawn(async move {
            let _writing = term.replica.writing.lock().await;
            if term.has_ended() {
                return Err(Error::Deposed);
            }
            let outcome = tokio::select! {
                biased;
                outcome = term.append(changes) => outcome,
                () = term.ended() => Err(Error::Unavailable("the leadership ended during the write".into())),
            };
            outcome.inspect_err(|error| term.end(error))
        });
        task.await?
    }

    async fn append(&self, changes: Vec<Change>) -> Result<(), Error> {
        let Replica { etcd, layout: keys, .. } = &*self.replica;
        let (from, key) = (self.replica.position(), self.replica.key.clone());
        let record = Record { from, to: Position { sequence: from.sequence + 1, id: rand::random() }, changes };
        let (bytes, record) = tokio::task::spawn_blocking(move || (record.encode(&key), record)).await?;
        let bytes = bytes?;
        let mut chunks = layout::chunks(&keys.entry(record.to.sequence), &bytes);
        let mut writes: Vec<TxnOp> =
            chunks.pop().into_iter().map(|(key, value)| TxnOp::put(key, value, None)).collect();
        for (key, value) in chunks {
            self.write(Some(from), vec![TxnOp::put(key, value, None)], Timing::BULK).await?;
        }
        let head = layout::json(&Head::at(record.to));
        writes.push(TxnOp::put(keys.meta("head"), head.clone(), None));
        let txn = self.fenced(Some(self.head_is(from))).and_then(writes).or_else([TxnOp::get(keys.meta("head"), None)]);
        let response = etcd.txn(txn, Timing { limit: Timing::BULK.limit, ..Timing::SMALL }).await?;
        if !etcd::was_applied(&response, &head) {
            // An earlier attempt may have been applied, and been followed by a commit of the next leader.
            return Err(Error::Unavailable("another server became the leader during the write".into()));
        }
        self.logged_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        self.replica.apply(record);
        Ok(())
    }

    /// Applies `writes` if this is still the leader and, if one is given, the head is still at `head`.
    pub(crate) async fn write(&self, head: Option<Position>, writes: Vec<TxnOp>, timing: Timing) -> Result<(), Error> {
        let txn = self.fenced(head.map(|head| self.head_is(head))).and_then(writes);
        let response = self.replica.etcd.txn(txn, timing).await?;
        if response.succeeded() { Ok(()) } else { Err(Error::Deposed) }
    }

    pub(crate) fn fenced(&self, condition: Option<Compare>) -> Txn {
        let is_leader = Compare::value(self.replica.layout.meta("leader"), CompareOp::Equal, self.value.clone());
        Txn::new().when([is_leader].into_iter().chain(condition).collect::<Vec<_>>())
    }

    fn head_is(&self, position: Position) -> Compare {
        Compare::value(self.replica.layout.meta("head"), CompareOp::Equal, layout::json(&Head::at(position)))
    }

    fn end(&self, why: &Error) {
        if !self.has_ended.send_replace(true) {
            tracing::warn!(term = self.number, "stepping down as the leader: {why}");
        }
    }
}

/// Renews the lease until the term ends or is dropped.
async fn keep_renewed(term: Weak<Term>) {
    loop {
        let Some(term) = term.upgrade().filter(|term| !term.has_ended()) else { return };
        let (sent, renewal) = (Instant::now(), TxnOp::put(term.replica.layout.meta("lease"), "", None));
        if let Err(error) = term.write(None, vec![renewal], Timing::SMALL).await {
            return term.end(&error);
        }
        *term.renewed.lock().unwrap_or_else(PoisonError::into_inner) = sent;
        drop(term);
        tokio::time::sleep_until((sent + RENEW_INTERVAL).into()).await;
    }
}
