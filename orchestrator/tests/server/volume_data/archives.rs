//! The tar streams of exports and imports.

use remuda_api::access::AuditResult;
use remuda_api::volume::operation::{OperationState, OperationStep};
use remuda_orchestrator::http::BODY_MAX_BYTES;
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{PIECE_BYTES, Site, reach, start};
use crate::access_control::{entries, key};
use crate::common::Api;
use crate::high_availability::etcd::LocalEtcd;
use crate::high_availability::servers::{eventually, pair};

async fn shop(site: Site) -> Site {
    site.deploy("shop", json!({}), json!({})).await;
    site
}

async fn ready(api: &Api, action: &str) -> String {
    let step = if action == "export" { OperationStep::Ready } else { OperationStep::Receiving };
    let operation = start(api, "shop_data", action, json!({})).await;
    let reached = reach(api, &operation, Some(step)).await;
    assert_eq!(reached.state, OperationState::Running, "{reached:?}");
    operation
}

fn archive(api: &Api, method: &str, operation: &str) -> reqwest::RequestBuilder {
    api.client.request(method.parse().unwrap(), format!("{}{operation}/archive", api.base)).bearer_auth(&api.key)
}

async fn assert_failed(api: &Api, operation: &str, part: &str) {
    let ended = reach(api, operation, None).await;
    assert!(ended.state == OperationState::Failed && ended.message.as_ref().unwrap().contains(part), "{ended:?}");
}

/// Archives above the limit of other bodies pass in both directions, and a broken one is not taken for complete.
async fn check_streams(site: &Site, api: &Api) {
    let pieces = 2 * BODY_MAX_BYTES / PIECE_BYTES;
    site.script(|script| script.pieces = pieces);
    let export = ready(api, "export").await;
    let bytes = archive(api, "GET", &export).send().await.unwrap().bytes().await.unwrap();
    assert!(bytes.iter().copied().eq((0..pieces).flat_map(|n| [n as u8; PIECE_BYTES])));
    assert_eq!(reach(api, &export, None).await.state, OperationState::Succeeded);

    let import = ready(api, "import").await;
    assert_eq!(archive(api, "PUT", &import).body(bytes.clone()).send().await.unwrap().status(), 204);
    assert!(site.script(|script| std::mem::take(&mut script.imported)) == bytes);
    assert_eq!(reach(api, &import, None).await.state, OperationState::Succeeded);

    let (import, (chunks, body)) = (ready(api, "import").await, mpsc::channel(1));
    let upload = archive(api, "PUT", &import).body(reqwest::Body::wrap_stream(ReceiverStream::new(body))).send();
    let upload = tokio::spawn(upload);
    chunks.send(Ok(bytes)).await.unwrap();
    eventually("the first bytes", async || site.script(|script| !script.imported.is_empty())).await;
    chunks.send(Err(std::io::Error::other("cut"))).await.unwrap();
    assert!(upload.await.unwrap().is_err());
    assert_failed(api, &import, "the upload is incomplete").await;

    site.script(|script| script.error = Some("cannot read a file".into()));
    let export = ready(api, "export").await;
    let response = archive(api, "GET", &export).send().await.unwrap();
    assert_eq!(response.status(), 200);
    assert!(response.bytes().await.is_err(), "the response is aborted");
    assert_failed(api, &export, "host h1: cannot read a file").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn archives_of_any_size_are_relayed_and_a_broken_one_fails_its_operation() {
    let site = shop(Site::start().await).await;
    check_streams(&site, &site.api).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_relays_archives_like_the_leader() {
    let Some(etcd) = LocalEtcd::start() else { return };
    let (leader, follower) = pair(&etcd).await;
    check_streams(&shop(Site::on(leader).await).await, &follower.api).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_of_the_host_before_or_during_an_upload_is_returned() {
    let site = shop(Site::start().await).await;
    site.script(|script| script.error = Some("the archive is damaged".into()));
    for (action, method) in [("import", "PUT"), ("export", "GET")] {
        let operation = ready(&site.api, action).await;
        let body = vec![0; if method == "PUT" { BODY_MAX_BYTES } else { 0 }];
        let response = archive(&site.api, method, &operation).body(body).send().await.unwrap();
        assert_eq!(response.status(), 409);
        assert!(response.text().await.unwrap().contains("host h1: the archive is damaged"));
        assert_failed(&site.api, &operation, "damaged").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_caller_that_started_an_export_downloads_it_once_and_that_is_audited() {
    let site = shop(Site::start().await).await;
    site.script(|script| script.pieces = 1);
    let own = key(&site.api, json!({"name": "own", "stacks": ["shop"]})).await;
    let export = ready(&own, "export").await;
    let status = async |api, method| archive(api, method, &export).send().await.unwrap().status().as_u16();
    assert_eq!(
        [status(&site.api, "GET").await, status(&own, "HEAD").await, status(&own, "PUT").await],
        [403, 405, 409]
    );
    assert_eq!(archive(&own, "GET", &export).send().await.unwrap().bytes().await.unwrap().len(), PIECE_BYTES);
    assert_eq!(status(&own, "GET").await, 409);
    let audited = entries(&site.api, "action=volume.download&result=ok").await;
    assert!(
        audited.len() == 1 && audited[0].actor == "key:own" && audited[0].detail.contains("shop_data"),
        "{audited:?}"
    );
    assert_eq!(entries(&site.api, "action=volume.export").await[0].result, AuditResult::Ok);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_does_not_read_holds_up_the_host_and_a_cancellation_aborts_its_download() {
    let site = shop(Site::start().await).await;
    site.script(|script| script.pieces = usize::MAX);
    let export = ready(&site.api, "export").await;
    let response = archive(&site.api, "GET", &export).send().await.unwrap();
    let mut last = 0;
    let has_stopped = async || {
        let sent = site.script(|script| script.sent_pieces);
        assert!(sent * PIECE_BYTES < 256 << 20, "the server buffers the archive");
        std::mem::replace(&mut last, sent) == sent
    };
    eventually("back pressure", has_stopped).await;
    assert_eq!(archive(&site.api, "GET", &export).send().await.unwrap().status(), 409);
    assert_eq!(site.api.send("DELETE", &export, None).await.0, 204);
    assert!(response.bytes().await.is_err());
    assert_eq!(reach(&site.api, &export, None).await.state, OperationState::Cancelled);
}
