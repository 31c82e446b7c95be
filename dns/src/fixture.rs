//! A small fleet for tests, and queries to ask it.

use std::net::IpAddr;

use remuda_api::assignment::{Assignment, Attachment, Container, Endpoint, Environment, Fleet, Node, Service};
use remuda_api::dns::Link;

use crate::view::{Local, View};

/// Container `shop-web-1` of this host, on network `shop_default`.
pub(crate) const WEB: &str = "10.42.0.5";
/// Container `blog-app-1` of this host, on `blog_default` and the shared network `backbone`.
pub(crate) const APP: &str = "10.42.0.6";
/// Container `shop-vault-1` of this host: internal networks only.
pub(crate) const VAULT: &str = "10.42.0.7";
pub(crate) const HOST: &str = "127.0.0.1";
pub(crate) const STRANGER: &str = "192.0.2.66";

/// Stack `shop`: web (3 members), api (`endpoint_mode: vip`), idle (no member serves), vault.
/// Stack `blog`: app; db, which has the alias `store` on `backbone`. Service `Web` is spelt with a capital.
pub(crate) fn assignment() -> Assignment {
    Assignment {
        identities: Vec::new(),
        policies: Vec::new(),
        generation: 42,
        node_id: 1,
        fleet: Some(Fleet {
            overlay_pools: vec!["10.42.0.0/16".into()],
            vip_pools: vec!["10.43.0.0/16".into()],
            dns_ip: "169.254.169.250".into(),
            ..Fleet::default()
        }),
        environment: Some(Environment { id: 1, name: "default".into(), ..Environment::default() }),
        nodes: vec![Node {
            id: 1,
            name: "h1".into(),
            underlay_ip: "192.0.2.1".into(),
            blocks: vec!["10.42.0.0/26".into()],
            ..Node::default()
        }],
        services: vec![
            service(1, "shop", "Web", "list", &[("shop_default", &["www"])]),
            service(2, "shop", "api", "vip", &[("shop_default", &[])]),
            service(3, "shop", "idle", "list", &[("shop_default", &[])]),
            service(4, "shop", "vault", "list", &[("shop_safe", &[])]),
            service(5, "blog", "app", "list", &[("blog_default", &[]), ("backbone", &[])]),
            service(6, "blog", "db", "list", &[("blog_default", &[]), ("backbone", &["store"])]),
            service(7, "crm", "store", "list", &[("backbone", &[])]),
        ],
        endpoints: vec![
            endpoint(11, "shop-Web-1", 1, WEB),
            endpoint(12, "shop-Web-2", 1, "10.42.1.2"),
            endpoint(13, "shop-Web-3", 1, "10.42.1.3"),
            Endpoint { serving: false, ..endpoint(14, "shop-Web-4", 1, "10.42.1.4") },
            endpoint(21, "shop-api-1", 2, "10.42.1.21"),
            Endpoint { serving: false, ..endpoint(31, "shop-idle-1", 3, "10.42.1.31") },
            endpoint(41, "shop-vault-1", 4, VAULT),
            endpoint(51, "blog-app-1", 5, APP),
            endpoint(61, "blog-db-1", 6, "10.42.1.61"),
            endpoint(71, "crm-store-1", 7, "10.42.1.71"),
        ],
        checks: Vec::new(),
        rings: Vec::new(),
        containers: vec![
            container("shop-Web-1", "shop", WEB, &["shop_default"]),
            container("blog-app-1", "blog", APP, &["blog_default", "backbone"]),
            Container { internal: true, ..container("shop-vault-1", "shop", VAULT, &["shop_safe"]) },
        ],
        blobs: Vec::new(),
        copies: Vec::new(),
        volume_tasks: Vec::new(),
        block_sets: Vec::new(),
    }
}

/// The same with 200 more members of web: more than fit a datagram.
pub(crate) fn crowded() -> View {
    let mut fleet = assignment();
    fleet.endpoints.extend((0..200).map(|n| Endpoint {
        id: 1000 + n,
        name: format!("shop-web-{}", 100 + n),
        service_id: 1,
        ip: format!("10.42.7.{n}"),
        serving: true,
        ..Endpoint::default()
    }));
    View::build(&fleet, &Local::default())
}

pub(crate) fn view() -> View {
    View::build(&assignment(), &Local::default())
}

fn service(id: u32, stack: &str, name: &str, mode: &str, networks: &[(&str, &[&str])]) -> Service {
    let attachment = |(network, aliases): &(&str, &[&str])| Attachment {
        network: (*network).into(),
        aliases: aliases.iter().map(|alias| (*alias).into()).collect(),
    };
    Service {
        id,
        stack: stack.into(),
        name: name.into(),
        vip: format!("10.43.0.{id}"),
        endpoint_mode: mode.into(),
        ports: Vec::new(),
        networks: networks.iter().map(attachment).collect(),
        ..Service::default()
    }
}

/// `name` for the service `STACK/NAME`.
pub(crate) fn link(name: &str, to: &str) -> Link {
    let (stack, service) = to.split_once('/').expect("a stack and a name");
    Link { name: name.into(), stack: stack.into(), service: service.into() }
}

/// Service `STACK/NAME` that is one more name for others, on the stack's own network.
pub(crate) fn alias(id: u32, called: &str, targets: &[&str]) -> Service {
    let called = link("", called);
    let networks = [(format!("{}_default", called.stack), &[][..])];
    let service =
        service(id, &called.stack, &called.service, "list", &networks.each_ref().map(|(name, all)| (&**name, *all)));
    let links = targets.iter().map(|target| link("", target)).collect();
    Service { vip: String::new(), kind: "external".into(), links, ..service }
}

fn endpoint(id: u32, name: &str, service_id: u32, ip: &str) -> Endpoint {
    Endpoint { id, name: name.into(), service_id, node_id: 1, ip: ip.into(), serving: true, ..Endpoint::default() }
}

fn container(name: &str, stack: &str, ip: &str, networks: &[&str]) -> Container {
    Container {
        name: name.into(),
        stack: stack.into(),
        ip: ip.into(),
        networks: networks.iter().map(|network| (*network).into()).collect(),
        ..Container::default()
    }
}

pub(crate) fn ip(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

/// A query for `name`, id 0x1234, recursion desired, without EDNS.
pub(crate) fn query(name: &str, kind: u16) -> Vec<u8> {
    let mut packet = crate::wire::message::write_query(name, kind).expect("a name");
    packet[..2].copy_from_slice(&[0x12, 0x34]);
    packet
}

/// An OPT record.
pub(crate) fn opt(payload_bytes: u16, version: u8, flags: u16) -> Vec<u8> {
    let [size_high, size_low] = payload_bytes.to_be_bytes();
    let [flags_high, flags_low] = flags.to_be_bytes();
    vec![0, 0, 41, size_high, size_low, 0, version, flags_high, flags_low, 0, 0]
}

/// The same query with EDNS.
pub(crate) fn query_edns(name: &str, kind: u16, payload_bytes: u16, version: u8) -> Vec<u8> {
    let mut packet = [query(name, kind), opt(payload_bytes, version, 0)].concat();
    packet[11] = 1;
    packet
}

/// An answer of an upstream to `packet`: code, then records for answer, authority and additional section.
pub(crate) fn answer_to(packet: &[u8], rcode: u8, sections: [&[Vec<u8>]; 3]) -> Vec<u8> {
    let question = crate::wire::question::read(packet).expect("a query").question;
    let mut answer = [&packet[..12], question].concat();
    answer[2] |= 0x80;
    answer[3] = 0x80 | rcode;
    for (at, records) in [7, 9, 11].into_iter().zip(sections) {
        answer[at] = records.len() as u8;
        answer.extend(records.concat());
    }
    answer
}

/// A record whose owner is the question.
pub(crate) fn record(kind: u16, ttl: u32, data: &[u8]) -> Vec<u8> {
    let [kind, len_bytes] = [kind, data.len() as u16].map(u16::to_be_bytes);
    [&[0xc0, 12], &kind[..], &[0, 1], &ttl.to_be_bytes(), &len_bytes, data].concat()
}

/// "There is none", to be believed for `minimum` seconds.
pub(crate) fn soa(ttl: u32, minimum: u32) -> Vec<u8> {
    record(crate::wire::message::SOA, ttl, &[&[0; 18], &minimum.to_be_bytes()[..]].concat())
}

/// The same query with an OPT that has these options.
pub(crate) fn query_options(name: &str, kind: u16, options: &[(u16, &[u8])]) -> Vec<u8> {
    let mut packet = query_edns(name, kind, 1232, 0);
    let at = packet.len();
    for (code, data) in options {
        let head = [*code, data.len() as u16].map(u16::to_be_bytes);
        packet.extend([head.as_flattened(), data].concat());
    }
    let len_bytes = (packet.len() - at) as u16;
    packet[at - 2..at].copy_from_slice(&len_bytes.to_be_bytes());
    packet
}
