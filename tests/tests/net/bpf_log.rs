//! `remuda agent --bpf-log` with real traffic, and across restarts that turn it on and off.
//! A restart reuses the programs that its settings do not affect.

use std::net::UdpSocket;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_abi::names::program;
use remuda_api::assignment::{Service, ServicePort};
use remuda_lab::{netns, wait_for};
use remuda_tests::fleet::{Fleet, Wanted, service};
use remuda_tests::pins::program_ids;
use remuda_tests::talk::{Mirror, ask_tcp, ask_udp};

const LIMIT: Duration = Duration::from_secs(60);
const FLAG: &str = "--bpf-log";
const VIP: &str = "10.43.0.10";
/// The VIP of a service without containers.
const IDLE_VIP: &str = "10.43.0.11";

/// Container `client` on h1, and container `web` on host `web_host`, which serves port 7000 and published port 8080.
fn fleet(name: &str, web_host: usize, args: &[&str]) -> Result<(Fleet, Mirror)> {
    let mut fleet = Fleet::with_args(name, web_host + 1, args)?;
    let (protocol, mode) = ("tcp".into(), "ingress".into());
    let port = ServicePort { protocol, published: 8080, target: 7000, mode, frontend_id: 60, ..ServicePort::default() };
    let services = [Service { ports: vec![port], ..service(50, "web", VIP) }, service(51, "idle", IDLE_VIP)];
    let web = Wanted { name: "web", host: web_host, service_id: 50, ..Wanted::default() };
    fleet.assign(&services, &[Wanted { name: "client", ..Wanted::default() }, web])?;
    fleet.synced(LIMIT)?;
    let mirror = Mirror::start(&fleet.netns("web")?, "web", ([0, 0, 0, 0], 7000).into())?;
    Ok((fleet, mirror))
}

fn find(fleet: &Fleet, host: &str, parts: &[&str]) -> Option<String> {
    let log = fleet.lab.log(host, usize::MAX);
    log.lines().find(|line| parts.iter().all(|part| line.contains(part))).map(str::to_owned)
}

/// Waits for a log line that contains all of `parts`.
fn logged(fleet: &Fleet, host: &str, parts: &[&str]) -> Result<()> {
    let line = wait_for(&format!("{host} logs {parts:?}"), LIMIT, || Ok(find(fleet, host, parts)));
    println!("{}", line.with_context(|| fleet.lab.log(host, 40))?);
    Ok(())
}

fn send(fleet: &Fleet, to: &str) -> Result<()> {
    netns::inside(&fleet.netns("client")?, || UdpSocket::bind("0.0.0.0:0")?.send_to(b"x", to))??;
    Ok(())
}

#[test]
fn the_log_shows_the_hook_verdict_and_addresses_of_each_decision() -> Result<()> {
    let (fleet, _mirror) = fleet("bpf-log", 1, &[FLAG])?;
    let (client, client_ip, web) = (fleet.netns("client")?, fleet.ip("client")?, fleet.ip("web")?);
    let [h1, h2] = [0, 1].map(|at| fleet.lab.state.hosts[at].underlay_ip.clone());

    let from = ask_tcp(&client, &format!("{VIP}:7000"))?.client;
    let dialled = format!("proto=tcp src={client_ip} dst={VIP}:7000 new_dst={web}:7000");
    logged(&fleet, "h1", &["hook=connect verdict=translate", &dialled])?;
    let flow = format!("proto=tcp src={from} dst={web}:7000");
    logged(&fleet, "h1", &["hook=endpoint verdict=forward", &flow, &format!("tunnel_to={h2}")])?;
    logged(&fleet, "h2", &["hook=uplink_ingress verdict=deliver", &flow, &format!("tunnel_from={h1}")])?;

    ask_udp(&client, &format!("{VIP}:7000"))?;
    logged(&fleet, "h1", &["hook=sendmsg verdict=translate proto=udp", &format!("new_dst={web}:7000")])?;

    let from = ask_tcp(&fleet.lab.state.client.netns, &format!("{h2}:8080"))?.client;
    logged(&fleet, "h2", &["verdict=deliver", &format!("src={from} dst={h2}:8080 new_dst={web}:7000")])?;

    ensure!(ask_tcp(&client, &format!("{IDLE_VIP}:7000")).is_err(), "a service without containers answered");
    logged(&fleet, "h1", &["hook=connect verdict=reject reason=no_backend", &format!("dst={IDLE_VIP}:7000")])?;

    send(&fleet, "10.42.200.1:9")?;
    logged(&fleet, "h1", &["hook=endpoint", "reason=no_route", "dst=10.42.200.1:9"])
}

/// Which programs a restart must load again.
#[derive(Clone, Copy)]
enum Reloaded {
    All,
    Nothing,
}

/// Whether the log is on, and `--conntrack-max`.
const RESTARTS: [(bool, &str, Reloaded); 5] = [
    (true, "16384", Reloaded::All),
    (true, "16384", Reloaded::Nothing),
    (false, "16384", Reloaded::All),
    (false, "20000", Reloaded::All),
    (true, "20000", Reloaded::All),
];

#[test]
fn a_restart_turns_the_log_on_and_off_and_traffic_continues() -> Result<()> {
    let (mut fleet, _mirror) = fleet("bpf-toggle", 0, &[])?;
    let (client, web) = (fleet.netns("client")?, fleet.ip("web")?);
    let mut unlogged = Vec::new();
    let bpf_dir = fleet.lab.host("h1")?.bpf_dir.clone();
    for (round, (is_on, flows, reloaded)) in RESTARTS.into_iter().enumerate() {
        let before = program_ids(&bpf_dir)?;
        fleet.lab.stop("h1")?;
        ask_tcp(&client, &format!("{VIP}:7000")).context("while no agent runs")?;
        let (stopped, running) = (format!("{web}:{}", 9100 + round), format!("{web}:{}", 9200 + round));
        send(&fleet, &stopped)?;
        unlogged.push(stopped);

        let argv = &mut fleet.lab.state.hosts[0].argv;
        argv.retain(|word| word != FLAG);
        argv.extend(is_on.then(|| FLAG.to_owned()));
        let flag_at = argv.iter().position(|word| word == "--conntrack-max").context("the lab sets no table size")?;
        argv[flag_at + 1] = flows.to_owned();
        fleet.lab.start("h1")?;
        fleet.synced(LIMIT)?;
        let now = program_ids(&bpf_dir)?;
        let is_reused = |name: &str| before.get(name) == Some(&now[name]);
        let is_expected = match reloaded {
            Reloaded::All => !now.keys().any(|name| is_reused(name)),
            Reloaded::Nothing => now == before,
        };
        ensure!(is_expected, "round {round}: the programs were {before:?} and are {now:?}");
        assert_eq!(now.contains_key(program::LOG_TC), is_on);
        let published = format!("{}:8080", fleet.lab.state.hosts[0].underlay_ip);
        ask_tcp(&fleet.lab.state.client.netns, &published)?;
        ask_tcp(&client, &format!("{VIP}:7000"))?;
        send(&fleet, &running)?;
        match is_on {
            true => logged(&fleet, "h1", &["hook=endpoint verdict=deliver", &format!("dst={running}")])?,
            false => unlogged.push(running),
        }
    }
    assert_eq!(fleet.lab.log("h1", 100_000).matches("replacing the conntrack tables").count(), 1);
    for destination in unlogged {
        assert_eq!(find(&fleet, "h1", &[&format!("dst={destination}")]), None);
    }
    Ok(())
}
