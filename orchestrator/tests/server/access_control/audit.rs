//! The audit log of a single server.

use remuda_api::access::AuditEntry;
use remuda_orchestrator::backup::restore;
use remuda_orchestrator::{ServerOptions, start};
use serde_json::json;

use super::{app, entries, key, ok};
use crate::common::{Api, Fleet};

fn lines(entries: &[AuditEntry]) -> Vec<String> {
    let line = |entry: &AuditEntry| {
        let AuditEntry { actor, action, object, count, .. } = entry;
        format!("{actor} {action} {object} {} {count}", entry.result.name())
    };
    entries.iter().map(line).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_and_denials_are_recorded_without_secrets_and_survive_a_restart() {
    let mut fleet = Fleet::start().await;
    let viewer = key(&fleet.api, json!({"name": "viewer", "role": "read-only"})).await;
    let service = json!({"image": "localhost/app:1", "environment": {"PASSWORD": "hunter2"}});
    fleet.api.up("shop", json!({"web": service})).await;
    ok(
        &fleet.api,
        "PUT",
        "/v1/stacks/plan",
        json!({"spec": {"name": "plan", "services": {"web": app(1)}}, "dry_run": true}),
    )
    .await;
    fleet.api.scale("shop/web", 2).await;
    ok(&fleet.api, "PUT", "/v1/registries/localhost", json!({"username": "ann", "password": "hunter2"})).await;
    fleet.api.send("POST", "/v1/scale", Some(json!({"services": "hunter2"}))).await;
    fleet.api.send("DELETE", &format!("/v1/keys/{}", viewer.key), None).await;
    let generation = fleet.server().environments.default.state().revision;
    assert_eq!(viewer.send("DELETE", "/v1/stacks/a%0A%1Bb", None).await.0, 403);
    assert_eq!(Api { key: "hunter2".into(), ..viewer.clone() }.send("GET", "/v1/stacks", None).await.0, 401);
    assert_eq!(fleet.server().environments.default.state().revision, generation);
    fleet.restart().await;

    let all = entries(&fleet.api, "").await;
    let expected = [
        "key:admin key.create viewer ok 1",
        "key:admin stack.apply shop ok 1",
        "key:admin service.scale shop/web ok 1",
        "key:admin registry.login localhost ok 1",
        "key:admin service.scale  failed 1",
        "key:admin key.revoke [redacted] failed 1",
        "key:viewer stack.remove a\n\u{1b}b denied 1",
        "anonymous stack.list  denied 1",
    ];
    assert_eq!(lines(&all), expected);
    assert!(all.iter().all(|entry| entry.source.starts_with("127.")), "{all:?}");
    let text = serde_json::to_string(&all).unwrap();
    assert!(!text.contains("hunter2") && !text.contains(&viewer.key), "{text}");
    assert_eq!(lines(&entries(&fleet.api, "object=shop").await), expected[1..3]);
    assert_eq!(lines(&entries(&fleet.api, "actor=viewer").await), expected[6..7]);
    assert_eq!(entries(&fleet.api, &format!("since={}&result=denied", all[6].time)).await, all[6..]);
    assert_eq!(entries(&fleet.api, "until=2000-01-01T00:00:00Z").await, []);
    assert_eq!(fleet.api.send("GET", "/v1/audit?since=yesterday", None).await.0, 422);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_reads_only_the_entries_of_the_present_environment() {
    let fleet = Fleet::start().await;
    let staging = Api::in_environment(fleet.server(), "staging");
    ok(&fleet.api, "POST", "/v1/environments", json!({"name": "staging"})).await;
    key(&staging, json!({"name": "earlier", "role": "owner"})).await;
    assert_eq!(fleet.api.send("DELETE", "/v1/environments/staging", None).await.0, 204);
    ok(&fleet.api, "POST", "/v1/environments", json!({"name": "staging"})).await;
    let owner = key(&staging, json!({"name": "owner", "role": "owner"})).await;
    fleet.api.up("shop", json!({"web": app(1)})).await;
    assert_eq!(lines(&entries(&owner, "").await), ["key:admin@default key.create owner ok 1"]);
    assert_eq!(entries(&fleet.api, "").await.len(), 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_bounds_the_stored_log() {
    let mut fleet = Fleet::start().await;
    let retention = |entries: u32| Some(json!({"max_age_s": 3600, "max_entries": entries}));
    assert_eq!(fleet.api.send("PUT", "/v1/audit/retention", retention(0)).await.0, 422);
    assert_eq!(fleet.api.send("PUT", "/v1/audit/retention", retention(10)).await.0, 200);
    fleet.api.up("shop", json!({"web": app(0)})).await;
    for _ in 0..12 {
        fleet.api.scale("shop/web", 0).await;
    }
    fleet.restart().await;
    // The second entry belongs to no environment, so the scaling does not displace it.
    assert_eq!(
        entries(&fleet.api, "").await.iter().map(|entry| entry.id).collect::<Vec<_>>(),
        Vec::from_iter([1, 2].into_iter().chain(7..=15))
    );
    assert_eq!(Some(fleet.api.get("/v1/audit/retention").await), retention(10));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_keeps_limits_and_the_log_and_a_damaged_log_is_moved_aside() {
    let mut fleet = Fleet::start().await;
    let viewer = key(&fleet.api, json!({"name": "viewer", "role": "read-only"})).await;
    ok(&fleet.api, "PUT", "/v1/quotas/shop", json!({"containers": 1})).await;
    let request = fleet.api.client.get(format!("{}/v1/backup", fleet.api.base)).bearer_auth(&fleet.api.key);
    let backup = request.send().await.unwrap().bytes().await.unwrap();
    key(&fleet.api, json!({"name": "later", "role": "read-only"})).await;
    let server = fleet.server.take().unwrap();
    let environments = server.environments.clone();
    server.stop().await;
    environments.close().await;

    let (elsewhere, damaged) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let cases: [(_, &[&str]); 3] = [(&elsewhere, &["viewer"]), (&fleet.dir, &["viewer", "later"]), (&damaged, &[])];
    for (dir, expected) in cases {
        restore::verify(&*backup, None).unwrap().install(&*backup, None, dir.path()).unwrap();
        if expected.is_empty() {
            std::fs::write(dir.path().join("audit.redb"), [7; 5000]).unwrap();
        }
        let options = ServerOptions::new(dir.path().to_owned(), [127, 0, 0, 1].into());
        let server = start(ServerOptions { listen: ([127, 0, 0, 1], 0).into(), ..options }).await.unwrap();
        let api = Api::new(&server);
        let created = entries(&api, "action=key.create").await;
        assert_eq!(created.iter().map(|entry| entry.object.as_str()).collect::<Vec<_>>(), expected);
        let viewer = Api { key: viewer.key.clone(), ..api };
        assert_eq!(viewer.get::<serde_json::Value>("/v1/quotas").await[1]["limits"], json!({"containers": 1}));
        assert_eq!(viewer.put_stack("shop", json!({"web": app(1)})).await.0, 403);
        server.stop().await;
    }
    let mut files = std::fs::read_dir(damaged.path()).unwrap();
    assert!(files.any(|file| file.unwrap().file_name().to_string_lossy().starts_with("audit.damaged-")));
}
