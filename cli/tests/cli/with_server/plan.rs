//! `remuda up --plan` and `--check-index`.

use serde_json::Value;

use super::Fleet;
use crate::common::{Folder, remuda_in};

#[test]
fn a_plan_that_cannot_be_made_exits_with_1() {
    let empty = Folder::new();
    for (words, error) in [
        (&["up", "--plan", "-s", "demo"][..], "no Compose file"),
        (&["up", "--plan", "-s", "a.b"], "letters, digits"),
        (&["up", "-s", "a", "-d", "--plan"], "cannot be used with"),
    ] {
        let said = remuda_in(&empty, words, &[]);
        assert!(said.code == 1 && said.err.contains(error), "{words:?}: {}: {}", said.code, said.err);
    }
    assert_eq!(remuda_in(&empty, &["up", "--plan", "--help"], &[]).code, 0);
}

#[test]
fn a_plan_says_what_would_change_and_changes_nothing() {
    let fleet = Fleet::new();
    let file = fleet.shop(2);
    let plan = fleet.remuda(&["up", "-f", &file, "-s", "shop", "--plan"]);
    assert_eq!(plan.code, 2, "{}", plan.err);
    assert_eq!(plan.out, "web: created\n");
    assert_eq!(fleet.remuda(&["up", "-f", &file, "-s", "shop", "--plan"]).out, plan.out);
    assert_eq!(fleet.list(&["stacks"]).len(), 0);
    fleet.done(&["up", "-f", &file, "-s", "shop", "-d"]);
    let plan = fleet.remuda(&["up", "-f", &file, "-s", "shop", "--plan"]);
    assert_eq!((plan.code, plan.out.as_str()), (0, "no changes\n"), "{}", plan.err);
}

#[test]
fn a_plan_is_applied_only_if_nothing_has_changed_the_stack_since() {
    let fleet = Fleet::new();
    let planned = |file: &str| {
        let plan = fleet.remuda(&["up", "-s", "shop", "--plan", "-f", file]);
        plan.err.split("--check-index ").nth(1).and_then(|rest| rest.split(' ').next()).expect("an index").to_owned()
    };
    let apply = |file: &str, index: &str| fleet.remuda(&["up", "-s", "shop", "-d", "-f", file, "--check-index", index]);
    let file = fleet.shop(2);
    assert_eq!((&*planned(&file), apply(&file, "0").code), ("0", 0), "there is no such stack yet");
    let late = apply(&file, "0");
    assert!(
        late.code == 1 && late.err.contains("stack `shop` has changed since the plan was made: its index is "),
        "{}",
        late.err
    );
    assert!(late.err.contains("current plan:\n  no changes\n"), "{}", late.err);
    let two = fleet.folder.file("two.yaml", "services:\n  web: {command: [a]}\n  api: {command: [b]}\n");
    let index = planned(&two);
    fleet.done(&["scale", "shop/web=5", "-d"]);
    assert_eq!((apply(&two, &index).code, apply(&two, &planned(&two)).code), (1, 0), "somebody scaled it");
    let (file, index) = (fleet.shop(3), planned(&fleet.shop(3)));
    fleet.done(&["service", "rm", "shop_api", "--detach"]);
    assert_eq!(apply(&file, &index).code, 1, "a service that is gone is a change too");
    assert_eq!(fleet.list(&["services"])[0]["desired"], 5);
}

#[test]
fn a_plan_names_the_fields_that_differ_with_both_values_and_is_the_same_twice() {
    let fleet = Fleet::new();
    let shop = |web: &str| {
        let text = format!("services:\n  api: {{command: [api]}}\n  web: {web}\n");
        fleet.folder.file("shop.yaml", text)
    };
    fleet.done(&["up", "-f", &shop("{command: [web], environment: {TAG: a}}"), "-s", "shop", "-d"]);
    let events = fleet.list(&["events"]);
    let file = shop("{command: [web, -v], deploy: {replicas: 3}, user: app}");
    let plan = fleet.remuda(&["up", "-f", &file, "-s", "shop", "--plan"]);
    let expected = r#"web: changed, containers replaced
  deploy.replicas: 1 -> 3
  command: ["web"] -> ["web","-v"]
  environment.TAG: changed
  user: none -> "app"
1 unchanged
"#;
    assert_eq!((plan.code, plan.out.as_str()), (2, expected), "{}", plan.err);
    let words = ["up", "-f", &file, "-s", "shop", "--plan", "-o", "json"];
    let (once, twice) = (fleet.remuda(&words), fleet.remuda(&words));
    assert_eq!((once.code, &once.out), (2, &twice.out));
    let changes: Vec<Value> = serde_json::from_str(&once.out).expect("a JSON array");
    assert_eq!((&changes[0]["service"], &changes[0]["action"]), (&"api".into(), &"unchanged".into()));
    assert_eq!((&changes[1]["action"], &changes[1]["replaces_containers"]), (&"changed".into(), &true.into()));
    assert_eq!(changes[1]["fields"][0]["new"], 3);
    assert_eq!(fleet.list(&["events"]), events, "nothing was changed");
    assert_eq!(fleet.list(&["ps"]).len(), 2);
    let bad = fleet.folder.file("bad.yaml", "services:\n  web: {command: [a], ports: ['4789:80/udp']}\n");
    assert_eq!(fleet.remuda(&["up", "-f", &bad, "-s", "shop", "--plan"]).code, 1, "it would be refused");
}

#[test]
fn a_plan_says_what_pruning_would_remove_and_what_is_left_as_it_is() {
    let fleet = Fleet::new();
    let both = fleet.folder.file("both.yaml", "services:\n  api: {command: [api]}\n  web: {command: [web]}\n");
    let one = fleet.folder.file("one.yaml", "services:\n  web: {command: [web]}\n");
    fleet.done(&["up", "-f", &both, "-s", "shop", "-d"]);
    let plan = fleet.remuda(&["up", "-f", &one, "-s", "shop", "--plan"]);
    assert_eq!((plan.code, plan.out.as_str()), (0, "no changes\n"));
    assert!(plan.err.contains("are kept: api (use --prune to remove them)"), "{}", plan.err);
    let plan = fleet.remuda(&["up", "-f", &one, "-s", "shop", "--plan", "--prune"]);
    assert_eq!((plan.code, plan.out.as_str()), (2, "api: removed\n1 unchanged\n"));
    assert_eq!(fleet.list(&["services"]).len(), 2);
}
