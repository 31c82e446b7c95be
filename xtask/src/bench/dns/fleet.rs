//! One host that knows all services, with one container that asks for them.

use anyhow::{Context, Result, ensure};
use remuda_api::assignment::{Assignment, Endpoint, Node, Service};
use remuda_lab::Lab;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::path::PathBuf;

use super::{KERNEL, LARGE, NAME_SERVER, SERVICES, Server, ZONE, client, cost, members};
use crate::bench::fleet::{Place, START_LIMIT, baseline_lab, lab, place, with_client, with_containers};

const HOST: &str = "h1";
const SMALL: Range<u32> = 0..SERVICES;
/// Its number among containers; the second one is on another host.
const GREEDY: usize = 2;
/// The number of the only container of a [`Baseline`].
const BASELINE_CLIENT: usize = 3;
/// Where the members are said to run; no packet is sent there.
const ELSEWHERE: &str = "192.0.2.2";
/// Addresses of members, in the block of that host; its first ones are the host's own.
pub const MEMBERS_FROM: Ipv4Addr = Ipv4Addr::new(10, 42, 65, 0);
const MEMBERS_BLOCK: &str = "10.42.64.0/18";
const VIPS_FROM: Ipv4Addr = Ipv4Addr::new(10, 43, 64, 0);
/// Above those of the container that asks.
const FIRST_SERVICE: u32 = 2000;
const FIRST_ENDPOINT: u32 = 10_000;

pub struct Fleet {
    /// Who asks.
    pub container: Place,
    /// Who asks too much.
    pub greedy: Place,
    lab: Lab,
}

/// A host with the same services that runs another release.
pub struct Baseline {
    pub servers: [Server; 2],
    _lab: Lab,
}

impl Baseline {
    pub fn up(program: PathBuf) -> Result<Baseline> {
        let lab = baseline_lab(program, 1)?;
        let empty = Assignment { containers: Vec::new(), ..with_containers(lab.assignment(HOST)?, 0, &[]) };
        let assignment = with_services(with_client(empty, BASELINE_CLIENT));
        lab.assign(HOST, &assignment)?;
        let client = place(BASELINE_CLIENT)?;
        lab.wait_synced(HOST, assignment.generation, START_LIMIT)?;
        // An older kernel program may leave the long responses to the agent.
        Ok(Baseline { servers: servers(&lab, &client, &[SMALL])?, _lab: lab })
    }
}

impl Fleet {
    pub fn up() -> Result<Fleet> {
        let lab = lab(1)?;
        let told = with_services(with_client(with_containers(lab.assignment(HOST)?, 0, &[]), GREEDY));
        lab.assign(HOST, &told)?;
        let (container, greedy) = (place(0)?, place(GREEDY)?);
        lab.wait_synced(HOST, told.generation, START_LIMIT)?;
        Ok(Fleet { container, greedy, lab })
    }

    /// The kernel's programs and the agent's name server, each proven to be who answers.
    pub fn servers(&self) -> Result<[Server; 2]> {
        servers(&self.lab, &self.container, &[SMALL, LARGE])
    }

    pub fn answered_by_kernel(&self) -> Result<u64> {
        answered_by_kernel(&self.lab)
    }

    /// Namespace of the client outside, which is idle here.
    pub fn outside(&self) -> Result<String> {
        self.lab.netns("client")
    }

    pub fn host(&self) -> &remuda_lab::Host {
        &self.lab.state.hosts[0]
    }

    /// Gone with the lab.
    pub fn dir(&self) -> PathBuf {
        self.lab.dir()
    }
}

/// `in_kernel`: the services for which the kernel must answer.
fn servers(lab: &Lab, client: &Place, in_kernel: &[Range<u32>]) -> Result<[Server; 2]> {
    let told = lab.assignment(HOST)?;
    let dns_ip = &told.fleet.as_ref().context("the assignment has no fleet settings")?.dns_ip;
    let address = format!("{dns_ip}:53").parse().context("the DNS server's address")?;
    let pid = lab.pid(HOST)?;
    cost::give_core(pid)?;
    let server = |name, has_option| Server { name, address, client: client.netns.clone(), has_option, pid };
    let servers = [server(KERNEL, false), server(NAME_SERVER, true)];
    for (server, by_kernel) in servers.iter().zip([in_kernel.iter().map(|services| services.len() as u64).sum(), 0]) {
        let before = answered_by_kernel(lab)?;
        for services in in_kernel {
            client::one_by_one(server, services.clone(), services.len())?;
        }
        let counted = answered_by_kernel(lab)? - before;
        ensure!(counted == by_kernel, "{}: the kernel answered {counted}, not {by_kernel}", server.name);
    }
    Ok(servers)
}

fn answered_by_kernel(lab: &Lab) -> Result<u64> {
    let said = lab.ask(HOST, "counters")?;
    said["counters"]["names_answered"].as_u64().with_context(|| format!("no names_answered counter in {said}"))
}

fn with_services(mut told: Assignment) -> Assignment {
    let elsewhere = told.node_id + 1;
    told.nodes.push(Node {
        id: elsewhere,
        name: "elsewhere".into(),
        underlay_ip: ELSEWHERE.into(),
        blocks: vec![MEMBERS_BLOCK.into()],
        host_endpoint_id: elsewhere,
        frontend_ips: vec![ELSEWHERE.into()],
        ..Default::default()
    });
    for n in 0..LARGE.end {
        let id = FIRST_SERVICE + n;
        told.services.push(Service {
            id,
            stack: ZONE.into(),
            name: format!("s{n}"),
            vip: Ipv4Addr::from(u32::from(VIPS_FROM) + n).to_string(),
            endpoint_mode: "list".into(),
            ..Service::default()
        });
        told.endpoints.extend(members(n).enumerate().map(|(nth, ip)| Endpoint {
            id: FIRST_ENDPOINT + (u32::from(ip) - u32::from(MEMBERS_FROM)),
            name: format!("{ZONE}-s{n}-{}", nth + 1),
            service_id: id,
            node_id: elsewhere,
            ip: ip.to_string(),
            serving: true,
            ..Endpoint::default()
        }));
    }
    told.sort();
    told
}
