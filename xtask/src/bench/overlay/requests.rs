//! `bench requests`: HTTP and Redis requests per CPU-second between containers, with and without policy, ejection and IPv6,
//! compared with a Swarm overlay network.

use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr};

use anyhow::{Context, Result, ensure};
use aya::maps::{Array, HashMap, Map, MapData};
use remuda_abi::addr::Ip6;
use remuda_abi::host::Host as Settings;
use remuda_abi::names::map;
use remuda_abi::netpolicy::{HOST_POLICY, PolicyFlow, PolicyFlowKey};
use remuda_abi::outcome::{Outcomes, WATCH_EJECT};
use remuda_api::assignment::{Assignment, Identity, Policy, PolicyPorts, PolicyRule};
use remuda_lab::{Engine, netns, wait_for};

use super::pairs::Pairs;
use super::{ON_FIRST_CORE, ON_SECOND_CORE};
use crate::bench::cpu;
use crate::bench::docker::{plain::PlainDocker, swarm::Swarm};
use crate::bench::fleet::{Host, START_LIMIT};
use crate::bench::lb::tables::Raw;
use crate::bench::listening::{Scratch, Server, number_before};
use crate::bench::peers::BareHost;
use crate::bench::report::Report;

const ROUNDS: usize = 21;
const BODY_BYTES: usize = 1024;
const REDIS_REQUESTS: u32 = 80_000;
const HTTP_PORT: u16 = 80;
const REDIS_PORT: u16 = 6379;
/// Something listens here, and no rule allows it.
const DENIED_PORT: u16 = 81;
const PREFIX6: Ipv6Addr = Ipv6Addr::new(0xfd42, 0, 0, 0, 0, 0, 0, 0);
/// The identities of the second pair's containers.
const CLIENT: u32 = 1;
const SERVER: u32 = 2;

const BARE: &str = "hosts that run nothing";
const SWARM: &str = "Swarm overlay";
const OFF: &str = "remuda, features off";
const ON: &str = "remuda, features on";
const ON6: &str = "remuda, features on, over IPv6";
/// Each is reported as the first divided by the second. The last is the most that any overlay could reach.
const RATIOS: [(&str, &str); 7] =
    [(ON, OFF), (ON6, OFF), (ON, SWARM), (ON6, SWARM), (OFF, SWARM), (ON, BARE), (BARE, SWARM)];

/// Takes the client's namespace and the server's address.
type Workload = fn(&str, &str) -> Result<f64>;
const WORKLOADS: [(&str, Workload); 2] = [("HTTP", http), ("Redis", redis)];

pub fn run() -> Result<()> {
    let swarm = Swarm::of(PlainDocker::up(2, Engine::with_bridge)?)?;
    let (tasks, pairs, scratch) = (swarm.tasks()?, Pairs::with(assign)?, Scratch::new("requests")?);
    let (containers, outside) = (&pairs.containers, pairs.lab.netns("client")?);
    let bare = BareHost::beside(&outside, &pairs.hosts[0].link_netns)?;
    fs::write(scratch.0.join("index.html"), [b'x'; BODY_BYTES])?;
    let servers = [&bare.netns(), &tasks[1].netns, &containers[1].netns, &containers[3].netns];
    let _servers = servers.into_iter().map(|server| serve(server, &scratch)).collect::<Result<Vec<_>>>()?;
    let vip = &containers[0].vip;
    let vip6 = Ipv6Addr::from_bits(PREFIX6.to_bits() | u128::from(vip.parse::<Ipv4Addr>()?.to_bits())).to_string();
    let paths = [
        (BARE, &outside, BareHost::ADDRESS),
        (SWARM, &tasks[0].netns, &tasks[1].ip),
        (OFF, &containers[0].netns, vip),
        (ON, &containers[2].netns, vip),
        (ON6, &containers[2].netns, &vip6),
    ];
    for (name, client, address) in paths {
        let set = ["timeout", "2", "redis-cli", "-h", address, "set", "key", &"x".repeat(BODY_BYTES)];
        wait_for(&format!("Redis answers over {name}"), START_LIMIT, || netns::output(client, &set).map(Some))?;
    }
    check_denied(&pairs)?;
    let mut report = Report::new("requests");
    for (workload, measure) in WORKLOADS {
        let series = |path: &str| format!("{workload}, {path}");
        for round in 0..ROUNDS {
            eprintln!("{workload}, round {} of {ROUNDS}", round + 1);
            for (name, client, address) in paths.iter().cycle().skip(round).take(paths.len()) {
                report.sample(&series(name), "requests per CPU-second", measure(client, address)?);
            }
        }
        for (over, under) in RATIOS {
            report.ratio(&format!("{workload}: {over} / {under}"), &series(over), &series(under));
        }
    }
    report.print();
    pairs.hosts.iter().enumerate().try_for_each(|(index, host)| check_features(host, index >= 2))?;
    report.save()
}

/// Each pair's VIP leads to its own server, and the second pair has the features.
fn assign(index: usize, assigned: &mut Assignment) {
    for (nth, endpoint) in assigned.endpoints.iter_mut().enumerate() {
        endpoint.serving = nth == index | 1;
    }
    if index < 2 {
        return;
    }
    assigned.fleet.get_or_insert_default().overlay_prefix6 = format!("{PREFIX6}/96");
    assigned.services[0].eject = true;
    (assigned.endpoints[2].identity, assigned.endpoints[3].identity) = (CLIENT, SERVER);
    assigned.identities = [CLIENT, SERVER].map(|id| Identity { id, sets: Vec::new() }).into();
    assigned.policies = vec![only(CLIENT, true, SERVER), only(SERVER, false, CLIENT)];
}

/// Allows one peer on the ports of the workloads, and denies everything else.
fn only(subject: u32, is_egress: bool, peer: u32) -> Policy {
    let ports = [HTTP_PORT, REDIS_PORT].map(|port| PolicyPorts { protocol: 6, first: port.into(), last: port.into() });
    let (name, identities) = (format!("bench-{subject}"), vec![peer]);
    let rule = PolicyRule {
        name: name.clone(),
        action: "allow".into(),
        identities,
        ports: ports.into(),
        ..Default::default()
    };
    Policy {
        name,
        is_egress,
        subjects: vec![subject],
        rules: vec![rule],
        otherwise: "deny".into(),
        ..Policy::default()
    }
}

fn serve(namespace: &str, scratch: &Scratch) -> Result<[Server; 2]> {
    let start = |argv: &[&str], port: u16| {
        Server::start(namespace, &[ON_SECOND_CORE.as_slice(), argv].concat(), &port.to_string())
    };
    let nginx = start(&["nginx", "-e", "stderr", "-c", &scratch.nginx_config(HTTP_PORT)?], HTTP_PORT)?;
    Ok([nginx, start(&["redis-server", "--save", "", "--protected-mode", "no"], REDIS_PORT)?])
}

fn http(client: &str, address: &str) -> Result<f64> {
    let host = if address.contains(':') { format!("[{address}]") } else { address.to_owned() };
    cpu::http_requests(client, &format!("http://{host}/index.html"))
}

fn redis(client: &str, address: &str) -> Result<f64> {
    let count = REDIS_REQUESTS.to_string();
    let benchmark = ["redis-benchmark", "-h", address, "-q", "-c", "64", "-n", &count, "get", "key"];
    cpu::per_second(|| {
        number_before(
            &netns::output(client, &[ON_FIRST_CORE.as_slice(), &benchmark].concat())?,
            " requests per second",
        )?;
        Ok(REDIS_REQUESTS.into())
    })
}

/// A port without a rule must be reachable in the first pair, and not in the second.
fn check_denied(pairs: &Pairs) -> Result<()> {
    for (pair, is_open) in pairs.containers.chunks(2).zip([true, false]) {
        let address = std::net::SocketAddr::new(pair[1].ip.parse()?, DENIED_PORT);
        let _listener = netns::inside(&pair[1].netns, || std::net::TcpListener::bind(address))??;
        let connect = || std::net::TcpStream::connect_timeout(&address, std::time::Duration::from_secs(2)).is_ok();
        ensure!(
            netns::inside(&pair[0].netns, connect)? == is_open,
            "policy does not decide about {address} as assigned"
        );
    }
    Ok(())
}

/// Checks in the host's maps that policy has seen flows of both families and that the backend is watched, or none of it.
fn check_features(host: &Host, is_on: bool) -> Result<()> {
    let open = |name: &str| MapData::from_pin(host.maps.join(name)).with_context(|| format!("opening map {name}"));
    let settings = Array::<_, Raw<Settings>>::try_from(Map::Array(open(map::HOST)?))?.get(&0, 0)?.0;
    let flows4: HashMap<_, Raw<PolicyFlowKey>, Raw<PolicyFlow>> = Map::HashMap(open(map::POLICY_FLOWS4)?).try_into()?;
    let flows6: HashMap<_, Raw<PolicyFlowKey<Ip6>>, Raw<PolicyFlow>> =
        Map::HashMap(open(map::POLICY_FLOWS6)?).try_into()?;
    let watched: HashMap<_, u32, Raw<Outcomes>> = Map::HashMap(open(map::WATCHED)?).try_into()?;
    let ejects = watched.iter().flatten().any(|(_, watch)| watch.0.flags & WATCH_EJECT != 0);
    for (feature, is_found) in [
        ("policy", settings.flags & HOST_POLICY != 0 && flows4.keys().next().is_some()),
        ("IPv6", settings.has_ipv6() && flows6.keys().next().is_some()),
        ("ejection", ejects),
    ] {
        ensure!(is_found == is_on, "{feature} is {} on {}", if is_found { "in use" } else { "not in use" }, host.name);
    }
    Ok(())
}
