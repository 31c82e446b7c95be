//! `bench dns`: a container asks for the names of 1,000 services: its host's kernel, the agent's name server, and beside
//! them Unbound, dnsmasq and Knot with the same names, round by round. Whoever answers has one core, who asks the other.

mod abuse;
mod baseline;
mod client;
mod cost;
mod fleet;
mod floor;
mod load;
mod peers;
mod program;

use anyhow::Result;
use remuda_lab::process;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;

use super::figure::figure;
use super::report::{Report, median};
use crate::cargo;
use cost::Machine;
use fleet::Fleet;
use load::Load;
use peers::Peers;

const ROUNDS: usize = 7;
/// Questions per server and round whose answers are waited for one by one.
const ONE_BY_ONE: usize = 50_000;
const SERVICES: u32 = 1000;
/// Of each service: A records in an answer.
const MEMBERS: u32 = 5;
/// The numbers of further services, which only the latency of long responses is measured with.
const LARGE: Range<u32> = SERVICES..SERVICES + 200;
const LARGE_MEMBERS: u32 = 25;

const LOADS: [Load; 3] = [load::PLAIN, load::UNINTERRUPTED, load::SCATTERED];

const PROGRAM: &str = "program run time, repeated runs, remuda eBPF";
const KERNEL: &str = "remuda eBPF";
const NAME_SERVER: &str = "remuda agent";
const UNBOUND: &str = "Unbound";
const DNSMASQ: &str = "dnsmasq";
const KNOT: &str = "Knot";
const FLOOR: &str = "tc echo";
const GROWN: &str = "RSS growth during the flood, remuda agent";

/// Who is asked, and how one gets there.
pub struct Server {
    pub name: &'static str,
    pub address: SocketAddr,
    /// Namespace of the client.
    pub client: String,
    /// Questions carry an EDNS option that means nothing: the kernel leaves them to the name server.
    pub has_option: bool,
    /// The process that answers, or would if the kernel did not.
    pub pid: u32,
}

pub fn run() -> Result<()> {
    let mut report = Report::new("dns");
    view(&mut report)?;
    let fleet = Fleet::up()?;
    let peers = Peers::start(&fleet.outside()?, &fleet.container.netns, &fleet.dir())?;
    let ours = fleet.servers()?;
    let (_attached, floor) = floor::start(&fleet.outside()?, &fleet.container.netns, ours[0].pid)?;
    let servers: Vec<&Server> = ours.iter().chain(&peers.servers).chain([&floor]).collect();
    let questions = load::questions(&fleet.dir())?;
    for round in 0..ROUNDS {
        eprintln!("round {} of {ROUNDS}", round + 1);
        let machine = Machine::at_rest()?;
        report.sample("background CPU load", "cores", machine.cores);
        let took = program::measure(&fleet)?;
        report.sample("program run time, calibration", "us", took.calibration_us);
        report.sample(PROGRAM, "us", took.answer_us);
        report.sample("program run time, single run, remuda eBPF", "us", took.single_us);
        for server in &servers {
            let (took, cost) = machine.cost_of(server.pid, || client::one_by_one(server, 0..SERVICES, ONE_BY_ONE))?;
            report.sample(&cost_one_by_one(server.name), "us CPU", cost.all_us / took.len() as f64);
            report.sample(&one_in_flight(server.name), "us", median(&took));
            report.sample(&format!("{}, p99", one_in_flight(server.name)), "us", p99(took));
        }
        for server in servers.iter().filter(|server| server.name != FLOOR) {
            report.sample(&long_response(server.name), "us", median(&client::one_by_one(server, LARGE, ONE_BY_ONE)?));
        }
        for server in &servers {
            report.sample(&at_rate(server.name), "ms", p99(client::at_rate(server)?) / 1e3);
        }
        let before = process::rss_bytes(ours[1].pid) as f64;
        let beside = abuse::beside(&ours[1], &fleet.greedy.netns)?;
        report.sample(&beside_abuse(), "ms", p99(beside) / 1e3);
        report.sample(GROWN, "MB", (process::rss_bytes(ours[1].pid) as f64 - before) / 1e6);
        for load in &LOADS {
            for server in &servers {
                let (answered, cost) = machine.cost_of(server.pid, || load::saturate(server, load, &questions))?;
                report.sample(&per_second(load, server.name), "1/s", answered.per_second);
                report.sample(&cost_of_all(load, server.name), "us CPU", cost.all_us / answered.count);
                report.sample(&cost_of_server(load, server.name), "us CPU", cost.server_us / answered.count);
            }
        }
    }
    compare(&mut report);
    if let Some(program) = std::env::var_os(super::fleet::BASELINE_ENV) {
        baseline::compare(&ours, program.into(), &questions, &mut report)?;
    }
    report.print();
    report.save()
}

/// What many names take to hold and to change, in a process that holds nothing else.
fn view(report: &mut Report) -> Result<()> {
    let build =
        ["build", "--release", "--package", "remuda-cli", "--package", "remuda-dns", "--example", "cpu_per_query"];
    cargo::run(&mut cargo::cargo(&build), "building the cpu_per_query example failed")?;
    for _ in 0..ROUNDS {
        let mut example = std::process::Command::new(cargo::at("target/release/examples/cpu_per_query"));
        let said = cargo::output(example.arg("view"))?;
        said.lines().filter_map(figure).for_each(|(name, value, unit)| report.sample(&name, unit, value));
    }
    Ok(())
}

fn one_in_flight(server: &str) -> String {
    format!("latency, {server}")
}

fn long_response(server: &str) -> String {
    format!("latency with {LARGE_MEMBERS} addresses, {server}")
}

fn at_rate(server: &str) -> String {
    format!("p99 latency at {} queries/s, {server}", client::RATE)
}

fn beside_abuse() -> String {
    let (connections, rate) = (abuse::CONNECTIONS, client::RATE);
    format!("p99 latency during a flood ({connections} connections, {rate} queries/s), {NAME_SERVER}")
}

fn per_second(load: &Load, server: &str) -> String {
    format!("{}: queries/s, {server}", load.name)
}

/// By plain sockets: dnsperf itself takes as much of a query's time as a server does.
fn cost_one_by_one(server: &str) -> String {
    format!("one query in flight: total CPU per query, {server}")
}

fn cost_of_all(load: &Load, server: &str) -> String {
    format!("{}: total CPU per query, {server}", load.name)
}

fn cost_of_server(load: &Load, server: &str) -> String {
    format!("{}: server CPU per query, {server}", load.name)
}

fn compare(report: &mut Report) {
    let mut ratio = |series: &dyn Fn(&str) -> String, over: &str, under: &str| {
        report.ratio(&format!("{} / {under}", series(over)), &series(over), &series(under));
    };
    for peer in [UNBOUND, DNSMASQ, KNOT] {
        ratio(&one_in_flight, peer, KERNEL);
        ratio(&long_response, peer, KERNEL);
        ratio(&one_in_flight, peer, NAME_SERVER);
        ratio(&cost_one_by_one, peer, KERNEL);
    }
    for (over, under) in [(UNBOUND, FLOOR), (FLOOR, KERNEL)] {
        ratio(&one_in_flight, over, under);
        for load in &LOADS {
            ratio(&|server| cost_of_all(load, server), over, under);
        }
    }
    for load in &LOADS {
        ratio(&|server| cost_of_all(load, server), UNBOUND, KERNEL);
        for peer in [UNBOUND, DNSMASQ, KNOT] {
            ratio(&|server| per_second(load, server), NAME_SERVER, peer);
        }
    }
}

/// One in a hundred took longer.
fn p99(mut samples: Vec<f64>) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples.get(samples.len() * 99 / 100).copied().unwrap_or(f64::NAN)
}

/// What the `n`th service is called, from 0.
fn name(n: u32) -> String {
    format!("s{n}.{ZONE}")
}

/// The stack of all services; to the peers, a zone.
const ZONE: &str = "app";

/// Who serves it.
fn members(n: u32) -> impl Iterator<Item = Ipv4Addr> {
    let first_of = |n: u32| n.min(SERVICES) * MEMBERS + n.saturating_sub(SERVICES) * LARGE_MEMBERS;
    (first_of(n)..first_of(n + 1)).map(|nth| Ipv4Addr::from(u32::from(fleet::MEMBERS_FROM) + nth))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_in_a_hundred_took_longer_than_the_p99() {
        assert!((p99((0..1000).rev().map(f64::from).collect()) - 990.0).abs() < f64::EPSILON);
        assert!(p99(Vec::new()).is_nan());
    }

    #[test]
    fn no_two_services_share_a_member() {
        let all: std::collections::BTreeSet<_> = (0..LARGE.end).flat_map(members).collect();
        assert_eq!(all.len() as u32, SERVICES * MEMBERS + LARGE.len() as u32 * LARGE_MEMBERS);
    }
}
