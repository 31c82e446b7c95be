//! The UDP side: a thread for each socket takes what has come and answers all of it at once, names of the fleet and what
//! is remembered of others. What upstreams must be asked goes on in tasks.
//!
//! Threads of our own, as a query is answered in less time than a runtime needs to hand it around.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::getsockopt;
use nix::sys::socket::sockopt::GetStruct;
use remuda_api::dns::DnsWay;
use rustix::net::{SendFlags, Shutdown, sendto, shutdown};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::task::JoinSet;

use crate::answer::ready::Ready;
use crate::answer::reply::{Reply, Transport};
use crate::server::batch::{Answers, BATCH, Queries};
use crate::server::errand::{Begun, Errand};
use crate::server::gather::{Gather, PAUSE};
use crate::server::shared::Shared;
use crate::stats::Counter;
use crate::waiting::Waiting;
use crate::wire::message::Rcode;
use crate::wire::question::{Query, read};

/// The threads that answer; they end when this is dropped, or with the process where others keep their sockets.
pub(crate) struct Threads {
    /// A thread alone holds its socket: should it ever panic, the kernel gives its clients to the others.
    threads: Vec<(Weak<UdpSocket>, JoinHandle<()>)>,
    is_over: Arc<AtomicBool>,
    /// A socket that was shut down is of no use to whoever gets it next.
    are_kept: bool,
}

impl Threads {
    pub(crate) fn new(are_kept: bool) -> Threads {
        Threads { threads: Vec::new(), is_over: Arc::default(), are_kept }
    }

    /// Serves `socket` as well. It must wait for datagrams.
    pub(crate) fn add(
        &mut self,
        socket: UdpSocket,
        shared: Arc<Shared>,
        forwards: UnboundedSender<Forward>,
    ) -> io::Result<()> {
        let (socket, is_over) = (Arc::new(socket), self.is_over.clone());
        let end = Arc::downgrade(&socket);
        let worker = Worker { socket, shared, forwards, ready: Ready::default(), ways: Ways::default() };
        let thread = thread::Builder::new().name("dns-udp".into()).spawn(move || worker.serve(&is_over))?;
        self.threads.push((end, thread));
        Ok(())
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.threads.iter().any(|(_, thread)| thread.is_finished())
    }

    /// Tells all of them to end, now.
    pub(crate) fn end(&self) {
        self.is_over.store(true, Ordering::Release);
        for socket in self.threads.iter().filter_map(|(socket, _)| socket.upgrade()) {
            // "Not connected", says Linux, and wakes all the same who waits for datagrams (`inet_shutdown`).
            let _ = shutdown(&*socket, Shutdown::Read);
        }
    }

    /// How many datagrams found no room in the sockets.
    pub(crate) fn not_taken(&self) -> u64 {
        let sockets = self.threads.iter().filter_map(|(socket, _)| socket.upgrade());
        sockets
            .filter_map(|socket| getsockopt(&*socket, Memory).ok())
            .map(|memory| u64::from(memory[MEMORY_DROPS]))
            .sum()
    }
}

/// What the kernel tells of a socket's memory (`sock_diag`'s SK_MEMINFO_*).
#[derive(Clone, Copy)]
struct Memory;
nix::getsockopt_impl!(Memory, libc::SOL_SOCKET, libc::SO_MEMINFO, [u32; 9], GetStruct<[u32; 9]>);
/// Datagrams that found no room (SK_MEMINFO_DROPS).
const MEMORY_DROPS: usize = 8;

impl Drop for Threads {
    fn drop(&mut self) {
        if !self.are_kept {
            self.end();
            for (_, thread) in self.threads.drain(..) {
                let _ = thread.join(); // a panic was printed
            }
        }
    }
}

/// One thread's.
struct Worker {
    socket: Arc<UdpSocket>,
    shared: Arc<Shared>,
    forwards: UnboundedSender<Forward>,
    ready: Ready,
    ways: Ways,
}

/// How many answers of the batch at hand came to be in which way, by [`DnsWay`].
type Ways = [u32; DnsWay::ALL.len()];

/// One batch of so many is timed, from when it has come until it has gone: a quarter of a look at the clock for each.
const BATCHES_PER_TIMED: u32 = 8;

/// Questions that wait for a thread at once, of up to 4 KiB each; mostly 50 bytes.
const WAITING_MAX: usize = 4096;
/// Of these for one asker: a burst of 1,000 names in both families.
pub(crate) const WAITING_PER_ASKER_MAX: usize = 2048;

/// One that waits.
struct Question {
    packet: Box<[u8]>,
    from: SocketAddr,
    came: Instant,
}

/// No client can make receiving fail; what does (no memory) may take a moment.
const RECEIVE_PAUSE: Duration = Duration::from_millis(10);

impl Worker {
    fn serve(mut self, is_over: &AtomicBool) {
        let (mut queries, mut answers) = (Queries::new(), Answers::new());
        let mut waiting = Waiting::new(WAITING_MAX, WAITING_PER_ASKER_MAX);
        let mut gather = Gather::new();
        for nth in (0..BATCHES_PER_TIMED).cycle() {
            let received = queries.receive(&self.socket, waiting.is_empty());
            if is_over.load(Ordering::Acquire) {
                return;
            }
            if let Err(cause) = received.or_else(is_nothing) {
                tracing::debug!("cannot receive DNS queries: {cause}; retrying in {RECEIVE_PAUSE:?}");
                thread::sleep(RECEIVE_PAUSE);
            }
            let mut began = (nth == 0).then(Instant::now);
            let keeps_up = waiting.is_empty() && !queries.is_full();
            if keeps_up {
                for (packet, from) in queries.iter() {
                    answers.add(from, |answer| self.answer(packet, from, answer));
                }
            } else {
                self.take_all(&mut queries, &mut waiting);
                for Question { packet, from, came } in std::iter::from_fn(|| waiting.next()).take(BATCH) {
                    answers.add(from, |answer| self.answer(&packet, from, answer));
                    began = began.map(|began| began.min(came));
                }
            }
            let lost = answers.send(&self.socket);
            (0..lost).for_each(|_| self.shared.counters.add(Counter::DropSocketFull));
            self.note_times(began);
            if keeps_up && gather.pauses_after(queries.iter().count()) {
                thread::sleep(PAUSE);
            }
        }
    }

    /// More has come than is answered at once: all of it waits here, where it is known who asked, rather than in the
    /// socket, which has no room for others once it is full.
    fn take_all(&self, queries: &mut Queries, waiting: &mut Waiting<Question>) {
        for is_last in (1..=WAITING_MAX / BATCH).map(|nth| nth == WAITING_MAX / BATCH) {
            let came = Instant::now();
            for (packet, from) in queries.iter() {
                let shed = waiting.add(from.ip(), Question { packet: packet.into(), from, came });
                shed.into_iter().for_each(|why| self.shared.counters.add_shed(why));
            }
            if is_last || !queries.is_full() || queries.receive(&self.socket, false).is_err() {
                return;
            }
        }
    }

    /// The batch is over, which `began` then if it is timed. All of its answers went at once, so each took as long.
    fn note_times(&mut self, began: Option<Instant>) {
        let ways = std::mem::take(&mut self.ways);
        let Some(began) = began else { return };
        let took = began.elapsed();
        for (way, count) in DnsWay::ALL.into_iter().zip(ways).filter(|(_, count)| *count > 0) {
            self.shared.counters.took(way, took, count);
        }
    }

    /// Writes the answer to `packet`; nothing if it gets none, or not yet.
    fn answer(&mut self, packet: &[u8], from: SocketAddr, answer: &mut Vec<u8>) {
        // The thread serves all containers, so a panic must lose only this query.
        if catch_unwind(AssertUnwindSafe(|| self.write_answer(packet, from, answer))).is_err() {
            answer.clear();
            self.ready = Ready::default();
        }
    }

    fn write_answer(&mut self, packet: &[u8], from: SocketAddr, answer: &mut Vec<u8>) {
        let (shared, asker) = (&self.shared, from.ip());
        shared.counters.add(Counter::QueriesUdp);
        let edition = shared.edition();
        if let Some(kind) = self.ready.write(edition, asker, packet, rand::random(), answer) {
            self.ways[DnsWay::Ready as usize] += 1;
            return shared.counters.add_answer(Rcode::NoError, Some(kind));
        }
        match shared.reply(asker, packet, Transport::Udp) {
            Reply::Send { bytes, rcode, kind, has_cookie, is_repeatable } => {
                self.ways[DnsWay::Full as usize] += 1;
                shared.counters.add_answer(rcode, kind);
                if let (Rcode::NoError, Some(kind), false, true) = (rcode, kind, has_cookie, is_repeatable) {
                    self.ready.keep(edition, asker, packet, kind, &bytes);
                }
                answer.extend(bytes);
            }
            Reply::Forward { query, alias } => answer.extend(self.forward(query, alias, from)),
            Reply::Drop(silence) => shared.counters.add_silence(silence),
        }
    }

    /// What can be said now; nothing if others are asked first.
    fn forward(&mut self, query: Query, alias: Option<String>, from: SocketAddr) -> Vec<u8> {
        let answer = match self.shared.begin(from.ip(), &query, alias, Transport::Udp) {
            Begun::Known(bytes) => {
                self.ways[DnsWay::Remembered as usize] += 1;
                bytes
            }
            Begun::Refused(bytes) => bytes,
            Begun::Errand(errand) => {
                let forward = Forward { packet: query.packet.to_vec(), errand, from, socket: self.socket.clone() };
                let _ = self.forwards.send(forward); // fails only while the server ends
                return Vec::new();
            }
        };
        self.shared.counters.add_handed_on(&answer, query.kind);
        answer
    }
}

/// Nobody asked just now.
fn is_nothing(cause: Errno) -> nix::Result<()> {
    matches!(cause, Errno::EINTR | Errno::EAGAIN).then_some(()).ok_or(cause)
}

/// A query that upstreams are asked first.
pub(crate) struct Forward {
    packet: Vec<u8>,
    /// Has a place among those in flight, of which there are only so many: that is the limit of their queue, too.
    errand: Errand,
    from: SocketAddr,
    socket: Arc<UdpSocket>,
}

/// Asks upstreams on behalf of all threads until dropped; queries under way end with it.
pub(crate) async fn forward(mut waiting: UnboundedReceiver<Forward>, shared: Arc<Shared>) {
    let mut forwards = JoinSet::new();
    while let Some(forward) = waiting.recv().await {
        while forwards.try_join_next().is_some() {}
        forwards.spawn(forward.ask(shared.clone()));
    }
}

impl Forward {
    async fn ask(self, shared: Arc<Shared>) {
        let Forward { packet, errand, from, socket } = self;
        // Read once already; what it borrowed went away with the buffer.
        let Ok(query) = read(&packet) else { return };
        let bytes = shared.ask(errand, from.ip(), &query, Transport::Udp).await;
        shared.counters.add_handed_on(&bytes, query.kind);
        if sendto(&*socket, &bytes, SendFlags::DONTWAIT, &from).is_err() {
            shared.counters.add(Counter::DropSocketFull);
        }
    }
}

#[cfg(test)]
mod tests;
