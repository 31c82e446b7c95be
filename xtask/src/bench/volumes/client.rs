//! The client that measures a service's downtime from outside the fleet.

use anyhow::{Result, anyhow};
use remuda_lab::{Lab, netns};
use std::fs::OpenOptions;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const PAUSE: Duration = Duration::from_millis(20);
const REQUEST_LIMIT: Duration = Duration::from_millis(200);
/// The service answers this soon after the work has ended, or it is stuck.
const RETURN_LIMIT: Duration = Duration::from_secs(60);

/// Runs `work`, and returns the longest time between two responses. After each response, one of `files` changes.
pub fn downtime<T>(lab: &Lab, files: &[PathBuf], work: impl FnOnce() -> Result<T>) -> Result<(Duration, T)> {
    let address = SocketAddr::new(lab.host("h1")?.underlay_ip.parse()?, 8081);
    let (namespace, is_over) = (lab.netns("client")?, AtomicBool::new(false));
    let measure = || {
        let (mut last, mut longest, mut files) = (Instant::now(), Duration::ZERO, files.iter().cycle());
        let mut ended = None;
        while ended.is_none_or(|ended| last < ended) {
            if is_over.load(Ordering::Relaxed) && ended.get_or_insert_with(Instant::now).elapsed() > RETURN_LIMIT {
                return Err(anyhow!("the service does not answer again"));
            }
            if request(address).is_ok() {
                (longest, last) = (longest.max(last.elapsed()), Instant::now());
                // The file is gone once the volume has moved.
                let file = files.next().and_then(|path| OpenOptions::new().write(true).open(path).ok());
                file.map_or(Ok(()), |mut file| write!(file, "{last:?}"))?;
            }
            thread::sleep(PAUSE);
        }
        Ok(longest)
    };
    thread::scope(|scope| {
        let client = scope.spawn(|| netns::inside(&namespace, measure));
        let done = work();
        is_over.store(true, Ordering::Relaxed);
        let longest = client.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        done.and_then(|done| Ok((longest??, done)))
    })
}

fn request(address: SocketAddr) -> io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&address, REQUEST_LIMIT)?;
    stream.set_read_timeout(Some(REQUEST_LIMIT))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    stream.read_exact(&mut [0])
}
