//! Ways in which one stack could use the rights, names or credentials of another.

use remuda_api::link::HostFacts;
use remuda_api::policy::{FEATURE, PUBLISHED_IDENTITY_FEATURE};
use remuda_policy::Index;
use serde_json::{Value, json};

use super::{key, ok};
use crate::common::{Api, Fleet, Host, facts};

fn with(mut fields: Value) -> Value {
    fields["image"] = "localhost/app:1".into();
    fields
}

async fn put(api: &Api, stack: &str, mut spec: Value) -> (u16, String) {
    spec["name"] = stack.into();
    let body = json!({"spec": spec, "prune": true, "resolve_image": "never"});
    let (status, response) = api.send("PUT", &format!("/v1/stacks/{stack}"), Some(body)).await;
    (status, response.to_string())
}

/// Returns the response, which has the warnings.
async fn deploy(api: &Api, stack: &str, spec: Value) -> String {
    let (status, response) = put(api, stack, spec.clone()).await;
    assert_eq!(status, 200, "{spec}: {response}");
    response
}

/// Also returns a key that is limited to the stack `shop`.
async fn start() -> (Fleet, Host, Api) {
    let (fleet, mut facts) = (Fleet::start().await, HostFacts { engine: "docker 20.10.24".into(), ..facts() });
    facts.runtimes.push("docker".into());
    facts.features.extend([FEATURE, PUBLISHED_IDENTITY_FEATURE, remuda_api::ingress::FEATURE].map(String::from));
    let host = fleet.host_with(facts).await;
    fleet.api.until_ready(1).await;
    let shop = key(&fleet.api, json!({"name": "shop", "stacks": ["shop"]})).await;
    (fleet, host, shop)
}

/// Whether the REST API and the Docker API deny a command in the container.
async fn denies_exec(api: &Api, container: &str) -> [bool; 2] {
    let mut upgrade = api.client.get(format!("{}/v1/containers/{container}/exec?argv=id", api.base));
    for (name, value) in [
        ("connection", "upgrade"),
        ("upgrade", "websocket"),
        ("sec-websocket-version", "13"),
        ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
    ] {
        upgrade = upgrade.header(name, value);
    }
    let rest = upgrade.bearer_auth(&api.key).send().await.unwrap().status().as_u16();
    let path = format!("/v1/docker/containers/{container}/exec");
    let (docker, body) = api.send("POST", &path, Some(json!({"Cmd": ["id"]}))).await;
    assert!([201, 403].contains(&docker), "{docker} {body}");
    [rest == 403, docker == 403]
}

#[tokio::test(flavor = "multi_thread")]
async fn exec_needs_the_rights_to_deploy_the_service() {
    let (fleet, _host, shop) = start().await;
    let bank = |labels: Value| {
        let db = with(json!({"secrets": [{"source": "pw", "target": "/pw"}], "service_labels": labels}));
        json!({"services": {"db": db}, "secrets": {"pw": {"content": "eA=="}}})
    };
    deploy(&fleet.api, "bank", bank(json!({}))).await;
    let services =
        json!({"web": with(json!({"secrets": [{"source": "pw", "target": "/pw"}]})), "own": with(json!({}))});
    let secrets = json!({"pw": {"name": "bank_pw", "external": true}});
    deploy(&fleet.api, "shop", json!({"services": services, "secrets": secrets})).await;
    fleet.api.until_running(3).await;
    assert_eq!(denies_exec(&shop, "shop-web-1").await, [true; 2]);
    assert_eq!(denies_exec(&shop, "shop-own-1").await, [false; 2]);
    deploy(&fleet.api, "bank", bank(json!({"io.remuda.share.secret.bank_pw": "shop"}))).await;
    assert_eq!(denies_exec(&shop, "shop-web-1").await, [false; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn exec_in_an_old_container_needs_the_rights_of_its_own_revision() {
    let (fleet, _host, shop) = start().await;
    deploy(&fleet.api, "shop", json!({"services": {"web": with(json!({"engine": {"privileged": true}}))}})).await;
    fleet.api.until_running(1).await;
    // No host can run the replacement, so the privileged container stays.
    let stuck = json!({"update": {"order": "start-first"}, "resources": {"reserve_memory_bytes": 1_u64 << 40}});
    deploy(&shop, "shop", json!({"services": {"web": with(stuck)}})).await;
    assert_eq!(denies_exec(&shop, "shop-web-1").await, [true; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_key_takes_no_name_on_a_shared_network() {
    let (fleet, _host, shop) = start().await;
    let on_lobby = |name: &str, alias: &[&str], mut fields: Value| {
        fields["networks"] = json!({"x": {"aliases": alias}});
        json!({"services": {name: with(fields)}, "networks": {"x": {"external": "lobby"}}})
    };
    deploy(&fleet.api, "bank", on_lobby("db", &["ledger"], json!({"hostname": "vault"}))).await;
    for alias in ["Ledger", "db", "vault", "bank_db", "bank-db-1", "pay.example"] {
        let (status, response) = put(&shop, "shop", on_lobby("web", &[alias], json!({}))).await;
        let label = format!("io.remuda.share.alias.{}=shop", alias.to_lowercase());
        assert!(status == 403 && response.contains(&label), "{alias}: {response}");
    }
    assert_eq!(put(&shop, "shop", on_lobby("ledger", &[], json!({}))).await.0, 403);
    assert_eq!(put(&shop, "shop", on_lobby("web", &[], json!({"hostname": "pay.example"}))).await.0, 403);
    deploy(&shop, "shop", on_lobby("db", &["cart"], json!({"hostname": "db-{{.Task.Slot}}"}))).await;

    let warned = deploy(&fleet.api, "blog", on_lobby("web", &["cart"], json!({}))).await;
    assert!(warned.contains("the name `cart` leads to shop/db"), "{warned}");
    // It had the name first.
    deploy(&shop, "shop", on_lobby("db", &["cart"], json!({}))).await;
    let shared = json!({"service_labels": {"io.remuda.share.alias.ledger": "shop"}});
    deploy(&fleet.api, "bank", on_lobby("db", &["ledger"], shared)).await;
    deploy(&shop, "shop", on_lobby("db", &["ledger"], json!({}))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_labels_of_a_limited_key_open_no_path_to_another_stack() {
    let by_label = |rule: Value| json!({"default_action": "deny", "rules": [rule]});
    for (policy, environment) in [
        (json!({"ingress": [{"selector": "team=a"}]}), json!({})),
        (json!({}), by_label(json!({"from": {"selector": "team=a"}, "to": {"selector": "team"}, "action": "allow"}))),
        (json!({}), by_label(json!({"between": {"group_by": "team"}, "action": "allow"}))),
    ] {
        let (fleet, host, shop) = start().await;
        ok(&fleet.api, "PUT", "/v1/policy", environment.clone()).await;
        let member = with(json!({"labels": {"team": "a"}}));
        let mut db = with(json!({"labels": {"team": "a"}, "policy": policy}));
        deploy(&shop, "shop", json!({"services": {"web": member, "cart": db}})).await;
        let mut bank = async |labels: Value| {
            db["service_labels"] = labels;
            let response = deploy(&fleet.api, "bank", json!({"services": {"db": db, "api": member}})).await;
            let generation = serde_json::from_str::<Value>(&response).unwrap()["generation"].as_u64().unwrap();
            let sent = host.until("the deployment", |sent| sent.generation >= generation).await;
            let id = |name: &str| sent.services.iter().find(|service| service.name == name).unwrap().id;
            let index = Index::new(&sent.identities, &sent.policies);
            let pairs = [("web", "db"), ("api", "db"), ("web", "cart"), ("api", "cart")];
            (pairs.map(|(client, server)| index.connect(id(client), id(server), 6, 80).is_allowed), response)
        };
        let (allowed, response) = bank(json!({})).await;
        assert_eq!(allowed, [false, true, true, true], "{environment}");
        assert!(response.contains("io.remuda.share.selector.db=shop"), "{response}");
        assert_eq!(bank(json!({"io.remuda.share.selector.db": "shop"})).await.0, [true; 4], "{environment}");
    }
}

#[tokio::test]
async fn an_https_route_without_a_name_needs_the_names_of_all_other_stacks() {
    let fleet = Fleet::start().await;
    let shop = key(&fleet.api, json!({"name": "shop", "stacks": ["shop"]})).await;
    ok(&fleet.api, "PUT", "/v1/ingress", json!({"settings": {"entry_points": {"admin": "https:9443"}}})).await;
    deploy(&fleet.api, "bank", json!({"services": {"web": with(json!({"http": [{"hosts": ["bank.test"]}]}))}})).await;
    let routing = |rule: &str| {
        let labels = json!({"traefik.enable": "true", "traefik.http.routers.r.rule": rule,
            "traefik.http.routers.r.entrypoints": "admin"});
        json!({"services": {"web": with(json!({"service_labels": labels, "ports": [{"target": 80}]}))}})
    };
    let (status, response) = put(&shop, "shop", routing("PathPrefix(`/`)")).await;
    assert!(status == 403 && response.contains("host `bank.test`"), "{response}");
    deploy(&shop, "shop", routing("Host(`shop.test`)")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_port_that_escapes_identity_rules_is_warned_of() {
    let (fleet, _host, _) = start().await;
    ok(&fleet.api, "PATCH", "/v1/environment", json!({"published_policy": "identity"})).await;
    for (mode, rule, is_warned) in [
        ("host", json!({"stack": "bank"}), true),
        ("host", json!({"cidr": "198.51.100.0/24"}), false),
        ("ingress", json!({"stack": "bank"}), false),
    ] {
        let ports = json!([{"target": 80, "published": 8080, "mode": mode}]);
        let db = with(json!({"ports": ports, "policy": {"ingress": [rule]}}));
        let response = deploy(&fleet.api, "bank", json!({"services": {"db": db}})).await;
        assert_eq!(response.contains("does not cover port 80"), is_warned, "{response}");
    }
}

#[tokio::test]
async fn a_deployment_replaces_no_registry_login_that_another_stack_uses() {
    let fleet = Fleet::start().await;
    let user = async || fleet.api.get::<Value>("/v1/registries/localhost").await["username"].clone();
    // `{"username":"bob","password":"b"}` in base64.
    let create = async |name: &str| {
        let task = json!({"ContainerSpec": {"Image": "localhost/app:1"}});
        let service = json!({"Name": name, "Labels": {"com.docker.stack.namespace": "shop"}, "TaskTemplate": task});
        let request = fleet.api.client.post(format!("{}/v1/docker/services/create", fleet.api.base)).json(&service);
        let request = request.header("x-registry-auth", "eyJ1c2VybmFtZSI6ImJvYiIsInBhc3N3b3JkIjoiYiJ9");
        request.bearer_auth(&fleet.api.key).send().await.unwrap().text().await.unwrap()
    };
    let login = |password: &str| json!({"username": "ann", "password": password});
    ok(&fleet.api, "PUT", "/v1/registries/localhost", login("a")).await;
    deploy(&fleet.api, "bank", json!({"services": {"db": with(json!({}))}})).await;
    for (stack, password, status) in [("shop", "a", 200), ("shop", "other", 412), ("bank", "other", 200)] {
        let path = format!("/v1/registries/localhost?stack={stack}");
        assert_eq!(fleet.api.send("PUT", &path, Some(login(password))).await.0, status, "{stack} {password}");
    }
    let response = create("shop_web").await;
    assert!(response.contains("stack bank uses it too") && user().await == "ann", "{response}");
    ok(&fleet.api, "DELETE", "/v1/stacks/bank", json!({})).await;
    let response = create("shop_cart").await;
    assert_eq!(user().await, "bob", "{response}");
}
