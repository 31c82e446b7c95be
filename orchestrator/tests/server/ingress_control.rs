//! The ingress through the REST API.

use remuda_api::blob::Content;
use remuda_api::ingress::{Certificate, IngressStatus};
use serde_json::{Value, json};

use crate::common::{Api, Fleet};

#[tokio::test(flavor = "multi_thread")]
async fn only_a_key_with_host_access_switches_the_ingress_and_nobody_edits_its_stack() {
    let fleet = Fleet::start().await;
    let (_, created) = fleet.api.send("POST", "/v1/keys", Some(json!({"name": "ci", "host_access": false}))).await;
    let limited = Api { key: created["key"].as_str().unwrap().into(), ..fleet.api.clone() };
    assert_eq!(limited.send("PUT", "/v1/ingress", Some(json!({}))).await.0, 403);
    assert_eq!(fleet.api.send("PUT", "/v1/ingress", Some(json!({"dry_run": true}))).await.0, 200);
    for settings in
        [json!({"https_port": 80}), json!({"acme": {"directory": "http://localhost/"}}), json!({"http_port": 0})]
    {
        assert_eq!(
            fleet.api.send("PUT", "/v1/ingress", Some(json!({"settings": settings}))).await.0,
            422,
            "{settings}"
        );
    }
    assert!(!fleet.api.get::<IngressStatus>("/v1/ingress").await.enabled);

    assert_eq!(fleet.api.send("PUT", "/v1/ingress", Some(json!({}))).await.0, 200);
    assert_eq!(limited.send("DELETE", "/v1/ingress", None).await.0, 403);
    assert_eq!(fleet.api.put_stack("remuda-ingress", json!({"proxy": {"image": "localhost/x"}})).await.0, 409);
    assert_eq!(fleet.api.send("DELETE", "/v1/stacks/remuda-ingress", None).await.0, 409);
    let routed = json!({"web": {"image": "localhost/web", "http": [{"hosts": ["a.test"]}]}});
    assert_eq!(limited.put_stack("first", routed.clone()).await.0, 200);
    let (status, problem) = limited.put_stack("second", routed).await;
    assert!(status == 422 && problem.to_string().contains("first/web already routes a.test/"), "{problem}");

    assert_eq!(fleet.api.send("DELETE", "/v1/ingress", None).await.0, 204);
    assert_eq!(fleet.api.send("GET", "/v1/stacks/remuda-ingress", None).await.0, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_tokens_are_stored_encrypted_and_work_after_a_restart() {
    let mut fleet = Fleet::start().await;
    let definitions = json!({"http.middlewares.token.headers.customRequestHeaders.X-Token": "planted-token"});
    let enable = json!({"settings": {"definitions": definitions}});
    assert_eq!(fleet.api.send("PUT", "/v1/ingress", Some(enable.clone())).await.0, 200);
    let labels = json!({"traefik.enable": "true", "traefik.http.routers.a.rule": "Host(`a.test`)",
        "traefik.http.routers.a.middlewares": "token@file", "traefik.http.services.a.loadbalancer.server.port": "80"});
    fleet.api.up("shop", json!({"web": {"image": "localhost/web", "labels": labels}})).await;
    fleet.restart().await;
    let status: Value = fleet.api.get("/v1/ingress").await;
    assert_eq!(status["settings"]["definitions"], definitions);
    assert_eq!(
        (&status["routes"][0]["error"], &status["routes"][0]["middlewares"]),
        (&Value::Null, &json!(["headers"]))
    );

    let changes = async || fleet.api.get::<Value>("/v1/events").await.to_string().matches("ingress-changed").count();
    let count = changes().await;
    assert_eq!(fleet.api.send("PUT", "/v1/ingress", Some(enable)).await.0, 200);
    assert_eq!(changes().await, count, "the same settings are no change");
    assert_eq!(fleet.api.send("PUT", "/v1/ingress", Some(json!({"activate": ["shop/web@a"]}))).await.0, 422);
    let store = std::fs::read(fleet.server().ready.key_path.with_file_name("state.redb")).unwrap();
    assert!(!String::from_utf8_lossy(&store).contains("planted-token"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_survives_a_restart_and_its_key_is_never_returned() {
    let mut fleet = Fleet::start().await;
    let made = rcgen::generate_simple_self_signed(["a.test".to_owned()]).unwrap();
    let upload = json!({"chain_pem": made.cert.pem(), "key_pem": Content(made.signing_key.serialize_pem().into())});
    let (status, stored) = fleet.api.send("PUT", "/v1/certificates/shop", Some(upload)).await;
    assert_eq!((status, stored.get("key_pem")), (200, None), "{stored}");
    fleet.restart().await;
    let listed: Vec<Certificate> = fleet.api.get("/v1/certificates").await;
    assert_eq!((listed.len(), listed[0].state.as_str(), listed[0].hosts[0].as_str()), (1, "valid", "a.test"));
    assert_eq!(fleet.api.send("DELETE", "/v1/certificates/shop", None).await.0, 204);
    assert_eq!(fleet.api.get::<Value>("/v1/certificates").await, json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_administrator_changes_a_dns_provider_and_its_credentials_are_never_returned() {
    let mut fleet = Fleet::start().await;
    let (_, created) = fleet.api.send("POST", "/v1/keys", Some(json!({"name": "owner", "role": "owner"}))).await;
    let owner = Api { key: created["key"].as_str().unwrap().into(), ..fleet.api.clone() };
    let put =
        async |api: &Api, acme: &Value| api.send("PUT", "/v1/ingress", Some(json!({"settings": {"acme": acme}}))).await;
    let acme = |secret: Value| {
        let dns = json!({"provider": "rfc2136", "variables": {"RFC2136_TSIG_SECRET": secret}});
        json!({"directory": "https://localhost:1/", "dns": dns, "eab": {"key_id": "id", "hmac_key": secret}})
    };
    let (given, kept) = (acme(json!(Content(b"hunter22".to_vec()))), acme(Value::Null));
    assert_eq!(put(&owner, &given).await.0, 403);
    assert_eq!(put(&fleet.api, &kept).await.0, 422);
    let (status, shown) = put(&fleet.api, &given).await;
    assert_eq!((status, &shown["settings"]["acme"]["dns"]["variables"]), (200, &kept["dns"]["variables"]), "{shown}");
    assert_eq!(shown["settings"]["acme"]["eab"], kept["eab"]);

    let mut elsewhere = kept.clone();
    elsewhere["directory"] = "https://localhost:2/".into();
    for change in [&given, &elsewhere, &Value::Null] {
        assert_eq!(put(&owner, change).await.0, 403, "{change}");
    }
    assert_eq!(put(&owner, &kept).await.0, 200, "other settings of the ingress can still be changed");
    fleet.restart().await;
    assert_eq!(put(&Api::new(fleet.server()), &kept).await.0, 200, "the values are still stored");
}
