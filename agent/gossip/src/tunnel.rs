//! Tests the tunnel to other hosts with small and full-size echo requests, which the peer's kernel answers.
//!
//! [`targets`] selects the peers, [`path`] plans the probes for one of them, and [`prober`] sends them through
//! [`sockets`]. The results go to the server, which decides whether a host is at fault.

pub mod native;
mod path;
mod prober;
mod sockets;
pub mod targets;
pub mod underlay;

use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use remuda_api::tunnel::PeerPath;
use tokio::sync::watch;

use crate::Peers;
use prober::Prober;
use targets::Target;

/// Each host continuously probes this many peers on either side of it, whatever the size of the fleet.
pub const EACH_SIDE: usize = 3;
/// A path fails after this long without a packet. It is longer than the server takes to notice a dead host.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The same for a single measurement, for which a user is waiting.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(2);
/// Paths that have no result by then are returned as pending.
const MEASURE_MAX: Duration = Duration::from_secs(6);

/// [`ping`] sends this many requests, and waits this long for each reply.
const PINGS: usize = 3;
const PING_TIMEOUT: Duration = Duration::from_millis(400);

/// Whether the host with this overlay address answers a small echo request through the tunnel.
pub async fn ping(host_ip: Ipv4Addr) -> bool {
    let Ok(socket) = sockets::overlay() else { return false };
    let (token, mut head) = (rand::random(), [0; sockets::HEAD_BYTES]);
    for _ in 0..PINGS {
        let _ = socket.send_to(&sockets::request(token, Duration::ZERO, path::SMALL_BYTES), (host_ip, 0)).await;
        let is_answered = async {
            while let Ok(len) = socket.recv(&mut head).await {
                if matches!(sockets::parse(token, &head[..len]), Some(sockets::Echo::Reply { .. })) {
                    return true;
                }
            }
            false
        };
        if tokio::time::timeout(PING_TIMEOUT, is_answered).await == Ok(true) {
            return true;
        }
    }
    false
}

/// Probes the current targets and stores the results in `peers`, until the sender of `targets` is dropped.
pub async fn run(mut targets: watch::Receiver<Vec<Target>>, peers: Peers) {
    let mut prober = Prober::new(TIMEOUT);
    loop {
        if let Err(error) = prober.send_due().await {
            // The witness probes use the same device, and report a lasting failure as a problem.
            tracing::debug!("cannot send a tunnel probe: {error}");
        }
        peers.set_paths(prober.results(&peers));
        tokio::select! {
            () = prober.wait() => {}
            changed = targets.changed() => match changed {
                Ok(()) => prober.set_targets(&targets.borrow_and_update()),
                Err(_) => return,
            },
        }
    }
}

/// Measures the paths to `targets` once. Fails if this host cannot send probes.
pub async fn measure(targets: &[Target], peers: &Peers) -> io::Result<Vec<PeerPath>> {
    let mut prober = Prober::new(MEASURE_TIMEOUT);
    prober.set_targets(targets);
    let finished = tokio::time::timeout(MEASURE_MAX, async {
        while prober.is_pending() {
            prober.wait().await;
            prober.send_due().await?;
        }
        io::Result::Ok(())
    });
    finished.await.unwrap_or(Ok(()))?;
    Ok(prober.results(peers))
}
