//! The server is lost, and an older backup is restored on another machine while clients send traffic.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::{BACKEND, LIMIT};
use remuda_lab::{residue, wait_for};
use remuda_tests::crowd::Crowd;
use remuda_tests::probe::{Connects, Flows, Names, Tally};
use remuda_tests::stack::{Fleet, text};
use serde_json::Value;

const UPDATED: &str = "      update_config: {parallelism: 0, monitor: 100ms}
    environment: {VERSION: '2'}
    x-remuda: {drain_timeout_ms: 0, health_check: {port: 7001, interval: 200, healthy_threshold: 1}}";

#[test]
fn an_old_backup_on_a_new_machine_restarts_nothing_and_fails_no_request() {
    let mut crowd = super::crowd_with("f-restore", 3, 2, "    x-remuda: {drain_timeout_ms: 0}");
    let token = leave(&crowd.fleet, "h3");
    let backup = back_up(&crowd.fleet);

    let argv = &mut crowd.fleet.lab.state.hosts[2].argv;
    argv.extend(["--token-file".into(), token.display().to_string()]);
    crowd.fleet.lab.start("h3").unwrap();
    crowd.change(5, BACKEND, UPDATED).unwrap();
    crowd.fleet.file("password", "hunter2").unwrap();
    let later = format!(
        "services:\n  api:\n    command: ['{BACKEND}']\n    ports: ['8081:7000']\n    secrets: [password]\n    \
         x-remuda: {{drain_timeout_ms: 0}}\n\
         secrets:\n  password: {{file: ./password}}\n"
    );
    crowd.fleet.deploy("later", &later).unwrap();
    let mut crowd = Crowd::of(crowd.fleet).unwrap();
    let before = running(&crowd.fleet);

    let (client, outside) = (crowd.client("h2").unwrap(), crowd.outside().unwrap());
    let published = crowd.published("h3").unwrap();
    let routes = [
        ("by VIP", &client, crowd.vip().to_string()),
        ("from the newer host", &crowd.client("h3").unwrap(), crowd.vip().to_string()),
        ("by published port", &outside, published.to_string()),
        ("to the newer stack", &outside, format!("{}:8081", published.ip())),
    ];
    let connects = routes.map(|(what, from, to)| Connects::start(what, from, &to, 20).unwrap());
    let flows = Flows::open("open connections", &outside, published, 8).unwrap();
    let names = Names::start("on h2", &client, "web", 20).unwrap();

    let address = restore_on_h2(&mut crowd.fleet, &backup);
    let fleet = &crowd.fleet;
    assert_eq!(status(fleet).unwrap()["state"], "waiting");
    ["h1", "h2"].iter().for_each(|host| reconnect(fleet, host, &address));
    // The server knows h3 only from the other hosts' copies, and resumes without it.
    wait_for("only h3 is awaited", LIMIT, || {
        let hosts = status(fleet)?["hosts"].take();
        Ok((hosts[0]["name"] == "h3" && hosts[1].is_null()).then_some(()))
    })
    .unwrap();
    fleet.remuda(&["resync", "finish"]).unwrap();
    wait_resynced(fleet, &["h1", "h2"]);
    reconnect(fleet, "h3", &address);
    wait_resynced(fleet, &["h1", "h2", "h3"]);
    crowd.change(5, BACKEND, UPDATED).unwrap();
    fleet.deploy("later", &later).unwrap();
    crowd.fleet.lab.stop("h3").unwrap();
    crowd.fleet.lab.start("h3").unwrap();
    wait_resynced(&crowd.fleet, &["h3"]);

    let mut tallies: Vec<Tally> = connects.map(Connects::stop).into();
    let names = names.stop();
    assert_eq!((names.fewest(), names.most()), (5, 5));
    tallies.extend([flows.stop(), names.tally()]);
    tallies.iter().for_each(Tally::assert_clean);
    assert_eq!(running(&crowd.fleet), before, "a container was restarted, moved or doubled");
    assert_eq!(super::backends_alive(), 6);
    review(&crowd.fleet);
    super::end(crowd);
}

/// Removes the stack that the backup lacks, and keeps everything else.
fn review(fleet: &Fleet) {
    let listed = fleet.list(&["resync", "ls"]).unwrap();
    let extra: Vec<&str> = listed.iter().filter(|one| one["is_extra"] == true).map(|one| text(one, "name")).collect();
    assert_eq!(extra, ["app-web-3", "app-web-4", "app-web-5", "later-api-1"]);
    println!("{}", fleet.remuda(&["resync", "status"]).unwrap());
    fleet.remuda(&["resync", "remove", "later-api-1"]).unwrap();
    fleet.remuda(&["resync", "keep", "--all"]).unwrap();
    assert_eq!(fleet.list(&["resync", "ls"]).unwrap(), Vec::<Value>::new());
    wait_for("the removed container stops", LIMIT, || Ok((super::backends_alive() == 5).then_some(()))).unwrap();
}

#[test]
#[ignore = "needs --full"]
fn every_volume_is_still_attached_after_a_restore() {
    let Some(mut fleet) = Fleet::with_docker("f-restore-data", 3).unwrap() else { return };
    fleet.lab.load_image("localhost/db", 80).unwrap();
    let file = |version: u32| {
        format!(
            "services:\n  db:\n    image: localhost/db\n    environment: {{VERSION: '{version}'}}\n    \
             volumes: ['data:/data']\n    deploy: {{update_config: {{monitor: 100ms}}}}\nvolumes:\n  data: {{}}\n"
        )
    };
    fleet.deploy("shop", &file(1)).unwrap();
    let backup = back_up(&fleet);
    fleet.deploy("shop", &file(2)).unwrap();
    fleet.deploy("crm", &file(1)).unwrap();
    // Docker lists the mounts of a container in a different order each time.
    let words = |line: &str| {
        let mut words: Vec<_> = line.split([' ', ',']).map(str::to_owned).collect();
        words.sort();
        words
    };
    let on_engines = |fleet: &Fleet| {
        let list = |host| {
            let engine = fleet.lab.engine(host).unwrap();
            let mut lines: Vec<_> = [&["ps", "-a", "--format", "{{.ID}} {{.Mounts}}"][..], &["volume", "ls", "-q"]]
                .iter()
                .flat_map(|args| engine.docker(args).unwrap().lines().map(words).collect::<Vec<_>>())
                .collect();
            lines.sort();
            lines
        };
        ["h1", "h2", "h3"].map(list)
    };
    // Hosts measure sizes at their own times.
    let volumes = |fleet: &Fleet| {
        let mut all = fleet.list(&["volume", "ls"]).unwrap();
        all.iter_mut().for_each(|volume| volume["size_bytes"] = serde_json::Value::Null);
        all
    };
    let before = (running(&fleet), volumes(&fleet), on_engines(&fleet));
    assert_eq!(before.1.len(), 2);

    let address = restore_on_h2(&mut fleet, &backup);
    ["h3", "h1", "h2"].iter().for_each(|host| reconnect(&fleet, host, &address));
    wait_resynced(&fleet, &["h1", "h2", "h3"]);
    fleet.deploy("shop", &file(2)).unwrap();
    fleet.deploy("crm", &file(1)).unwrap();
    assert_eq!((running(&fleet), volumes(&fleet), on_engines(&fleet)), before);
    let name = fleet.lab.name.clone();
    drop(fleet);
    assert_eq!(residue(&name), Vec::<String>::new());
}

#[test]
#[ignore = "needs --full"]
fn a_single_writer_that_moved_after_the_backup_resumes_only_where_it_ran_last() {
    let mut fleet = Fleet::up("f-restore-single", 3).unwrap();
    // Each copy notes whether it got the lock, which it holds for as long as it runs.
    let log = fleet.file("starts", "").unwrap();
    let file = |host: &str| {
        format!(
            "services:
  db:
    command: [sh, -c, 'exec >> {}; flock -n 1 && echo alone || echo twice; exec sleep 86400']
    stop_grace_period: 1s
    deploy: {{placement: {{constraints: ['node.hostname == {host}']}}}}
    x-remuda: {{on_partition: stop_after 5s, drain_timeout_ms: 0}}
",
            log.display()
        )
    };
    let runs_on = |fleet: &Fleet, host: &str| {
        let is_there = |all: &[Value]| all.len() == 1 && all[0]["host"] == host && all[0]["state"] == "running";
        fleet.wait(&format!("db runs on {host}"), |all| is_there(all).then(|| all[0]["pid"].as_u64())?).unwrap()
    };
    fleet.deploy("app", &file("h1")).unwrap();
    let backup = back_up(&fleet);
    fleet.deploy("app", &file("h3")).unwrap();
    let pid = runs_on(&fleet, "h3") as u32;

    let address = restore_on_h2(&mut fleet, &backup);
    reconnect(&fleet, "h1", &address);
    wait_for("the lease expires", LIMIT, || Ok((!remuda_lab::process::is_alive(pid)).then_some(()))).unwrap();
    ["h2", "h3"].iter().for_each(|host| reconnect(&fleet, host, &address));
    wait_resynced(&fleet, &["h1", "h2", "h3"]);
    let starts = || std::fs::read_to_string(&log).unwrap();
    wait_for("it starts again", LIMIT, || Ok((starts().lines().count() > 2).then_some(()))).unwrap();
    runs_on(&fleet, "h3");
    assert_eq!(starts(), "alone\n".repeat(3));
}

/// Host, address and process of every container.
fn running(fleet: &Fleet) -> BTreeMap<String, [Value; 4]> {
    let facts =
        |one: &Value| (text(one, "name").to_owned(), ["host", "ip", "pid", "state"].map(|key| one[key].clone()));
    fleet.containers().unwrap().iter().map(facts).collect()
}

fn agent_dir(fleet: &Fleet, host: &str) -> String {
    fleet.lab.host(host).unwrap().admin_socket.parent().unwrap().display().to_string()
}

/// `remuda ARGS` on a host.
fn run_on(fleet: &Fleet, host: &str, args: &[&str]) {
    let program = fleet.lab.state.hosts[0].argv[0].as_str();
    fleet.lab.output(host, &[&[program], args].concat()).unwrap();
}

/// Takes a host out of the fleet, and returns the file of a token with which it can join again.
fn leave(fleet: &Fleet, host: &str) -> PathBuf {
    let pid = fleet.lab.pid(host).unwrap();
    run_on(fleet, host, &["leave", "--data-dir", &agent_dir(fleet, host)]);
    wait_for("the agent exits", LIMIT, || Ok((!remuda_lab::process::is_alive(pid)).then_some(()))).unwrap();
    let created: Value = serde_json::from_str(&fleet.remuda(&["token", "create", "-o", "json"]).unwrap()).unwrap();
    fleet.file("token", text(&created, "token")).unwrap()
}

fn back_up(fleet: &Fleet) -> String {
    let file = fleet.lab.dir().join("fleet.backup").display().to_string();
    fleet.remuda(&["backup", &file]).unwrap();
    file
}

/// Kills the server on h1, starts one from the backup on h2, and returns its address.
fn restore_on_h2(fleet: &mut Fleet, backup: &str) -> String {
    fleet.lab.kill("server").unwrap();
    let host = fleet.lab.host("h2").unwrap().clone();
    let data_dir = fleet.lab.dir().join("restored");
    let flags = ["--data-dir", data_dir.to_str().unwrap(), "--no-agent", "--advertise", &host.underlay_ip];
    run_on(fleet, "h2", &[&["restore", backup][..], &flags].concat());
    let argv = [host.argv[0].as_str(), "server"].into_iter().chain(flags).map(str::to_owned).collect();
    let server = fleet.lab.state.server.as_mut().unwrap();
    (server.netns, server.data_dir, server.argv) = (host.netns.clone(), data_dir.clone(), argv);
    fleet.lab.state.api = Some(format!("https://{}:8443", host.underlay_ip));
    fleet.lab.spawn("server").unwrap();
    wait_for("the restored server answers", LIMIT, || status(fleet).map(Some)).unwrap();
    host.underlay_ip
}

fn reconnect(fleet: &Fleet, host: &str, address: &str) {
    run_on(fleet, host, &["reconnect", address, "--data-dir", &agent_dir(fleet, host)]);
}

fn status(fleet: &Fleet) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&fleet.remuda(&["resync", "status", "-o", "json"])?)?)
}

/// Waits until these hosts are ready and have applied an assignment of the restored server.
fn wait_resynced(fleet: &Fleet, hosts: &[&str]) {
    for host in hosts {
        wait_for(&format!("{host} follows the restored server"), LIMIT, || {
            let agent = fleet.lab.ask(host, "status")?;
            let is_new = agent["synced"] == true && agent["generation"].as_u64() > Some(1_000_000);
            let is_ready = fleet.list(&["hosts"])?.iter().any(|one| one["name"] == *host && one["state"] == "ready");
            anyhow::ensure!(is_new && is_ready, "{}: {}", agent["problems"], status(fleet)?);
            Ok(Some(()))
        })
        .unwrap();
    }
}
