//! A host shuts down under traffic, and hosts boot while the server is down. `package` tests the systemd units.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_lab::{image, process, wait_for};
use remuda_tests::crowd::{Crowd, PUBLISHED};
use remuda_tests::probe::{Connects, Tally};
use remuda_tests::stack::Fleet;
use serde_json::json;

use super::{BACKEND, LIMIT};

fn site(last_host: &str) -> String {
    let on = |host: &str| format!("deploy: {{placement: {{constraints: [node.hostname == {host}]}}}}");
    format!(
        "services:
  page: {{command: [{:?}, '8000'], x-remuda: {{http: [{{host: page.test, port: 8000}}]}}, {}}}
  secretive: {{command: ['{BACKEND}'], ports: ['8081:7000'], secrets: [word], deploy: {{mode: global}}}}
  only: {{command: ['{BACKEND}'], ports: ['8082:7000'], {}}}
secrets: {{word: {{file: ./word}}}}
",
        image::whoami(),
        on("h1"),
        on(last_host),
    )
}

fn holders(crowd: &Crowd, ip: &str) -> Vec<String> {
    let lab = &crowd.fleet.lab;
    let has_it = |host: &&str| lab.output(host, &["ip", "-br", "address"]).unwrap().contains(&format!(" {ip}/"));
    lab.host_names().into_iter().filter(has_it).map(str::to_owned).collect()
}

/// A floating address that another host than the server's holds, and that host.
fn floating_address(crowd: &Crowd) -> (String, String) {
    let subnet = crowd.fleet.lab.state.client.ip.rsplit_once('.').unwrap().0;
    let found = (200..220).find_map(|last| {
        let ip = format!("{subnet}.{last}");
        crowd.fleet.remuda(&["address", "add", &ip, "--announce"]).unwrap();
        let only = || Ok(<[String; 1]>::try_from(holders(crowd, &ip)).ok());
        let [holder] = wait_for("one host holds the address", LIMIT, only).unwrap();
        (holder != "h1").then_some((ip, holder))
    });
    found.unwrap()
}

/// Ends the agent and all containers of a host, and starts the agent again.
fn boot(fleet: &mut Fleet, host: &str) -> Result<()> {
    let lab = &mut fleet.lab;
    lab.kill(host)?;
    let data_dir = lab.host(host)?.data_dir.clone();
    let is_holder = |pid: &u32| matches!(&process::argv(*pid)[..], [_, hold, _, spec] if hold == "hold" && std::path::Path::new(spec).starts_with(&data_dir));
    let holders: Vec<u32> = process::all().into_iter().filter(is_holder).collect();
    ensure!(!holders.is_empty(), "{host} has no containers");
    process::kill_all(&process::trees(&holders));
    lab.spawn(host).map(drop)
}

/// Waits for a second in which no connection fails.
fn wait_until_clean(start: impl Fn() -> Result<Connects>) {
    let attempt = || {
        let connects = start()?;
        super::pass(Duration::from_secs(1));
        let tally = connects.stop();
        ensure!(tally.tries >= 20 && tally.failures.is_empty(), "{} of {} failed", tally.failures.len(), tally.tries);
        Ok(Some(()))
    };
    wait_for("every connection succeeds", LIMIT, attempt).unwrap();
}

#[test]
fn a_shutdown_loses_no_request_and_hosts_that_boot_without_a_server_serve() -> Result<()> {
    let mut crowd = super::crowd("f-reboot", 3, 6);
    let (floating, graceful) = floating_address(&crowd);
    let other = if graceful == "h2" { "h3" } else { "h2" };
    crowd.fleet.file("word", "secret")?;
    crowd.fleet.remuda(&["ingress", "enable", "--no-acme"])?;
    crowd.fleet.deploy("site", &site(&graceful))?;
    let (outside, inside) = (crowd.outside()?, crowd.client(other)?);
    let (at_other, at_graceful) = (crowd.published(other)?.ip(), crowd.published(&graceful)?.ip());
    let requests = || Connects::with_requests(&outside, &SocketAddr::new(at_other, 80).to_string(), "page.test", 50);
    wait_until_clean(requests);

    let traffic = [
        requests()?,
        Connects::start("by published port", &outside, &crowd.published(other)?.to_string(), 50)?,
        Connects::start("by floating address", &outside, &format!("{floating}:{PUBLISHED}"), 50)?,
        Connects::start("by VIP", &inside, &crowd.vip().to_string(), 50)?,
        Connects::start("by name", &inside, "web:7000", 50)?,
    ];
    let stopping = crowd.members_on(&graceful)?;
    assert_eq!(crowd.fleet.lab.ask(&graceful, "shutdown")?, json!({"still_running": []}));
    let cut = crowd.fleet.lab.cut_off(&[&graceful])?;
    assert!(stopping.len() == 2 && stopping.iter().all(|member| !process::is_alive(member.pid)));
    assert!(matches!(&holders(&crowd, &floating)[..], [holder] if *holder != graceful));
    super::pass(Duration::from_secs(1));
    traffic.map(Connects::stop).iter().for_each(Tally::assert_clean);

    crowd.fleet.lab.kill("server")?;
    cut.heal()?;
    boot(&mut crowd.fleet, &graceful)?;
    boot(&mut crowd.fleet, other)?;
    wait_for("the proxy runs without routes", LIMIT, || {
        let status = crowd.fleet.lab.ask(other, "status")?;
        let mut containers = status["containers"].as_array().into_iter().flatten();
        Ok(containers.find(|one| one["name"].to_string().contains("proxy") && one["state"] == "running").map(drop))
    })?;
    let lines = |ip, port| Connects::start("after the boot", &outside, &SocketAddr::new(ip, port).to_string(), 50);
    wait_until_clean(requests);
    wait_until_clean(|| lines(at_other, 8081));
    wait_until_clean(|| lines(at_graceful, 8082));

    crowd.fleet.lab.start("server")?;
    crowd.fleet.wait("every container runs", |all| all.iter().all(|one| one["state"] == "running").then_some(()))?;
    wait_until_clean(|| lines(at_other, 8082));
    super::end(crowd);
    Ok(())
}

#[test]
fn a_host_that_shuts_down_gets_no_new_containers() -> Result<()> {
    let fleet = Fleet::up("f-closing", 2)?;
    fleet.lab.ask("h2", "shutdown")?;
    let is_reported = || Ok(String::from_utf8(fleet.lab.remuda(&["status"])?.stdout)?.find("is shutting down"));
    wait_for("the server knows of the shutdown", LIMIT, is_reported)?;
    fleet.deploy("late", "services: {idle: {command: [sleep, '86400'], deploy: {replicas: 2}}}")?;
    let containers = fleet.containers()?;
    assert!(containers.len() == 2 && containers.iter().all(|one| one["host"] == "h1"), "{containers:?}");
    Ok(())
}

/// The TTL keeps `job` draining while `cut` gets its stop signal, which ends the job's work. Both exit with 0.
#[test]
fn a_job_that_ends_during_a_shutdown_without_a_server_does_not_run_again() -> Result<()> {
    let mut fleet = Fleet::up("f-last-job", 2)?;
    let dir = fleet.lab.dir().display().to_string();
    let common = "restart: on-failure, deploy: {placement: {constraints: [node.hostname == h2]}}";
    let job = format!("echo run >> {dir}/job; until [ -e {dir}/signalled ]; do sleep 0.1; done");
    let cut =
        format!("trap \"touch {dir}/signalled; exit 0\" TERM; echo run >> {dir}/cut; while :; do sleep 0.1; done");
    let services = format!(
        "services:
  job: {{command: [sh, -c, '{job}'], x-remuda: {{dns: {{ttl: 9}}}}, {common}}}
  cut: {{command: [sh, -c, '{cut}'], {common}}}
"
    );
    fleet.deploy("last", &services)?;
    let runs = |name: &str| std::fs::read_to_string(format!("{dir}/{name}")).unwrap_or_default().lines().count();
    wait_for("both programs run", LIMIT, || Ok(([runs("job"), runs("cut")] == [1, 1]).then_some(())))?;

    fleet.lab.kill("server")?;
    assert_eq!(fleet.lab.ask("h2", "shutdown")?, json!({"still_running": []}));
    boot(&mut fleet, "h2")?;
    wait_for("the job is complete, and the other container runs again", LIMIT, || {
        let status = fleet.lab.ask("h2", "status")?;
        let mut containers = status["containers"].as_array().into_iter().flatten();
        let is_complete = containers.any(|one| one["name"] == "last-job-1" && one["state"] == "complete");
        ensure!(is_complete && runs("cut") == 2, "{status}");
        Ok(Some(()))
    })?;
    assert_eq!(runs("job"), 1);
    Ok(())
}
