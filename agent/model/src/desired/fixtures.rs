//! Sample data for the tests of this crate and of the crates that depend on it.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use remuda_api::assignment::{
    Assignment, Container, Endpoint, Environment, Fleet, Node as NodeRecord, Service, ServicePort as Port,
};

use crate::observed::{Unit, UnitState};

pub(super) fn words(list: &[&str]) -> Vec<String> {
    list.iter().map(|word| (*word).to_owned()).collect()
}

/// Two hosts; service web (VIP, port 80 published) with one container on each; this is host 1.
pub fn two_hosts() -> Assignment {
    let node = |id: u32| NodeRecord {
        id,
        name: format!("h{id}"),
        underlay_ip: format!("172.30.0.{id}"),
        blocks: vec![format!("10.42.{id}.0/26")],
        host_endpoint_id: id,
        frontend_ips: vec![format!("172.30.0.{id}")],
        ..Default::default()
    };
    let endpoint = |n: u32| Endpoint {
        id: 10 + n,
        name: format!("shop-web-{n}"),
        service_id: 5,
        node_id: n,
        ip: format!("10.42.{n}.2"),
        serving: true,
        ..Endpoint::default()
    };
    let port = Port {
        protocol: "tcp".into(),
        published: 8080,
        target: 80,
        mode: "ingress".into(),
        frontend_id: 6,
        ..Port::default()
    };
    Assignment {
        generation: 7,
        node_id: 1,
        fleet: Some(Fleet {
            overlay_pools: words(&["10.42.0.0/16"]),
            vip_pools: words(&["10.43.0.0/16"]),
            dns_ip: "169.254.169.250".into(),
            tunnel_port: 4789,
            endpoint_mtu: 1450,
            wire_version: 1,
            gossip_key: String::new(),
            overlay_prefix6: String::new(),
            ..Default::default()
        }),
        environment: Some(Environment { id: 1, name: "default".into(), hash_seed: 9, ..Environment::default() }),
        nodes: vec![node(1), node(2)],
        services: vec![Service {
            id: 5,
            stack: "shop".into(),
            name: "web".into(),
            vip: "10.43.0.1".into(),
            ports: vec![port],
            ..Service::default()
        }],
        endpoints: vec![endpoint(1), endpoint(2)],
        checks: Vec::new(),
        rings: Vec::new(),
        containers: vec![Container {
            name: "shop-web-1".into(),
            stack: "shop".into(),
            service: "web".into(),
            endpoint_id: 11,
            ip: "10.42.1.2".into(),
            network_mode: "managed".into(),
            beside: String::new(),
            runtime: "process".into(),
            command: words(&["nginx"]),
            spec_revision: 1,
            ..Container::default()
        }],
        ..Assignment::default()
    }
}

/// shop-web-1 as its holder tells it.
pub fn web_1(state: UnitState, spec_revision: u64) -> BTreeMap<String, Unit> {
    let (name, ip) = ("shop-web-1".to_owned(), Some(Ipv4Addr::new(10, 42, 1, 2)));
    let (restarts, started_ms, exited_ms, can_start, plugged) = (0, 1, 0, true, true);
    let health = crate::observed::Health::default();
    let unit = Unit {
        name: name.clone(),
        spec_revision,
        ip,
        state,
        restarts,
        started_ms,
        exited_ms,
        can_start,
        plugged,
        health,
        image_health: None,
        image_port: 0,
        gate: Default::default(),
    };
    BTreeMap::from([(name, unit)])
}
