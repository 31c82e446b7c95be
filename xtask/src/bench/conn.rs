//! `bench conn`: connections from outside to a published port, by the host its container runs on and by another one,
//! beside iptables and nftables DNAT as kube-proxy writes it (with kernel VXLAN between the hosts), round by round; and
//! what the first packet costs of a connection that no host remembers: the container's sockets are asked for it.

mod baseline;
pub mod published;

use anyhow::{Context, Result, ensure};
use aya::maps::{HashMap, Map, MapData};
use remuda_abi::flow::{Conntrack, FlowKey, Original};
use remuda_abi::names::map;
use remuda_lab::netns;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use super::connect::{Rate, first_byte, measure, pin, serve};
use super::fleet::{Fleet, Host};
use super::nat_table::{NatTable, NodePort, Tool};
use super::peers::KernelVxlan;
use super::report::{Report, counted, median};

const ROUNDS: usize = 7;
const ROUND: Duration = Duration::from_secs(1);
/// Connections of each kind per round whose first byte is timed.
const FIRST_BYTES: usize = 300;
/// Ours, the peers', and where all servers listen.
const PUBLISHED: u16 = 8080;
const NODE_PORT: u16 = 30_080;
const TARGET: u16 = 7000;
/// How many services the peers' tables hold: as few as there can be, and as a busy cluster has.
const SERVICES: [u32; 2] = [1, 1000];

const NO_CONTAINER: &str = "host process";
/// By index of the host that the client dials; the container is on the second one.
const WAYS: [&str; 2] = ["remote backend", "local backend"];

pub fn run() -> Result<()> {
    let fleet = Fleet::published(PUBLISHED, TARGET)?;
    let [first, second] = fleet.hosts.as_slice() else { anyhow::bail!("this benchmark needs two hosts") };
    let kernel = KernelVxlan::build([&first.netns, &second.netns], [&first.ip, &second.ip])?;
    let any: SocketAddr = ([0, 0, 0, 0], TARGET).into();
    for namespace in [&fleet.containers[1].netns, &kernel.netns(1), &second.netns] {
        serve(namespace, any)?;
    }
    let mut flows = Flows::open(&second.maps)?;
    let mut report = Report::new("conn");
    for round in 0..ROUNDS {
        eprintln!("round {} of {ROUNDS}", round + 1);
        note(&mut report, NO_CONTAINER, &measure(&fleet.client, at(second, TARGET)?, ROUND)?);
        for (host, way) in fleet.hosts.iter().zip(WAYS) {
            note(&mut report, &format!("remuda, {way}"), &measure(&fleet.client, at(host, PUBLISHED)?, ROUND)?);
        }
        for services in SERVICES {
            for tool in [Tool::Iptables, Tool::Nftables] {
                peer(&fleet, tool, services, &mut report)?;
            }
        }
        forgotten(&fleet.client, at(second, PUBLISHED)?, &mut flows, &mut report)?;
    }
    compare(&mut report);
    if let Some(program) = std::env::var_os(super::fleet::BASELINE_ENV) {
        baseline::compare(&fleet, program.into(), &mut report)?;
    }
    report.print();
    report.save()
}

fn at(host: &Host, port: u16) -> Result<SocketAddr> {
    Ok((host.ip.parse::<std::net::IpAddr>().context("the host's address")?, port).into())
}

fn note(report: &mut Report, path: &str, rate: &Rate) {
    report.sample(&format!("connection rate, {path}"), "1/s", rate.per_second);
    report.sample(&format!("latency, {path}"), "us", rate.round_trip_us);
}

fn peer_name(tool: Tool, services: u32, way: &str) -> String {
    let tool = if tool == Tool::Iptables { "iptables" } else { "nftables" };
    format!("{tool} DNAT ({}), {way}", counted(services, "service"))
}

/// Installed on both hosts for as long as it is measured.
fn peer(fleet: &Fleet, tool: Tool, services: u32, report: &mut Report) -> Result<()> {
    let backend: SocketAddr = format!("{}:{TARGET}", KernelVxlan::address(1)).parse()?;
    for (index, (host, way)) in fleet.hosts.iter().zip(WAYS).enumerate() {
        // Where the container is here it may see its client, as with ours (`externalTrafficPolicy: Local`).
        let port = NodePort { port: NODE_PORT, backend, hides_client: index == 0 };
        let _table = NatTable::publish(tool, services, &host.netns, &port)?;
        note(report, &peer_name(tool, services, way), &measure(&fleet.client, at(host, NODE_PORT)?, ROUND)?);
    }
    Ok(())
}

const REMEMBERED: &str = "first-byte latency, remuda, conntrack hit";
const FORGOTTEN: &str = "first-byte latency, remuda, conntrack miss";

/// Turn by turn, and both times the host's table is looked through, so that only what is found there differs.
fn forgotten(client: &str, to: SocketAddr, flows: &mut Flows, report: &mut Report) -> Result<()> {
    let (mut remembered, mut forgotten) = (Vec::new(), Vec::new());
    netns::inside(client, || -> Result<()> {
        pin()?;
        for _ in 0..FIRST_BYTES {
            flows.forget()?;
            remembered.push(first_byte(to, || flows.look())?);
            flows.forget()?;
            forgotten.push(first_byte(to, || {
                ensure!(flows.forget()? > 0, "the host has no conntrack entry to delete");
                Ok(())
            })?);
        }
        Ok(())
    })??;
    report.sample(REMEMBERED, "us", median(&remembered));
    report.sample(FORGOTTEN, "us", median(&forgotten));
    Ok(())
}

fn compare(report: &mut Report) {
    for way in WAYS {
        let ours = format!("remuda, {way}");
        let peers = SERVICES
            .iter()
            .flat_map(|services| [Tool::Iptables, Tool::Nftables].map(|tool| peer_name(tool, *services, way)));
        for other in peers.chain([NO_CONTAINER.to_owned()]) {
            let name = format!("connection rate: {ours} / {other}");
            report.ratio(&name, &format!("connection rate, {ours}"), &format!("connection rate, {other}"));
            let name = format!("latency: {other} / {ours}");
            report.ratio(&name, &format!("latency, {other}"), &format!("latency, {ours}"));
        }
    }
    report.ratio("first-byte latency: conntrack miss / hit", FORGOTTEN, REMEMBERED);
}

const KEY_BYTES: usize = size_of::<FlowKey>();
type FlowMap<const N: usize> = HashMap<MapData, [u8; KEY_BYTES], [u8; N]>;

/// What a host remembers of connections from outside.
struct Flows {
    entries: FlowMap<{ size_of::<Conntrack>() }>,
    index: FlowMap<{ size_of::<Original>() }>,
}

impl Flows {
    fn open(maps: &Path) -> Result<Flows> {
        Ok(Flows { entries: open(&maps.join(map::CONNTRACK4))?, index: open(&maps.join(map::ORIGINALS4))? })
    }

    fn look(&self) -> Result<()> {
        ensure!(self.entries.keys().flatten().count() > 0, "the host has no conntrack entry");
        self.index.keys().flatten().for_each(drop);
        Ok(())
    }

    /// How many there were.
    fn forget(&mut self) -> Result<usize> {
        empty(&mut self.index)?;
        empty(&mut self.entries)
    }
}

fn open<const N: usize>(pin: &Path) -> Result<FlowMap<N>> {
    let data = MapData::from_pin(pin).with_context(|| format!("opening {}", pin.display()))?;
    Ok(Map::from_map_data(data)?.try_into()?)
}

/// One that went by itself is fine.
fn empty<const N: usize>(flows: &mut FlowMap<N>) -> Result<usize> {
    let keys: Vec<_> = flows.keys().flatten().collect();
    Ok(keys.iter().filter(|key| flows.remove(key).is_ok()).count())
}
