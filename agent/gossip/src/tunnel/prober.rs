//! Sends the probes that each [`Path`] plans, and collects evidence for the cause of a failure.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::time::{Duration, Instant};

use remuda_api::tunnel::{OVERHEAD_BYTES, PathState, PeerPath};
use tokio::net::UdpSocket;

use super::path::{Path, SMALL_BYTES};
use super::sockets::{self, Echo, HEAD_BYTES};
use super::targets::Target;
use crate::Peers;

/// Spreads the first rounds of many peers, so that they do not leave as one burst.
const STAGGER: Duration = Duration::from_millis(1);
/// Evidence for a cause expires after this time.
const EVIDENCE_MAX: Duration = Duration::from_secs(20);

struct Entry {
    target: Target,
    path: Path,
    due: Instant,
    rtt: Option<Duration>,
    /// When the path began to fail. Only later evidence explains the failure.
    failing_since: Option<Instant>,
    /// When the peer last answered an echo request on the underlay.
    reached: Option<Instant>,
}

/// Sockets that are open only while a path is failing.
struct Diagnosis {
    tap: UdpSocket,
    underlay: UdpSocket,
    /// Open only if a failing path uses IPv6.
    underlay6: Option<UdpSocket>,
}

pub(super) struct Prober {
    /// By the peer's overlay address.
    entries: BTreeMap<Ipv4Addr, Entry>,
    timeout: Duration,
    token: u64,
    began: Instant,
    overlay: Option<UdpSocket>,
    diagnosis: Option<Diagnosis>,
}

impl Prober {
    pub(super) fn new(timeout: Duration) -> Prober {
        let (token, began) = (rand::random(), Instant::now());
        Prober { entries: BTreeMap::new(), timeout, token, began, overlay: None, diagnosis: None }
    }

    /// A target that has not changed keeps its result.
    pub(super) fn set_targets(&mut self, targets: &[Target]) {
        self.entries.retain(|_, entry| targets.contains(&entry.target));
        let mut due = Instant::now();
        for target in targets {
            let path = Path::new(target.full_bytes, self.timeout);
            let entry = Entry { target: *target, path, due, rtt: None, failing_since: None, reached: None };
            self.entries.entry(target.host_ip).or_insert(entry);
            due += STAGGER;
        }
    }

    pub(super) fn is_pending(&self) -> bool {
        self.entries.values().any(|entry| entry.path.state() == PathState::Pending)
    }

    /// Handles one packet, or returns when a round is due. It is safe to cancel.
    pub(super) async fn wait(&mut self) {
        let due = self.entries.values().map(|entry| entry.due).min();
        let diagnosis = self.diagnosis.as_ref();
        let echo = tokio::select! {
            () = tokio::time::sleep_until(due.unwrap_or(self.began).into()), if due.is_some() => None,
            echo = receive(self.overlay.as_ref(), self.token) => echo,
            echo = receive(diagnosis.map(|open| &open.tap), self.token) => echo,
            // The underlay socket is bound to no device, so it also gets a copy of each overlay reply.
            echo = receive(diagnosis.map(|open| &open.underlay), !self.token) => echo,
            source = receive6(diagnosis.and_then(|open| open.underlay6.as_ref()), !self.token) => {
                source.into_iter().for_each(|source| self.on_underlay_reply(source));
                None
            }
        };
        match echo {
            Some(Echo::Request { source }) => self.entries.get_mut(&source).into_iter().for_each(Entry::on_request),
            Some(Echo::Reply { source, size_bytes, sent }) => self.on_reply(source, size_bytes, sent),
            None => {}
        }
    }

    fn on_reply(&mut self, source: Ipv4Addr, size_bytes: u16, sent: Duration) {
        if let Some(entry) = self.entries.get_mut(&source) {
            entry.path.on_reply(size_bytes);
            entry.failing_since = None;
            if size_bytes == SMALL_BYTES || entry.rtt.is_none() {
                entry.rtt = Some(self.began.elapsed().saturating_sub(sent));
            }
        } else {
            self.on_underlay_reply(source.into());
        }
    }

    fn on_underlay_reply(&mut self, source: IpAddr) {
        if let Some(entry) = self.entries.values_mut().find(|entry| entry.target.underlay_ip == source) {
            entry.reached = Some(Instant::now());
        }
    }

    /// Sends every round that is due. After an error, the affected paths are pending and the next round tries again.
    pub(super) async fn send_due(&mut self) -> io::Result<()> {
        let now = Instant::now();
        let due: Vec<Ipv4Addr> = self.entries.iter().filter(|(_, entry)| entry.due <= now).map(|(ip, _)| *ip).collect();
        let mut result = Ok(());
        for host_ip in due {
            if let Err(error) = self.send_round(host_ip, now).await {
                self.entries.get_mut(&host_ip).into_iter().for_each(|entry| entry.path.reset());
                // `remuda0` may have been recreated.
                self.overlay = None;
                self.close_diagnosis();
                result = Err(error);
            }
        }
        if self.diagnosis.is_some() && !self.entries.values().any(|entry| entry.path.is_failing()) {
            self.close_diagnosis();
        }
        result
    }

    async fn send_round(&mut self, host_ip: Ipv4Addr, now: Instant) -> io::Result<()> {
        let Some(entry) = self.entries.get_mut(&host_ip) else { return Ok(()) };
        let round = entry.path.next_round();
        entry.due = now + round.wait;
        let overlay = match &mut self.overlay {
            Some(socket) => socket,
            empty => empty.insert(sockets::overlay()?),
        };
        for size_bytes in round.sizes_bytes {
            let probe = sockets::request(self.token, self.began.elapsed(), size_bytes);
            overlay.send_to(&probe, SocketAddrV4::new(host_ip, 0)).await?;
        }
        if entry.path.is_failing() {
            entry.failing_since.get_or_insert(now);
            let diagnosis = match &mut self.diagnosis {
                Some(open) => open,
                empty => {
                    empty.insert(Diagnosis { tap: sockets::tap()?, underlay: sockets::underlay()?, underlay6: None })
                }
            };
            // Having no route to the peer is a result too: it stays unreached.
            let (socket, probe) = match (entry.target.underlay_ip, &mut diagnosis.underlay6) {
                (IpAddr::V4(_), _) => {
                    (&diagnosis.underlay, sockets::request(!self.token, self.began.elapsed(), SMALL_BYTES))
                }
                (IpAddr::V6(_), Some(socket)) => (&*socket, sockets::request6(!self.token)),
                (IpAddr::V6(_), empty) => (&*empty.insert(sockets::underlay6()?), sockets::request6(!self.token)),
            };
            let _ = socket.send_to(&probe, (entry.target.underlay_ip, 0)).await;
        }
        Ok(())
    }

    /// Closing a packet socket waits for an RCU grace period, which must not hold up other tasks.
    fn close_diagnosis(&mut self) {
        if let Some(diagnosis) = self.diagnosis.take() {
            tokio::task::spawn_blocking(move || drop(diagnosis));
        }
    }

    pub(super) fn results(&self, peers: &Peers) -> Vec<PeerPath> {
        self.entries.values().map(|entry| entry.result(peers)).collect()
    }
}

impl Entry {
    fn on_request(&mut self) {
        self.path.on_request();
    }

    fn result(&self, peers: &Peers) -> PeerPath {
        let Target { node_id, host_ip, underlay_ip, full_bytes } = self.target;
        let explains = |at: Instant| self.failing_since.is_some_and(|since| at >= since) && at.elapsed() < EVIDENCE_MAX;
        let stranger = peers.stranger(host_ip).filter(|_| underlay_ip.is_ipv4());
        let translated = stranger.filter(|(source, at)| *source != underlay_ip && explains(*at));
        let mtu_bytes = self.path.mtu_bytes();
        PeerPath {
            node_id: node_id.into(),
            state: self.path.state().into(),
            probed_mtu: u32::from(full_bytes) + OVERHEAD_BYTES,
            path_mtu: mtu_bytes.map_or(0, |mtu| u32::from(mtu) + OVERHEAD_BYTES),
            rtt_us: mtu_bytes.and(self.rtt).map_or(0, |rtt| u32::try_from(rtt.as_micros()).unwrap_or(u32::MAX)),
            is_reachable: self.reached.max(peers.last_gossip(node_id)).is_some_and(explains),
            translated_source: translated.map(|(source, _)| source.to_string()).unwrap_or_default(),
            underlay_mtu: peers.underlay_mtu(node_id).into(),
        }
    }
}

/// Never returns without a socket. A receive error is reported once by the kernel and needs no handling.
async fn receive(socket: Option<&UdpSocket>, token: u64) -> Option<Echo> {
    let Some(socket) = socket else { return std::future::pending().await };
    let mut head = [0; HEAD_BYTES];
    let len = socket.recv(&mut head).await.ok()?;
    sockets::parse(token, &head[..len])
}

/// Like [`receive`] for ICMPv6. Returns the source of a reply.
async fn receive6(socket: Option<&UdpSocket>, token: u64) -> Option<IpAddr> {
    let Some(socket) = socket else { return std::future::pending().await };
    let mut head = [0; HEAD_BYTES];
    let (len, from) = socket.recv_from(&mut head).await.ok()?;
    sockets::is_reply6(token, &head[..len]).then_some(from.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_starts_again_when_its_family_changes() {
        let (host_ip, ip6) = (Ipv4Addr::new(10, 42, 2, 1), "2001:db8::2".parse().unwrap());
        let target = Target { node_id: 2, host_ip, underlay_ip: [192, 0, 2, 2].into(), full_bytes: 1430 };
        let mut prober = Prober::new(Duration::from_secs(5));
        prober.set_targets(&[target]);
        prober.on_reply(Ipv4Addr::new(192, 0, 2, 2), SMALL_BYTES, Duration::ZERO);
        prober.on_reply(host_ip, SMALL_BYTES, Duration::ZERO);
        let evidence =
            |prober: &Prober| prober.entries.values().map(|it| (it.rtt.is_some(), it.reached.is_some())).next();
        prober.set_targets(&[target]);
        assert_eq!(evidence(&prober), Some((true, true)));
        prober.set_targets(&[Target { underlay_ip: ip6, ..target }]);
        prober.on_underlay_reply(target.underlay_ip);
        assert_eq!(evidence(&prober), Some((false, false)));
        prober.on_underlay_reply(ip6);
        assert_eq!(evidence(&prober), Some((false, true)));
        assert_eq!(prober.results(&Peers::default())[0].probed_mtu, 1480);
    }
}
