//! Roles, quotas, hooks and the audit log on the command line.

use serde_json::Value;

use super::Fleet;

#[test]
fn a_pipeline_key_deploys_within_its_quota_and_the_audit_log_shows_it() {
    let fleet = Fleet::new();
    let key = fleet.done(&["key", "create", "ci", "--stack", "shop", "--expires", "90d"]).out;
    let key = fleet.folder.file("ci.key", key);
    let listed = fleet.done(&["key", "ls"]).out;
    assert!(listed.contains("administrator") && listed.contains("restricted"), "{listed}");
    fleet.done(&["quota", "set", "--stack", "shop", "--containers", "2", "--memory", "1G"]);
    let quota = fleet.done(&["quota", "set", "--stack", "shop", "--memory", "none"]).out;
    assert!(quota.contains("0 of 2") && !quota.contains("GiB"), "{quota}");
    let up = |stack: &str, replicas: u32, mode: &str| {
        let text = format!("services:\n  web:\n    image: localhost/app\n    deploy: {{replicas: {replicas}}}\n");
        fleet.remuda(&["up", mode, "-f", &fleet.folder.file("app.yaml", text), "-s", stack, "--key-file", &key])
    };
    for (said, expected) in [
        (up("shop", 3, "--plan"), "3 requested in total, 0 in use, limit 2"),
        (up("shop", 3, "-d"), "3 requested in total, 0 in use, limit 2"),
        (up("blog", 1, "-d"), "limited to these stacks: shop"),
    ] {
        assert!(said.code == 1 && said.err.contains(expected), "{} {}", said.code, said.err);
    }
    assert_eq!(up("shop", 2, "-d").code, 0);
    let url = fleet.done(&["hook", "create", "fewer", "shop/web", "--step", "-1"]).out;
    assert!(url.starts_with("https://127.0.0.1:") && url.contains("/hooks/remuda_hook_"), "{url}");
    assert!(fleet.done(&["hook", "ls"]).out.contains("scale by -1 (1 to 100)"));

    let exported = fleet.done(&["audit", "--actor", "ci", "--since", "1h", "-o", "jsonl"]).out;
    let results = exported.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["result"].to_string());
    assert_eq!(results.collect::<Vec<_>>(), [r#""failed""#, r#""denied""#, r#""ok""#], "{exported}");
    assert!(fleet.done(&["events"]).out.contains("key:ci"));
    fleet.remuda(&["key", "rm", "a\u{1b}[2J\nb"]);
    let last = fleet.done(&["audit", "-n", "1"]).out;
    assert!(last.lines().count() == 2 && last.contains("key.revoke") && !last.contains('\u{1b}'), "{last}");
    assert!(
        fleet.done(&["audit", "retention", "--max-age", "30d"]).out.contains("20000 successful requests for 30 days")
    );
}
