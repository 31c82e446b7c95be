//! A host's certificate gives nothing that belongs to another host.

use remuda_api::link::{
    ContainerStatus, Frame, FrameKind, Order, OrdersRequest, PermitRequest, Permits, Report, ReportEnd,
};
use remuda_api::resource::ContainerState;
use serde_json::json;
use tonic::{Code, Request};

use super::world::World;
use crate::common::{Fleet, Identity, path, server_stream, unary};

/// Sends `messages` as the stream of one call, and waits for the response to begin.
async fn stream<Q, A>(fleet: &Fleet, host: &Identity, method: &str, messages: Vec<Q>) -> Result<(), Code>
where
    Q: prost::Message + Send + Sync + 'static,
    A: prost::Message + Default + Send + Sync + 'static,
{
    let (mut client, codec) = (fleet.client(host).await, tonic_prost::ProstCodec::<Q, A>::default());
    client.ready().await.unwrap();
    let response = client.streaming(Request::new(tokio_stream::iter(messages)), path(method), codec).await;
    response.map(drop).map_err(|status| status.code())
}

/// Only the host of `shop-web-1` can answer a request for its logs.
async fn assert_logs_cannot_be_forged(fleet: &Fleet, owner: &Identity, other: &Identity) {
    let api = &fleet.api;
    let mut client = fleet.client(owner).await;
    let mut orders = server_stream::<_, Order>(&mut client, "Orders", OrdersRequest {}).await.unwrap();
    let logs = api.client.get(format!("{}/v1/containers/shop-web-1/logs", api.base)).bearer_auth(&api.key).send();
    let answers = async {
        let order_id = orders.message().await.unwrap().unwrap().id;
        let frames = |text: &str| {
            let kinds = [None, Some(FrameKind::Stdout(text.into())), Some(FrameKind::Exit(0))];
            kinds.map(|kind| Frame { order_id: order_id.clone(), kind }).to_vec()
        };
        assert_eq!(stream::<_, Frame>(fleet, other, "Session", frames("forged\n")).await, Err(Code::NotFound));
        let mut client = fleet.client(owner).await;
        client.ready().await.unwrap();
        let codec = tonic_prost::ProstCodec::<Frame, Frame>::default();
        client.streaming(Request::new(tokio_stream::iter(frames("real\n"))), path("Session"), codec).await.unwrap()
    };
    let (logs, _session) = tokio::join!(logs, answers);
    assert_eq!(logs.unwrap().text().await.unwrap(), "real\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_gives_no_access_to_another_hosts_secrets_logs_or_reports() {
    let world = World::start().await;
    let (fleet, api) = (&world.fleet, &world.fleet.api);
    let owner = fleet.host("h1").await;
    api.until_ready(1).await;
    let service = json!({"command": ["web"], "secrets": [{"source": "db", "target": "/run/secrets/db"}]});
    let secrets = json!({"db": {"content": world.secret("aG9zdC1zZWNyZXQtZTc3")}});
    world
        .admin(
            "PUT",
            "/v1/stacks/shop",
            json!({"spec": {"name": "shop", "services": {"web": service}, "secrets": secrets}}),
        )
        .await;
    api.until_running(1).await;
    let (own, other) = (owner.assignment(), fleet.host("h2").await);
    assert_eq!(own.blobs[0].content, world.secret("host-secret-e77").as_bytes());
    let seen = other.until("its assignment", |_| true).await;
    assert!(seen.blobs.is_empty() && seen.containers.is_empty());
    assert!(!prost::Message::encode_to_vec(&seen).windows(15).any(|bytes| bytes == b"host-secret-e77"));

    let pem = [&other.identity.certificate, &other.identity.key].map(String::as_bytes).concat();
    let ca = reqwest::Certificate::from_pem(fleet.ca().as_bytes()).unwrap();
    let rest = reqwest::Client::builder().tls_certs_only([ca]).identity(reqwest::Identity::from_pem(&pem).unwrap());
    let rest = rest.no_proxy().build().unwrap();
    for route in ["secrets/shop_db", "containers/shop-web-1/logs", "services/shop/web/spec", "backup"] {
        assert_eq!(rest.get(format!("{}/v1/{route}", api.base)).send().await.unwrap().status(), 401, "{route}");
    }

    assert_logs_cannot_be_forged(fleet, &owner.identity, &other.identity).await;

    let (identity, name) = (other.identity.clone(), own.containers[0].name.clone());
    drop(other);
    let permits: Permits =
        unary(&mut fleet.client(&identity).await, "Permit", PermitRequest { containers: vec![name.clone()] })
            .await
            .unwrap();
    assert!(permits.containers.is_empty());
    let spec_revision = own.containers[0].spec_revision;
    let exited =
        ContainerStatus { name: name.clone(), state: "exited".into(), pid: 666, spec_revision, ..Default::default() };
    let problems = vec!["the forged report has arrived".to_owned()];
    let report = Report {
        generation: seen.generation,
        containers: vec![exited],
        gone: vec![name],
        problems,
        ..Report::default()
    };
    stream::<_, ReportEnd>(fleet, &identity, "Report", vec![report]).await.unwrap();
    let mut states = fleet.server().environments.default.watch();
    let applied = states.wait_for(|state| !state.live[&identity.node_id].problems.is_empty());
    drop(tokio::time::timeout(crate::common::LIMIT, applied).await.expect("the report is processed").unwrap());
    let container = &api.containers().await[0];
    assert_eq!(
        (container.state, container.host.as_deref(), container.pid),
        (ContainerState::Running, Some("h1"), Some(1))
    );
    world.assert_no_leak().await;
}
