//! A small fleet whose names are in the loaded programs and in a name server's view alike. Fuzz target `dns_kernel` uses it, too.

use crate::{datapath::*, frame::*, frame6::inside, raw, world::*};
use remuda_abi::{
    addr::*,
    counter::Counter,
    names::{map, program},
};
use remuda_api::assignment::{Assignment, Attachment, Container, Endpoint, Environment, Fleet, Service, ServiceDns};
use remuda_dns::{
    Local, View,
    prepared::{Scopes, zone},
    reply::{Reply, Transport, reply},
};
use remuda_ebpf::model::Model;
use std::net::{Ipv4Addr, Ipv6Addr};

const PORT: u16 = 40_000;
const MEMBERS: [Ip; 3] = [C2, ON_H2, ON_H3];

impl Datapath {
    /// In the model's tables and in the maps.
    pub fn change(&mut self, change: impl Fn(&mut Model)) {
        change(&mut self.model);
        self.write_tables().expect("the maps take it");
    }
}

/// C1 is of stack shop, C2 of stack blog; `many` has three members, `one` has one, `idle` none, `vip` answers its VIP.
fn fleet() -> Assignment {
    let networks = |name: &str, aliases: &[&str]| {
        let aliases = aliases.iter().map(|alias| (*alias).to_owned()).collect();
        vec![Attachment { network: name.into(), aliases }]
    };
    let service = |id, stack: &str, name: &str, mode: &str| Service {
        id,
        stack: stack.into(),
        name: name.into(),
        endpoint_mode: mode.into(),
        vip: format!("10.43.0.{id}"),
        networks: networks(&format!("{stack}_default"), &["nick"]),
        dns: Some(ServiceDns { order: "shuffle".into(), ..ServiceDns::default() }),
        ..Service::default()
    };
    let endpoint = |id, service_id, ip: Ip| Endpoint {
        id,
        name: format!("c-{id}"),
        service_id,
        ip: Ipv4Addr::from(ip).to_string(),
        serving: true,
        ..Endpoint::default()
    };
    let container = |name: &str, stack: &str, ip: Ip| Container {
        name: name.into(),
        stack: stack.into(),
        ip: Ipv4Addr::from(ip).to_string(),
        networks: vec![format!("{stack}_default")],
        ..Container::default()
    };
    let fleet = Fleet {
        overlay_pools: vec!["10.42.0.0/16".into()],
        vip_pools: vec!["10.43.0.0/16".into()],
        overlay_prefix6: format!("{}/96", Ipv6Addr::from(inside([0; 4]))),
        dns_ip: Ipv4Addr::from(DNS_OCTETS).to_string(),
        ..Fleet::default()
    };
    Assignment {
        generation: 42,
        node_id: 1,
        fleet: Some(fleet),
        environment: Some(Environment { id: 1, name: "default".into(), ..Environment::default() }),
        services: vec![
            service(1, "shop", "many", "list"),
            service(2, "shop", "idle", "list"),
            service(3, "shop", "vip", "vip"),
            service(4, "blog", "one", "list"),
        ],
        endpoints: (10..).zip(MEMBERS).map(|(id, ip)| endpoint(id, 1, ip)).chain([endpoint(20, 4, C2)]).collect(),
        containers: vec![container("c1", "shop", C1), container("c2", "blog", C2)],
        ..Assignment::default()
    }
}

pub fn told() -> (Datapath, View) {
    let mut d = Datapath::load();
    let view = publish(&mut d, &fleet());
    (d, view)
}

/// Gives `many` this many members, which are 10.42.9.0 and the following addresses.
pub fn scale(d: &mut Datapath, count: u8) -> View {
    let mut fleet = fleet();
    let first = fleet.endpoints[0].clone();
    let member = |n: u8| Endpoint { id: 100 + u32::from(n), ip: format!("10.42.9.{n}"), ..first.clone() };
    fleet.endpoints = (0..count).map(member).collect();
    publish(d, &fleet)
}

fn publish(d: &mut Datapath, fleet: &Assignment) -> View {
    let view = View::build(fleet, &Local::default());
    let mut scopes = Scopes::default();
    let asking = scopes.follow(&view);
    let names = scopes.prepare(&view, &fleet.services, None);
    raw::clear(d.ebpf.map(map::DNS_NAMES).expect("the object has it"));
    d.change(|m| {
        m.askers = asking.askers.iter().map(|(ip, scope)| (ip_be(ip.octets()), *scope)).collect();
        m.names = names.iter().filter_map(|(key, answer)| Some((*key, (*answer)?))).collect();
        m.zone = zone(&view).expect("a zone");
    });
    view
}

pub fn asks(from: Ip, query: &[u8]) -> Frame {
    udp(from, PORT, DNS_OCTETS, DNS_PORT).payload(query)
}

/// The name server's answer on its way back.
pub fn answer(view: &View, to: Ip, query: &[u8], seed: u64) -> Vec<u8> {
    let Reply::Send { bytes, .. } = reply(view, Ipv4Addr::from(to).into(), query, Transport::Udp, seed) else {
        panic!("the name server answers")
    };
    let back = udp(DNS_OCTETS, DNS_PORT, to, PORT).payload(bytes).fragment(0x4000);
    back.source_mac(GATEWAY_MAC).destination_mac(endpoint_mac(ip_be(to))).bytes()
}

/// Whatever C1 sends to the name server, the loaded program answers as the name server would, or passes it up as it came.
/// Returns whether it answered.
pub fn judge(d: &mut Datapath, view: &View, query: &[u8]) -> bool {
    let (packet, entry) = (asks(C1, query).bytes(), Entry { ifindex: d.at.c1, mark: 0 });
    let kernel = d.in_kernel(program::ENDPOINT, &packet, entry).expect("the kernel takes it");
    assert_eq!(kernel.code, REDIRECTED);
    assert_eq!(kernel.counters, d.in_library(program::ENDPOINT, &packet, entry).counters);
    let is_answered = kernel.counters.contains_key(Counter::NamesAnswered.name());
    if is_answered {
        let is_the_servers = (0..SEEDS).any(|seed| answer(view, C1, query, seed) == kernel.bytes);
        assert!(is_the_servers, "{}\nis not\n{}", hex(&kernel.bytes), hex(&answer(view, C1, query, 0)));
    } else {
        assert_eq!(hex(&kernel.bytes[12..]), hex(&packet[12..]), "all but the MACs");
    }
    is_answered
}

/// Of three members the name server draws every order, and has drawn all of them after so many.
pub const SEEDS: u64 = 200;
