//! The stacks that Remuda runs itself.

use remuda_api::ingress::{FEATURE, SERVICE, STACK};
use serde_json::json;

use super::{key, ok};
use crate::common::{Fleet, facts};
use crate::openapi::operations;

#[tokio::test(flavor = "multi_thread")]
async fn every_route_that_can_change_the_ingress_stack_needs_the_role_that_manages_the_ingress() {
    let (fleet, mut facts) = (Fleet::start().await, facts());
    facts.features.push(FEATURE.into());
    let _host = fleet.host_with(facts).await;
    ok(&fleet.api, "PUT", "/v1/ingress", json!({})).await;
    fleet.api.until_running(1).await;
    let container = fleet.api.containers().await.remove(0).name;
    let service = format!("/v1/services/{STACK}/{SERVICE}");
    let mut routes = vec![("DELETE".to_owned(), format!("/v1/docker/services/{STACK}_{SERVICE}"))];
    for (method, path, _) in operations() {
        let is_change = method != "GET" || path.ends_with("/exec") || path.ends_with("/forward");
        if is_change && (path.contains("{stack}") || path.starts_with("/v1/containers/")) {
            routes.push((
                method,
                path.replace("{stack}", STACK).replace("{service}", SERVICE).replace("{name}", &container),
            ));
        }
    }
    assert!(routes.len() > 12, "{routes:?}");
    for request in [
        json!({"name": "dev", "role": "restricted"}),
        json!({"name": "no-host-access", "host_access": false}),
        json!({"name": "limited", "stacks": [STACK]}),
    ] {
        let api = key(&fleet.api, request.clone()).await;
        for (method, path) in &routes {
            assert_eq!(api.send(method, path, None).await.0, 403, "{request}: {method} {path}");
        }
        // These name the service in the body, and reject it for every role.
        let path = format!("{STACK}/{SERVICE}");
        assert_eq!(api.send("POST", "/v1/scale", Some(json!({"services": {&path: 0}}))).await.0, 422);
        assert_eq!(api.send("POST", "/v1/hooks", Some(json!({"name": "sly", "service": path}))).await.0, 422);
        assert_eq!(api.send("GET", &service, None).await.0, 200);
    }
    let member = key(&fleet.api, json!({"name": "ops", "role": "member"})).await;
    ok(&member, "POST", &format!("{service}/stop"), json!({})).await;
}
