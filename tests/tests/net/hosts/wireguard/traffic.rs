//! Clients that keep sending the marker to an echo server.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result};
use remuda_lab::{netns, wait_until};
use remuda_tests::capture::MARKER;

use super::super::site::limit;

/// The echo server's TCP and UDP port.
pub const PORT: u16 = 7;
/// Three full segments, so that every connection meets each change of the MTU.
const BLOCK_MARKERS: usize = 280;
const PAUSE: Duration = Duration::from_millis(2);

/// Echoes TCP and UDP in a namespace until the test ends.
pub fn serve(namespace: &str) -> Result<()> {
    let bind = || io::Result::Ok((TcpListener::bind(("0.0.0.0", PORT))?, UdpSocket::bind(("0.0.0.0", PORT))?));
    let (tcp, udp) = netns::inside(namespace, bind)??;
    thread::spawn(move || {
        for stream in tcp.incoming().flatten() {
            thread::spawn(move || stream.set_nodelay(true).and_then(|()| io::copy(&mut &stream, &mut &stream)));
        }
    });
    thread::spawn(move || {
        let mut buffer = [0; 64];
        while let Ok((len, from)) = udp.recv_from(&mut buffer) {
            let _ = udp.send_to(&buffer[..len], from);
        }
    });
    Ok(())
}

/// A client that repeats one round until it fails or is stopped.
pub struct Client {
    is_over: Arc<AtomicBool>,
    rounds: Arc<AtomicUsize>,
    thread: JoinHandle<Result<()>>,
}

impl Client {
    /// Opens `count` connections. In each round, every one of them exchanges a block.
    pub fn tcp(namespace: &str, to: &str, count: usize) -> Result<Client> {
        let open = |_| {
            let stream = TcpStream::connect(to)?;
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(limit())).map(|()| stream)
        };
        let streams = netns::inside(namespace, || (0..count).map(open).collect::<io::Result<Vec<_>>>())??;
        let (block, to) = (MARKER.repeat(BLOCK_MARKERS), to.to_owned());
        Ok(Client::start(move || {
            for mut stream in &streams {
                let mut echoed = vec![0; block.len()];
                let done = stream.write_all(&block).and_then(|()| stream.read_exact(&mut echoed));
                done.with_context(|| format!("a connection to {to} broke"))?;
                anyhow::ensure!(echoed == block, "data from {to} was changed");
                thread::sleep(PAUSE);
            }
            Ok(())
        }))
    }

    /// Sends one datagram per round, and fails if its echo does not arrive.
    pub fn udp(namespace: &str, to: &str) -> Result<Client> {
        let socket = netns::inside(namespace, || UdpSocket::bind("0.0.0.0:0"))??;
        socket.connect(to)?;
        socket.set_read_timeout(Some(Duration::from_secs(20)))?;
        Ok(Client::start(move || {
            socket.send(MARKER)?;
            socket.recv(&mut [0; 64]).context("a datagram was lost")?;
            thread::sleep(PAUSE);
            Ok(())
        }))
    }

    fn start(round: impl Fn() -> Result<()> + Send + 'static) -> Client {
        let (is_over, rounds) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let (stop, counted) = (is_over.clone(), rounds.clone());
        let thread = thread::spawn(move || {
            while !stop.load(Relaxed) {
                round()?;
                counted.fetch_add(1, Relaxed);
            }
            Ok(())
        });
        Client { is_over, rounds, thread }
    }

    /// Waits for one whole round from now on, or for the client's failure.
    pub fn settle(&self) -> Result<()> {
        let enough = self.rounds.load(Relaxed) + 2;
        wait_until("a client completes a round", limit(), || {
            self.rounds.load(Relaxed) >= enough || self.thread.is_finished()
        })
    }

    /// Stops after a last round, and returns the failure if there was one.
    pub fn finish(self) -> Result<()> {
        self.settle()?;
        self.is_over.store(true, Relaxed);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}
