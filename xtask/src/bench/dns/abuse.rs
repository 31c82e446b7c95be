//! A container hoards connections to the name server and floods it; how long another one of the same host waits meanwhile.

use anyhow::{Context, Result, anyhow};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use remuda_lab::netns;
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;

use super::{Server, client};

/// Idle ones.
pub const CONNECTIONS: usize = 10_000;
/// Questions of the other container.
const QUESTIONS: usize = 5_000;

/// How long each question took in microseconds, while the container in namespace `greedy` does its worst.
pub fn beside(server: &Server, greedy: &str) -> Result<Vec<f64>> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard)?;
    let (is_over, (tell, hoarded)) = (AtomicBool::new(false), mpsc::channel());
    let greedy = Server { client: greedy.to_owned(), ..*server };
    thread::scope(|scope| {
        let abuse = scope.spawn(|| -> Result<()> {
            let connections = netns::inside(&greedy.client, || hoard(server.address))??;
            tell.send(()).context("the measuring thread has stopped")?;
            while !is_over.load(Ordering::Relaxed) {
                client::at_rate(&greedy)?;
            }
            drop(connections);
            Ok(())
        });
        // Nobody tells if it could not be done; then the thread says why.
        let took = hoarded
            .recv_timeout(client::SECOND * 60)
            .ok()
            .map(|()| client::one_by_one(server, 0..super::SERVICES, QUESTIONS));
        is_over.store(true, Ordering::Relaxed);
        abuse.join().map_err(|_| anyhow!("the flood panicked"))??;
        took.context("the flood did not start")?
    })
}

/// The server closes those it does not want; this end of them stays.
fn hoard(address: SocketAddr) -> Result<Vec<TcpStream>> {
    let connect = |nth| TcpStream::connect(address).with_context(|| format!("connection {nth} to {address}"));
    (0..CONNECTIONS).map(connect).collect()
}
