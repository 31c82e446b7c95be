//! Roles, limited keys, the audit log, quotas and deploy hooks.

mod audit;
mod borrowing;
mod hooks;
mod keys;
mod matrix;
mod ownership;
mod quotas;
mod spec_fields;
mod system_stacks;

use remuda_api::access::AuditEntry;
use serde_json::{Value, json};

use crate::common::Api;

pub async fn ok(api: &Api, method: &str, path: &str, body: Value) -> Value {
    let (status, response) = api.send(method, path, Some(body)).await;
    assert_eq!(status, 200, "{method} {path}: {response}");
    response
}

/// A client with a new key.
pub async fn key(api: &Api, request: Value) -> Api {
    let created = ok(api, "POST", "/v1/keys", request).await;
    Api { key: created["key"].as_str().unwrap().to_owned(), ..api.clone() }
}

pub async fn entries(api: &Api, query: &str) -> Vec<AuditEntry> {
    api.get(&format!("/v1/audit?{query}")).await
}

/// A service that needs no host access.
pub fn app(replicas: u32) -> Value {
    json!({"image": "localhost/app:1", "mode": {"kind": "replicated", "replicas": replicas}})
}

/// Returns the path of a new hook for `shop/web`.
pub async fn hook(api: &Api, name: &str, action: Value) -> String {
    let created = ok(api, "POST", "/v1/hooks", json!({"name": name, "service": "shop/web", "action": action})).await;
    created["path"].as_str().unwrap().to_owned()
}

/// Sends POST without a key.
pub async fn trigger(api: &Api, path: &str, body: Value) -> (u16, Value) {
    let response = api.client.post(format!("{}{path}", api.base)).json(&body).send().await.unwrap();
    (response.status().as_u16(), response.json().await.unwrap())
}
