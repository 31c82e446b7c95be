//! The server's side of the read-only Docker socket: who gets one, and what a host may ask.

use remuda_api::link::HostFacts;
use remuda_api::link::docker_api::{ApiRequest, ApiResponse, FEATURE, MOUNT_KIND};
use serde_json::{Value, json};

use crate::common::{Api, Fleet, Host, client, facts, unary};

fn docker_host(number: u8, features: &[&str]) -> HostFacts {
    HostFacts {
        name: format!("h{number}"),
        underlay_ip: format!("192.0.2.{number}"),
        runtimes: vec!["docker".into()],
        features: features.iter().map(ToString::to_string).collect(),
        ..facts()
    }
}

/// A service that mounts the Docker socket.
fn viewer() -> Value {
    let socket = json!({"kind": "bind", "source": "/var/run/docker.sock", "target": "/tmp/docker.sock"});
    json!({"image": "localhost/viewer", "environment": {"PASSWORD": "hunter2"}, "engine": {"mounts": [socket]}})
}

async fn ok(api: &Api, method: &str, path: &str, body: Value) -> Value {
    let (status, response) = api.send(method, path, Some(body)).await;
    assert_eq!(status, 200, "{path}: {response}");
    response
}

async fn relay(fleet: &Fleet, host: &Host, container: &str, method: &str, target: &str) -> ApiResponse {
    let request = ApiRequest { container: container.into(), method: method.into(), target: target.into() };
    unary(&mut fleet.client(&host.identity).await, "DockerApi", request).await.expect("a response")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_socket_needs_no_host_access_and_changes_only_with_a_deployment() {
    let fleet = Fleet::start().await;
    let host = fleet.host_with(docker_host(1, &[FEATURE])).await;
    fleet.api.up("old", json!({"viewer": viewer()})).await;
    let setting = json!({"docker_socket": "read-only"});
    assert_eq!(ok(&fleet.api, "PATCH", "/v1/environment", setting).await["docker_socket"], "read-only");
    let key = ok(&fleet.api, "POST", "/v1/keys", json!({"name": "ci", "host_access": false})).await;
    let limited = Api { key: key["key"].as_str().expect("a key").into(), ..fleet.api.clone() };
    limited.up("new", json!({"viewer": viewer()})).await;
    assert_eq!(limited.up("new", json!({"viewer": viewer()})).await.changes, [""; 0]);

    let assignment = host.until("two containers", |assignment| assignment.containers.len() == 2).await;
    let mount = |stack: &str| {
        let container = assignment.containers.iter().find(|container| container.stack == stack).expect("assigned");
        let mount = &container.engine.as_ref().expect("mounts").mounts[0];
        (mount.kind.as_str(), mount.source.as_str(), mount.target.as_str())
    };
    assert_eq!(mount("new"), (MOUNT_KIND, "", "/tmp/docker.sock"));
    assert_eq!(mount("old"), ("bind", "/var/run/docker.sock", "/tmp/docker.sock"));

    let key = ok(&fleet.api, "POST", "/v1/keys", json!({"name": "team", "stacks": ["team"]})).await;
    let team = Api { key: key["key"].as_str().expect("a key").into(), ..fleet.api.clone() };
    let (status, body) = team.put_stack("team", json!({"viewer": viewer()})).await;
    assert!(status == 403 && body.to_string().contains("lists every stack"), "{status} {body}");

    let directory = json!({"mounts": [{"kind": "bind", "source": "/var/run", "target": "/host"}]});
    for service in [
        json!({"image": "localhost/viewer", "docker_socket": "engine"}),
        json!({"image": "localhost/viewer", "docker_socket": "read-only", "engine": directory}),
        json!({"command": ["sleep", "inf"], "docker_socket": "read-only"}),
    ] {
        assert_eq!(limited.put_stack("other", json!({"viewer": service})).await.0, 422, "{service}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_reads_only_for_its_own_entitled_containers_and_only_its_environment() {
    let fleet = Fleet::start().await;
    let (old, host) = (fleet.host_with(docker_host(1, &[])).await, fleet.host_with(docker_host(2, &[FEATURE])).await);
    fleet.api.until_ready(2).await;
    ok(&fleet.api, "POST", "/v1/environments", json!({"name": "staging"})).await;
    Api::in_environment(fleet.server(), "staging").up("elsewhere", json!({"db": {"image": "localhost/db"}})).await;
    let mut service = viewer();
    (service["docker_socket"], service["mode"]) = (json!("read-only"), json!({"kind": "replicated", "replicas": 2}));
    fleet.api.up("app", json!({"viewer": service, "web": {"image": "localhost/web"}})).await;
    fleet.api.until_running(3).await;
    let containers = fleet.api.containers().await;
    let mut viewers = containers.iter().filter(|container| container.service == "viewer");
    assert!(viewers.all(|container| container.host.as_deref() == Some("h2")), "h1's agent is too old");

    for target in ["/v1.44/services", "/tasks"] {
        let ApiResponse { status, body, .. } = relay(&fleet, &host, "app-viewer-1", "GET", target).await;
        assert!(status == 200 && body.contains("localhost/web"), "{status} {body}");
        assert!(!body.contains("hunter2") && !body.contains("localhost/db"), "{body}");
    }
    for (caller, container, method, target, status) in [
        (&old, "app-viewer-1", "GET", "/services", 403),
        (&old, "app-web-1", "GET", "/services", 403),
        (&host, "app-web-1", "GET", "/services", 403),
        (&host, "app-gone-1", "GET", "/services", 403),
        (&host, "app-viewer-1", "DELETE", "/services/app_web", 403),
        (&host, "app-viewer-1", "GET", "/not a path", 400),
        (&host, "app-viewer-1", "GET", &"/x".repeat(10_000), 414),
    ] {
        assert_eq!(relay(&fleet, caller, container, method, target).await.status, status, "{container} {method}");
    }
    assert!(relay(&fleet, &host, "app-viewer-1", "GET", "/secrets").await.status >= 400);
    let mut anonymous = client(fleet.address(), &fleet.ca(), None).await.expect("TLS");
    let rejected = unary::<_, ApiResponse>(&mut anonymous, "DockerApi", ApiRequest::default()).await;
    assert_eq!(rejected.expect_err("it has no certificate").code(), tonic::Code::Unauthenticated);
}
