//! The memory of the Maglev tables grows with the published ports, while clients use them.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result};
use aya::maps::MapInfo;
use remuda_abi::names::{PIN_MAPS, map};
use remuda_api::assignment::{Service, ServicePort};
use remuda_tests::fleet::{Fleet, Wanted, service};
use remuda_tests::lasting::{Echo, Talkers};

/// Only a fault takes this long, even on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);
const FIRST: u16 = 8_000;

/// Without a server, each port has a table of its own.
fn publish(fleet: &mut Fleet, ports: u16) -> Result<()> {
    let port = |n: u16| ServicePort {
        protocol: "tcp".into(),
        mode: "ingress".into(),
        published: (FIRST + n).into(),
        target: 7_000,
        frontend_id: 100 + u32::from(n),
        ..ServicePort::default()
    };
    let web = Service { ports: (0..ports).map(port).collect(), ..service(5, "web", "10.43.0.1") };
    let replica = |name, host| Wanted { name, host, service_id: 5, ..Wanted::default() };
    fleet.assign(&[web], &[replica("near", 0), replica("far", 1)])?;
    fleet.synced(LIMIT)
}

fn size_mib(fleet: &Fleet) -> Result<u32> {
    Ok(MapInfo::from_pin(fleet.lab.host("h1")?.bpf_dir.join(PIN_MAPS).join(map::RINGS))?.max_entries() >> 17)
}

#[test]
fn the_map_of_maglev_tables_grows_without_breaking_a_connection() -> Result<()> {
    let mut fleet = Fleet::up("grow", 2)?;
    fleet.lab.stop("h1")?;
    std::fs::remove_dir_all(&fleet.lab.host("h1")?.bpf_dir)?;
    let argv = &mut fleet.lab.state.hosts[0].argv;
    let flag_at = argv.iter().position(|word| word == "--ring-arena").context("the lab sets no arena")?;
    argv.drain(flag_at..flag_at + 2);
    let xdp_at = argv.iter().position(|word| word == "--xdp").context("the lab sets no XDP mode")?;
    argv[xdp_at + 1] = "generic".into();
    fleet.lab.start("h1")?;
    publish(&mut fleet, 1)?;
    assert_eq!(size_mib(&fleet)?, 1);

    let echo = |name: &str| Echo::start(&fleet.netns(name)?, name, ([0, 0, 0, 0], 7_000).into());
    let _servers = [echo("near")?, echo("far")?];
    let ip: Ipv4Addr = fleet.lab.host("h1")?.underlay_ip.parse()?;
    let talkers = Talkers::start(&fleet.host_netns("client")?);
    talkers.open(&[(ip, FIRST).into()], 20)?;
    publish(&mut fleet, 150)?;
    assert!(size_mib(&fleet)? >= 8);
    let all: Vec<SocketAddr> = (FIRST..FIRST + 150).map(|port| (ip, port).into()).collect();
    talkers.open(&all, 1)?;
    assert_eq!(talkers.heard(), (170, Vec::new()));
    let log = fleet.lab.log("h1", usize::MAX);
    assert!(!log.contains("arena is full"), "{log}");
    Ok(())
}
