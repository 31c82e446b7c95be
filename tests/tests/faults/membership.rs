//! Adding and removing servers, with real etcd. Most fleets run on loopback addresses with simulated hosts.

mod external;
mod joins;
mod promotion;
mod rotation;

use std::fs;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use remuda_lab::{HollowFleet, built, process, wait_for, wait_until};
use remuda_tests::figure;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

const LIMIT: Duration = Duration::from_secs(90);
const HOSTS: u16 = 2;

/// Two hosts and one server, with a stack of four containers.
fn fleet(name: &str) -> HollowFleet {
    let fleet = HollowFleet::up(&format!("{name}-{}", std::process::id()), &[HOSTS]).unwrap();
    fleet.wait_in_sync(HOSTS.into(), 0, LIMIT).unwrap();
    fleet.declare("first", 2, 2).unwrap();
    fleet.wait_running(4, LIMIT).unwrap();
    fleet
}

/// The processes of the etcd member of server `nth`.
fn etcd_pids(fleet: &HollowFleet, nth: usize) -> Vec<u32> {
    let data_dir = fleet.server_dir(nth).join("cluster/etcd").display().to_string();
    process::all().into_iter().filter(|pid| process::argv(*pid).contains(&data_dir)).collect()
}

/// Runs `remuda` with the CA and the key of server `nth`, as root on that server's host would.
fn at(fleet: &HollowFleet, nth: usize, args: &[&str]) -> Output {
    let mut command = Command::new(built("remuda"));
    command.env("REMUDA_API", format!("https://{}", fleet.server_address(nth)));
    command.env("REMUDA_CA", fleet.server_dir(nth).join("ca.pem"));
    command.env("REMUDA_KEY_FILE", fleet.server_dir(nth).join("admin.key"));
    command.args(args).stdin(Stdio::null()).output().unwrap()
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[track_caller]
fn assert_rejected(output: &Output, words: &str) {
    assert!(!output.status.success() && stderr(output).contains(words), "{}: {}", output.status, stderr(output));
}

/// Runs a server that is expected to exit.
fn run_server(fleet: &HollowFleet, nth: usize, prepare: impl FnOnce(&mut Command) -> &mut Command) -> Output {
    let mut command = fleet.server_command(nth);
    let mut server = prepare(&mut command).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let _ = wait_for("the server exits", LIMIT, || Ok(server.try_wait()?));
    let _ = server.kill();
    server.wait_with_output().unwrap()
}

fn names(fleet: &HollowFleet) -> Vec<String> {
    fleet.servers().unwrap().iter().map(|server| server["name"].as_str().unwrap().to_owned()).collect()
}

/// The name, host and start time of every container.
fn containers(fleet: &HollowFleet, nth: usize) -> Result<Vec<Value>> {
    let listed: Vec<Value> = serde_json::from_str(&fleet.remuda_at(nth, &["ps", "-o", "json"])?)?;
    Ok(listed.iter().map(|it| json!([it["name"], it["host"], it["created"], it["restarts"]])).collect())
}

fn put(fleet: &HollowFleet, path: &str, body: &[u8]) -> Result<()> {
    let (dir, url) = (fleet.server_dir(1), format!("https://{}{path}", fleet.server_address(1)));
    let key = fs::read_to_string(dir.join("admin.key"))?;
    fs::write(dir.join("body"), body)?;
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--show-error", "--fail-with-body", "--noproxy", "*", "--cacert", "ca.pem"]);
    curl.args(["-H", "content-type: application/json", "-H", &format!("authorization: Bearer {}", key.trim())]);
    let output = curl.args(["-X", "PUT", "--data-binary", "@body", &url]).current_dir(dir).output()?;
    ensure!(output.status.success(), "PUT {path}: {}{}", String::from_utf8_lossy(&output.stdout), stderr(&output));
    Ok(())
}

/// Pushes an image with one layer, and returns the layer's path in a data directory.
fn push(fleet: &HollowFleet, name: &str) -> String {
    let digest = |content: &[u8]| format!("sha256:{}", hex::encode(Sha256::digest(content)));
    let layer = name.repeat(100_000).into_bytes();
    let config = json!({"os": "linux", "architecture": "amd64", "rootfs": {"diff_ids": [digest(&layer)]}});
    let [config, layer] = [config.to_string().into_bytes(), layer].map(|content| {
        put(fleet, &format!("/v1/image-blobs/{}", digest(&content)), &content).unwrap();
        json!({"digest": digest(&content), "size_bytes": content.len()})
    });
    let manifest = json!({"config": config, "layers": [layer]}).to_string();
    put(fleet, &format!("/v1/images/localhost%2F{name}"), manifest.as_bytes()).unwrap();
    layer["digest"].as_str().unwrap().replace("sha256:", "images/blobs/")
}

#[test]
fn a_running_fleet_gains_two_servers_and_keeps_its_containers_and_images_without_the_first() {
    let mut fleet = fleet("grow");
    let (before, early) = (containers(&fleet, 1).unwrap(), push(&fleet, "early"));
    assert_eq!(fleet.servers().unwrap()[0]["store"], "redb");
    assert!(etcd_pids(&fleet, 1).is_empty());

    let started = Instant::now();
    fleet.add_server().unwrap();
    figure::seconds("first join of a server, including the move to etcd", started.elapsed());
    assert!(stderr(&at(&fleet, 2, &["servers"])).contains("add a third"));
    fleet.add_server().unwrap();
    let late = push(&fleet, "late");
    let copies = |file: &str| (1..=3).filter(|nth| fleet.server_dir(*nth).join(file).exists()).count();
    assert!(copies(&late) >= 2, "a push is acknowledged only when a majority has it");
    wait_until("every server has both images", LIMIT, || copies(&early) + copies(&late) == 6).unwrap();
    assert_eq!(fleet.leader().unwrap(), 1, "the first server leads throughout");

    fleet.kill_nth_server(1);
    wait_until("etcd dies with its server", LIMIT, || etcd_pids(&fleet, 1).is_empty()).unwrap();
    let leader = fleet.leader().unwrap();
    fleet.wait_server_state(1, "unreachable").unwrap();
    assert_eq!(containers(&fleet, leader).unwrap(), before);
    let images = String::from_utf8(at(&fleet, leader, &["image", "ls"]).stdout).unwrap();
    assert!(images.contains("localhost/early") && images.contains("localhost/late"), "{images}");
    assert_rejected(&at(&fleet, 2, &["servers", "rm", "s3"]), "1 of 2 servers would work");

    fleet.start_nth_server(1).unwrap();
    fleet.wait_server_state(1, "healthy").unwrap();
    assert_eq!(etcd_pids(&fleet, 1).len(), 1);
}

#[test]
#[ignore = "needs --full"]
fn removed_servers_stop_whether_they_lead_or_are_down() {
    let mut fleet = fleet("shrink");
    let before = containers(&fleet, 1).unwrap();
    assert_rejected(&at(&fleet, 1, &["servers", "rm", "s1"]), "the only server");
    fleet.add_server().unwrap();
    fleet.add_server().unwrap();
    assert_rejected(&at(&fleet, 1, &["servers", "rm", "s9"]), "no server `s9`");

    let member = etcd_pids(&fleet, 2);
    process::kill_all(&member);
    wait_until("etcd is started again", LIMIT, || etcd_pids(&fleet, 2).iter().any(|pid| !member.contains(pid)))
        .unwrap();
    fleet.wait_server_state(2, "healthy").unwrap();

    fleet.kill_nth_server(3);
    fleet.remuda(&["servers", "rm", "s3"]).unwrap();
    assert_eq!(names(&fleet), ["s1", "s2"]);
    assert!(!fleet.remuda(&["key", "ls"]).unwrap().contains("server-s3"), "its key is revoked");
    let returned = run_server(&fleet, 3, |command| command);
    assert!(stderr(&returned).contains("removed from the fleet"), "{}", stderr(&returned));
    assert_rejected(&run_server(&fleet, 3, |command| command), "was removed from its fleet");
    assert!(!fleet.server_dir(3).join("ca.key").exists() && etcd_pids(&fleet, 3).is_empty());

    assert_eq!(fleet.leader().unwrap(), 1);
    let removed = at(&fleet, 2, &["servers", "rm", "s1"]);
    assert!(removed.status.success(), "{}", stderr(&removed));
    wait_until("the former leader exits", LIMIT, || !process::is_alive(fleet.server_pid())).unwrap();
    assert!(etcd_pids(&fleet, 1).is_empty());
    assert!(at(&fleet, 2, &["scale", "first/s1=2"]).status.success());
    let listed: Vec<Value> = serde_json::from_slice(&at(&fleet, 2, &["ps", "-o", "json"]).stdout).unwrap();
    assert_eq!(listed.len(), before.len());
}

#[test]
#[ignore = "needs --full"]
fn one_survivor_recovers_the_fleet_and_the_lost_servers_cannot_return() {
    let mut fleet = fleet("quorum");
    fleet.add_server().unwrap();
    fleet.add_server().unwrap();
    fleet.declare("second", 1, 2).unwrap();
    fleet.wait_running(6, LIMIT).unwrap();
    let (before, dir) = (containers(&fleet, 1).unwrap(), fleet.server_dir(1).display().to_string());
    let recover =
        |fleet: &HollowFleet, more: &[&str]| at(fleet, 1, &[&["recover", "quorum", "--data-dir", &dir], more].concat());
    fleet.kill_nth_server(3);
    assert_rejected(&recover(&fleet, &["--yes"]), "stop it first");
    fleet.kill_nth_server(1);
    assert_rejected(&recover(&fleet, &["--yes"]), "is running");
    let listed = at(&fleet, 2, &["servers"]);
    assert!(stderr(&listed).contains("recover quorum"), "{}", stderr(&listed));
    fleet.kill_nth_server(2);
    assert_rejected(&recover(&fleet, &[]), "add --yes");
    for _ in 0..2 {
        let recovered = recover(&fleet, &["--yes"]);
        assert!(recovered.status.success(), "{}", stderr(&recovered));
    }

    fleet.start_nth_server(1).unwrap();
    wait_until("the list has one server", LIMIT, || names(&fleet) == ["s1"]).unwrap();
    assert_eq!(containers(&fleet, 1).unwrap(), before);
    fleet.declare("third", 1, 2).unwrap();
    fleet.wait_running(8, LIMIT).unwrap();
    assert!(stderr(&run_server(&fleet, 2, |command| command)).contains("removed from the fleet"));
    fleet.start_nth_server_with(2, &fleet.join_flags().unwrap()).unwrap();
    fleet.wait_server_state(2, "healthy").unwrap();
}
