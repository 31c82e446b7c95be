//! `remuda rollout undo STACK`.

use serde_json::{Value, json};

use super::Fleet;

const UNDO: [&str; 4] = ["rollout", "undo", "shop", "-d"];

fn deploy(fleet: &Fleet, text: &str) {
    fleet.done(&["up", "-d", "--prune", "-s", "shop", "-f", &fleet.folder.file("shop.yaml", text)]);
}

fn services(fleet: &Fleet) -> Value {
    let spec: Value = serde_json::from_str(&fleet.done(&["export", "shop", "-o", "spec"]).out).expect("JSON");
    spec["services"].clone()
}

fn release(fleet: &Fleet, web: &str, api: &str) {
    deploy(fleet, &format!("services: {{web: {{command: [{web}]}}, api: {{command: [{api}]}}}}"));
}

#[test]
fn changed_created_pruned_and_scaled_services_return_once() {
    let fleet = Fleet::new();
    fleet.folder.file("key", "hush");
    let first = "services:
  web: {command: [one], deploy: {replicas: 2}}
  db: {command: [db]}
  old: {command: [old], ports: ['8080:80'], secrets: [key]}
secrets: {key: {file: ./key}}";
    let second = "services:
  web: {command: [two], deploy: {replicas: 3}}
  db: {command: [db]}
  new: {command: [new], ports: ['8081:80']}";
    deploy(&fleet, first);
    let before = services(&fleet);
    deploy(&fleet, second);
    // A deployment without changes is not the last one.
    deploy(&fleet, second);
    let after = services(&fleet);
    let plan = fleet.remuda(&["rollout", "undo", "shop", "--plan"]);
    assert_eq!(plan.code, 2, "{}", plan.err);
    for line in ["rollback of the deployment by key admin", "old: created", "new: removed", "scale: 3 -> 2"] {
        assert!(plan.out.contains(line), "{line}: {}", plan.out);
    }
    assert_eq!(services(&fleet), after);
    assert_eq!(fleet.done(&UNDO).out, plan.out);
    assert_eq!(services(&fleet), before);
    let again = fleet.remuda(&UNDO);
    assert!(again.code == 1 && again.err.contains("already rolled back"), "{}", again.err);
    assert_eq!(services(&fleet), before);
}

#[test]
fn only_the_last_deployment_is_undone_and_never_the_first() {
    let fleet = Fleet::new();
    release(&fleet, "a", "a");
    let first = fleet.remuda(&UNDO);
    assert!(first.code == 1 && first.err.contains("no earlier deployment"), "{}", first.err);
    release(&fleet, "b", "a");
    let before = services(&fleet);
    release(&fleet, "b", "c");
    let result: Value = serde_json::from_str(&fleet.done(&[&UNDO[..], &["-o", "json"]].concat()).out).expect("JSON");
    assert_eq!([&result["services"][0]["action"], &result["services"][1]["action"]], ["changed", "unchanged"]);
    assert_eq!(services(&fleet), before);
}

#[test]
fn a_service_that_is_already_back_stays_and_a_later_edit_is_named() {
    let fleet = Fleet::new();
    release(&fleet, "a", "a");
    let before = services(&fleet);
    release(&fleet, "b", "b");
    fleet.done(&["rollout", "undo", "shop/api", "-d"]);
    fleet.done(&["service", "update", "--env-add", "C=1", "-d", "shop_web"]);
    let err = fleet.done(&UNDO).err;
    assert!(err.contains("web: this reverts a change by key admin") && err.contains("environment.C"), "{err}");
    assert!(err.contains("api: was already rolled back"), "{err}");
    assert_eq!(services(&fleet), before);
}

#[test]
fn a_later_rotation_and_a_service_with_anonymous_volumes_stay() {
    let fleet = Fleet::new();
    fleet.folder.file("key", "leaked");
    let file = |web: &str, more: &str| {
        format!("services: {{web: {{command: [{web}], secrets: [key]}}, {more}}}\nsecrets: {{key: {{file: ./key}}}}")
    };
    deploy(&fleet, &file("a", ""));
    deploy(
        &fleet,
        &file("b", "db: {image: 'localhost/db:1', volumes: [/data], depends_on: [log]}, log: {command: [a]}"),
    );
    fleet.done(&["secret", "update", "shop_key", &fleet.folder.file("new", "fresh")]);
    let before = services(&fleet);
    let err = fleet.done(&UNDO).err;
    assert!(err.contains("db: stays, because it has anonymous volumes"), "{err}");
    assert!(err.contains("log: stays, because another service needs it"), "{err}");
    let after = services(&fleet);
    assert_eq!(after["web"]["command"], json!(["a"]));
    assert_eq!((&after["web"]["secrets"], &after["db"]), (&before["web"]["secrets"], &before["db"]));
}

#[test]
fn the_name_of_a_stack_with_one_service_means_the_service_unless_forced() {
    let fleet = Fleet::new();
    deploy(&fleet, "services: {web: {command: [a]}, api: {command: [a]}}");
    deploy(&fleet, "services: {web: {command: [b]}}");
    assert!(fleet.done(&UNDO).out.starts_with("shop/web: "));
    assert_eq!(services(&fleet)["api"], Value::Null);
    fleet.done(&["rollout", "undo", "--stack", "shop", "-d"]);
    assert_eq!(services(&fleet)["api"]["command"], json!(["a"]));
    assert_eq!(fleet.remuda(&["rollout", "undo", "--stack", "sho", "-d"]).code, 1);
}

#[test]
fn a_key_without_host_access_cannot_restore_a_privileged_service() {
    let fleet = Fleet::new();
    let file = |privileged: bool| {
        let image = "image: 'localhost/app:1'";
        format!("services: {{web: {{{image}, privileged: {privileged}}}, api: {{{image}}}}}")
    };
    deploy(&fleet, &file(true));
    deploy(&fleet, &file(false));
    let before = services(&fleet);
    let key = fleet.folder.file("ci.key", fleet.done(&["key", "create", "ci", "--no-host-access"]).out);
    let denied = fleet.remuda(&[&UNDO[..], &["--key-file", &key]].concat());
    assert!(denied.code == 1 && denied.err.contains("no host access"), "{}", denied.err);
    assert_eq!(services(&fleet), before);
}

#[test]
fn a_pruned_service_that_was_stopped_stays_stopped_and_a_changed_volume_is_named() {
    let fleet = Fleet::new();
    let db = "db: {image: 'localhost/db:1', volumes: ['data:/data']}";
    deploy(&fleet, &format!("services: {{{db}, old: {{command: [a]}}}}\nvolumes: {{data: {{name: one}}}}"));
    fleet.done(&["stop", "shop/old", "-d"]);
    deploy(&fleet, &format!("services: {{{db}}}\nvolumes: {{data: {{name: two}}}}"));
    let undone = fleet.done(&["rollout", "undo", "--stack", "shop", "-d"]);
    assert!(undone.out.contains("old: stopped"), "{}", undone.out);
    assert!(undone.err.contains("volume data: its earlier definition"), "{}", undone.err);
}

#[test]
fn a_one_off_service_does_not_hide_the_last_deployment() {
    let fleet = Fleet::new();
    release(&fleet, "a", "a");
    release(&fleet, "b", "b");
    fleet.done(&["run", "-d", "--name", "shop/migrate", "localhost/app:1"]);
    fleet.done(&UNDO);
    let after = services(&fleet);
    assert!(after["web"]["command"] == json!(["a"]) && after["migrate"].is_object(), "{after}");
}

#[test]
fn a_route_that_another_stack_has_taken_does_not_return() {
    let fleet = Fleet::new();
    let routed = "services: {web: {command: [a], x-remuda: {http: [{host: shop.test, port: 80}]}}}";
    deploy(&fleet, routed);
    release(&fleet, "a", "a");
    fleet.done(&["up", "-d", "-s", "blog", "-f", &fleet.folder.file("blog.yaml", routed)]);
    let rejected = fleet.remuda(&UNDO);
    assert!(rejected.code == 1 && rejected.err.contains("conflict"), "{}", rejected.err);
}

#[test]
fn the_cause_does_not_decide_what_a_deployment_is() {
    let fleet = Fleet::new();
    release(&fleet, "a", "a");
    release(&fleet, "b", "b");
    let before = services(&fleet);
    let file = fleet.folder.file("shop.yaml", "services: {web: {command: [c]}, api: {command: [c]}}");
    fleet.done(&["up", "-d", "-s", "shop", "-f", &file, "--cause", "remuda run"]);
    fleet.done(&UNDO);
    assert_eq!(services(&fleet), before);
}
