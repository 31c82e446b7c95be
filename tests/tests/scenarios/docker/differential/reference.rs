//! The reference: a dockerd with a user-defined bridge, and containers as Compose would start them.

use std::net::IpAddr;

use anyhow::{Context, Result};
use remuda_lab::{Engine, Families, Lab};
use serde_json::json;

use super::system::{Container, PORT, PUBLISHED_PORT, Place, REPLICAS, SAME_PORT, STACK, System};
use super::{image, upstream};

pub fn start(lab: &Lab, families: Families, image: &[u8]) -> Result<System> {
    let host = lab.add_plain_host(families)?;
    let engine = &host.engine;
    // Both are needed for IPv6 NAT, which is the default from Engine 27 on.
    engine.configure(&json!({"experimental": true, "ip6tables": true}))?;
    engine.start()?;
    engine.load(image)?;
    let ipv6 = if families == Families::Dual { "--ipv6 --subnet fd00:d::/64 --gateway fd00:d::1" } else { "" };
    docker(engine, &format!("network create --subnet 172.30.0.0/24 {ipv6} {STACK}_default"))?;
    let ports =
        ["tcp", "udp"].map(|kind| format!("-p {PUBLISHED_PORT}:{PORT}/{kind} -p {SAME_PORT}:{SAME_PORT}/{kind}"));
    let dns = format!("--dns {}", upstream::CUSTOM);
    let place = Place::new(&host.netns, &host.addresses)?;
    Ok(System {
        near_host: place.clone(),
        far_host: place,
        outside: Place::outside(lab)?,
        client: run(engine, "client", 1, "")?,
        near: run(engine, "near", 1, "")?,
        far: run(engine, "far", 1, &format!("--network-alias api --hostname box {}", ports.join(" ")))?,
        custom: run(engine, "custom", 1, &dns)?,
        replicas: (1..=REPLICAS).map(|number| run(engine, "pool", number, &dns)).collect::<Result<_>>()?,
        gateways: vec!["172.30.0.1".parse()?, "fd00:d::1".parse()?],
        unused: vec!["172.30.0.200".parse()?, "fd00:d::200".parse()?],
    })
}

fn docker(engine: &Engine, line: &str) -> Result<String> {
    engine.docker(&line.split_whitespace().collect::<Vec<_>>())
}

fn run(engine: &Engine, service: &str, number: usize, options: &str) -> Result<Container> {
    let (name, network) = (format!("{STACK}-{service}-{number}"), format!("{STACK}_default"));
    let common = format!("--detach --name {name} --network {network} --network-alias {service}");
    docker(engine, &format!("run {common} {options} {}", image::NAME))?;
    let container = engine.ask(&format!("/containers/{name}/json"))?;
    let endpoint = &container["NetworkSettings"]["Networks"][&network];
    let addresses: Vec<IpAddr> =
        ["IPAddress", "GlobalIPv6Address"].iter().filter_map(|key| endpoint[key].as_str()?.parse().ok()).collect();
    let pid = container["State"]["Pid"].as_u64().with_context(|| format!("{name} has no process"))?;
    Ok(Container::new(pid, addresses.clone(), addresses))
}
