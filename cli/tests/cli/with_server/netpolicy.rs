//! `remuda policy`, and rules that only the server can validate.

use serde_json::Value;

use super::Fleet;
use crate::common::Said;

fn up(fleet: &Fleet, rule: &str, options: &[&str]) -> Said {
    let text = format!(
        "services:\n  web:\n    command: [web]\n    x-remuda:\n      policy:\n        egress:\n          - {rule}\n"
    );
    fleet.remuda(&[&["up", "-s", "shop", "-f", &fleet.folder.file("compose.yaml", text)], options].concat())
}

fn names(rows: &[Value]) -> Vec<&str> {
    rows.iter().filter_map(|row| row["name"].as_str()).collect()
}

#[test]
fn the_server_rejects_a_rule_with_its_file_and_line() {
    let fleet = Fleet::new();
    for (rule, message) in [("service: other/db", "does not exist"), ("cidr: 10.42.1.0/24", "within the fleet's pool")]
    {
        let said = up(&fleet, rule, &["-d"]);
        assert!(said.code != 0 && said.err.contains("compose.yaml:7") && said.err.contains(message), "{}", said.err);
    }
    assert_eq!(fleet.list(&["stacks"]).len(), 0);
    let said = up(&fleet, "stack: ops", &["-d"]);
    assert!(said.code == 0 && said.err.contains("allows nothing until stack `ops` is deployed"), "{}", said.err);
    let plan = up(&fleet, "stack: shop", &["--plan"]).out;
    assert!(plan.contains("web: changed in place") && plan.contains("x-remuda.policy.egress"), "{plan}");
    assert_eq!(names(&fleet.list(&["policy", "ls", "shop"])), ["shop/web/egress[0]", "shop/web/egress"]);
    assert_eq!(fleet.remuda(&["policy", "suggest", "shpo"]).code, 1);
}

#[test]
fn the_environments_policy_is_set_printed_and_read_again() {
    let fleet = Fleet::new();
    let set = fleet.list(&["policy", "set", "--default", "deny", "--allow", "within=stack", "--deny", "between=team"]);
    assert_eq!(names(&set), ["environment[0]", "environment[1]", "environment/default"]);
    assert_eq!((set[0]["action"].as_str(), set[1]["peers"].as_str()), (Some("deny"), Some("within stack")));
    let read = fleet.done(&["policy", "get"]);
    let tag = read.err.split_once("--if-match ").and_then(|(_, rest)| rest.split('`').next()).expect("an ETag");
    let printed = read.out;
    for (text, message) in [
        ("", "contains no policy"),
        ("default: deny\nrules:\n  - {within: stak, action: allow}\n", "line 3"),
        ("rules:\n  - {between: {selector: a in b}, action: allow}\n", "invalid condition"),
        ("rules:\n  - {action: allow}\n", "exactly one of"),
    ] {
        let said = fleet.told(&["policy", "set", "-f", "-"], text);
        assert!(said.code == 1 && said.err.contains(message), "{text}: {}", said.err);
    }
    assert_eq!(fleet.list(&["policy", "ls"]), set);
    assert_eq!(fleet.list(&["policy", "set", "--default", "allow", "--if-match", tag]).len(), 0);
    let stale = fleet.remuda(&["policy", "set", "--default", "deny", "--if-match", tag]);
    assert!(stale.code == 1 && stale.err.contains("network policy has changed"), "{}", stale.err);
    let pasted = fleet.remuda(&["policy", "set", "--default", "deny", "--if-match", "“7”"]);
    assert!(pasted.code == 1 && pasted.err.contains("If-Match"), "{}", pasted.err);
    assert_eq!(fleet.list(&["policy", "ls"]).len(), 0);
    assert_eq!(fleet.list(&["policy", "set", "-f", &fleet.folder.file("policy.yaml", printed)]), set);
    let said = fleet.done(&["env", "set", "isolation=stack", "policy_mode=audit"]);
    assert!(
        said.out.contains("isolation=stack\n") && said.err.contains("nothing is dropped"),
        "{}{}",
        said.out,
        said.err
    );
}
