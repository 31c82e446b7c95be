//! What a deployment does with the changes that were made since the previous one.

use serde_json::Value;

use super::Fleet;
use crate::common::Said;

const FILE: &str = "services:
  web: {command: [web], environment: {A: a}, deploy: {replicas: 2}, secrets: [db]}
  api: {command: [api]}
secrets: {db: {file: ./db}}";

fn up(fleet: &Fleet, options: &[&str]) -> Said {
    let file = fleet.folder.file("shop.yaml", FILE);
    fleet.remuda(&[&["up", "-s", "shop", "-f", &file][..], options].concat())
}

fn deployed() -> Fleet {
    let fleet = Fleet::new();
    fleet.folder.file("db", "leaked");
    assert_eq!(up(&fleet, &["-d"]).code, 0);
    fleet
}

fn secret(fleet: &Fleet) -> String {
    let spec: Value = serde_json::from_str(&fleet.done(&["export", "shop", "-o", "spec"]).out).expect("JSON");
    spec["services"]["web"]["secrets"][0]["blob"].as_str().expect("a version").to_owned()
}

fn rotate(fleet: &Fleet, value: &str) -> String {
    fleet.done(&["secret", "update", "shop_db", &fleet.folder.file("new", value)]);
    secret(fleet)
}

#[test]
fn a_rotation_stays_until_it_is_overwritten_or_the_file_changes() {
    let fleet = deployed();
    let (first, rotated) = (secret(&fleet), rotate(&fleet, "fresh"));
    for option in ["--plan", "-d", "-d"] {
        let kept = up(&fleet, &[option]);
        assert_eq!((kept.code, kept.out.as_str()), (0, "no changes\n"), "{}", kept.err);
        assert!(kept.err.contains("secret shop_db keeps the value that key admin set"), "{}", kept.err);
        assert!(kept.err.contains("--overwrite-rotated"), "{}", kept.err);
        assert_eq!(secret(&fleet), rotated);
    }
    let err = up(&fleet, &["-d", "--overwrite-rotated"]).err;
    assert!(err.contains("web: this reverts a change by key admin") && err.contains(": secret shop_db"), "{err}");
    assert_eq!(secret(&fleet), first);
    rotate(&fleet, "fresh");
    fleet.done(&["stack", "deploy", "-d", "--overwrite-rotated", "-c", &fleet.folder.file("shop.yaml", FILE), "shop"]);
    assert_eq!(secret(&fleet), first);
    rotate(&fleet, "fresh");
    fleet.folder.file("db", "edited");
    assert_eq!(up(&fleet, &["-d"]).code, 0);
    assert!(![first, rotated].contains(&secret(&fleet)));
}

#[test]
fn a_rollback_is_not_a_rotation() {
    let fleet = deployed();
    fleet.folder.file("db", "edited");
    up(&fleet, &["-d"]);
    let edited = secret(&fleet);
    fleet.done(&["rollout", "undo", "shop/web", "-d"]);
    assert_ne!(secret(&fleet), edited);
    up(&fleet, &["-d"]);
    assert_eq!(secret(&fleet), edited);
}

#[test]
fn the_plan_and_the_output_name_each_reverted_change_and_its_author() {
    let fleet = deployed();
    let ann = fleet.folder.file("ann.key", fleet.done(&["key", "create", "ann"]).out);
    fleet.done(&["scale", "shop/web=5", "shop/api=3", "-d", "--key-file", &ann]);
    fleet.done(&["service", "update", "--env-add", "A=hush", "-d", "shop_web"]);
    for option in ["--plan", "-d"] {
        let err = up(&fleet, &[option]).err;
        let lines: Vec<&str> = err.lines().filter(|line| line.contains("reverts")).collect();
        // The file has no scale for `api`, so that one stays.
        let [admin, ann] = lines[..] else { panic!("{err}") };
        assert!(admin.contains("web: this reverts a change by key admin") && admin.ends_with(": environment.A"));
        assert!(ann.contains("web: this reverts a change by key ann") && ann.ends_with(": scale"), "{ann}");
        assert!(!err.contains("hush"), "{err}");
    }
    let next = fleet.folder.file("next.yaml", FILE.replace("A: a", "A: b"));
    let err = fleet.done(&["up", "-d", "-s", "shop", "-f", &next]).err;
    assert!(!err.contains("reverts"), "{err}");
}
