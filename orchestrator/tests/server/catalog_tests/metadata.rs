//! The server's side of the metadata API. The requests travel over the agent connection on loopback.

use remuda_api::link::docker_api::ApiResponse;
use remuda_api::link::metadata::MetadataRequest;
use serde_json::{Value, json};

use super::expect;
use crate::common::{Api, Fleet, Host, unary, web};

async fn ask(fleet: &Fleet, host: &Host, container: &str, path: &str, is_json: bool) -> ApiResponse {
    let request = MetadataRequest { container: container.into(), path: path.into(), is_json };
    unary(&mut fleet.client(&host.identity).await, "Metadata", request).await.expect("a response")
}

async fn populated() -> (Fleet, Host) {
    let fleet = Fleet::start().await;
    let host = fleet.host("h1").await;
    let service = |replicas: u32, secret: &str| {
        json!({
            "command": ["sleep", "86400"], "mode": {"kind": "replicated", "replicas": replicas},
            "environment": {"A": "hunter2"}, "metadata": {"conf": {"a.key": secret}},
            "labels": {"tier": "web", "basicauth.users": secret, "db.url": format!("postgres://ann:{secret}@db/shop")},
        })
    };
    fleet.api.up("shop", json!({"web": service(2, "own-secret")})).await;
    let mut hidden = service(1, "other-secret");
    hidden["networks"] = json!({"back": {}});
    let services = json!({"web": service(1, "other-secret"), "hidden": hidden});
    let spec = json!({"name": "blog", "networks": {"back": {}}, "services": services});
    expect(&fleet.api, 200, "PUT", "/v1/stacks/blog", json!({"spec": spec})).await;
    expect(&fleet.api, 200, "POST", "/v1/environments", json!({"name": "staging"})).await;
    Api::in_environment(fleet.server(), "staging").up("elsewhere", json!({"web": web(1)})).await;
    fleet.api.until_running(4).await;
    (fleet, host)
}

#[tokio::test(flavor = "multi_thread")]
async fn paths_return_rancher_s_text_and_json() {
    let (fleet, host) = populated().await;
    let mut wrong = Vec::new();
    for (path, is_json, status, body) in [
        ("/", false, 200, "2015-07-25\n2015-12-19\n2016-07-29\nlatest\n"),
        ("/latest", false, 200, "containers/\nhosts/\nself/\nservices/\nstacks/\nversion\n"),
        ("/latest/self/", false, 200, "container/\nhost/\nservice/\nstack/\n"),
        ("/latest/self/container/name", false, 200, "shop-web-2"),
        ("/latest/self/container/service_index", true, 200, "\"2\""),
        ("/latest/self/service/scale", false, 200, "2"),
        ("/latest/self/service/metadata/conf/a%2Ekey", false, 200, "own-secret"),
        ("/latest/self/service/containers", false, 200, "0=shop-web-1\n1=shop-web-2\n"),
        ("/2015-07-25/self/service/containers", true, 200, "[\"shop-web-1\",\"shop-web-2\"]"),
        ("/2015-12-19/self/host/name", false, 200, "h1"),
        ("/latest/stacks", false, 200, "0=blog\n1=shop\n"),
        ("/latest/services/web/stack_name", false, 200, "shop"),
        ("/latest/stacks/blog/services/web/containers/0/labels/tier", false, 200, "web"),
        ("/latest/stacks/blog/services/hidden", false, 404, "Not found\n"),
        ("/1999-01-01/self", false, 404, "Invalid version\n"),
    ] {
        let response = ask(&fleet, &host, "shop-web-2", path, is_json).await;
        if (response.status, response.body.as_str()) != (status, body) {
            wrong.push((path, response));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_sees_no_secret_and_no_other_environment() {
    let (fleet, host) = populated().await;
    let all = ask(&fleet, &host, "shop-web-1", "/latest", true).await.body;
    for hidden in ["hunter2", "other-secret", "elsewhere", "hidden", "86400"] {
        assert!(!all.contains(hidden), "{hidden}: {all}");
    }
    let all: Value = serde_json::from_str(&all).unwrap();
    assert_eq!(all["containers"].as_array().unwrap().len(), 3);
    assert_eq!(all["self"]["container"]["host_uuid"], all["hosts"][0]["uuid"]);

    let other = fleet.host("h2").await;
    for (host, container) in [(&other, "shop-web-1"), (&host, "shop-gone-1"), (&host, "")] {
        assert_eq!(ask(&fleet, host, container, "/latest/hosts", false).await.status, 403, "{container}");
    }
    expect(&fleet.api, 200, "PATCH", "/v1/environment", json!({"metadata": false})).await;
    host.until("the API is off", |assignment| assignment.environment.as_ref().is_some_and(|own| !own.has_metadata))
        .await;
    assert_eq!(ask(&fleet, &host, "shop-web-1", "/latest/hosts", false).await.status, 403);
}
