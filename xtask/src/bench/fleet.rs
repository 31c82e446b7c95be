//! What the benches run on: two hosts, a container on each, the second one behind a VIP.

use anyhow::Result;
use remuda_abi::names::PIN_MAPS;
use remuda_api::assignment::{Assignment, Container, Endpoint, Service, ServicePort};
use remuda_lab::{Lab, Options, Xdp, assignment, process, wait_for};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

/// Name of the benches' own lab, beside a default one that may run.
pub const LAB: &str = "bench";
/// Names the optimised binary of another release, which `conn`, `dns`, `http` and `scale` then measure in the same run.
pub const BASELINE_ENV: &str = "REMUDA_BENCH_BASELINE";
const BASELINE_LAB: &str = "bench-baseline";
const BASELINE_SLEEPERS: usize = 10;
const VIP: &str = "10.43.0.10";
/// Above this are those of the others.
const OTHER_VIPS: Ipv4Addr = Ipv4Addr::new(10, 43, 64, 0);
const SERVICE_ID: u32 = 900;
/// The container behind the service's VIP, on the second host; all others are on the first one and only dial.
const SERVER: usize = 1;
/// Containers only lend their namespace; the odd number, one more for each, tells them from any other sleeper.
const SLEEP_SECONDS: usize = 8_640_901;
pub const START_LIMIT: Duration = Duration::from_secs(20);

pub struct Fleet {
    pub hosts: Vec<Host>,
    pub containers: [Place; 2],
    /// Namespace of the client outside.
    pub client: String,
    lab: Lab,
}

/// Namespaces are paths.
pub struct Host {
    pub name: String,
    pub netns: String,
    pub ip: String,
    pub link_netns: String,
    /// Where its kernel maps are pinned.
    pub maps: PathBuf,
}

pub struct Place {
    pub netns: String,
    pub ip: String,
    /// VIP of its service.
    pub vip: String,
}

impl Fleet {
    pub fn two_containers() -> Result<Fleet> {
        Self::up(lab(2)?, &[], 0)
    }

    /// The same with TCP port `port` of every host leading to `target` of the second container.
    pub fn published(port: u16, target: u16) -> Result<Fleet> {
        Self::up(lab(2)?, &[service_port(port, target)], 0)
    }

    /// [`Fleet::published`] with the binary of another release. It can run beside the other fleets.
    pub fn published_by(program: PathBuf, port: u16, target: u16) -> Result<Fleet> {
        Self::up(baseline_lab(program, 2)?, &[service_port(port, target)], BASELINE_SLEEPERS)
    }

    /// Its containers' processes are those that [`place`] finds from `first_sleeper` on.
    fn up(lab: Lab, ports: &[ServicePort], first_sleeper: usize) -> Result<Fleet> {
        for index in 0..2 {
            let name = format!("h{}", index + 1);
            let mut told = with_containers(lab.assignment(&name)?, index, ports);
            told.containers[0].command[1] = seconds(first_sleeper + index);
            lab.assign(&name, &told)?;
        }
        let hosts = lab.state.hosts.iter().map(host).collect();
        let find = |nth| place(first_sleeper + nth).map(|found| Place { ip: ip(nth), ..found });
        let containers = [find(0)?, find(1)?];
        for host in lab.host_names() {
            lab.wait_synced(host, lab.assignment(host)?.generation, START_LIMIT)?;
        }
        Ok(Fleet { hosts, containers, client: lab.netns("client")?, lab })
    }

    /// So many further containers that dial from the first host.
    pub fn clients(&self, count: usize) -> Result<Vec<Place>> {
        let all = self.containers.len()..self.containers.len() + count;
        for (index, host) in self.lab.host_names().into_iter().enumerate() {
            let mut told = self.lab.assignment(host)?;
            told.generation += 1;
            told.endpoints.extend(all.clone().map(endpoint));
            told.containers.extend(all.clone().filter(|nth| host_of(*nth) == index).map(container));
            self.lab.assign(host, &told)?;
            self.lab.wait_synced(host, told.generation, START_LIMIT)?;
        }
        all.map(place).collect()
    }

    /// Tells both hosts of so many services in all; those beside the one that is measured have a VIP and nobody behind it.
    pub fn fill(&self, services: u32) -> Result<()> {
        let first = u32::from(OTHER_VIPS);
        let others = (1..services).map(|n| Service {
            id: SERVICE_ID + 100 + n,
            stack: "others".into(),
            name: format!("s{n}"),
            vip: Ipv4Addr::from(first + n).to_string(),
            endpoint_mode: "list".into(),
            ..Service::default()
        });
        let others: Vec<Service> = others.collect();
        for host in self.lab.host_names() {
            let mut told = self.lab.assignment(host)?;
            told.generation += 1;
            told.services.retain(|service| service.id == SERVICE_ID);
            told.services.extend(others.iter().cloned());
            self.lab.assign(host, &told)?;
            self.lab.wait_synced(host, told.generation, START_LIMIT)?;
        }
        Ok(())
    }
}

/// The benches' lab, with so many hosts that go by files.
pub fn lab(hosts: usize) -> Result<Lab> {
    // One that was cut off may have left its lab running, and nobody else uses this name.
    Lab::down(LAB)?;
    Lab::up(&Options::new(LAB, hosts).from_files().with_xdp(Xdp::Off))
}

/// A second lab, which runs the binary of another release.
pub fn baseline_lab(program: PathBuf, hosts: usize) -> Result<Lab> {
    Lab::down(BASELINE_LAB)?;
    Lab::up(&Options { remuda: program, ..Options::new(BASELINE_LAB, hosts).from_files().with_xdp(Xdp::Off) })
}

fn service_port(published: u16, target: u16) -> ServicePort {
    ServicePort {
        protocol: "tcp".into(),
        published: published.into(),
        target: target.into(),
        mode: "ingress".into(),
        frontend_id: SERVICE_ID + 1,
        ..ServicePort::default()
    }
}

pub fn host(host: &remuda_lab::Host) -> Host {
    Host {
        name: host.name.clone(),
        netns: format!("/run/netns/{}", host.netns),
        ip: host.underlay_ip.clone(),
        link_netns: format!("/run/netns/{}", host.link_netns),
        maps: host.bpf_dir.join(PIN_MAPS),
    }
}

/// Where container `nth` is, once it runs.
pub fn place(nth: usize) -> Result<Place> {
    let argv = ["sleep".to_owned(), seconds(nth)];
    let pid = wait_for(&format!("container {} runs", name(nth)), START_LIMIT, || {
        Ok(process::all().into_iter().find(|pid| {
            let found = process::argv(*pid);
            found.len() == 2 && found[0].ends_with(&argv[0]) && found[1] == argv[1]
        }))
    })?;
    Ok(Place { netns: format!("/proc/{pid}/ns/net"), ip: ip(nth), vip: VIP.into() })
}

fn name(nth: usize) -> String {
    format!("bench-peer-{}", nth + 1)
}

fn seconds(nth: usize) -> String {
    (SLEEP_SECONDS + nth).to_string()
}

fn host_of(nth: usize) -> usize {
    usize::from(nth == SERVER)
}

/// Behind the host's own address and those of containers before it.
fn ip(nth: usize) -> String {
    assignment::address(host_of(nth), if nth > SERVER { 1 + nth } else { 2 })
}

/// The bare assignment of host `index` with the first two containers known and its own to run.
pub fn with_containers(mut told: Assignment, index: usize, ports: &[ServicePort]) -> Assignment {
    told.generation += 1;
    told.services = vec![Service {
        id: SERVICE_ID,
        stack: "bench".into(),
        name: "peer".into(),
        vip: VIP.into(),
        endpoint_mode: "list".into(),
        ports: ports.to_vec(),
        ..Service::default()
    }];
    told.endpoints = (0..2).map(endpoint).collect();
    told.containers = vec![container(index)];
    told
}

/// ... and one more of the first host.
pub fn with_client(mut told: Assignment, nth: usize) -> Assignment {
    told.endpoints.push(endpoint(nth));
    told.containers.push(container(nth));
    told
}

pub fn endpoint(nth: usize) -> Endpoint {
    Endpoint {
        id: 1000 + nth as u32,
        name: name(nth),
        service_id: SERVICE_ID,
        node_id: host_of(nth) as u32 + 1,
        ip: ip(nth),
        serving: nth == SERVER,
        ..Endpoint::default()
    }
}

pub fn container(nth: usize) -> Container {
    Container {
        name: name(nth),
        stack: "bench".into(),
        service: "peer".into(),
        endpoint_id: 1000 + nth as u32,
        ip: ip(nth),
        network_mode: "managed".into(),
        beside: String::new(),
        runtime: "process".into(),
        command: vec!["sleep".into(), seconds(nth)],
        restart: "always".into(),
        spec_revision: 1,
        ..Container::default()
    }
}
