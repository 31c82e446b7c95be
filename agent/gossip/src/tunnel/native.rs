//! Tests whether the network delivers container packets without encapsulation.
//!
//! A probe is a full-size echo request between two host endpoints, with a mark that makes the dataplane send it natively.
//! The reply returns through the tunnel, so each direction is judged separately.

mod health;
pub mod status;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use self::health::{Health, State};
use self::status::Status;
use super::sockets::{self, Echo, HEAD_BYTES};

/// The time between two calls of [`Prober::tick`], and the time within which a reply must arrive.
pub const TICK: Duration = Duration::from_millis(200);
/// The interval of probes on a path that works.
const IDLE_TICKS: u32 = 3;
/// In a large fleet the interval grows, so that a host sends no more than about 80 probes per second.
const PROBES_PER_TICK: usize = 16;
/// Limits the work of one tick during an ICMP flood to the host endpoint.
const READS_MAX: usize = 8192;

pub struct Prober {
    token: u64,
    /// By the overlay address of the peer's host endpoint.
    paths: BTreeMap<IpAddr, Health>,
    /// For IPv4 and IPv6.
    sockets: [Option<UdpSocket>; 2],
}

impl Default for Prober {
    fn default() -> Prober {
        Prober { token: rand::random(), paths: BTreeMap::new(), sockets: [None, None] }
    }
}

impl Prober {
    /// An address that was a target before keeps its result.
    pub fn set_targets(&mut self, targets: &[IpAddr]) {
        let mut before = std::mem::take(&mut self.paths);
        self.paths = targets.iter().map(|ip| (*ip, before.remove(ip).unwrap_or_default())).collect();
    }

    /// Whether traffic for the host endpoint's family may be sent natively.
    pub fn works(&self, ip: IpAddr) -> bool {
        self.state(ip) == State::Works
    }

    /// The status of a peer whose host endpoint has these addresses.
    pub fn status(&self, ip: IpAddr, ip6: Option<IpAddr>) -> Status {
        match (self.state(ip), ip6.map_or(State::Works, |ip6| self.state(ip6))) {
            (State::Works, State::Works) => Status::Native,
            (State::Works, State::Blocked) => Status::Ipv6Blocked,
            (State::Blocked, _) => Status::Blocked,
            _ => Status::Probing,
        }
    }

    fn state(&self, ip: IpAddr) -> State {
        self.paths.get(&ip).map_or(State::Probing, |health| health.state)
    }

    /// Reads the replies and sends the probes that are due, without blocking. Returns whether a result has changed.
    pub fn tick(&mut self, size_bytes: u16) -> bool {
        let states = |paths: &BTreeMap<IpAddr, Health>| paths.values().map(|health| health.state).collect::<Vec<_>>();
        let before = states(&self.paths);
        self.read_replies();
        let idle_ticks = IDLE_TICKS.max((self.paths.len() / PROBES_PER_TICK) as u32);
        for (ip, health) in &mut self.paths {
            let socket = &mut self.sockets[usize::from(ip.is_ipv6())];
            // A probe that cannot be sent counts as lost, which leads to the tunnel.
            if health.tick(idle_ticks)
                && let Err(error) = send(socket, *ip, &sockets::native_request(self.token, ip.is_ipv6(), size_bytes))
            {
                tracing::debug!("cannot send a native routing probe to {ip}: {error}");
                // `remuda0` may have been recreated.
                *socket = None;
            }
        }
        before != states(&self.paths)
    }

    fn read_replies(&mut self) {
        let mut head = [0; HEAD_BYTES];
        for socket in self.sockets.iter().flatten() {
            for _ in 0..READS_MAX {
                let Ok((len, source)) = socket.recv_from(&mut head) else { break };
                let is_reply = match source {
                    SocketAddr::V4(_) => matches!(sockets::parse(self.token, &head[..len]), Some(Echo::Reply { .. })),
                    SocketAddr::V6(_) => sockets::is_reply6(self.token, &head[..len]),
                };
                if is_reply && let Some(health) = self.paths.get_mut(&source.ip()) {
                    health.on_reply();
                }
            }
        }
    }
}

fn send(socket: &mut Option<UdpSocket>, to: IpAddr, probe: &[u8]) -> io::Result<()> {
    let socket = match socket {
        Some(socket) => socket,
        empty => empty.insert(sockets::native(to.is_ipv6())?),
    };
    socket.send_to(probe, SocketAddr::new(to, 0)).map(drop)
}
