//! `remuda network`, external networks and `remuda run --network`.

use serde_json::{Value, json};

use super::Fleet;
use crate::common::Said;

/// Deploys a stack whose service `web` is attached to the network `key`.
fn deploy(fleet: &Fleet, stack: &str, key: &str, definition: &str) -> Said {
    let text = format!("services:\n  web: {{command: [web], networks: [{key}]}}\nnetworks:\n  {key}: {definition}\n");
    fleet.done(&["up", "-d", "-s", stack, "-f", &fleet.folder.file("compose.yaml", text)])
}

fn inspect(fleet: &Fleet, name: &str) -> Value {
    serde_json::from_str(&fleet.done(&["network", "inspect", name]).out).expect("an object")
}

fn assert_rejected(fleet: &Fleet, words: &[&str], error: &str) {
    let said = fleet.remuda(&[&["network"], words].concat());
    assert!(said.code == 1 && said.err.contains(error), "{words:?}: {}", said.err);
}

#[test]
fn a_network_is_created_used_and_removed() {
    let fleet = Fleet::new();
    let create = ["network", "create", "-d", "overlay", "--attachable", "--internal", "--label", "team=a", "public"];
    assert_eq!(fleet.done(&create).out, "public\n");
    assert!(!deploy(&fleet, "shop", "public", "{external: true}").err.contains("does not exist"));
    deploy(&fleet, "blog", "back", "{}");
    let public = inspect(&fleet, "public");
    assert_eq!((&public["used_by"], &public["internal"]), (&json!(["shop/web"]), &json!(true)));
    assert_eq!(fleet.done(&["network", "ls", "-q"]).out, "blog_back\npublic\n");
    assert_eq!(fleet.done(&["network", "ls", "-q", "-f", "label=team=a"]).out, "public\n");
    assert_rejected(&fleet, &["create", "public"], "already exists");
    assert_rejected(&fleet, &["create", "blog_back"], "stack `blog` defines it");
    assert_rejected(&fleet, &["create", "host"], "is reserved");
    assert_rejected(&fleet, &["create", "a b"], "name");
    assert_rejected(&fleet, &["rm", "public"], "in use by `shop/web`");
    assert_rejected(&fleet, &["inspect", "publix"], "did you mean `public`?");
    fleet.done(&["down", "shop"]);
    assert_eq!(fleet.done(&["network", "rm", "-f", "missing", "public"]).out, "public\n");
    assert_rejected(&fleet, &["rm", "public"], "public");
}

#[test]
fn a_missing_external_network_is_a_warning_with_similar_names() {
    let fleet = Fleet::new();
    let defined = deploy(&fleet, "proxy", "front", "{name: public}").err;
    assert!(!defined.contains("does not exist"), "{defined}");
    let typo = deploy(&fleet, "shop", "pubilc", "{external: true}").err;
    assert!(typo.contains("warning: external network `pubilc` does not exist (did you mean `public`?)"), "{typo}");
    assert_rejected(&fleet, &["create", "--internal", "pubilc"], "cannot become internal");
    deploy(&fleet, "data", "back", "{}");
    assert!(deploy(&fleet, "blog", "back", "{external: true}").err.contains("did you mean `data_back`?"));
    assert!(!deploy(&fleet, "blog", "public", "{external: true}").err.contains("does not exist"));
}

#[test]
fn run_attaches_to_networks_without_changing_those_of_the_stack() {
    let fleet = Fleet::new();
    deploy(&fleet, "shop", "back", "{internal: true}");
    fleet.done(&["network", "create", "public"]);
    let run = |name: &str, networks: &[&str]| {
        fleet.done(&[&["run", "-d", "--name", name], networks, &["localhost/tool"]].concat())
    };
    run("shop/tool", &["--network", "back", "--network", "public"]);
    run("other/tool", &["--network", "shop_back"]);
    let back = inspect(&fleet, "shop_back");
    assert_eq!(back["used_by"], json!(["other/tool", "shop/tool", "shop/web"]));
    assert_eq!((&back["stack"], &back["internal"]), (&json!("shop"), &json!(true)));
    assert_eq!(inspect(&fleet, "public")["used_by"], json!(["shop/tool"]));
    assert!(run("other/typo", &["--network", "publik"]).err.contains("did you mean `public`?"));
}
