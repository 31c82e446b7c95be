//! Sealed pings between agents over UDP 8445: the doing part, one task, one socket for each address family.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use remuda_abi::addr::GOSSIP_PORT;
use remuda_sys::problems::Problems;
use tokio::net::UdpSocket;

use super::roster::{Place, Roster};
use super::seal::{DATAGRAM_MAX_BYTES, FleetKey, Refusal};
use super::swim::Swim;
use super::talks::Talks;
use super::{Counts, Peers, Rosters};

const ABOUT: &str = "gossip";
const ABOUT_SECOND: &str = "gossip over IPv6";
/// A port that is taken is tried again this often.
const RETRY: Duration = Duration::from_secs(1);
/// With so many peers and not one word from any for so long, it is the way that is closed.
const PEERS_EXPECTED: usize = 2;
const UNHEARD: Duration = Duration::from_secs(10);
/// A longer gap between two checks for silence means that the process was paused, or had no peer to ping.
const PAUSE: Duration = Duration::from_secs(5);

/// Gossips for as long as the agent runs, with those who are on the roster, where the fleet has a key.
pub async fn run(mut rosters: Rosters, peers: Peers, problems: Problems) {
    loop {
        let roster = rosters.borrow_and_update().clone();
        let sealed = roster.and_then(|roster| Some((roster.own.key.clone()?, roster)));
        problems.clear(ABOUT_SECOND);
        let goes_on = match sealed {
            None => rosters.changed().await.is_ok(),
            Some((key, roster)) => match bind(roster.own.underlay.first) {
                Ok(socket) => Gossip::new(socket, key, &roster, &peers, &problems).run(&mut rosters).await,
                Err(what) => {
                    problems.set(ABOUT, what);
                    tokio::time::timeout(RETRY, rosters.changed()).await.map_or(true, |changed| changed.is_ok())
                }
            },
        };
        if !goes_on {
            return;
        }
    }
}

fn bind(ip: IpAddr) -> Result<UdpSocket, String> {
    let address = SocketAddr::new(ip, GOSSIP_PORT);
    let socket = std::net::UdpSocket::bind(address);
    socket.and_then(|socket| socket.set_nonblocking(true).and_then(|()| UdpSocket::from_std(socket))).map_err(|error| {
        format!(
            "cannot listen on {address}/udp: {error}; other hosts cannot tell whether this agent is alive (find \
             the port's user with `ss -lunp`)"
        )
    })
}

struct Gossip<'a> {
    socket: UdpSocket,
    /// The IPv6 socket of a dual-stack host. Gossip over IPv4 continues while it is missing or changes.
    second: Option<UdpSocket>,
    own: Place,
    talks: Talks,
    swim: Swim,
    peer_count: usize,
    /// Only these get replies to MTU probes, which are not authenticated.
    peer_ips: BTreeSet<IpAddr>,
    /// Talks and swim count time from here.
    begin: Instant,
    /// Silence counts from here, because an agent that does not run cannot hear its peers.
    listening_since: Instant,
    silence_checked: Instant,
    peers: &'a Peers,
    problems: &'a Problems,
}

impl<'a> Gossip<'a> {
    fn new(socket: UdpSocket, key: FleetKey, roster: &Roster, peers: &'a Peers, problems: &'a Problems) -> Self {
        let own = roster.own.clone();
        let talks = Talks::new(key, own.node_id, rand::random());
        let swim = Swim::new(own.node_id, rand::random());
        let begin = Instant::now();
        let (listening_since, silence_checked) = (begin, begin);
        let mut gossip = Gossip {
            socket,
            second: None,
            own,
            talks,
            swim,
            peer_count: 0,
            peer_ips: BTreeSet::new(),
            begin,
            listening_since,
            silence_checked,
            peers,
            problems,
        };
        gossip.set_peers(roster);
        gossip
    }

    /// True to begin anew, false when nobody is left to say who the peers are.
    async fn run(mut self, rosters: &mut Rosters) -> bool {
        self.problems.clear(ABOUT);
        // One byte more than a datagram may have shows that it was longer.
        let mut buffer = [0; DATAGRAM_MAX_BYTES + 1];
        loop {
            let due = self.swim.due().map(|due| tokio::time::Instant::from_std(self.begin + due));
            tokio::select! {
                received = receive_any(&self.socket, self.second.as_ref(), &mut buffer) => match received {
                    Ok((len, from)) => self.receive(from, &buffer[..len]),
                    Err(error) => {
                        self.problems.set(ABOUT, format!("receive on {}/udp: {error}", self.own.underlay.first));
                        tokio::time::sleep(RETRY).await;
                        return true;
                    }
                },
                () = self.peers.floating().has_outgoing.notified() => self.send_heartbeat(),
                () = until(due) => {
                    self.swim.work(self.begin.elapsed());
                    self.judge_silence();
                    self.bind_second();
                }
                changed = rosters.changed() => {
                    let roster = rosters.borrow_and_update().clone();
                    match roster.filter(|roster| self.continues_with(&roster.own)) {
                        Some(roster) => self.set_peers(&roster),
                        None => return changed.is_ok(),
                    }
                }
            }
            self.send_messages();
        }
    }

    /// A new key interrupts no conversation.
    fn continues_with(&self, own: &Place) -> bool {
        (own.node_id, own.underlay.first) == (self.own.node_id, self.own.underlay.first) && own.key.is_some()
    }

    fn bind_second(&mut self) {
        if self.second.is_some() {
            return;
        }
        match self.own.underlay.second.map(bind).transpose() {
            Ok(socket) => {
                self.second = socket;
                self.problems.clear(ABOUT_SECOND);
            }
            Err(what) => self.problems.set(ABOUT_SECOND, what),
        }
    }

    fn set_peers(&mut self, roster: &Roster) {
        if self.own.underlay.second != roster.own.underlay.second {
            self.second = None;
        }
        self.own = roster.own.clone();
        self.bind_second();
        if let Some(key) = &roster.own.key {
            self.talks.set_keys(key, roster.other_key.as_ref());
        }
        self.swim.set_peers(&roster.peers.keys().copied().collect(), self.begin.elapsed());
        self.talks.set_peers(&roster.peers.iter().map(|(id, peer)| (*id, peer.underlay)).collect::<BTreeMap<_, _>>());
        self.peer_count = roster.peers.len();
        let addresses = roster.peers.values().map(|peer| peer.underlay);
        self.peer_ips = addresses.flat_map(|ips| std::iter::once(ips.first).chain(ips.second)).collect();
        // Whose silence was a problem may be gone, and with few left nobody expects a word.
        if self.peer_count < PEERS_EXPECTED {
            self.problems.clear(ABOUT);
        }
    }

    fn receive(&mut self, from: SocketAddr, datagram: &[u8]) {
        if crate::private::is_challenge(datagram) {
            if let Some(answer) = crate::private::answer(&self.own, from, datagram) {
                let _ = self.socket.try_send_to(&answer, from);
            }
            return;
        }
        if let Some(reply) = crate::tunnel::underlay::reply(datagram) {
            if self.peer_ips.contains(&from.ip()) {
                self.send_to(from, &reply);
            }
            return;
        }
        let now = self.begin.elapsed();
        match self.talks.receive(from.ip(), datagram, now) {
            Ok(heard) => {
                Counts::add(&self.peers.counts().received);
                if let Some(lived_after) = heard.lived_after {
                    self.peers.heard(heard.from, self.begin + lived_after);
                    self.problems.clear(ABOUT);
                }
                if let Some(answer) = heard.answer {
                    self.send(heard.from, &answer);
                }
                if let [crate::floating::HEARTBEAT, claims @ ..] = &heard.payload[..] {
                    self.peers.floating().deliver(heard.from, claims);
                } else if let [crate::floating::NOTICE, addresses @ ..] = &heard.payload[..] {
                    self.peers.floating().deliver_notice(heard.from, addresses);
                } else if !heard.payload.is_empty() && self.swim.receive(heard.from, &heard.payload, now).is_err() {
                    self.peers.counts().dropped(Refusal::Payload);
                }
            }
            Err(dropped) => {
                self.peers.counts().dropped(dropped.refusal);
                if let Some((to, answer)) = dropped.answer {
                    self.send(to, &answer);
                }
            }
        }
    }

    fn send_heartbeat(&mut self) {
        let (message, peers) = self.peers.floating().take_outgoing();
        self.send_to_each(peers.into_iter().collect(), &message);
        if let Some(notice) = self.peers.floating().take_notice() {
            self.send_to_each(self.talks.peer_ids(), &notice);
        }
    }

    fn send_to_each(&mut self, peers: Vec<u16>, message: &[u8]) {
        for to in peers {
            if let Some(datagram) = self.talks.write(to, message, self.begin.elapsed()) {
                self.send(to, &datagram);
            }
        }
    }

    fn send_messages(&mut self) {
        for (to, message) in self.swim.take_outgoing() {
            if let Some(datagram) = self.talks.write(to, &message, self.begin.elapsed()) {
                self.send(to, &datagram);
            }
        }
    }

    /// A datagram that cannot be sent is a lost one: pings are repeated.
    fn send(&self, to: u16, datagram: &[u8]) {
        let Some(ip) = self.talks.address(to) else { return };
        self.send_to(SocketAddr::new(ip, GOSSIP_PORT), datagram);
    }

    fn send_to(&self, to: SocketAddr, datagram: &[u8]) {
        let is_first = to.is_ipv6() == self.own.underlay.first.is_ipv6();
        let socket = if is_first { Some(&self.socket) } else { self.second.as_ref() };
        if socket.is_some_and(|socket| socket.try_send_to(datagram, to).is_ok()) {
            Counts::add(&self.peers.counts().sent);
        }
    }

    fn judge_silence(&mut self) {
        let now = Instant::now();
        if now - std::mem::replace(&mut self.silence_checked, now) >= PAUSE {
            self.listening_since = now;
        }
        let since = self.peers.last_word().map_or(self.listening_since, |last| last.max(self.listening_since));
        if self.peer_count >= PEERS_EXPECTED && since.elapsed() >= UNHEARD {
            let what = format!(
                "none of the other {} hosts responds on {GOSSIP_PORT}/udp: this host is isolated, or a firewall \
                 blocks the port",
                self.peer_count
            );
            self.problems.set(ABOUT, what);
        }
    }
}

/// The next datagram on either socket. It is safe to cancel.
async fn receive_any(
    first: &UdpSocket,
    second: Option<&UdpSocket>,
    buffer: &mut [u8; DATAGRAM_MAX_BYTES + 1],
) -> io::Result<(usize, SocketAddr)> {
    let Some(second) = second else { return first.recv_from(buffer).await };
    let mut other = [0; DATAGRAM_MAX_BYTES + 1];
    let (len, from) = tokio::select! {
        received = first.recv_from(buffer) => return received,
        received = second.recv_from(&mut other) => received?,
    };
    buffer[..len].copy_from_slice(&other[..len]);
    Ok((len, from))
}

async fn until(due: Option<tokio::time::Instant>) {
    match due {
        Some(due) => tokio::time::sleep_until(due).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests;
