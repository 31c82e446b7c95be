//! Every operation of the OpenAPI document with every kind of key, against the table in the API reference.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use super::{app, entries, hook, key, ok};
use crate::common::{Api, Fleet};
use crate::openapi::operations;

/// Each includes the ones before it.
const PERMISSIONS: [&str; 8] = [
    "public",
    "authenticated",
    "read-only",
    "restricted",
    "member",
    "member with host access",
    "owner",
    "administrator",
];

/// The permission of each route in the reference, and whether keys that are limited to stacks can use it.
fn documented() -> BTreeMap<String, (usize, bool)> {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/api.md")).unwrap();
    let rows = page.split("<!-- begin routes -->").nth(1).unwrap().lines().filter(|line| line.starts_with("| `"));
    let parse = |row: &str| {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        (cells[1].trim_matches('`').to_owned(), (level(cells[3]), cells[4] == "yes"))
    };
    rows.map(parse).collect()
}

fn level(permission: &str) -> usize {
    let permission = permission.trim_end_matches(" or blocker");
    PERMISSIONS.iter().position(|known| *known == permission).unwrap_or_else(|| panic!("permission {permission}"))
}

/// With `is_real`, the path names objects of stack `shop` that exist. Otherwise its objects do not exist.
fn fill(path: &str, is_real: bool) -> String {
    let name = |part| match (part, is_real) {
        ("{stack}", true) => "shop",
        ("{stack}", false) => "own",
        ("{service}", true) => "web",
        ("{kind}", _) => "user",
        ("{path}", _) => "_ping",
        ("{name}", true) if path.starts_with("/v1/containers") => "shop-web-1",
        ("{name}", false) if path.starts_with("/v1/containers") => "own-db-7",
        ("{name}", true) if path.starts_with("/v1/hosts") => "h1",
        ("{name}", true) if path.starts_with("/v1/environments") => "staging",
        (part, true) if part.starts_with('{') => "target",
        (part, false) if part.starts_with('{') => "missing",
        (part, _) => part,
    };
    let query = if matches!(path, "/v1/traffic" | "/v1/backends") && !is_real { "?stack=own" } else { "" };
    path.split('/').map(name).collect::<Vec<_>>().join("/") + query
}

/// Does not read the response's body, which may be a stream.
async fn status(api: &Api, method: &str, path: &str, body: &Value) -> u16 {
    loop {
        let mut request = api.client.request(method.parse().unwrap(), format!("{}{path}", api.base));
        if !body.is_null() {
            request = request.json(body);
        }
        match request.bearer_auth(&api.key).send().await.unwrap().status().as_u16() {
            429 => tokio::time::sleep(Duration::from_millis(100)).await,
            status => return status,
        }
    }
}

async fn populated() -> Fleet {
    let fleet = Fleet::start().await;
    ok(&fleet.api, "POST", "/v1/environments", json!({"name": "staging"})).await;
    let mut facts = crate::common::facts();
    facts.runtimes.push("docker".into());
    fleet.join(&fleet.token(), facts).await.unwrap();
    for api in [fleet.api.clone(), Api::in_environment(fleet.server(), "staging")] {
        api.up("shop", json!({"web": app(1)})).await;
        key(&api, json!({"name": "target", "role": "read-only"})).await;
        hook(&api, "target", json!({"type": "redeploy"})).await;
        ok(&api, "POST", "/v1/secrets", json!({"name": "target", "content": "eA=="})).await;
        ok(&api, "POST", "/v1/networks", json!({"name": "target"})).await;
    }
    fleet
}

/// Each caller, and the highest permission that it has in the environment that its requests name.
async fn callers(fleet: &Fleet) -> Vec<(&'static str, Api, &'static str)> {
    let (default, staging) =
        (Api::in_environment(fleet.server(), "default"), Api::in_environment(fleet.server(), "staging"));
    let mut all = vec![("admin", fleet.api.clone(), "administrator"), ("admin", staging.clone(), "administrator")];
    for (name, mut request, highest) in [
        ("blocker", json!({"role": "blocker"}), "authenticated"),
        ("read-only", json!({"role": "read-only"}), "read-only"),
        ("restricted", json!({"role": "restricted"}), "restricted"),
        ("member", json!({"role": "member"}), "member with host access"),
        ("owner", json!({"role": "owner"}), "owner"),
        ("no-host-access", json!({"host_access": false}), "member"),
        ("one-stack", json!({"role": "owner", "stacks": ["own"]}), "restricted"),
    ] {
        request["name"] = name.into();
        let own = key(&default, request.clone()).await;
        all.push((name, Api { key: own.key.clone(), ..staging.clone() }, "public"));
        all.push((name, own, highest));
        if name == "owner" {
            let other = key(&staging, request).await;
            all.push((name, Api { key: other.key.clone(), ..default.clone() }, "public"));
            all.push((name, other, highest));
        }
    }
    all
}

/// Everything that is stored, except for what the failure detector changes without a request.
fn stored(fleet: &Fleet) -> Vec<remuda_decide::persist::Write> {
    let records = fleet.server().environments.all().into_iter().flat_map(|environment| {
        let mut state = remuda_decide::state::State::clone(&environment.state());
        state.events.clear();
        state.containers.clear();
        state.nodes.values_mut().for_each(|node| std::sync::Arc::make_mut(node).loss = Default::default());
        remuda_decide::persist::writes(&Default::default(), &state).unwrap()
    });
    records.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_requires_its_documented_permission_and_a_denied_request_changes_nothing() {
    let (fleet, documented) = (populated().await, documented());
    fleet.api.up("own", json!({"db": app(0)})).await;
    let (mut failures, mut denials, mut checks) = (Vec::new(), 0, 0);
    for (name, api, highest) in callers(&fleet).await {
        let (mut denied, mut permitted) = (Vec::new(), Vec::new());
        for (method, path, operation) in operations() {
            let route = format!("{method} {path}");
            let (needed, takes_stack_keys) =
                *documented.get(&route).unwrap_or_else(|| panic!("{route}: not in api.md"));
            let example = &operation["requestBody"]["content"]["application/json"]["example"];
            // A key of another environment has no rights here, whatever its role.
            let is_blocker = name == "blocker" && highest != "public";
            let is_permitted = needed <= level(highest) && (name != "one-stack" || takes_stack_keys)
                || is_blocker && path.starts_with("/v1/block");
            let names_a_stack = path.contains("{stack}") || path.starts_with("/v1/containers/");
            if needed > 0 && (!is_permitted || name == "one-stack" && names_a_stack) {
                denied.push((method.clone(), fill(path, true), example));
            }
            if needed > 0 && is_permitted {
                permitted.push((method, fill(path, false)));
            }
        }
        let before = stored(&fleet);
        for (method, path, example) in &denied {
            let status = status(&api, method, path, example).await;
            failures.extend((status != 403).then(|| format!("{name} ({highest}): {method} {path} got {status}")));
        }
        failures.extend(
            (stored(&fleet) != before).then(|| format!("{name} ({highest}): denied requests changed the state")),
        );
        // Without a body, and about objects that do not exist, so that the objects above remain.
        for (method, path) in &permitted {
            let status = status(&api, method, path, &Value::Null).await;
            let is_wrong = [401, 403, 405, 500].contains(&status);
            failures.extend(is_wrong.then(|| format!("{name} ({highest}): {method} {path} was refused with {status}")));
            if method == "DELETE" && path == "/v1/stacks/own" {
                fleet.api.up("own", json!({"db": app(0)})).await;
            }
        }
        (denials, checks) = (denials + denied.len() as u64, checks + denied.len() + permitted.len());
    }
    println!("{checks} requests, {denials} denied");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(denials > 1_000, "{denials}");
    assert_eq!(entries(&fleet.api, "result=denied").await.iter().map(|entry| entry.count).sum::<u64>(), denials);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_credentials_only_public_routes_respond() {
    let (fleet, documented) = (Fleet::start().await, documented());
    for (method, path, _) in operations().filter(|(method, path, _)| documented[&format!("{method} {path}")].0 > 0) {
        let url = format!("{}{}", fleet.api.base, fill(path, true));
        let status = fleet.api.client.request(method.parse().unwrap(), url).send().await.unwrap().status();
        assert_eq!(status, 401, "{method} {path}");
    }
}

#[test]
fn a_read_only_role_can_neither_change_an_environment_nor_enter_a_container() {
    for (route, (needed, _)) in documented() {
        let is_change = !route.starts_with("GET ") || route.ends_with("/exec") || route.ends_with("/forward");
        let is_about_login = ["/login", "/logout", "/password", "/sessions", "/ui/links", " /hooks/"]
            .iter()
            .any(|part| route.contains(part));
        assert!(!is_change || is_about_login || needed >= level("restricted"), "{route}");
    }
}
