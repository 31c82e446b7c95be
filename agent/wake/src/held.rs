//! Finds the services for which clients are waiting, and delivers their SYNs when there is a backend.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use remuda_abi::addr::RELAY_OCTETS;
use remuda_abi::counter::DropReason;
use remuda_abi::event::{Event, EventKind};
use remuda_agent_dataplane::replay::{Arrival, replay};
use remuda_agent_model::action::last_word;
use remuda_agent_model::shown::Shown;
use remuda_api::assignment::{Service, ServicePort};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, watch};

use crate::Findings;
use crate::backlog::Backlog;
use crate::syn::Syn;
use crate::watched::Watched;

/// A client's first retransmission comes after one second (RFC 6298). The rest is a margin.
const GAP_MIN: Duration = Duration::from_secs(2);
/// The longest gap between two SYNs of a Linux client, with the same margin.
const GAP_MAX: Duration = Duration::from_secs(66);
/// SYNs are sent at most this long after a change or a drop. That usually gives the maps time to follow, and collects SYNs into batches.
const RELEASE_DELAY: Duration = Duration::from_millis(20);

/// The dropped SYNs for one service.
#[derive(Clone, Copy)]
struct Waiting {
    first: Instant,
    last: Instant,
}

impl Waiting {
    /// By then every client has sent its next SYN, because each gap is at most as long as all earlier ones together.
    /// The service must not sleep again before that.
    fn until(self) -> Instant {
        self.last + (self.last - self.first + GAP_MIN).min(GAP_MAX)
    }
}

/// Runs until the agent stops. `events` subscribes to the dataplane's event buffer.
pub async fn hold(
    mut shown: watch::Receiver<Arc<Shown>>,
    events: Box<dyn Fn() -> broadcast::Receiver<Event> + Send>,
    findings: watch::Sender<Findings>,
) {
    let mut watched = Watched::default();
    loop {
        watched.follow(&shown.borrow_and_update());
        if watched.waking().next().is_some() {
            let events = events();
            listen(&mut watched, &mut shown, events, &findings).await;
            findings.send_modify(|findings| findings.awaited_services.clear());
        }
        if shown.changed().await.is_err() {
            return;
        }
    }
}

/// Returns when no service wakes on connect any more.
async fn listen(
    watched: &mut Watched,
    shown: &mut watch::Receiver<Arc<Shown>>,
    mut events: broadcast::Receiver<Event>,
    findings: &watch::Sender<Findings>,
) {
    let (mut waiting, mut backlog) = (BTreeMap::<u32, Waiting>::new(), Backlog::default());
    let mut release_at = None;
    while watched.waking().next().is_some() {
        let expiry = waiting.values().map(|one| one.until()).min();
        tokio::select! {
            event = events.recv() => match event {
                Ok(event) => record(watched, &event, &mut waiting, &mut backlog),
                Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return,
            },
            changed = shown.changed() => match changed {
                Ok(()) => watched.follow(&shown.borrow_and_update()),
                Err(_) => return,
            },
            () = tokio::time::sleep_until(expiry.unwrap_or_else(Instant::now).into()), if expiry.is_some() => {}
            () = tokio::time::sleep_until(release_at.unwrap_or_else(Instant::now).into()), if release_at.is_some() => {
                deliver(backlog.release(Instant::now(), |id| watched.is_served(id))).await;
                release_at = backlog.is_sending().then(|| Instant::now() + RELEASE_DELAY);
                continue;
            }
        }
        if !backlog.is_empty() {
            release_at.get_or_insert_with(|| Instant::now() + RELEASE_DELAY);
        }
        waiting.retain(|_, one| one.until() > Instant::now());
        let ids: Vec<u32> = waiting.keys().copied().collect();
        if findings.send_if_modified(|held| std::mem::replace(&mut held.awaited_services, ids.clone()) != ids) {
            backlog.retain(&ids);
        }
    }
}

/// Records the event, if it is a SYN for a sleeping service.
fn record(watched: &Watched, event: &Event, waiting: &mut BTreeMap<u32, Waiting>, backlog: &mut Backlog) {
    let is_asleep = event.kind == EventKind::Drop as u32 && event.reason == DropReason::ServiceAsleep as u32;
    let head = event.head.get(..event.head_bytes as usize).filter(|_| is_asleep);
    let Some(syn) = head.and_then(Syn::read) else { return };
    let Some(services) = syn.destination().and_then(|to| awaited(watched, to)) else { return };
    let (now, flow) = (Instant::now(), syn.flow());
    for id in services.iter().filter(|_| !backlog.has_sent(&flow)) {
        waiting.entry(*id).or_insert(Waiting { first: now, last: now }).last = now;
    }
    if let Some(frame) = syn.whole() {
        backlog.keep(flow, Arrival { ifindex: event.ifindex, frame }, services, now);
    }
}

async fn deliver(syns: Vec<Arrival>) {
    if !syns.is_empty()
        && let Ok(Err(error)) = tokio::task::spawn_blocking(move || replay(&syns)).await
    {
        tracing::warn!(%error, "cannot deliver the SYNs of waiting clients, which must retransmit them");
    }
}

/// The services behind the frontend that a dropped SYN was addressed to.
fn awaited(watched: &Watched, to: SocketAddr) -> Option<Vec<u32>> {
    let (vip, port) = (last_word(to.ip()).to_string(), u32::from(to.port()));
    // The relay address stands for the oldest service with that port number, which comes first here.
    let is_relayed = to.ip() == IpAddr::from(RELAY_OCTETS);
    let is_published = |rule: &ServicePort| {
        rule.published == port && (is_relayed || rule.host_ip.is_empty() || rule.host_ip.parse() == Ok(to.ip()))
    };
    let behind = |service: &Service, matches: &dyn Fn(&ServicePort) -> bool| {
        let rule = service.ports.iter().find(|one| one.protocol == "tcp" && matches(one))?;
        Some(if service.kind == "balancer" { rule.backend_services.clone() } else { vec![service.id] })
    };
    match watched.waking().find(|service| service.vip == vip) {
        Some(service) if service.kind == "balancer" => behind(service, &|rule| rule.source == port),
        Some(service) => Some(vec![service.id]),
        None => watched.waking().find_map(|service| behind(service, &is_published)),
    }
}

#[cfg(test)]
mod autoscaling_tests {
    use super::*;

    #[test]
    fn a_syn_wakes_the_service_that_has_the_port_at_its_address() {
        let mut watched = Watched::default();
        for (id, published, host_ip) in
            [(1, 80, "127.0.0.1"), (2, 80, "192.0.2.7"), (3, 80, "2001:db8::7"), (4, 81, "")]
        {
            let port = ServicePort { protocol: "tcp".into(), published, host_ip: host_ip.into(), ..Default::default() };
            let vip = format!("10.43.0.{id}");
            watched.services.insert(id, Service { id, vip, wakes: true, ports: vec![port], ..Service::default() });
        }
        for (to, id) in [
            ("169.254.1.3:80", Some(1)),
            ("169.254.1.3:81", Some(4)),
            ("192.0.2.7:80", Some(2)),
            ("[2001:db8::7]:80", Some(3)),
            ("192.0.2.8:80", None),
            ("192.0.2.8:81", Some(4)),
            ("10.43.0.2:5", Some(2)),
            ("[fd00::a2b:3]:5", Some(3)),
        ] {
            assert_eq!(awaited(&watched, to.parse().unwrap()), id.map(|id| vec![id]), "{to}");
        }
    }

    #[test]
    fn a_service_is_awaited_until_the_next_retransmission() {
        let first = Instant::now();
        let at = |seconds: u64| first + Duration::from_secs(seconds);
        // Linux before and since 6.5.
        for times in [&[0, 1, 3, 7, 15, 31, 63, 127][..], &[0, 1, 2, 3, 4, 5, 7, 11, 19, 35, 67]] {
            for pair in times.windows(2) {
                assert!(Waiting { first, last: at(pair[0]) }.until() > at(pair[1]), "{pair:?}");
            }
        }
    }
}
