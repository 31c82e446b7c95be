//! What was dropped, and examples of it: the programs tell some of every reason and second by ring buffer EVENTS, which
//! is drained here for as long as the agent runs. The last few of each reason are kept.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use remuda_abi::counter::DropReason;
use remuda_abi::endpoint::Endpoint;
use remuda_abi::event::{Event, EventKind};
use remuda_abi::host::Host;
use remuda_abi::names::map;
use remuda_api::moment::rfc3339;
use remuda_api::see::{Drop, DroppedPacket};
use remuda_sys::clock::boot_ns;
use remuda_sys::clock::now_ms;
use tokio::io::unix::AsyncFd;
use tokio::sync::{broadcast, watch};

use super::names::{Names, ip_of};
use super::packet;
use crate::kernel::live::{LiveMaps, event_of};
use crate::kernel::netlink::Netlink;

/// Examples kept of each reason.
const KEPT: usize = 4;
/// Events on their way to a follower; one that is slower misses some.
const BACKLOG: usize = 256;

/// What was told lately; shared by the task that drains and those who ask.
#[derive(Clone)]
pub struct Lately {
    kept: Arc<Mutex<BTreeMap<u32, VecDeque<Event>>>>,
    news: broadcast::Sender<Event>,
    /// How many want to hear of flows that begin.
    wanted: watch::Sender<usize>,
}

impl Default for Lately {
    fn default() -> Lately {
        Lately { kept: Arc::default(), news: broadcast::channel(BACKLOG).0, wanted: watch::channel(0).0 }
    }
}

impl Lately {
    /// Has flows told for as long as what is returned lives.
    pub(crate) fn want_flows(&self) -> Wanted {
        self.wanted.send_modify(|count| *count += 1);
        Wanted(self.wanted.clone())
    }

    /// The number of clients that want new flows reported.
    pub(crate) fn flow_listeners(&self) -> watch::Receiver<usize> {
        self.wanted.subscribe()
    }

    /// What is told from now on.
    pub(crate) fn follow(&self) -> broadcast::Receiver<Event> {
        self.news.subscribe()
    }

    fn note(&self, event: Event) {
        if event.kind == EventKind::Drop as u32 {
            let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
            let of_reason = kept.entry(event.reason).or_default();
            of_reason.push_back(event);
            if of_reason.len() > KEPT {
                of_reason.pop_front();
            }
        }
        // Nobody follows most of the time.
        let _ = self.news.send(event);
    }

    fn kept(&self, reason: DropReason) -> Vec<Event> {
        let kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        kept.get(&(reason as u32)).map(|events| events.iter().copied().collect()).unwrap_or_default()
    }
}

/// Somebody wants to hear of flows.
pub(crate) struct Wanted(watch::Sender<usize>);

impl std::ops::Drop for Wanted {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

/// Drains the buffer until the agent ends. Without it drops are still counted.
pub async fn drain(node_id: u16, lately: Lately) {
    if let Err(error) = drain_buffer(node_id, &lately).await {
        tracing::warn!("samples of dropped packets are unavailable: ring buffer {}: {error}", map::EVENTS);
    }
}

async fn drain_buffer(node_id: u16, lately: &Lately) -> std::io::Result<()> {
    // SAFETY: the buffer owns its descriptor, and keeps it until it is dropped with the AsyncFd.
    let mut buffer =
        unsafe { AsyncFd::register(LiveMaps::of_node(node_id).events()?) }.map_err(std::io::Error::from)?;
    loop {
        let mut ready = buffer.readable_mut().await?;
        while let Some(record) = ready.get_inner_mut().next() {
            if let Some(event) = event_of(&record) {
                lately.note(event);
            }
        }
        ready.clear_ready();
    }
}

/// How often each reason dropped packets by now.
pub(crate) fn counts(maps: &LiveMaps) -> Result<BTreeMap<DropReason, u64>, String> {
    let count = |reason: &DropReason| {
        let count = maps.counter(reason.index()).map_err(|error| format!("read counter {}: {error}", reason.name()))?;
        Ok((*reason, count))
    };
    DropReason::ALL.iter().map(count).collect()
}

/// Reasons that dropped anything, the busiest first. `before` was counted `seconds` ago.
pub(crate) fn drops(
    maps: &LiveMaps,
    names: &Names,
    lately: &Lately,
    before: &BTreeMap<DropReason, u64>,
    seconds: f64,
) -> Result<Vec<Drop>, String> {
    let now = counts(maps)?;
    let of = |(reason, count): (DropReason, u64)| Drop {
        host: names.host.clone(),
        reason: reason.name().to_owned(),
        count,
        per_second: count.saturating_sub(before.get(&reason).copied().unwrap_or(count)) as f64 / seconds,
        meaning: reason.meaning().to_owned(),
        samples: lately.kept(reason).iter().map(|event| packet(maps, names, event)).collect(),
    };
    let mut all: Vec<Drop> = now.into_iter().filter(|(_, count)| *count > 0).map(of).collect();
    all.sort_by(|a, b| b.per_second.total_cmp(&a.per_second).then(b.count.cmp(&a.count)));
    Ok(all)
}

/// An event as people read it.
pub(crate) fn packet(maps: &LiveMaps, names: &Names, event: &Event) -> DroppedPacket {
    let host: Option<Host> = maps.value(map::HOST, &0u32);
    let port = host.map_or(0, |host| u16::from_be(host.tunnel_port_be));
    let head = event.head.get(..event.head_bytes as usize).unwrap_or_default();
    let endpoint: Option<Endpoint> = maps.value(map::ENDPOINTS, &event.ifindex);
    let sender = head.get(14..).and_then(packet::tuple_of).and_then(|tuple| names.inside(tuple.src));
    let whose = endpoint.map(|endpoint| ip_of(endpoint.ip_be)).or(sender);
    let devices = Netlink::open().and_then(|mut netlink| netlink.devices()).unwrap_or_default();
    let interface = devices.into_iter().find(|device| device.index == event.ifindex).map(|device| device.name);
    let age_ms = boot_ns().saturating_sub(event.boot_ns) / 1_000_000;
    DroppedPacket {
        host: names.host.clone(),
        time: rfc3339(now_ms().saturating_sub(age_ms)),
        reason: DropReason::of(event.reason)
            .map_or_else(|| event.reason.to_string(), |reason| reason.name().to_owned()),
        packet: packet::describe(head, port, &names.underlay),
        interface: interface.unwrap_or_default(),
        from: whose.and_then(|ip| names.container(ip)).cloned(),
        rule: names.rule(event.rule_id),
        len_bytes: event.len_bytes,
        head: packet::hex(head),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use remuda_abi::event::HEAD_BYTES;

    fn event(kind: EventKind, reason: DropReason, boot_ns: u64) -> Event {
        let (kind, reason) = (kind as u32, reason as u32);
        Event { boot_ns, kind, reason, ifindex: 1, len_bytes: 60, head_bytes: 0, rule_id: 0, head: [0; HEAD_BYTES] }
    }

    #[test]
    fn the_last_few_examples_of_each_reason_are_kept_and_followers_hear_of_every_drop() {
        let lately = Lately::default();
        let mut follower = lately.follow();
        for at in 0..10 {
            lately.note(event(EventKind::Drop, DropReason::NoRoute, at));
        }
        lately.note(event(EventKind::Drop, DropReason::TooBig, 99));
        lately.note(event(EventKind::FlowBegan, DropReason::TooBig, 100));
        let kept = |reason| lately.kept(reason).iter().map(|event| event.boot_ns).collect::<Vec<_>>();
        assert_eq!((kept(DropReason::NoRoute), kept(DropReason::TooBig)), (vec![6, 7, 8, 9], vec![99]));
        assert_eq!(follower.len(), 12, "followers hear of flows, too");
        assert_eq!(follower.try_recv().expect("the first").boot_ns, 0);
    }
}
