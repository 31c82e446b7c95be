//! Clients that open connections at a fixed rate, and servers that the test can break.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use nix::sys::socket::{Backlog, listen};
use remuda_lab::{netns, wait_until};

const TIMEOUT: Duration = Duration::from_millis(1500);

/// A thread in a network namespace, which ends when this is dropped.
pub struct Worker(Arc<AtomicBool>, Option<JoinHandle<()>>);

impl Worker {
    fn start(namespace: &str, work: impl FnOnce(&AtomicBool) + Send + 'static) -> Worker {
        let (is_over, namespace) = (Arc::new(AtomicBool::new(false)), namespace.to_owned());
        let flag = is_over.clone();
        Worker(is_over, Some(thread::spawn(move || netns::inside(&namespace, || work(&flag)).unwrap())))
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
        self.1.take().map(JoinHandle::join);
    }
}

/// Listens on port 8000, and answers each connection with `name` after `pause`. Its accept queue holds `backlog`.
pub fn serve(namespace: &str, name: &str, backlog: i32, pause: Duration) -> Worker {
    let (listener, name) =
        (netns::inside(namespace, || TcpListener::bind("0.0.0.0:8000")).unwrap().unwrap(), name.to_owned());
    listen(&listener, Backlog::new(backlog).unwrap()).unwrap();
    listener.set_nonblocking(true).unwrap();
    Worker::start(namespace, move |is_over| {
        let mut due = Instant::now() + pause;
        while !is_over.load(Relaxed) {
            let Some((mut stream, _)) = (Instant::now() >= due).then(|| listener.accept().ok()).flatten() else {
                thread::sleep(Duration::from_millis(1));
                continue;
            };
            due = Instant::now() + pause;
            let _ = stream.set_read_timeout(Some(TIMEOUT));
            let _ = stream.read(&mut [0; 256]).and_then(|_| stream.write_all(name.as_bytes()));
        }
    })
}

/// The last line of each response, or the error.
pub type Results = Vec<Result<String, io::ErrorKind>>;

pub struct Load {
    results: Arc<Mutex<Results>>,
    worker: Worker,
}

impl Load {
    /// A connection fails if its response takes longer than [`TIMEOUT`].
    pub fn start(namespace: &str, address: &str, per_second: u32) -> Load {
        Load::with_read_timeout(namespace, address, per_second, TIMEOUT)
    }

    /// Each connection has a thread of its own, so a stalled one does not lower the rate.
    pub fn with_read_timeout(namespace: &str, address: &str, per_second: u32, read_timeout: Duration) -> Load {
        let (address, results) = (address.parse().unwrap(), Arc::<Mutex<Results>>::default());
        let shared = results.clone();
        let worker = Worker::start(namespace, move |is_over| {
            let (begin, results) = (Instant::now(), &shared);
            thread::scope(|scope| {
                for count in (1..).take_while(|_| !is_over.load(Relaxed)) {
                    scope.spawn(move || {
                        let result = request(address, read_timeout).map_err(|error| error.kind());
                        results.lock().unwrap().push(result);
                    });
                    let due = begin + Duration::from_secs(count) / per_second;
                    thread::sleep(due.saturating_duration_since(Instant::now()));
                }
            });
        });
        Load { results, worker }
    }

    /// Waits for `count` more results, and returns those.
    pub fn next(&self, count: usize) -> Results {
        let len = || self.results.lock().unwrap().len();
        let start = len();
        wait_until("connections end", Duration::from_secs(60), || len() >= start + count).unwrap();
        self.results.lock().unwrap()[start..start + count].to_vec()
    }

    pub fn stop(self) -> Results {
        drop(self.worker);
        self.results.lock().unwrap().clone()
    }
}

fn request(address: SocketAddr, read_timeout: Duration) -> io::Result<String> {
    let (mut stream, mut response) = (TcpStream::connect_timeout(&address, TIMEOUT)?, String::new());
    stream.set_read_timeout(Some(read_timeout))?;
    stream.write_all(b"GET / HTTP/1.1\r\nhost: app.test\r\nconnection: close\r\n\r\n")?;
    stream.read_to_string(&mut response)?;
    Ok(response.lines().last().unwrap_or_default().to_owned())
}

pub fn failures(results: &Results) -> usize {
    results.iter().filter(|result| result.is_err()).count()
}

pub fn answers(results: &Results, text: &str) -> usize {
    results.iter().filter(|result| result.as_deref() == Ok(text)).count()
}
