//! An HTTP server that reads requests at once, but works on one at a time. It sleeps instead of using the CPU.
//!
//! `GET /N` takes N percent of the replica's time per request, and `GET /poll` waits without working. The response is the
//! replica's index.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::socket::{Backlog, Shutdown, listen, shutdown};
use serde_json::Value;

use super::TIMEOUT;
use crate::netns;

pub const PORT: u16 = 8000;
/// The time per request of a replica that is not slow.
pub const WORK: Duration = Duration::from_millis(20);
const LONG_POLL: Duration = Duration::from_secs(2);

pub struct Replica {
    pub name: String,
    pub host: String,
    pub ip: String,
    queue: Arc<Mutex<Queue>>,
    listener: TcpListener,
}

struct Queue {
    work: Duration,
    is_failing: bool,
    free_at: Instant,
}

impl Replica {
    /// `container` is its entry in `remuda ps`, if it has one.
    pub fn start(namespace: &str, index: usize, container: &Value) -> Result<Replica> {
        let listener = netns::inside(namespace, || TcpListener::bind(("0.0.0.0", PORT)))?.context("listening")?;
        listen(&listener, Backlog::new(1024)?)?;
        let queue = Arc::new(Mutex::new(Queue { work: WORK, is_failing: false, free_at: Instant::now() }));
        let (accepting, shared) = (listener.try_clone()?, queue.clone());
        thread::spawn(move || {
            while let Ok((stream, _)) = accepting.accept() {
                let queue = shared.clone();
                thread::spawn(move || serve(&stream, index, &queue));
            }
        });
        let [name, host, ip] = ["name", "host", "ip"].map(|key| container[key].as_str().unwrap_or_default().to_owned());
        Ok(Replica { name, host, ip, queue, listener })
    }

    /// Makes it take `factor` times as long as [`WORK`].
    pub fn slow_down(&self, factor: u32) {
        lock(&self.queue).work = WORK * factor;
    }

    /// Makes it answer at once with status 500.
    pub fn fail(&self, is_failing: bool) {
        lock(&self.queue).is_failing = is_failing;
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        // This wakes the thread that accepts.
        let _ = shutdown(self.listener.as_raw_fd(), Shutdown::Both);
    }
}

fn serve(mut stream: &TcpStream, index: usize, queue: &Mutex<Queue>) -> io::Result<()> {
    let mut lines = BufReader::new(stream).lines();
    while let Some(request) = lines.next().transpose()? {
        while !lines.next().transpose()?.unwrap_or_default().is_empty() {}
        let percent = request.split(['/', ' ']).nth(2).and_then(|path| path.parse().ok());
        let (status, wait) = lock(queue).take(percent);
        thread::sleep(wait);
        stream.write_all(format!("HTTP/1.1 {status} X\r\ncontent-length: 4\r\n\r\n{index:03}\n").as_bytes())?;
    }
    Ok(())
}

impl Queue {
    /// The status of a request, and the time until its response.
    fn take(&mut self, percent: Option<u32>) -> (u16, Duration) {
        let now = Instant::now();
        let queued = self.free_at.saturating_duration_since(now);
        match percent {
            _ if self.is_failing => (500, Duration::ZERO),
            None => (200, LONG_POLL),
            Some(0) => (200, Duration::ZERO),
            // The client will have left, so it is skipped.
            Some(_) if queued > TIMEOUT => (503, queued),
            Some(percent) => {
                let wait = queued + self.work * percent / 100;
                self.free_at = now + wait;
                (200, wait)
            }
        }
    }
}

fn lock(queue: &Mutex<Queue>) -> MutexGuard<'_, Queue> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}
