//! The flows this host remembers: conntrack of published ports, and VIPs that are translated packet by packet.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use remuda_abi::addr::{Ip6, PROTO_TCP};
use remuda_abi::event::{Event, EventKind};
use remuda_abi::flow::{Conntrack, DIRECT_FLOW, FlowKey, KEY_ORIGINAL, VipFlow, is_expired};
use remuda_abi::host::Host;
use remuda_abi::names::map;
use remuda_abi::plain::Plain;
use remuda_api::see::{Flow, FlowFilter};
use remuda_ebpf::ipv6::V6;
use remuda_ebpf::live::{Source, value_of};
use remuda_ebpf::width::{V4, Width};

use super::names::{Names, ip_of, proto_name};
use super::words::state_name;
use crate::kernel::live::LiveMaps;

/// Everything remembered, and the `direct` flows, that the filter lets through, longest idle last.
pub(crate) fn flows(
    maps: &LiveMaps,
    names: &Names,
    filter: &FlowFilter,
    direct: Vec<Flow>,
) -> Result<Vec<Flow>, String> {
    let scene = Scene::of(maps, names);
    let mut all = scene.all::<V4>()?;
    all.extend(scene.all::<V6>()?);
    all.extend(direct);
    all.retain(|flow| is_wanted(flow, filter));
    all.sort_by(|a, b| {
        (a.idle_s, &a.client, &a.dialled, &a.backend).cmp(&(b.idle_s, &b.client, &b.dialled, &b.backend))
    });
    Ok(all)
}

/// The flows these events tell of, as far as they are still remembered and the filter lets them through.
pub(crate) fn begun(maps: &LiveMaps, names: &Names, filter: &FlowFilter, events: &[Event]) -> Vec<Flow> {
    let scene = Scene::of(maps, names);
    let began = events.iter().filter(|event| event.kind == EventKind::FlowBegan as u32);
    let heads = began.filter_map(|event| event.head.get(..event.head_bytes as usize));
    let flows = heads.filter_map(|head| scene.one::<V4>(head).or_else(|| scene.one::<V6>(head)));
    flows.filter(|flow| is_wanted(flow, filter)).collect()
}

/// What a flow is told with.
struct Scene<'a> {
    maps: &'a LiveMaps,
    names: &'a Names,
    host: Host,
    now: u32,
}

/// Where flows of one address width are, and how its addresses read.
trait Shown: Width<Addr: Plain> {
    const TRACKED: &'static str;
    const TRANSLATED: &'static str;
    fn ip(address: Self::Addr) -> IpAddr;
}
impl Shown for V4 {
    const TRACKED: &'static str = map::CONNTRACK4;
    const TRANSLATED: &'static str = map::VIPFLOWS4;
    fn ip(address: u32) -> IpAddr {
        ip_of(address).into()
    }
}
impl Shown for V6 {
    const TRACKED: &'static str = map::CONNTRACK6;
    const TRANSLATED: &'static str = map::VIPFLOWS6;
    fn ip(address: Ip6) -> IpAddr {
        Ipv6Addr::from(address.octets()).into()
    }
}

impl<'a> Scene<'a> {
    fn of(maps: &'a LiveMaps, names: &'a Names) -> Scene<'a> {
        let host = maps.value(map::HOST, &0u32).unwrap_or_default();
        Scene { maps, names, host, now: Source::tick(maps) }
    }

    fn all<W: Shown>(&self) -> Result<Vec<Flow>, String>
    where
        FlowKey<W::Addr>: Plain,
        Conntrack<W::Addr>: Plain,
        VipFlow<W::Addr>: Plain,
    {
        let read = |error| format!("read the flows: {error}");
        let tracked = self.maps.entries::<FlowKey<W::Addr>, Conntrack<W::Addr>>(W::TRACKED).map_err(read)?;
        let translated = self.maps.entries::<FlowKey<W::Addr>, VipFlow<W::Addr>>(W::TRANSLATED).map_err(read)?;
        // What is over stays in the maps until somebody needs its place, or the agent comes by.
        let is_on = |key: &FlowKey<_>, entry: &Conntrack<_>| {
            entry.is_translated() && !is_expired(key.proto, entry.state, entry.last_seen_tick, self.now)
        };
        let published = tracked.iter().filter(|(key, entry)| is_on(key, entry));
        let published = published.map(|(key, entry)| self.published::<W>(key, entry));
        let originals =
            translated.iter().filter(|(key, to)| key.direction == KEY_ORIGINAL && to.backend_id != DIRECT_FLOW);
        let originals = originals.filter(|(key, entry)| !entry.is_over(key.proto, self.now));
        Ok(published.chain(originals.map(|(key, entry)| self.vip::<W>(key, entry))).collect())
    }

    /// The flow whose key this is, as bytes; None if it is of the other width, or forgotten.
    fn one<W: Shown>(&self, key: &[u8]) -> Option<Flow>
    where
        FlowKey<W::Addr>: Plain,
        Conntrack<W::Addr>: Plain,
    {
        let key: FlowKey<W::Addr> = value_of(key)?;
        let entry: Conntrack<W::Addr> = self.maps.value(W::TRACKED, &key)?;
        Some(self.published::<W>(&key, &entry))
    }

    fn published<W: Shown>(&self, key: &FlowKey<W::Addr>, entry: &Conntrack<W::Addr>) -> Flow {
        let (client_port, seen_port) = (u16::from_be(entry.client_port_be), u16::from_be(key.dst_port_be));
        let ends = Ends::<W> {
            proto: key.proto,
            client: (key.dst_be, client_port),
            dialled: (entry.dialled_ip_be, u16::from_be(entry.dialled_port_be)),
            backend: (key.src_be, u16::from_be(key.src_port_be)),
        };
        Flow {
            kind: "published".to_owned(),
            state: Some(state_name(entry.state).to_owned()),
            age_s: Some(seconds(self.now.wrapping_sub(entry.created_tick))),
            idle_s: seconds(self.now.wrapping_sub(entry.last_seen_tick)),
            ingress: Some(self.names.host(entry.ingress_node_id)),
            moved_port: (seen_port != client_port).then_some(seen_port),
            ..self.between(&ends)
        }
    }

    fn vip<W: Shown>(&self, key: &FlowKey<W::Addr>, entry: &VipFlow<W::Addr>) -> Flow {
        let (client_port, seen_port) = (u16::from_be(key.src_port_be), u16::from_be(entry.client_port_be));
        let ends = Ends::<W> {
            proto: key.proto,
            client: (key.src_be, client_port),
            dialled: (key.dst_be, u16::from_be(key.dst_port_be)),
            backend: (entry.ip_be, u16::from_be(entry.port_be)),
        };
        Flow {
            kind: "vip".to_owned(),
            state: (key.proto == PROTO_TCP).then(|| state_name(entry.flow_state()).to_owned()),
            idle_s: seconds(self.now.wrapping_sub(entry.last_seen_tick)),
            moved_port: (seen_port != client_port).then_some(seen_port),
            ..self.between(&ends)
        }
    }

    /// What both kinds have.
    fn between<W: Shown>(&self, ends: &Ends<W>) -> Flow {
        let text = |(address, port): (W::Addr, u16)| SocketAddr::new(W::ip(address), port).to_string();
        let names = self.names;
        let container = self.inside::<W>(ends.backend.0).and_then(|ip| names.container(ip)).cloned();
        let (dialled, port) = ends.dialled;
        let dialled = names.dialled(self.inside::<W>(dialled), ends.proto, port).cloned();
        let service = dialled.or_else(|| container.as_deref().and_then(|name| names.service_of(name)).cloned());
        let (stack, service) = service.unzip();
        Flow {
            host: names.host.clone(),
            protocol: proto_name(ends.proto),
            client: text(ends.client),
            client_name: self.inside::<W>(ends.client.0).and_then(|ip| names.container(ip)).cloned(),
            dialled: text(ends.dialled),
            backend: text(ends.backend),
            container,
            stack,
            service,
            ..Flow::default()
        }
    }

    /// The address by which names know it: of the fleet's IPv6 prefix the IPv4 address it stands for.
    fn inside<W: Shown>(&self, address: W::Addr) -> Option<Ipv4Addr> {
        W::inside(&self.host, address).map(ip_of)
    }
}

/// Who talks to whom.
struct Ends<W: Shown> {
    proto: u8,
    client: (W::Addr, u16),
    dialled: (W::Addr, u16),
    backend: (W::Addr, u16),
}

/// A tick is 2^30 ns.
fn seconds(ticks: u32) -> u64 {
    (u64::from(ticks) << 30) / 1_000_000_000
}

fn is_wanted(flow: &Flow, filter: &FlowFilter) -> bool {
    let service = format!("{}/{}", flow.stack.as_deref().unwrap_or(""), flow.service.as_deref().unwrap_or(""));
    let is = |wanted: &str, address: &str, name: Option<&String>| {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        wanted == address || wanted == host || name.is_some_and(|name| name == wanted)
    };
    (filter.service.is_empty() || filter.service.eq_ignore_ascii_case(&service))
        && (filter.from.is_empty() || is(&filter.from, &flow.client, flow.client_name.as_ref()))
        && (filter.to.is_empty()
            || is(&filter.to, &flow.backend, flow.container.as_ref())
            || is(&filter.to, &flow.dialled, None))
}

/// What changed from one look to the next: what is new, what has another state or ingress, what is gone.
pub(crate) fn changes(before: &[Flow], now: &[Flow]) -> Vec<Flow> {
    let by_key = |flows: &[Flow]| flows.iter().map(|flow| (key(flow), flow.clone())).collect::<BTreeMap<_, _>>();
    let (before, now) = (by_key(before), by_key(now));
    let told = |flow: &Flow, event: &str| Flow { event: Some(event.to_owned()), ..flow.clone() };
    let ended = before.iter().filter(|(key, _)| !now.contains_key(*key)).map(|(_, flow)| told(flow, "ended"));
    let news = now.iter().filter_map(|(key, flow)| match before.get(key) {
        None => Some(told(flow, "began")),
        Some(was) if (&was.state, &was.ingress) != (&flow.state, &flow.ingress) => Some(told(flow, "changed")),
        Some(_) => None,
    });
    ended.chain(news).collect()
}

/// Which flow it is.
fn key(flow: &Flow) -> [String; 4] {
    [flow.protocol.clone(), flow.client.clone(), flow.dialled.clone(), flow.backend.clone()]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flow(client: &str, state: &str) -> Flow {
        Flow {
            client: client.to_owned(),
            dialled: "192.0.2.1:8080".to_owned(),
            backend: "10.42.0.5:80".to_owned(),
            container: Some("shop-web-1".to_owned()),
            stack: Some("shop".to_owned()),
            service: Some("web".to_owned()),
            state: Some(state.to_owned()),
            ..Flow::default()
        }
    }

    #[test]
    fn a_filter_asks_for_service_client_and_where_to() {
        let one = flow("198.51.100.7:40000", "new");
        let wanted = |service: &str, from: &str, to: &str| {
            is_wanted(&one, &FlowFilter { service: service.into(), from: from.into(), to: to.into(), follow: false })
        };
        assert!(wanted("", "", "") && wanted("shop/web", "198.51.100.7", "shop-web-1"));
        assert!(wanted("", "198.51.100.7:40000", "192.0.2.1:8080") && wanted("", "", "10.42.0.5"));
        assert!(!wanted("shop/api", "", "") && !wanted("", "198.51.100.8", "") && !wanted("", "", "shop-web-2"));
    }

    #[test]
    fn followers_are_told_what_is_new_changed_and_gone_and_nothing_else() {
        let before = [flow("a:1", "new"), flow("b:2", "established"), flow("c:3", "new")];
        let now = [flow("b:2", "established"), flow("c:3", "established"), flow("d:4", "new")];
        let told: Vec<_> =
            changes(&before, &now).into_iter().map(|f| (f.client, f.event.unwrap_or_default())).collect();
        let expected = [("a:1", "ended"), ("c:3", "changed"), ("d:4", "began")];
        assert_eq!(told, expected.map(|(client, event)| (client.to_owned(), event.to_owned())));
    }

    #[test]
    fn a_tick_is_a_little_more_than_a_second() {
        assert_eq!((seconds(0), seconds(1), seconds(60)), (0, 1, 64));
    }
}
