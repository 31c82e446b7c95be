//! Runs the election of floating addresses, and applies its decisions to the host's interfaces.

pub(crate) mod abandoned;
mod lease;
mod reception;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use remuda_agent_balance::floating::{Action, Election, Holder, TICK, TUNNEL_TIMEOUT};
use remuda_agent_model::devices::HOST_DEVICE;
use remuda_agent_model::shown::Shown;
use remuda_api::assignment::floating::Announcement;
use remuda_throttle::Backoff;
use tokio::sync::watch;

use self::lease::{Held, Leases};
use self::reception::Reception;
use crate::dataplane::{Dataplane, with_blocking};
use crate::facts::Network;
use crate::kernel::floating::{Link, NeighbourSocket, links};
use crate::kernel::netlink::Netlink;
use crate::peers::Peers;
use crate::runner::{Next, Outcome, Step, blocking};
use crate::shutdown::Phase;

/// An election keeps its pace while one of its addresses fails.
pub(crate) const RETRY: Backoff = Backoff::from_millis(TICK.as_millis() as u64, TICK.as_millis() as u64);
/// How often the interfaces are read. That is slow on a host with many containers.
const LINKS_INTERVAL: Duration = Duration::from_secs(1);
/// A socket is closed after this long without a probe or an announcement.
const SOCKET_IDLE: Duration = Duration::from_secs(1);

/// The addresses for which this host is a candidate.
#[derive(Default)]
struct Wanted {
    candidates: BTreeMap<IpAddr, Vec<u16>>,
    /// The addresses that are in no host's subnet.
    off_link: BTreeSet<IpAddr>,
    /// The host shuts down, so it gives up each address that has another candidate.
    is_yielding: bool,
}

/// Takes part in the elections for which this host is a candidate.
pub(crate) struct Elector {
    node_id: u16,
    shown: watch::Receiver<Arc<Shown>>,
    network: watch::Receiver<Network>,
    shutdown: watch::Receiver<Phase>,
    /// None while a round runs on another thread.
    host: Option<Candidate>,
    /// False at first, so that the first round removes what an earlier agent held.
    is_clean: bool,
}

impl Elector {
    pub(crate) fn new(
        node_id: u16,
        shown: watch::Receiver<Arc<Shown>>,
        network: watch::Receiver<Network>,
        peers: Peers,
        shutdown: watch::Receiver<Phase>,
        is_in_cluster: bool,
    ) -> Elector {
        let host = Some(Candidate::new(node_id, peers, lease::has_lasting_keeper(is_in_cluster)));
        Elector { node_id, shown, network, shutdown, host, is_clean: false }
    }
}

impl Step for Elector {
    async fn run(&mut self) -> Outcome {
        let current = self.shown.borrow().clone();
        let (wanted, is_ready) = (wanted(&current, self.node_id), current.is_applied);
        drop(current);
        let wanted = wanted.filter(|wanted| !(wanted.candidates.is_empty() && self.is_clean));
        let Some(mut wanted) = wanted else { return Ok(Next::Wait) };
        wanted.is_yielding = *self.shutdown.borrow() != Phase::Running;
        let mut host = self.host.take().expect("each round returns it");
        let (began, network, is_empty) = (Instant::now(), self.network.borrow().clone(), wanted.candidates.is_empty());
        let (result, host) = blocking(move || (host.round(&wanted, &network, is_ready), host)).await;
        (self.host, self.is_clean) = (Some(host), is_empty && result.is_ok());
        result.map_err(|error| error.to_string())?;
        Ok(Next::After(TICK.saturating_sub(began.elapsed())))
    }
}

/// None before the first assignment.
fn wanted(shown: &Shown, node_id: u16) -> Option<Wanted> {
    let mut wanted = Wanted::default();
    for floating in &shown.told.as_ref()?.rest().environment.as_ref()?.floating {
        let candidates: Vec<u16> = floating.candidates.iter().filter_map(|id| u16::try_from(*id).ok()).collect();
        if let (Ok(ip), true) = (floating.address.parse(), candidates.contains(&node_id)) {
            wanted.candidates.insert(ip, candidates);
            wanted.off_link.extend((!floating.is_on_link).then_some(ip));
        }
    }
    Some(wanted)
}

/// Sends this host's replies through the current holder of each address.
pub(crate) struct HolderFollower {
    dataplane: Dataplane,
    holders: watch::Receiver<BTreeMap<IpAddr, u16>>,
    followed: BTreeMap<IpAddr, u16>,
}

impl HolderFollower {
    pub(crate) fn new(dataplane: Dataplane, holders: watch::Receiver<BTreeMap<IpAddr, u16>>) -> HolderFollower {
        HolderFollower { dataplane, holders, followed: BTreeMap::new() }
    }
}

impl Step for HolderFollower {
    async fn run(&mut self) -> Outcome {
        let current = self.holders.borrow().clone();
        if current != self.followed {
            let mut moved = current.clone();
            moved.retain(|ip, holder| self.followed.get(ip) != Some(holder));
            let followed = with_blocking(&self.dataplane, move |kernel| kernel.follow_holders(&moved)).await;
            followed.transpose().map_err(|error| error.to_string())?;
            self.followed = current;
        }
        Ok(Next::Wait)
    }
}

struct Candidate {
    node_id: u16,
    election: Election,
    peers: Peers,
    began: Instant,
    links: Vec<Link>,
    links_due: Duration,
    /// Each with the time of its last use.
    sockets: BTreeMap<IpAddr, (NeighbourSocket, Duration)>,
    /// The MAC address that last answered a probe.
    owners: BTreeMap<IpAddr, [u8; 6]>,
    /// Why an address could not be taken. It is not tried again before the given time, so another host gets its turn.
    failures: BTreeMap<IpAddr, (String, Duration)>,
    /// By interface, and whether the family is IPv6.
    reception: BTreeMap<(u32, bool), Reception>,
    leases: Leases,
    has_lasting_keeper: bool,
}

impl Candidate {
    fn new(node_id: u16, peers: Peers, has_lasting_keeper: bool) -> Candidate {
        let (links, links_due, sockets, owners, failures, reception, leases) = Default::default();
        let (election, began) = (Election::new(node_id), Instant::now());
        Candidate {
            node_id,
            election,
            peers,
            began,
            links,
            links_due,
            sockets,
            owners,
            failures,
            reception,
            leases,
            has_lasting_keeper,
        }
    }

    fn round(&mut self, wanted: &Wanted, network: &Network, is_ready: bool) -> io::Result<()> {
        let Wanted { candidates: wanted, off_link, is_yielding } = wanted;
        let (now, mut netlink) = (self.began.elapsed(), Netlink::open()?);
        if now >= self.links_due && !wanted.is_empty() {
            (self.links, self.links_due) = (links(&network.interfaces.published)?, now + LINKS_INTERVAL);
        }
        let chosen: BTreeMap<IpAddr, Link> = wanted
            .keys()
            .filter_map(|ip| Some((*ip, self.link_for(*ip, off_link.contains(ip), network)?.clone())))
            .collect();
        let mut present = BTreeSet::new();
        for (ip, interface) in netlink.floating_addresses()? {
            if chosen.get(&ip).is_some_and(|link| link.index == interface) {
                present.insert(ip);
            } else {
                netlink.delete_floating_address(interface, ip)?;
                tracing::info!("released the floating address {ip}");
            }
        }
        self.election.configure(wanted, &present, now);
        self.listen(wanted, now);
        // The device is missing before the dataplane is set up, and while the host leaves the fleet.
        let is_ready = is_ready && nix::net::if_::if_nametoindex(HOST_DEVICE).is_ok();
        let deaf = self.without_reception(&mut netlink, wanted, &chosen, &present, now);
        let is_usable = |ip| {
            let has_carrier = chosen.get(&ip).is_some_and(|link| link.has_carrier);
            let is_given_up = *is_yielding && wanted.get(&ip).is_some_and(|candidates| candidates.len() > 1);
            let may_take = is_ready && !self.failures.contains_key(&ip) && !deaf.contains(&ip);
            has_carrier && !is_given_up && (present.contains(&ip) || may_take)
        };
        let is_reachable = |id| self.peers.last_probe(id).is_some_and(|time| time.elapsed() < TUNNEL_TIMEOUT);
        let mut announced = Vec::new();
        for (ip, action) in self.election.tick(now, &is_usable, &is_reachable) {
            // An address that could not be taken is not announced.
            let is_skipped = action == Action::Announce && !present.contains(&ip) && self.failures.contains_key(&ip);
            let Some(link) = chosen.get(&ip).filter(|_| !is_skipped) else { continue };
            announced.extend((action == Action::Announce).then_some(ip));
            if let Err(error) = self.execute(&mut netlink, link, ip, action, now) {
                let problem = format!("cannot announce {ip} on {}: {error}", link.name);
                self.failures.entry(ip).or_insert((problem, now + 5 * LINKS_INTERVAL));
            }
        }
        let ((message, peers), floating) = (self.election.heartbeat(), self.peers.floating());
        if !announced.is_empty() {
            floating.publish(self.node_id, &announced);
        }
        floating.send(&message, peers, self.election.watched());
        floating.conflicts.store(self.election.conflicts, Relaxed);
        let view: Vec<_> = wanted.keys().map(|ip| self.describe(*ip, chosen.get(ip), now)).collect();
        floating.view.send_if_modified(|old| std::mem::replace(old, view.clone()) != view);
        let held = chosen.iter().filter(|(ip, _)| present.contains(*ip)).map(|(&ip, link)| Held {
            ip,
            interface: link.index,
            has_standby: self.has_lasting_keeper && self.election.has_standby(ip, now),
        });
        let held = Vec::from_iter(held);
        self.leases.update(&mut netlink, &held, now)
    }

    /// The addresses for which this host is a standby, and on whose link it receives nothing.
    fn without_reception(
        &mut self,
        netlink: &mut Netlink,
        wanted: &BTreeMap<IpAddr, Vec<u16>>,
        chosen: &BTreeMap<IpAddr, Link>,
        present: &BTreeSet<IpAddr>,
        now: Duration,
    ) -> BTreeSet<IpAddr> {
        let mut groups: BTreeMap<(u32, bool), (&Link, Vec<IpAddr>)> = BTreeMap::new();
        let is_standby = |ip| !present.contains(ip) && wanted.get(ip).is_some_and(|candidates| candidates.len() > 1);
        for (ip, link) in chosen.iter().filter(|(ip, _)| is_standby(*ip)) {
            groups.entry((link.index, ip.is_ipv6())).or_insert((link, Vec::new())).1.push(*ip);
        }
        self.reception.retain(|key, _| groups.contains_key(key));
        let (mut deaf, is_alone) = (BTreeSet::new(), self.election.is_alone(now));
        for (key, (link, ips)) in groups {
            if !self.reception.entry(key).or_default().test(netlink, link, &ips, is_alone, now) {
                deaf.extend(ips);
            }
        }
        deaf
    }

    /// The interface in whose subnet the address is, or the first uplink for an address outside all subnets.
    fn link_for(&self, ip: IpAddr, is_off_link: bool, network: &Network) -> Option<&Link> {
        let on_link = self.links.iter().find(|link| link.subnets.iter().any(|subnet| subnet.contains(ip)));
        on_link
            .or_else(|| self.links.iter().find(|link| is_off_link && network.interfaces.primary.contains(&link.name)))
    }

    /// Passes heartbeats and the answers to probes to the election.
    fn listen(&mut self, wanted: &BTreeMap<IpAddr, Vec<u16>>, now: Duration) {
        for (ip, (socket, _)) in &self.sockets {
            if let Some(mac) = socket.owner() {
                self.owners.insert(*ip, mac);
                self.election.answered(*ip, now);
            }
        }
        for (from, message) in self.peers.floating().receive() {
            self.election.receive(from, &message, now);
        }
        self.sockets.retain(|ip, (_, used)| wanted.contains_key(ip) && now < *used + SOCKET_IDLE);
        self.owners.retain(|ip, _| wanted.contains_key(ip));
        self.failures.retain(|_, (_, until)| now < *until);
    }

    fn execute(
        &mut self,
        netlink: &mut Netlink,
        link: &Link,
        ip: IpAddr,
        action: Action,
        now: Duration,
    ) -> io::Result<()> {
        let floating = self.peers.floating();
        match action {
            Action::Take => {
                netlink.add_floating_address(link.index, ip)?;
                floating.takeovers.fetch_add(1, Relaxed);
                tracing::info!("announcing the floating address {ip} on {}", link.name);
            }
            Action::Release => {
                netlink.delete_floating_address(link.index, ip)?;
                tracing::info!("released the floating address {ip}");
            }
            Action::Probe | Action::Announce => {
                let open = self.sockets.remove(&ip).map(|(socket, _)| Ok(socket));
                let socket = open.unwrap_or_else(|| NeighbourSocket::open(link, ip))?;
                if action == Action::Probe {
                    socket.probe()?;
                } else {
                    socket.announce()?;
                    floating.announcements.fetch_add(1, Relaxed);
                }
                self.sockets.insert(ip, (socket, now));
            }
        }
        Ok(())
    }

    fn describe(&self, ip: IpAddr, link: Option<&Link>, now: Duration) -> Announcement {
        let holder = self.election.holder(ip, now);
        let problem = match (link, self.failures.get(&ip), self.owners.get(&ip)) {
            (None, ..) => "no Ethernet interface that serves published ports is on its link".to_owned(),
            (Some(link), ..) if !link.has_carrier => format!("{} has no carrier", link.name),
            (_, Some((problem, _)), _) => problem.clone(),
            (.., Some(mac)) if holder == Holder::Unknown => {
                let mac = mac.map(|byte| format!("{byte:02x}")).join(":");
                format!("the address is in use by {mac}, which is another machine or a host whose agent is down")
            }
            _ if self.election.has_isolated_rival(ip, now) => {
                "a host that receives no packets announces it too: repair that host's network, or switch it off"
                    .to_owned()
            }
            _ => String::new(),
        };
        let holder = if let Holder::Host(node_id) = holder { node_id.into() } else { 0 };
        let interface = link.map(|link| link.name.clone()).unwrap_or_default();
        Announcement { address: ip.to_string(), holder, interface, problem }
    }
}
