//! `bench scale`: three servers on etcd for 1,000 hosts with 30,000 containers, all on this machine. The hosts are
//! hollow: their agents speak, plan and report as ever, and nothing runs (`remuda agent --hollow`).

mod features;
mod real_agent;
mod throttle;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Result;
use remuda_lab::{HollowFleet, process, wait_for};

use self::throttle::Throttle;
use super::fleet::BASELINE_ENV;
use super::report::{Report, median};

/// Hosts that one process plays; all but the first are killed, one in each round.
const PLAYERS: [u16; 4] = [850, 50, 50, 50];
const STACKS: usize = 30;
const SERVICES: usize = 50;
const REPLICAS: usize = 20;
const CONTAINERS: u64 = (STACKS * SERVICES * REPLICAS) as u64;
const SERVERS: usize = 3;
const ROUNDS: usize = 3;
/// After this it is stuck.
const LIMIT: Duration = Duration::from_secs(300);

/// If an overload has engaged the mass-failure brake, it holds for this long.
const BRAKE_WINDOW: Duration = Duration::from_secs(60);
const OVERLOAD_TIME: Duration = Duration::from_secs(60);

/// The stacks of the smaller fleet in which a service is scaled by one.
const FEW_STACKS: usize = STACKS / 10;
const SCALINGS: usize = 5;
/// Long enough for every host to apply and report the generations of one new container.
const SCALING_WINDOW: Duration = Duration::from_secs(8);

const DEPLOYED: &str = "deploy 30000 containers: all running";
const COLD: &str = "leader killed: time until all hosts are in sync";
const REPLACED: &str = "50 hosts killed: time until their containers run elsewhere";
const MEMORY: &str = "leader RSS, peak";
const AT_REST: &str = "leader RSS, idle";
const ETCD: &str = "etcd RSS on the leader, peak";

pub fn run() -> Result<()> {
    let (mut report, hosts) = (Report::new("scale"), host_count());
    real_agent::measure(hosts, &mut report)?;
    let few = scale_small_fleet(hosts, &mut report)?;
    let baseline = std::env::var_os(BASELINE_ENV).map(|program| baseline(program.into(), hosts)).transpose()?;
    let begin = Instant::now();
    let mut fleet = HollowFleet::up_with_servers("bench-scale", &PLAYERS, SERVERS)?;
    fleet.wait_in_sync(hosts, 0, LIMIT)?;
    report.sample("start 3 servers and join 1000 hosts", "s", begin.elapsed().as_secs_f64());
    let begin = Instant::now();
    let deployed_s = deploy(&fleet, STACKS)?;
    report.sample(DEPLOYED, "s", deployed_s);
    match baseline {
        Some((baseline_s, _)) => {
            report.compare(&format!("{DEPLOYED}, this build / baseline"), &[deployed_s], &[baseline_s])
        }
        None => println!("{BASELINE_ENV} is not set, so no other release is measured"),
    }
    fleet.wait_in_sync(hosts, 0, LIMIT)?;
    report.sample("deploy 30000 containers: all hosts in sync", "s", begin.elapsed().as_secs_f64());
    memory(&fleet, &mut report)?;
    let many = scale_by_one(&fleet, hosts, STACKS, &mut report)?;
    report.compare("scale by one: leader CPU, 30000 / 3000 containers", &[median(&many)], &[median(&few)]);
    // A slow machine may not recover from a failover in time. Print what was measured, but keep the page as it is.
    let recovered = recover(&mut fleet, hosts, &mut report);
    let in_sync = report.series.iter().find(|series| series.name == COLD).map(|series| median(&series.samples));
    if let Some((in_sync_s, baseline_s)) = in_sync.zip(baseline.and_then(|(_, in_sync_s)| in_sync_s)) {
        report.compare(&format!("{COLD}, this build / baseline"), &[in_sync_s], &[baseline_s]);
    }
    report.print();
    recovered.and_then(|()| report.save())
}

/// Kills the leader and starts it again. Returns the seconds until a write succeeds, and until all hosts are in sync.
fn fail_over(fleet: &mut HollowFleet, hosts: usize) -> Result<(f64, f64)> {
    let generation = fleet.wait_in_sync(hosts, 0, LIMIT)?;
    let (leader, begin) = (fleet.leader()?, Instant::now());
    fleet.kill_nth_server(leader);
    let write = || fleet.remuda_at(leader % SERVERS + 1, &["token", "create"]).map(Some);
    wait_for("a write succeeds", LIMIT, write)?;
    let write_s = begin.elapsed().as_secs_f64();
    fleet.start_nth_server(leader)?;
    fleet.wait_in_sync(hosts, generation, LIMIT)?;
    println!("in sync {:.1} s after a failover", begin.elapsed().as_secs_f64());
    Ok((write_s, begin.elapsed().as_secs_f64()))
}

/// Gives the leader a tenth of a core for a minute.
fn overload(fleet: &HollowFleet, hosts: usize, report: &mut Report) -> Result<()> {
    let (before, throttle) = (fleet.placements()?, Throttle::new(fleet.nth_server_pid(fleet.leader()?))?);
    std::thread::sleep(OVERLOAD_TIME);
    drop(throttle);
    let begin = Instant::now();
    fleet.wait_in_sync(hosts, 0, LIMIT)?;
    report.sample("leader throttled: time until all hosts are in sync", "s", begin.elapsed().as_secs_f64());
    fleet.wait_running(CONTAINERS, LIMIT)?;
    report.sample("leader throttled: containers moved", "", before.difference(&fleet.placements()?).count() as f64);
    Ok(())
}

/// Kills the leader, overloads it, kills groups of hosts, and then adds sites.
fn recover(fleet: &mut HollowFleet, mut hosts: usize, report: &mut Report) -> Result<()> {
    for _ in 0..ROUNDS {
        let before = fleet.placements()?;
        let (write_s, in_sync_s) = fail_over(fleet, hosts)?;
        report.sample("leader killed: time until a write succeeds", "s", write_s);
        report.sample(COLD, "s", in_sync_s);
        let sent_kb: Vec<f64> = fleet.connections(fleet.leader()?)?.values().map(|sent| *sent as f64 / 1e3).collect();
        report.sample("leader killed: sent to the median host until then", "KB", median(&sent_kb));
        fleet.wait_running(CONTAINERS, LIMIT)?;
        memory(fleet, report)?;
        report.sample("leader killed: containers moved", "", before.difference(&fleet.placements()?).count() as f64);
    }
    overload(fleet, hosts, report)?;
    std::thread::sleep(BRAKE_WINDOW);
    for round in 0..ROUNDS {
        hosts -= usize::from(PLAYERS[round + 1]);
        let begin = Instant::now();
        fleet.kill_player(round + 2);
        fleet.wait_in_sync(hosts, 0, LIMIT)?;
        fleet.wait_running(CONTAINERS, LIMIT)?;
        report.sample(REPLACED, "s", begin.elapsed().as_secs_f64());
    }
    features::measure(fleet, hosts, report)
}

/// [`scale_by_one`] in a fleet of its own, which has fewer containers.
fn scale_small_fleet(hosts: usize, report: &mut Report) -> Result<Vec<f64>> {
    let fleet = HollowFleet::up_with_servers("bench-scale", &PLAYERS, SERVERS)?;
    fleet.wait_in_sync(hosts, 0, LIMIT)?;
    deploy(&fleet, FEW_STACKS)?;
    scale_by_one(&fleet, hosts, FEW_STACKS, report)
}

fn host_count() -> usize {
    PLAYERS.iter().copied().map(usize::from).sum()
}

/// Returns the seconds until all containers run.
fn deploy(fleet: &HollowFleet, stacks: usize) -> Result<f64> {
    let begin = Instant::now();
    (1..=stacks).try_for_each(|nth| fleet.declare(&format!("stack{nth}"), SERVICES, REPLICAS))?;
    fleet.wait_running((stacks * SERVICES * REPLICAS) as u64, LIMIT)?;
    println!("all containers run after {:.1} s", begin.elapsed().as_secs_f64());
    Ok(begin.elapsed().as_secs_f64())
}

/// The seconds of a deployment with the servers of another release, and those of a failover if it recovers from one.
fn baseline(program: PathBuf, hosts: usize) -> Result<(f64, Option<f64>)> {
    println!("baseline: {}", program.display());
    let mut fleet = HollowFleet::up_with_program("bench-scale", &PLAYERS, SERVERS, program)?;
    fleet.wait_in_sync(hosts, 0, LIMIT)?;
    let deployed_s = deploy(&fleet, STACKS)?;
    let failover =
        fail_over(&mut fleet, hosts).inspect_err(|error| println!("the baseline has not recovered: {error:#}"));
    Ok((deployed_s, failover.ok().map(|(_, in_sync_s)| in_sync_s)))
}

/// The leader's CPU seconds for one more replica, beyond those of an idle period of the same length.
///
/// Listings cost more in a larger fleet, so none is requested while the time is measured.
fn scale_by_one(fleet: &HollowFleet, hosts: usize, stacks: usize, report: &mut Report) -> Result<Vec<f64>> {
    let (leader, containers) = (fleet.leader()?, stacks * SERVICES * REPLICAS);
    let pid = fleet.nth_server_pid(leader);
    let scale =
        |added: usize| fleet.remuda_at(leader, &["scale", "-d", &format!("stack1/s1={}", REPLICAS + added)]).map(drop);
    let cpu_s = |action: &dyn Fn() -> Result<()>| {
        let (before, begin) = (process::cpu_time(pid), Instant::now());
        action()?;
        std::thread::sleep(SCALING_WINDOW.saturating_sub(begin.elapsed()));
        anyhow::Ok((process::cpu_time(pid) - before).as_secs_f64())
    };
    let mut samples = Vec::new();
    for added in 1..=SCALINGS {
        fleet.wait_in_sync(hosts, 0, LIMIT)?;
        let (idle_s, busy_s) = (cpu_s(&|| Ok(()))?, cpu_s(&|| scale(added))?);
        anyhow::ensure!(fleet.running()? == (containers + added) as u64, "the replica did not start within the window");
        report.sample(&format!("scale by one among {containers} containers: leader CPU"), "s", busy_s - idle_s);
        println!("scale by one among {containers} containers: {:.2} s", busy_s - idle_s);
        samples.push(busy_s - idle_s);
    }
    scale(0)?;
    // A replica that is still stopping would count as moved in the next step.
    wait_for("the added replicas are gone", LIMIT, || Ok((fleet.placements()?.len() == containers).then_some(())))?;
    Ok(samples)
}

fn memory(fleet: &HollowFleet, report: &mut Report) -> Result<()> {
    let pid = fleet.nth_server_pid(fleet.leader()?);
    let etcd = process::trees(&[pid]).into_iter().filter(|child| *child != pid);
    report.sample(ETCD, "MB", etcd.map(process::peak_rss_bytes).sum::<u64>() as f64 / 1e6);
    println!("leader: {:.0} MB at its peak", process::peak_rss_bytes(pid) as f64 / 1e6);
    report.sample(MEMORY, "MB", process::peak_rss_bytes(pid) as f64 / 1e6);
    report.sample(AT_REST, "MB", process::rss_bytes(pid) as f64 / 1e6);
    Ok(())
}
