//! Clients that open a connection for each request, at random times and whatever the responses take.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::PORT;
use crate::{lookup, netns};

pub const TIMEOUT: Duration = Duration::from_secs(3);

/// The costs of requests. Their mean is one [`super::WORK`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mix {
    Equal,
    /// One in ten takes eleven times as long as the others.
    Varied,
}

pub(super) enum Target {
    /// It is looked up for each connection, and the first address is used.
    Name(String),
    Address(SocketAddr),
}

pub(super) struct Source {
    pub(super) namespace: String,
    pub(super) target: Target,
    /// The `Host` header.
    pub(super) host: String,
}

impl Source {
    /// Call it inside the namespace.
    pub(super) fn connect(&self) -> io::Result<Connection> {
        let address = match &self.target {
            Target::Address(address) => *address,
            Target::Name(name) => {
                (*lookup::look_up(name)?.addresses.first().ok_or(io::ErrorKind::NotFound)?, PORT).into()
            }
        };
        let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Connection { stream: BufReader::new(stream), host: self.host.clone() })
    }
}

pub struct Connection {
    stream: BufReader<TcpStream>,
    host: String,
}

impl Connection {
    /// Asks for `percent` of a replica's time per request, and returns the replica's index, whatever the status.
    pub fn request(&mut self, percent: u32) -> io::Result<usize> {
        self.get(&percent.to_string())
    }

    /// A request that the replica holds for a while.
    pub fn long_poll(&mut self) -> io::Result<usize> {
        self.get("poll")
    }

    fn get(&mut self, path: &str) -> io::Result<usize> {
        self.stream.get_ref().write_all(format!("GET /{path} HTTP/1.1\r\nhost: {}\r\n\r\n", self.host).as_bytes())?;
        let mut lines = (&mut self.stream).lines();
        while !lines.next().ok_or(io::ErrorKind::UnexpectedEof)??.is_empty() {}
        lines.next().ok_or(io::ErrorKind::UnexpectedEof)??.parse().map_err(io::Error::other)
    }
}

#[derive(Clone, Copy)]
struct Answer {
    /// When it was due, so that a late start counts as latency.
    due: Instant,
    latency: Duration,
    /// `None` after an error or a timeout.
    replica: Option<usize>,
}

/// It ends when it is dropped.
pub struct Traffic {
    answers: Arc<Mutex<Vec<Answer>>>,
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Traffic {
    /// Equal arguments give equal arrival times and costs.
    pub(super) fn start(sources: Vec<Source>, per_second: f64, mix: Mix) -> Traffic {
        let (answers, is_over) = (Arc::<Mutex<Vec<Answer>>>::default(), Arc::<AtomicBool>::default());
        let rate = per_second / sources.len() as f64;
        let start = |(seed, source): (usize, Source)| {
            let (answers, is_over) = (answers.clone(), is_over.clone());
            let run = move || netns::inside(&source.namespace, || arrive(&source, seed, rate, mix, &answers, &is_over));
            thread::spawn(move || run().expect("the client's namespace exists"))
        };
        let threads = sources.into_iter().enumerate().map(start).collect();
        Traffic { answers, is_over, threads }
    }

    /// The requests that began in this time and have ended.
    pub fn between(&self, from: Instant, to: Instant) -> Answers {
        let answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        Answers(answers.iter().filter(|answer| (from..to).contains(&answer.due)).copied().collect())
    }

    /// The next `count` requests, when they have ended.
    pub fn next(&self, count: usize) -> Answers {
        let from = Instant::now();
        let all = |to: Instant| self.between(from, to);
        while all(Instant::now()).0.len() < count {
            thread::sleep(Duration::from_millis(50));
        }
        // Slow responses must not be left out.
        let to = Instant::now();
        thread::sleep(all(to).0.iter().map(|answer| answer.latency).max().unwrap_or_default());
        all(to)
    }

    /// Waits for the open requests, and returns all that began after `from`.
    pub fn stop(mut self, from: Instant) -> Answers {
        self.join();
        self.between(from, Instant::now())
    }

    /// Starts no more requests.
    pub fn pause(&self) {
        self.is_over.store(true, Relaxed);
    }

    fn join(&mut self) {
        self.pause();
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.join();
    }
}

fn arrive(source: &Source, seed: usize, rate: f64, mix: Mix, answers: &Mutex<Vec<Answer>>, is_over: &AtomicBool) {
    let mut due = Instant::now();
    thread::scope(|scope| {
        for number in (0_u64..).take_while(|_| !is_over.load(Relaxed)) {
            due += Duration::from_secs_f64(-(1.0 - random((seed, number, 0))).ln() / rate);
            thread::sleep(due.saturating_duration_since(Instant::now()));
            let percent = match mix {
                Mix::Equal => 100,
                Mix::Varied if random((seed, number, 1)) < 0.1 => 550,
                Mix::Varied => 50,
            };
            scope.spawn(move || {
                let replica = source.connect().and_then(|mut connection| connection.request(percent)).ok();
                let (latency, mut answers) = (due.elapsed(), answers.lock().unwrap_or_else(PoisonError::into_inner));
                answers.push(Answer { due, latency, replica: replica.filter(|_| latency < TIMEOUT) });
            });
        }
    });
}

/// From 0 to below 1.
fn random(seed: impl Hash) -> f64 {
    let mut hasher = DefaultHasher::new();
    seed.hash(&mut hasher);
    (hasher.finish() >> 11) as f64 / (1_u64 << 53) as f64
}

pub struct Answers(Vec<Answer>);

impl Answers {
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// The errors and timeouts.
    pub fn failures(&self) -> usize {
        self.0.iter().filter(|answer| answer.replica.is_none()).count()
    }

    /// The part of the requests that the replica answered.
    pub fn share(&self, replica: usize) -> f64 {
        self.0.iter().filter(|answer| answer.replica == Some(replica)).count() as f64 / self.0.len().max(1) as f64
    }

    /// A failure counts as a timeout.
    pub fn p99_ms(&self) -> f64 {
        let latency = |answer: &Answer| if answer.replica.is_some() { answer.latency } else { TIMEOUT };
        let mut all: Vec<Duration> = self.0.iter().map(latency).collect();
        all.sort_unstable();
        all.get(all.len() * 99 / 100).map_or(0.0, |latency| latency.as_secs_f64() * 1e3)
    }

    /// The requests that began in this time.
    pub fn between(&self, from: Instant, to: Instant) -> Answers {
        Answers(self.0.iter().filter(|answer| (from..to).contains(&answer.due)).copied().collect())
    }
}
