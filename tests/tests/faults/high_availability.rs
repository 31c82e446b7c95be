//! Three servers with their own etcd members, of which the leader is killed, cut off or paused.

mod api;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use remuda_lab::fault::Frozen;
use remuda_lab::{Lab, Options, process, wait_for};
use remuda_tests::crowd::Crowd;
use remuda_tests::figure;
use remuda_tests::probe::{Connects, Names};
use remuda_tests::size::short_or_full;
use remuda_tests::stack::{Fleet, text};
use serde_json::Value;

use self::api::{Api, Reply, finish};
use super::{BACKEND, LIMIT, backends_alive, pass};

const REPLICAS: usize = 6;

/// Prints the servers' logs if the test fails.
struct Cluster(Crowd);

impl Cluster {
    fn up(name: &str) -> Cluster {
        let options = Options::new(name, 3).with_servers(3);
        Cluster(Crowd::on(Fleet::start(options).unwrap(), REPLICAS, BACKEND, &version(0)).unwrap())
    }

    fn lab(&mut self) -> &mut Lab {
        &mut self.0.fleet.lab
    }

    /// The leader, its host, and the API of another server.
    fn roles(&mut self) -> (String, String, Api) {
        let (lab, leader) = (&self.0.fleet.lab, self.0.fleet.lab.leader().unwrap());
        let other = lab.server_names().into_iter().find(|who| *who != leader).unwrap();
        (leader.clone(), lab.server_host(&leader).unwrap().name.clone(), Api::of(lab, &other))
    }

    /// Returns when the first replica is being replaced.
    fn begin_update(&self, round: usize, api: &Api) {
        let before = running(api).unwrap();
        self.0.declare(REPLICAS, BACKEND, &version(round)).unwrap();
        let pids = |all: &[Value]| all.iter().map(|container| container["pid"].to_string()).collect::<BTreeSet<_>>();
        wait_for("the update begins", LIMIT, || Ok((pids(&running(api)?) != pids(&before)).then_some(()))).unwrap();
    }

    /// Waits until every replica runs exactly once, in this version.
    fn await_update(&mut self, round: usize, api: &Api) {
        self.lab().wait_servers_healthy().unwrap();
        wait_for("the update completes", LIMIT, || {
            let (service, hosts) = (api.get("/v1/services/app/web").body, api.list("/v1/hosts")?);
            anyhow::ensure!(hosts.iter().all(|host| host["state"] == "ready"), "{hosts:?}");
            anyhow::ensure!(service["state"] == "active" && service["running"] == REPLICAS, "{service}");
            anyhow::ensure!(backends_alive() == REPLICAS, "{} processes", backends_alive());
            Ok(Some(()))
        })
        .unwrap();
        for container in running(api).unwrap() {
            assert!(is_backend_of(container["pid"].as_u64().unwrap() as u32, round), "{container}");
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let lab = &self.0.fleet.lab;
        if std::thread::panicking() {
            lab.server_names().iter().for_each(|who| eprintln!("--- {who}\n{}", lab.log(who, 40)));
        }
    }
}

fn version(round: usize) -> String {
    let update = "{parallelism: 2, delay: 500ms, monitor: 200ms, order: stop-first}";
    format!("      update_config: {update}\n    stop_grace_period: 1s\n    environment: {{ROUND: '{round}'}}")
}

fn is_backend_of(pid: u32, round: usize) -> bool {
    let environment = std::fs::read_to_string(format!("/proc/{pid}/environ")).unwrap_or_default();
    environment.contains(&format!("ROUND={round}\0")) && process::argv(pid).first().is_some_and(|it| it == BACKEND)
}

fn running(api: &Api) -> anyhow::Result<Vec<Value>> {
    let all = api.list("/v1/containers")?.into_iter();
    Ok(all.filter(|container| container["service"] == "web" && container["state"] == "running").collect())
}

/// The hosts that were declared dead, in order.
fn deaths(api: &Api) -> Vec<String> {
    api.list("/v1/events?kind=host-dead").unwrap().iter().map(|event| text(event, "object").to_owned()).collect()
}

fn await_write(api: &Api, name: &str) {
    let mut attempt = 0;
    wait_for("a write succeeds", LIMIT, || {
        attempt += 1;
        let reply = api.write(&format!("{name}-{attempt}"));
        anyhow::ensure!(reply.status == 200, "{reply:?}");
        Ok(Some(()))
    })
    .unwrap();
}

#[test]
fn a_rolling_update_completes_when_the_leader_is_killed() {
    let mut cluster = Cluster::up("f-ha-kill");
    for round in 1..=short_or_full(1, 10) {
        let (leader, _, api) = cluster.roles();
        cluster.begin_update(round, &api);
        let begin = Instant::now();
        cluster.lab().kill(&leader).unwrap();
        await_write(&api, &format!("round{round}"));
        figure::seconds("leader killed: writes succeed again", begin.elapsed());
        wait_for("the update completes without the server", LIMIT, || {
            // An old container still drains while its replacement starts.
            for version in [round - 1, round] {
                let count = process::all().into_iter().filter(|pid| is_backend_of(*pid, version)).count();
                assert!(count <= REPLICAS, "{count} processes of version {version}");
            }
            Ok((api.get("/v1/services/app/web").body["state"] == "active").then_some(()))
        })
        .unwrap();
        cluster.lab().start(&leader).unwrap();
        cluster.await_update(round, &api);
        assert_eq!(deaths(&api), [""; 0]);
    }
}

#[test]
#[ignore = "needs --full"]
fn a_rolling_update_completes_when_the_leaders_host_is_cut_off() {
    let (mut cluster, mut cut) = (Cluster::up("f-ha-cut"), Vec::new());
    for round in 1..=short_or_full(2, 10) {
        let (_, host, api) = cluster.roles();
        cluster.begin_update(round, &api);
        let begin = Instant::now();
        cluster.lab().cut(&host).unwrap();
        await_write(&api, &format!("round{round}"));
        figure::seconds("leader cut off: writes succeed again", begin.elapsed());
        wait_for("all replicas run on other hosts", LIMIT, || {
            let elsewhere = running(&api)?.iter().filter(|container| container["host"] != *host).count();
            Ok((elsewhere == REPLICAS).then_some(()))
        })
        .unwrap();
        figure::seconds("leader cut off: its containers run elsewhere", begin.elapsed());
        // The update can move the last replica away before that.
        let is_dead = || Ok((api.get(&format!("/v1/hosts/{host}")).body["state"] == "dead").then_some(()));
        wait_for("the host is declared dead", LIMIT, is_dead).unwrap();
        cluster.lab().heal(&host).unwrap();
        cluster.await_update(round, &api);
        cut.push(host);
        assert_eq!(deaths(&api), cut);
    }
}

#[test]
#[ignore = "needs --full"]
fn a_leader_that_was_paused_changes_nothing_from_its_old_state() {
    let mut cluster = Cluster::up("f-ha-pause");
    let (leader, _, api) = cluster.roles();
    let old = Api::of(cluster.lab(), &leader).within(60);
    cluster.begin_update(1, &api);
    let pid = cluster.lab().pid(&leader).unwrap();
    let is_etcd = |pid: &u32| process::argv(*pid).first().is_some_and(|program| program.ends_with("etcd"));
    let pids = process::trees(&[pid]).into_iter().filter(is_etcd).chain([pid]);
    let (begin, frozen) = (Instant::now(), pids.map(|pid| Frozen::begin(pid).unwrap()).collect::<Vec<_>>());
    await_write(&api, "paused");
    figure::seconds("leader paused: writes succeed again", begin.elapsed());
    assert_eq!(api.write("taken").status, 200);
    wait_for("the update completes", LIMIT, || {
        Ok((api.get("/v1/services/app/web").body["state"] == "active").then_some(()))
    })
    .unwrap();
    pass(Duration::from_secs(20).saturating_sub(begin.elapsed()));
    let before = running(&api).unwrap();
    // By the old state, the name is free.
    let (write, read) = (old.begin_write("taken"), old.begin("/v1/configs/taken", None));
    pass(Duration::from_millis(200));
    drop(frozen);
    let (write, read) = (finish(write), finish(read));
    assert!([409, 503].contains(&write.status), "{write:?}");
    assert!(read.status == 200 || read.is_stale, "{read:?}");
    cluster.await_update(1, &api);
    assert_eq!(running(&old).unwrap(), before);
    assert_eq!(deaths(&api), [""; 0]);
}

/// Creates configs until `stop` is set. The names follow the clock, so writers compete for them.
fn race(api: &Api, stop: &AtomicBool, begin: Instant) -> Vec<(String, Reply)> {
    let mut history = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let name = format!("c{}", begin.elapsed().as_millis() / 200);
        history.push((name.clone(), api.write(&name)));
        pass(Duration::from_millis(150));
    }
    history
}

#[test]
#[ignore = "needs --full"]
fn concurrent_writers_lose_no_acknowledged_write_under_partitions_and_kills() {
    let mut cluster = Cluster::up("f-ha-write");
    let lab = cluster.lab();
    let apis: Vec<Api> = lab.server_names().iter().map(|who| Api::of(lab, who).within(8)).collect();
    let (stop, begin) = (&AtomicBool::new(false), Instant::now());
    let history: Vec<(String, Reply)> = std::thread::scope(|scope| {
        let writers: Vec<_> = apis.iter().chain(&apis).map(|api| scope.spawn(move || race(api, stop, begin))).collect();
        let faults = scope.spawn(|| (0..short_or_full(3, 12)).for_each(|round| disturb(&mut cluster, round))).join();
        stop.store(true, Ordering::Relaxed);
        faults.unwrap();
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
    });
    let names = |keep: &dyn Fn(&Reply) -> bool| -> Vec<&str> {
        history.iter().filter(|(_, reply)| keep(reply)).map(|(name, _)| name.as_str()).collect()
    };
    let acknowledged = names(&|reply| reply.status == 200);
    let is_rejected =
        |reply: &Reply| reply.status == 409 || text(&reply.body, "detail").contains("nothing was changed");
    let possible = names(&|reply| !is_rejected(reply));
    figure::count("writers under faults: acknowledged writes", acknowledged.len());
    assert_eq!(acknowledged.iter().collect::<BTreeSet<_>>().len(), acknowledged.len(), "a name was created twice");
    assert!(!acknowledged.is_empty());
    for api in &apis {
        let configs = wait_for("the configs", LIMIT, || api.list("/v1/configs").map(Some)).unwrap();
        let stored: Vec<&str> = configs.iter().map(|config| text(config, "name")).collect();
        assert_eq!(acknowledged.iter().find(|name| !stored.contains(name)), None, "an acknowledged write was lost");
        assert_eq!(
            stored.iter().find(|name| name.starts_with('c') && !possible.contains(name)),
            None,
            "it was rejected"
        );
    }
}

/// Kills the leader, separates it from the other servers while its clients still reach it, or pauses it.
fn disturb(cluster: &mut Cluster, round: usize) {
    pass(Duration::from_secs(1));
    let (leader, host, api) = cluster.roles();
    let lab = cluster.lab();
    let resumed = || {
        await_write(&api, &format!("round{round}"));
        pass(Duration::from_secs(1));
    };
    match round % 3 {
        0 => {
            lab.kill(&leader).unwrap();
            resumed();
            lab.start(&leader).unwrap();
        }
        1 => {
            let others = lab.host_names().into_iter().filter(|other| *other != host);
            let _partition: Vec<_> = others.map(|other| lab.part(&host, other).unwrap()).collect();
            resumed();
        }
        _ => {
            let _frozen = lab.freeze(&leader).unwrap();
            resumed();
        }
    }
    lab.wait_servers_healthy().unwrap();
}

#[test]
#[ignore = "needs --full"]
fn with_two_of_three_servers_down_traffic_dns_and_reads_continue_and_writes_fail() {
    let mut cluster = Cluster::up("f-ha-quorum");
    let (before, client) = (cluster.0.pids().unwrap(), cluster.0.client("h2").unwrap());
    let names = Names::start("on h2", &client, "web", 20).unwrap();
    let connects = Connects::start("by VIP", &client, &cluster.0.vip().to_string(), 15).unwrap();
    let api = Api::of(cluster.lab(), "server3");
    for who in ["server", "server2"] {
        cluster.lab().kill(who).unwrap();
    }
    for is_restarted in [false, true] {
        if is_restarted {
            cluster.lab().kill("server3").unwrap();
            cluster.lab().start("server3").unwrap();
        }
        let read =
            wait_for("a read without a leader", LIMIT, || Ok(Some(api.get("/v1/services")).filter(|it| it.is_stale)));
        assert_eq!(read.unwrap().body.as_array().map(Vec::len), Some(2));
        let write = api.write("rejected");
        assert!(write.status == 503 && text(&write.body, "detail").contains("the servers have no leader"), "{write:?}");
    }
    cluster.lab().start("server2").unwrap();
    await_write(&api, "quorum");
    cluster.lab().start("server").unwrap();
    cluster.await_update(0, &api);
    connects.stop().assert_clean();
    names.stop().tally().assert_clean();
    assert_eq!(cluster.0.pids().unwrap(), before, "a container was restarted");
    assert_eq!((api.get("/v1/configs/rejected").status, deaths(&api)), (404, Vec::new()));
}
