//! Network policy from the REST API to the assignments of hosts, and the connection record.

use std::sync::Arc;

use remuda_api::apply::StackApplied;
use remuda_api::assignment::Assignment;
use remuda_api::link::{HostFacts, Report, ReportEnd};
use remuda_api::policy::{ConnectionCount, Connections, FEATURE, PolicyOverview};
use remuda_policy::Index;
use serde_json::{Value, json};

use crate::access_control::{app, key, ok};
use crate::common::{Fleet, Identity, facts, path};

/// The services `web` on the network `front` and `db` on `back`.
fn shop() -> Value {
    let on = |network: &str| json!({"command": ["x"], "networks": {network: {}}});
    json!({"name": "shop", "services": {"web": on("front"), "db": on("back")}, "networks": {"front": {}, "back": {}}})
}

async fn apply(fleet: &Fleet, spec: Value, dry_run: bool) -> StackApplied {
    let (status, body) =
        fleet.api.send("PUT", "/v1/stacks/shop", Some(json!({"spec": spec, "dry_run": dry_run}))).await;
    assert_eq!(status, 200, "{body}");
    serde_json::from_value(body).expect("StackApplied")
}

fn allows(assignment: &Assignment, client: &str, server: &str) -> bool {
    let id =
        |name: &str| assignment.services.iter().find(|service| service.name == name).map_or(0, |service| service.id);
    Index::new(&assignment.identities, &assignment.policies).connect(id(client), id(server), 6, 80).is_allowed
}

async fn report(fleet: &Fleet, host: &Identity, connections: Vec<ConnectionCount>) {
    let mut client = fleet.client(host).await;
    client.ready().await.expect("a connection");
    let reports = tonic::Request::new(tokio_stream::iter([Report { connections, ..Report::default() }]));
    let codec = tonic_prost::ProstCodec::<Report, ReportEnd>::default();
    client.client_streaming(reports, path("Report"), codec).await.expect("the report is accepted");
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_changes_reach_hosts_as_deltas_restart_nothing_and_survive_a_restart() {
    let mut fleet = Fleet::start().await;
    let host = fleet.host_with(HostFacts { features: vec![FEATURE.into()], ..facts() }).await;
    fleet.api.up("a", json!({"web": {"command": ["x"]}})).await;
    fleet.api.up("b", json!({"db": {"command": ["x"]}})).await;
    let first = host.until("two containers", |held| held.containers.len() == 2).await;
    assert!(first.policies.is_empty() && first.identities.is_empty());

    let applied = fleet.api.up("b", json!({"db": {"command": ["x"], "policy": {"ingress": []}}})).await;
    assert_eq!((applied.changes, applied.warnings), (vec!["db: changed in place".to_owned()], vec![]));
    host.until("the rule applies", |held| !allows(held, "web", "db")).await;
    fleet.api.up("b", json!({"db": {"command": ["x"]}})).await;
    host.until("no policy is left", |held| held.policies.is_empty() && held.identities.is_empty()).await;
    for (isolation, expected) in [("stack", false), ("flat", true)] {
        assert_eq!(fleet.api.send("PATCH", "/v1/environment", Some(json!({"isolation": isolation}))).await.0, 200);
        host.until(isolation, |held| allows(held, "web", "db") == expected).await;
    }
    let policy = json!({"defaultPolicyAction": "deny", "policy": [{"within": "stack", "action": "allow"}]});
    assert_eq!(fleet.api.send("PUT", "/v1/policy", Some(policy)).await.0, 200);
    let last = host.until("the default applies", |held| !allows(held, "web", "db")).await;
    assert_eq!((&last.containers, host.updates.borrow().0), (&first.containers, 1));

    fleet.restart().await;
    host.has_full_sets(2).await;
    assert_eq!((host.assignment().identities, host.assignment().policies), (last.identities, last.policies));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stack_of_the_released_version_is_isolated_when_it_is_deployed_again() {
    let fleet = Fleet::start().await;
    let (host, reporter) = (fleet.host("h2").await, fleet.join(&fleet.token(), facts()).await.expect("joins"));
    apply(&fleet, shop(), false).await;
    host.until("a new stack is isolated", |held| !allows(held, "web", "db")).await;
    let stored = fleet.server().environments.default.change(|state, _| {
        let released = json!({"name": "shop", "networks": {"front": {}, "back": {}}, "volumes": {}, "generation": 1});
        state.stacks.insert("shop".into(), Arc::new(serde_json::from_value(released)?));
        Ok::<_, serde_json::Error>(())
    });
    stored.await.expect("the record is stored");
    let held = host.until("no policy", |held| held.policies.is_empty()).await;
    assert_eq!(fleet.api.get::<PolicyOverview>("/v1/policy").await.unisolated_stacks, ["shop"]);

    let id = |name: &str| held.services.iter().find(|service| service.name == name).expect("a service").id;
    let count = |server: &str| ConnectionCount {
        identity: id("web"),
        is_egress: true,
        peer_identity: id(server),
        protocol: 6,
        port: 80,
        allowed: 3,
        ..ConnectionCount::default()
    };
    report(&fleet, &reporter, vec![count("db"), count("web")]).await;
    assert_eq!(fleet.api.get::<Connections>("/v1/connections?stack=shop").await.connections.len(), 2);
    let plan = apply(&fleet, shop(), true).await;
    let blocked: Vec<_> =
        plan.blocked_connections.iter().map(|one| (one.server.as_deref(), one.rule.as_deref())).collect();
    assert_eq!((blocked, plan.changes.len()), (vec![(Some("shop/db"), Some("networks"))], 1));

    let patched = fleet.api.send("PATCH", "/v1/services/shop/web", Some(json!({}))).await.1;
    assert!(patched["changes"] == json!([]) && !patched.to_string().contains("isolate"), "{patched}");
    let partial = fleet.api.up("shop", json!({"tool": {"command": ["x"]}})).await;
    assert!(partial.warnings.iter().any(|line| line.contains("do not isolate until")), "{partial:?}");
    assert!(host.until("the new service", |held| held.services.len() == 3).await.policies.is_empty());
    let mut whole = shop();
    whole["services"]["tool"] = json!({"command": ["x"]});
    let applied = apply(&fleet, whole, false).await;
    assert!(applied.services.iter().all(|change| !change.replaces_containers), "{applied:?}");
    host.until("the stack is isolated", |held| !allows(held, "web", "db")).await;

    // Neither host has the feature, as with agents of the released version.
    assert!(applied.warnings.iter().any(|line| line.contains("NOT enforced")), "{applied:?}");
    assert_eq!(fleet.api.get::<PolicyOverview>("/v1/policy").await.unenforced_hosts.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn allowing_a_connection_changes_every_policy_that_denies_it_and_opens_nothing_else() {
    let fleet = Fleet::start().await;
    let mut facts = facts();
    facts.runtimes.push("docker".into());
    let (api, host) = (&fleet.api, fleet.host_with(facts).await);
    let restricted = key(api, json!({"name": "ci", "role": "restricted"})).await;
    let with = |field: &str, value: Value| {
        let mut service = app(0);
        service[field] = value;
        service
    };
    let request = |port: u16, dry_run: bool, digest: &Value| {
        json!({"client": "a/web", "server": "b/db", "protocol": "tcp", "port": port,
            "dry_run": dry_run, "check_plan": digest})
    };
    let deny = json!({"from": {"selector": "remuda.service=a/web"}, "to": {"selector": "tier"}, "action": "deny"});
    for (environment, policy, count) in
        [(json!({"rules": [deny]}), json!({"ingress": []}), 3), (json!({"default": "deny"}), json!({}), 2)]
    {
        let mut db = with("policy", policy);
        db["labels"] = json!({"tier": "db"});
        api.up("b", json!({"db": db})).await;
        let other = with("service_labels", json!({"remuda.service": "a/web"}));
        api.up("a", json!({"web": with("policy", json!({"egress": []})), "other": other})).await;
        let before = ok(api, "PUT", "/v1/policy", environment).await;
        let plan = ok(api, "POST", "/v1/policy/allow", request(80, true, &Value::Null)).await;
        assert_eq!(plan["changes"].as_array().map(Vec::len), Some(count), "{plan}");
        let digest = &plan["plan_digest"];
        assert_eq!(restricted.send("POST", "/v1/policy/allow", Some(request(80, false, digest))).await.0, 403);
        assert_eq!(api.send("POST", "/v1/policy/allow", Some(request(81, false, digest))).await.0, 412);
        assert_eq!(api.get::<Value>("/v1/policy").await, before);

        let applied = ok(api, "POST", "/v1/policy/allow", request(80, false, digest)).await;
        let held = host.until("the rules", |held| Some(held.generation) >= applied["generation"].as_u64()).await;
        assert!(allows(&held, "web", "db") && !allows(&held, "other", "db") && !allows(&held, "web", "other"));
        for (port, missing) in [(80, 0), (81, count)] {
            let plan = ok(api, "POST", "/v1/policy/allow", request(port, true, &Value::Null)).await;
            assert_eq!(plan["changes"].as_array().map(Vec::len), Some(missing), "{plan}");
        }
    }

    apply(&fleet, shop(), false).await;
    for (mut request, expected, text) in [
        (json!({"client": "a/web", "address": "192.0.2.1"}), 200, "cidr"),
        (json!({"client": "a/web", "address": "192.0.2.2", "dns_name": "pay.example"}), 200, "pay.example"),
        (json!({"client": "shop/web", "server": "shop/db"}), 409, "share no network"),
        (json!({"server": "b/db"}), 409, "outside the fleet"),
        (json!({"client": "a/gone", "server": "b/db"}), 409, "not a service"),
    ] {
        (request["protocol"], request["port"]) = (json!("udp"), json!(123));
        let (status, body) = restricted.send("POST", "/v1/policy/allow", Some(request)).await;
        assert!(status == expected && body.to_string().contains(text), "{status} {body}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_name_cannot_be_combined_with_labels_in_a_selector() {
    let fleet = Fleet::start().await;
    for (selector, expected) in [
        ("remuda.service = a/web", 200),
        ("remuda.services=x", 200),
        ("remuda.service=web", 422),
        ("remuda.service=a/web, tier", 422),
        ("tier, remuda.service!=a/web", 422),
    ] {
        let policy = json!({"rules": [{"between": {"selector": selector}, "action": "deny"}]});
        assert_eq!(fleet.api.send("PUT", "/v1/policy", Some(policy)).await.0, expected, "{selector}");
    }
}
