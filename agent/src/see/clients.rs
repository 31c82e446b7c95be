//! The heaviest clients of published ports, from the conntrack tables and the dataplane's table of sources.

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use remuda_abi::addr::Ip6;
use remuda_abi::flow::{Conntrack, FlowKey, FlowState, is_expired};
use remuda_abi::names::map;
use remuda_abi::plain::Plain;
use remuda_api::assignment::BlockSet;
use remuda_api::block::{CLIENTS_MAX, Client};
use remuda_sys::clock::now_ms;

use super::names::{Held, Names, proto_name};
use crate::action::{FrontendKey, frontend_address};
use crate::desired::Desired;
use crate::kernel::live::LiveMaps;

/// Flows that are younger count towards a client's rate. A tick is 1.07 s and the current one is incomplete, so this is
/// about as many seconds.
const RECENT_TICKS: u32 = 5;

/// A published port.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Port<'a> {
    /// Stack and service.
    owner: Option<&'a (String, String)>,
    protocol: u8,
    number: u16,
}

#[derive(Default)]
struct Usage {
    open: u64,
    recent_flows: u64,
    attempts_per_s: u64,
    rejected: u64,
}

/// By client and port. A blocked client has no port. The kernel's tables bound its size.
#[derive(Default)]
struct Tally<'a>(HashMap<(IpAddr, Option<Port<'a>>), Usage>);

/// At most `limit` rows, heaviest first.
pub(super) fn clients(
    maps: &LiveMaps,
    names: &Names,
    desired: &Desired,
    sets: &[BlockSet],
    limit: u32,
) -> Result<Vec<Client>, String> {
    let read = |error| format!("read the clients: {error}");
    let (mut tally, now) = (Tally::default(), remuda_ebpf::live::Source::tick(maps));
    tally.add_flows::<u32>(names, maps.entries(map::CONNTRACK4).map_err(read)?, now);
    tally.add_flows::<Ip6>(names, maps.entries(map::CONNTRACK6).map_err(read)?, now);
    let ports: HashMap<u32, Port> =
        desired.frontends.values().filter_map(|one| Some((one.id, Port::of_frontend(names, one.key)?))).collect();
    let sources = maps.sources().map_err(read)?;
    let blocked = sources.iter().filter(|source| source.is_blocked).map(|source| source.client.ip());
    let unblocked = unblocked(blocked.collect(), sets, now_ms());
    for source in sources {
        let port = ports.get(&source.frontend_id).copied().filter(|_| !source.is_blocked);
        // A row outlives its port or block by a minute.
        if port.is_some() || (source.is_blocked && !unblocked.contains(&source.client.ip())) {
            tally.add_source(source.client.ip(), port, source.per_s, source.rejected);
        }
    }
    Ok(tally.heaviest(limit))
}

/// Those of `clients` that overlap no block that is in force.
fn unblocked(mut clients: BTreeSet<IpAddr>, sets: &[BlockSet], now_ms: u64) -> BTreeSet<IpAddr> {
    let in_force = sets.iter().filter(|set| set.expires_ms == 0 || set.expires_ms > now_ms);
    for network in in_force.flat_map(BlockSet::networks) {
        let covered: Vec<IpAddr> = clients.range(client_of(network.ip())..=network.broadcast()).copied().collect();
        covered.iter().for_each(|client| _ = clients.remove(client));
    }
    clients
}

/// An IPv6 client is a /64.
fn client_of(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
        IpAddr::V4(_) => address,
    }
}

impl<'a> Port<'a> {
    fn new(names: &'a Names, ip: Option<Ipv4Addr>, protocol: u8, number: u16) -> Port<'a> {
        Port { owner: names.dialled(ip, protocol, number), protocol, number }
    }

    fn of_frontend(names: &'a Names, key: FrontendKey) -> Option<Port<'a>> {
        match key {
            FrontendKey::Published { protocol, port } | FrontendKey::HostPort { protocol, port } => {
                Some(Port::new(names, None, protocol, port))
            }
            FrontendKey::External { ip, protocol, port } => Some(Port::new(names, Some(ip), protocol, port)),
            FrontendKey::Vip(_) | FrontendKey::VipPort { .. } => None,
        }
    }
}

impl<'a> Tally<'a> {
    fn add_flows<A: Held + Plain>(&mut self, names: &'a Names, flows: Vec<(FlowKey<A>, Conntrack<A>)>, now: u32) {
        for (key, entry) in flows.into_iter().filter(|(_, entry)| entry.is_translated()) {
            let is_open = entry.state != FlowState::Closed as u8
                && !is_expired(key.proto, entry.state, entry.last_seen_tick, now);
            // A flow can begin while the table is read, so its age is signed.
            let is_recent = (now.wrapping_sub(entry.created_tick) as i32) < RECENT_TICKS as i32;
            if is_open || is_recent {
                let dialled = frontend_address(entry.dialled_ip_be.ip());
                let port = Port::new(names, Some(dialled), key.proto, u16::from_be(entry.dialled_port_be));
                let usage = self.usage(key.dst_be.ip(), Some(port));
                usage.open += u64::from(is_open);
                usage.recent_flows += u64::from(is_recent);
            }
        }
    }

    /// Two rows of one client count the same attempts at different stages, and reject different ones.
    fn add_source(&mut self, client: IpAddr, port: Option<Port<'a>>, per_s: u32, rejected: u64) {
        let usage = self.usage(client, port);
        usage.attempts_per_s = usage.attempts_per_s.max(per_s.into());
        usage.rejected = usage.rejected.saturating_add(rejected);
    }

    fn usage(&mut self, client: IpAddr, port: Option<Port<'a>>) -> &mut Usage {
        self.0.entry((client_of(client.to_canonical()), port)).or_default()
    }

    fn heaviest(self, limit: u32) -> Vec<Client> {
        let blocked: BTreeSet<IpAddr> = self.0.keys().filter(|(_, port)| port.is_none()).map(|(ip, _)| *ip).collect();
        let mut rows: Vec<_> = self.0.into_iter().collect();
        rows.sort_unstable_by_key(|((ip, _), usage)| {
            (std::cmp::Reverse((usage.new_per_s(), usage.open, usage.rejected)), *ip)
        });
        rows.truncate(limit.min(CLIENTS_MAX) as usize);
        rows.into_iter().map(|((ip, port), usage)| row(ip, port, &usage, blocked.contains(&ip))).collect()
    }
}

impl Usage {
    /// The attempts include the flows that were admitted.
    fn new_per_s(&self) -> u64 {
        self.attempts_per_s.max(self.recent_flows.div_ceil(RECENT_TICKS.into()))
    }
}

fn row(ip: IpAddr, port: Option<Port>, usage: &Usage, is_blocked: bool) -> Client {
    let mut client = Client::default();
    client.address = if ip.is_ipv6() { format!("{ip}/64") } else { ip.to_string() };
    (client.connections, client.new_per_s, client.rejected) = (usage.open, usage.new_per_s(), usage.rejected);
    client.is_blocked = is_blocked;
    if let Some(Port { owner, protocol, number }) = port {
        client.service = owner.map(|(stack, service)| format!("{stack}/{service}")).unwrap_or_default();
        client.port = format!("{number}/{}", proto_name(protocol));
    }
    client
}

#[cfg(test)]
mod tests {
    use remuda_agent_model::desired::fixtures::two_hosts;

    use super::*;

    const NOW: u32 = 1_000;

    fn flow(client: u8, state: FlowState, age_ticks: u32) -> (FlowKey, Conntrack) {
        let key = FlowKey { dst_be: u32::from_ne_bytes([203, 0, 113, client]), proto: 6, ..FlowKey::default() };
        let entry = Conntrack {
            dialled_port_be: 8080_u16.to_be(),
            state: state as u8,
            created_tick: NOW - age_ticks,
            last_seen_tick: NOW - age_ticks,
            ..Conntrack::default()
        };
        (key, entry)
    }

    #[test]
    fn a_client_is_shown_as_blocked_only_while_a_block_overlaps_it() {
        let set = |network: &str, expires_ms| BlockSet::new(network, [network.parse().unwrap()], expires_ms);
        let sets = [set("192.0.2.0/28", 0), set("198.51.100.1", 5), set("2001:db8::7", 6)];
        let clients = ["192.0.2.15", "2001:db8::", "192.0.2.16", "198.51.100.1", "2001:db8:0:1::"];
        let clients = clients.map(|client| client.parse::<IpAddr>().unwrap());
        assert_eq!(Vec::from_iter(unblocked(clients.into(), &sets, 5)), clients[2..]);
    }

    #[test]
    fn flows_and_sources_are_merged_by_client_and_port_and_the_heaviest_are_kept() {
        let assignment = two_hosts();
        let (names, mut tally) = (Names::of(&assignment), Tally::default());
        let port = Port::of_frontend(&names, FrontendKey::Published { protocol: 6, port: 8080 });
        let mut flows = vec![flow(1, FlowState::Closed, 1); 10];
        flows.extend([1, 2, 3].map(|client| flow(client, FlowState::Established, 500)));
        flows.extend([flow(1, FlowState::New, 500), flow(1, FlowState::Closed, 20)]);
        tally.add_flows(&names, flows, NOW);
        for (client, port, per_s, rejected) in [
            ("203.0.113.2", port, 40, 7),
            ("203.0.113.2", port, 30, 2),
            ("2001:db8::1", None, 900, 5),
            ("2001:db8::2", None, 800, 5),
            ("203.0.113.1", None, 1, 3),
        ] {
            tally.add_source(client.parse().unwrap(), port, per_s, rejected);
        }
        let rows = tally.heaviest(3);
        let numbers = |row: &Client| (row.connections, row.new_per_s, row.rejected, row.is_blocked);
        assert_eq!(
            rows.iter().map(|row| (row.address.as_str(), row.port.as_str(), numbers(row))).collect::<Vec<_>>(),
            [
                ("2001:db8::/64", "", (0, 900, 10, true)),
                ("203.0.113.2", "8080/tcp", (1, 40, 9, false)),
                ("203.0.113.1", "8080/tcp", (1, 2, 0, true)),
            ]
        );
        assert_eq!(rows[1].service, format!("{}/web", assignment.services[0].stack));
    }
}
