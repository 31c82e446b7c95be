//! The system under test: a fleet of two hosts with Docker, whose transport and policy can be switched.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::{Context, Result, ensure};
use remuda_lab::{Families, Options, wait_for};
use remuda_tests::stack::{Fleet, text};
use serde_json::{Value, json};

use super::super::LIMIT;
use super::route::{Route, SHORT_WAIT};
use super::system::{Container, Family, PORT, PUBLISHED_PORT, Place, REPLICAS, SAME_PORT, STACK, System};
use super::{image, streams, upstream};

const HOSTS: [&str; 2] = ["h1", "h2"];
const PREFIX: Ipv6Addr = Ipv6Addr::new(0xfd52, 0x454d, 0x5544, 0, 0, 0, 0, 0);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Tunnel,
    Native,
    WireGuard,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    Off,
    /// Every service has rules. They allow the traffic of the cases, but none between `custom` and other containers.
    On,
}

pub struct Site {
    pub fleet: Fleet,
    has_ipv6: bool,
    transport: Transport,
    policy: Policy,
}

impl Site {
    /// `None`, and the test counts as skipped, if no engine can run.
    pub fn start(name: &str, families: Families) -> Result<Option<Site>> {
        let has_ipv6 = families == Families::Dual;
        let mut options = Options::new(name, HOSTS.len()).with_families(&[families; 2]);
        if has_ipv6 {
            options.server_args = vec!["--ipv6-prefix".into(), format!("{PREFIX}/96")];
        }
        let site = |fleet| Site { fleet, has_ipv6, transport: Transport::Tunnel, policy: Policy::Off };
        Ok(Fleet::start_with_docker(options)?.map(site))
    }

    pub fn deploy(&self, image: &[u8]) -> Result<System> {
        let lab = &self.fleet.lab;
        HOSTS.iter().try_for_each(|host| lab.engine(host)?.load(image))?;
        self.fleet.deploy(STACK, &stack(Policy::Off))?;
        let (containers, services) = (self.fleet.containers()?, self.fleet.list(&["services"])?);
        let container = |service: &str, number: usize| {
            let name = format!("{STACK}-{service}-{number}");
            let one = containers.iter().find(|one| one["name"] == *name).with_context(|| format!("no {name}"))?;
            let service = services.iter().find(|one| one["name"] == service).context("no such service")?;
            let pid = one["pid"].as_u64().with_context(|| format!("{name} has no process"))?;
            let (ip, vip) = (text(one, "ip").parse()?, text(service, "vip").parse()?);
            anyhow::Ok(Container::new(pid, self.addresses(ip), self.addresses(vip)))
        };
        let host = |name: &str| {
            let host = lab.host(name)?;
            Place::new(&host.netns, [&host.underlay_ip].into_iter().chain(&host.underlay_ip6))
        };
        let near = container("near", 1)?;
        let IpAddr::V4(near_ip) = near.place.addresses[0] else { unreachable!("IPv4 is first") };
        Ok(System {
            near_host: host("h1")?,
            far_host: host("h2")?,
            outside: Place::outside(lab)?,
            client: container("client", 1)?,
            near,
            far: container("far", 1)?,
            custom: container("custom", 1)?,
            replicas: (1..=REPLICAS).map(|number| container("pool", number)).collect::<Result<_>>()?,
            gateways: vec!["169.254.1.1".parse()?, "fe80::1".parse()?],
            unused: self.addresses(Ipv4Addr::from_bits(near_ip.to_bits() + 30)),
        })
    }

    fn addresses(&self, ip: Ipv4Addr) -> Vec<IpAddr> {
        let ip6 = Ipv6Addr::from_bits(PREFIX.to_bits() | u128::from(ip.to_bits()));
        [ip.into()].into_iter().chain(self.has_ipv6.then_some(ip6.into())).collect()
    }

    /// Returns when both hosts use the mode. No container is replaced.
    pub fn switch_to(&mut self, (transport, policy): (Transport, Policy), system: &System) -> Result<()> {
        if std::mem::replace(&mut self.transport, transport) != transport {
            self.set_transport()?;
        }
        if std::mem::replace(&mut self.policy, policy) != policy {
            self.fleet.deploy(STACK, &stack(policy))?;
            for (client, server) in [(&system.custom, &system.near), (&system.far, &system.custom)] {
                let to = (Family::V4.pick(&server.place.addresses), PORT).into();
                let route = Route::new(system, &client.place, &server.place, to, SHORT_WAIT);
                let is_applied = || Ok((streams::echo(&route).is_ok() == (policy == Policy::Off)).then_some(()));
                wait_for(&format!("the policy is {policy:?}"), LIMIT, is_applied)?;
            }
        }
        Ok(())
    }

    fn set_transport(&self) -> Result<()> {
        let settings = match self.transport {
            Transport::Tunnel => ["encryption=off", "routing=vxlan"],
            Transport::Native => ["encryption=off", "routing=native"],
            Transport::WireGuard => ["routing=vxlan", "encryption=wireguard"],
        };
        settings.iter().try_for_each(|setting| self.fleet.remuda(&["env", "set", setting]).map(drop))?;
        if self.transport != Transport::Native {
            return Ok(());
        }
        // The report covers both families.
        wait_for("both hosts route natively", LIMIT, || {
            let report = String::from_utf8(self.fleet.lab.remuda(&["doctor", "--fleet", "-o", "json"])?.stdout)?;
            ensure!(HOSTS.iter().all(|to| report.contains(&format!("traffic to {to} is routed natively"))), "{report}");
            Ok(Some(()))
        })
    }
}

fn stack(policy: Policy) -> String {
    let on = |host: &str| json!({"placement": {"constraints": [format!("node.hostname == {host}")]}});
    let ports = ["tcp", "udp"]
        .map(|kind| [format!("{PUBLISHED_PORT}:{PORT}/{kind}"), format!("{SAME_PORT}:{SAME_PORT}/{kind}")]);
    let mut services = json!({
        "client": {"deploy": on("h1")},
        "near": {"deploy": on("h1")},
        "far": {"deploy": on("h2"), "hostname": "box", "ports": ports.concat(), "networks": {"default": {"aliases": ["api"]}}},
        "custom": {"deploy": on("h2"), "dns": [upstream::CUSTOM]},
        "pool": {"deploy": {"replicas": REPLICAS}, "dns": [upstream::CUSTOM]},
    });
    for (name, service) in services.as_object_mut().expect("an object") {
        service["image"] = image::NAME.into();
        if policy == Policy::On {
            service["x-remuda"] = json!({"policy": rules(name)});
        }
    }
    json!({"services": services}).to_string()
}

fn rules(service: &str) -> Value {
    let peers = ["client", "near", "far", "pool"].map(|name| json!({"service": name}));
    let outside = ["0.0.0.0/0", "::/0"].map(|cidr| json!({"cidr": cidr}));
    match service {
        "custom" => {
            json!({"ingress": [], "egress": [{"cidr": format!("{}/32", upstream::CUSTOM), "ports": [53, "53/udp"]}]})
        }
        // The gateway is neither a service nor an outside address, so only a rule without a peer matches it.
        "near" => json!({"ingress": peers, "egress": [{"ports": [PORT, format!("{PORT}/udp"), "icmp"]}]}),
        "pool" => json!({"ingress": peers, "egress": []}),
        _ => json!({"ingress": peers, "egress": ([&peers[..], &outside].concat())}),
    }
}
