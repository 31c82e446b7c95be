//! A host leaves the fleet and joins again, with or without the data of its volumes.

use std::path::PathBuf;

use remuda_lab::wait_for;
use remuda_tests::stack::{Fleet, text};
use serde_json::Value;

use super::{LIMIT, end};

const FILE: &str = "services:
  db: {image: localhost/db, volumes: ['data:/data'], stop_grace_period: 1s}
volumes:
  data: {}
";

/// Two hosts, with the stack `shop` and its data on h2.
fn deployed(name: &str) -> Option<Fleet> {
    let fleet = Fleet::with_docker(name, 2).unwrap()?;
    fleet.lab.load_image("localhost/db", 80).unwrap();
    deploy_on_h2(&fleet, "shop");
    Some(fleet)
}

fn deploy_on_h2(fleet: &Fleet, stack: &str) {
    fleet.remuda(&["host", "pause", "h1"]).unwrap();
    let file = fleet.file("db.yml", FILE).unwrap().display().to_string();
    fleet.remuda(&["up", "-f", &file, "-s", stack, "--resolve-image", "never"]).unwrap();
    fleet.remuda(&["host", "activate", "h1"]).unwrap();
    until_volume_is(fleet, &format!("{stack}_data"), "present");
}

fn docker(fleet: &Fleet, args: &[&str]) -> String {
    fleet.lab.engine("h2").unwrap().docker(args).unwrap().trim().to_owned()
}

fn rows_file(fleet: &Fleet, volume: &str) -> PathBuf {
    PathBuf::from(docker(fleet, &["volume", "inspect", "--format", "{{.Mountpoint}}", volume])).join("rows")
}

fn until_volume_is(fleet: &Fleet, volume: &str, state: &str) {
    wait_for(&format!("{volume} is {state}"), LIMIT, || {
        let details: Value = serde_json::from_str(&fleet.remuda(&["volume", "inspect", volume])?)?;
        anyhow::ensure!(details["state"] == state, "{details}");
        Ok(Some(()))
    })
    .unwrap();
}

/// Joins the machine h2 under this host name.
fn join_as(fleet: &mut Fleet, name: &str) {
    let argv = &mut fleet.lab.state.hosts[1].argv;
    let index = argv.iter().position(|word| word == "--name").unwrap();
    name.clone_into(&mut argv[index + 1]);
    let line = fleet.remuda(&["token", "create"]).unwrap();
    fleet.lab.join("h2", &line, &[]).unwrap();
}

/// The file `/data/rows` as the stack's container sees it, once that runs on this host.
fn rows_in_container(fleet: &Fleet, stack: &str, host: &str) -> Option<String> {
    let runs = |container: &&Value| container["stack"] == stack && container["state"] == "running";
    let container = fleet.wait("the database runs", |all| all.iter().find(runs).cloned()).unwrap();
    assert_eq!(container["host"], host);
    std::fs::read_to_string(format!("/proc/{}/root/data/rows", container["pid"])).ok()
}

#[test]
fn a_host_that_rejoins_under_another_name_gets_the_containers_of_its_volumes_back() {
    let Some(mut fleet) = deployed("rejoin") else { return };
    // Release 0.1.0 sets these labels, and no ID.
    let label = |key: &str| {
        let format = format!("{{{{index .Labels \"{key}\"}}}}");
        format!("--label={key}={}", docker(&fleet, &["volume", "inspect", "--format", &format, "shop_data"]))
    };
    docker(&fleet, &["volume", "create", &label("io.remuda.fleet"), &label("io.remuda.node"), "old_data"]);
    deploy_on_h2(&fleet, "old");
    for stack in ["shop", "old"] {
        std::fs::write(rows_file(&fleet, &format!("{stack}_data")), stack).unwrap();
    }
    fleet.lab.leave("h2").unwrap();
    until_volume_is(&fleet, "shop_data", "host-left");
    join_as(&mut fleet, "renamed");
    for stack in ["shop", "old"] {
        assert_eq!(rows_in_container(&fleet, stack, "renamed").as_deref(), Some(stack));
    }
    assert_eq!(fleet.lab.engine("h1").unwrap().docker(&["volume", "ls", "-q"]).unwrap(), "");
    end(fleet);
}

#[test]
#[ignore = "needs --full"]
fn a_host_without_the_data_starts_no_container_on_an_empty_volume() {
    let Some(mut fleet) = deployed("emptied") else { return };
    fleet.lab.leave("h2").unwrap();
    docker(&fleet, &["volume", "rm", "shop_data"]);
    join_as(&mut fleet, "h2");
    wait_for("h2 is ready", LIMIT, || {
        Ok(fleet.list(&["hosts"])?.iter().any(|host| host["name"] == "h2" && host["state"] == "ready").then_some(()))
    })
    .unwrap();
    assert_eq!(fleet.containers().unwrap()[0]["state"], "pending");
    assert_eq!(docker(&fleet, &["volume", "ls", "-q"]), "");

    // The operator restores the data by hand.
    docker(&fleet, &["volume", "create", "shop_data"]);
    std::fs::write(rows_file(&fleet, "shop_data"), "restored").unwrap();
    wait_for("h2 reports the volume", LIMIT, || fleet.remuda(&["volume", "adopt", "shop_data"]).map(Some)).unwrap();
    assert_eq!(rows_in_container(&fleet, "shop", "h2").as_deref(), Some("restored"));

    // The volume disappears from a host that stays in the fleet.
    fleet.remuda(&["stop", "shop/db"]).unwrap();
    docker(&fleet, &["rm", "remuda-keep-shop_data"]);
    docker(&fleet, &["volume", "rm", "shop_data"]);
    fleet.remuda(&["start", "shop/db", "-d"]).unwrap();
    let is_rejected = |container: &Value| text(container, "reason").contains("volume shop_data is missing on host h2");
    fleet.wait("the container fails", |all| all.iter().any(is_rejected).then_some(())).unwrap();
    assert_eq!(docker(&fleet, &["volume", "ls", "-q"]), "");
    until_volume_is(&fleet, "shop_data", "missing");
    fleet.remuda(&["host", "pause", "h1"]).unwrap();
    fleet.remuda(&["volume", "rm", "--force-move", "shop_data"]).unwrap();
    assert_eq!(rows_in_container(&fleet, "shop", "h2"), None);
    until_volume_is(&fleet, "shop_data", "present");
    end(fleet);
}
