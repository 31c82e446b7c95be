//! Summaries and confirmation prompts on a pseudo-terminal, and the plan of a drain, with simulated hosts.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use remuda_lab::wait_for;
use serde_json::{Value, json};

use super::Fleet;
use crate::common::terminal::{QUESTION, run_on_terminal};

const SHOP: &str = "services:
  db: {image: 'localhost/db', volumes: ['data:/data'], deploy: {placement: {constraints: ['node.hostname == h-1']}}}
  log: {image: 'localhost/log', deploy: {mode: global}}
  web: {image: 'localhost/web', deploy: {replicas: 3}, x-remuda: {health_check: {port: 80}}}
volumes: {data: {}}
";

/// The process that simulates the hosts `h-1` to `h-3`.
struct Hosts(Child);

impl Drop for Hosts {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(super) fn command(fleet: &Fleet, words: &[&str]) -> Command {
    let ready = &fleet.server.as_ref().expect("it runs").ready;
    let mut command = Command::new(env!("CARGO_BIN_EXE_remuda"));
    command.args(words).env_clear().env("REMUDA_API", format!("https://{}", ready.listen));
    command.env("REMUDA_CA", &ready.ca_path).env("REMUDA_KEY_FILE", &ready.key_path);
    command
}

/// A fleet of three hosts that runs this file as the stack `shop`.
fn deployed(compose: &str) -> (Fleet, Hosts) {
    let fleet = Fleet::new();
    let created: Value =
        serde_json::from_str(&fleet.done(&["token", "create", "--uses", "3", "-o", "json"]).out).expect("an object");
    let token = fleet.folder.file("token", created["token"].as_str().expect("a token"));
    let server = fleet.server.as_ref().expect("it runs").ready.listen.to_string();
    let mut agent = command(&fleet, &["agent", "--hollow", "3", "--name", "h", "--server", &server]);
    agent.args(["--token-file", &token, "--data-dir"]).arg(fleet.folder.path().join("hosts"));
    let hosts = Hosts(agent.stdin(Stdio::null()).spawn().expect("the hosts start"));
    wait_for("three hosts are ready", Duration::from_secs(60), || {
        Ok((fleet.list(&["hosts"]).iter().filter(|host| host["state"] == "ready").count() == 3).then_some(()))
    })
    .expect("they join");
    let file = fleet.folder.file("shop.yaml", compose);
    fleet.done(&["up", "-f", &file, "-s", "shop", "--resolve-image", "never"]);
    (fleet, hosts)
}

fn on_terminal(fleet: &Fleet, words: &[&str], answer: &str) -> (i32, String) {
    run_on_terminal(command(fleet, words), answer)
}

/// The command shows `summary`, asks, and fails if the user types `answer`.
fn assert_declined(fleet: &Fleet, words: &[&str], answer: &str, summary: &str) {
    let (code, output) = on_terminal(fleet, words, answer);
    let is_shown = output.split_once(QUESTION).is_some_and(|(before, _)| before.contains(summary));
    assert!(code == 1 && is_shown && output.contains("nothing was changed"), "{words:?}: {code}: {output}");
}

fn assert_accepted(fleet: &Fleet, words: &[&str], is_asked: bool) {
    let (code, output) = on_terminal(fleet, words, "y\n");
    assert_eq!((code, output.contains(QUESTION)), (0, is_asked), "{words:?}: {output}");
}

#[test]
fn a_removal_asks_on_a_terminal_and_a_refusal_changes_nothing() {
    let (fleet, _hosts) = deployed(SHOP);
    let without_db: String = SHOP.lines().filter(|line| !line.contains("db:")).flat_map(|line| [line, "\n"]).collect();
    let file = fleet.folder.file("less.yaml", without_db);
    let prune = ["up", "-f", &file, "-s", "shop", "--prune", "--resolve-image", "never"];
    let before = fleet.list(&["ps"]);
    assert_declined(&fleet, &["down", "shop"], "n\n", "will remove shop/web, stopping 3 containers");
    assert_declined(&fleet, &["stack", "rm", "shop"], "\n", "will keep the data of shop_data");
    assert_declined(&fleet, &["rm", "shop"], "\x04", "will remove shop/db");
    assert_declined(&fleet, &["rm", "shop/web"], "n\n", "will remove shop/web");
    assert_declined(&fleet, &["service", "rm", "shop_db"], "n\n", "will remove shop/db");
    assert_declined(&fleet, &prune, "no\n", "will remove shop/db, stopping 1 container");
    assert_declined(&fleet, &["stack", "deploy", "-c", &file, "--prune", "shop"], "n\n", "will remove shop/db");
    let (code, output) = on_terminal(&fleet, &["volume", "rm", "shop_data"], "y\n");
    assert!(code == 1 && output.contains("mounted by shop-db-1") && !output.contains(QUESTION), "{output}");
    assert_eq!(fleet.list(&["ps"]), before);

    assert_accepted(&fleet, &prune, true);
    assert_eq!(fleet.list(&["services"]).len(), 2);
    assert_accepted(&fleet, &prune, false);
    assert_declined(&fleet, &["volume", "rm", "shop_data"], "n\n", "will delete shop_data and its data on h-1");
    fleet.done(&["host", "rm", "h-1"]);
    assert_declined(&fleet, &["volume", "rm", "shop_data"], "n\n", "will abandon the data of shop_data on h-1");
    assert_eq!(fleet.list(&["volume", "ls"]).len(), 1);
    assert_accepted(&fleet, &["volume", "rm", "shop_data"], true);
    fleet.done(&["volume", "create", "unused"]);
    assert_accepted(&fleet, &["volume", "rm", "unused"], false);
    assert_accepted(&fleet, &["down", "shop", "--yes"], false);
    assert!(fleet.list(&["stacks"]).is_empty() && fleet.list(&["volume", "ls"]).is_empty());
}

#[test]
fn a_script_is_not_asked_and_keeps_its_standard_output() {
    let (fleet, _hosts) = deployed(SHOP);
    let drain = fleet.told(&["node", "update", "--availability", "drain", "h-1"], "n\n");
    assert_eq!((drain.code, drain.out.as_str()), (0, "h-1\n"));
    assert!(drain.err.contains("down until h-1 is active again: shop/db"), "{}", drain.err);
    let down = fleet.told(&["down", "shop"], "n\n");
    assert_eq!((down.code, down.out.as_str()), (0, ""));
    fleet.done(&["host", "rm", "h-1"]);
    let removal = fleet.told(&["volume", "rm", "shop_data"], "n\n");
    assert_eq!((removal.code, removal.out.as_str()), (0, "shop_data: removed\n"));
    assert!([drain, down, removal].iter().all(|output| !output.err.contains(QUESTION)));
}

fn plan(fleet: &Fleet, host: &str) -> Value {
    let output = fleet.remuda(&["host", "drain", host, "--plan", "-o", "json"]);
    assert_eq!(output.code, 2, "{}", output.err);
    serde_json::from_str(&output.out).expect("an object")
}

#[test]
fn a_drain_does_what_its_plan_predicts_and_asks_only_before_an_outage() {
    let (fleet, _hosts) = deployed(&SHOP.replace("replicas: 3", "replicas: 9"));
    let before = fleet.list(&["ps"]);
    let plan = plan(&fleet, "h-1");
    assert_eq!((&plan["down"], &plan["interrupted"]), (&json!(["shop/db"]), &json!([])), "{plan}");
    let entries = plan["containers"].as_array().expect("a list");
    let actions: Vec<&str> = entries.iter().filter_map(|entry| entry["action"].as_str()).collect();
    assert_eq!(actions, ["wait", "stop", "move", "move", "move"], "{plan}");
    let table = fleet.remuda(&["host", "drain", "h-1", "--plan"]).out;
    assert!(table.contains("volume shop_data is on h-1") && table.contains("active again: shop/db"), "{table}");
    assert_declined(&fleet, &["host", "drain", "h-1"], "n\n", "will stop and leave pending shop-db-1");
    assert_declined(&fleet, &["node", "update", "--availability", "drain", "h-1"], "n\n", "shop/db");
    assert_eq!(fleet.list(&["ps"]), before);

    assert_accepted(&fleet, &["host", "drain", "h-1"], true);
    let after = fleet.list(&["ps"]);
    for entry in entries {
        let host = after.iter().find(|container| container["name"] == entry["name"]).map(|found| &found["host"]);
        assert_eq!(host, (entry["action"] != "stop").then_some(&entry["to"]), "{entry}");
    }
    assert_eq!(fleet.done(&["host", "drain", "h-1", "--plan"]).out, "h-1 has no containers to move\n");
    assert_accepted(&fleet, &["host", "drain", "h-2"], false);
    assert_eq!(fleet.remuda(&["host", "drain", "h-9", "--plan"]).code, 1);
}

#[test]
fn a_plan_names_a_gap_in_service_and_the_data_that_stays_behind() {
    let compose = "services:
  one: {image: 'localhost/one', volumes: ['/cache', '/srv/files:/files', '/etc/app:/etc/app:ro'],
        x-remuda: {on_partition: stop_after 30s}}
";
    let (fleet, _hosts) = deployed(compose);
    let plan = plan(&fleet, fleet.list(&["ps"])[0]["host"].as_str().expect("a host"));
    assert_eq!((&plan["down"], &plan["interrupted"]), (&json!([]), &json!(["shop/one"])), "{plan}");
    let entry = &plan["containers"][0];
    assert_eq!(
        (&entry["action"], &entry["data_left_behind"]),
        (&json!("move"), &json!(["/cache", "/files"])),
        "{plan}"
    );
    assert_declined(&fleet, &["down", "shop"], "n\n", "abandon the data in its anonymous volumes (/cache)");
}
