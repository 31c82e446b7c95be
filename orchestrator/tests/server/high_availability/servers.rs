//! Servers in this process that share an external etcd.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use futures::{SinkExt, StreamExt};
use remuda_api::link::{FrameKind, PermitRequest, Permits};
use remuda_cluster::etcd::{Etcd, Settings};
use remuda_cluster::member::Options;
use remuda_cluster::member::options::Join;
use remuda_cluster::member::token::Token;
use remuda_orchestrator::backup::restore;
use remuda_orchestrator::{Server, ServerOptions, recover, replicated, start};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio_tungstenite::tungstenite::Message;

use super::etcd::{LocalEtcd, own_ip};
use crate::common::{Api, Fleet, LIMIT, unary, web};
use crate::session;

/// `hunter2` in base64.
const CONTENT: &str = "aHVudGVyMg==";

pub async fn eventually(what: &str, mut check: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !check().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(LIMIT, poll).await.expect(what);
}

pub async fn serve(dir: &Path, listen: SocketAddr, cluster: Options) -> Server {
    let SocketAddr::V4(address) = listen else { panic!("{listen} is not IPv4") };
    start(ServerOptions { listen, cluster, ..ServerOptions::new(dir.to_owned(), *address.ip()) }).await.unwrap()
}

pub async fn new_server(cluster: Options) -> Fleet {
    let dir = tempfile::tempdir().unwrap();
    let server = serve(dir.path(), (own_ip(), 0).into(), cluster).await;
    Fleet { api: Api::new(&server), server: Some(server), dir }
}

pub fn on(etcd: &LocalEtcd) -> Options {
    Options { etcd_urls: vec![etcd.url.clone()], ..Options::default() }
}

/// A leader and a follower.
pub async fn pair(etcd: &LocalEtcd) -> (Fleet, Fleet) {
    let leader = new_server(on(etcd)).await;
    let created = post(&leader.api, "/v1/tokens", json!({"server": true})).await;
    let token = Some(Token::parse(created["token"].as_str().unwrap()).unwrap());
    let join = Some(Join { address: leader.address().to_string(), token });
    let follower = new_server(Options { join, ..on(etcd) }).await;
    (leader, follower)
}

async fn post(api: &Api, path: &str, body: Value) -> Value {
    let (status, response) = api.send("POST", path, Some(body)).await;
    assert_eq!(status, 200, "{path}: {response}");
    response
}

async fn get(api: &Api, path: &str) -> reqwest::Response {
    api.client.get(format!("{}{path}", api.base)).bearer_auth(&api.key).send().await.unwrap()
}

async fn add_environment(server: &Server, name: &str) {
    post(&Api::new(server), "/v1/environments", json!({"name": name})).await;
    post(&Api::in_environment(server, name), "/v1/configs", json!({"name": "motd", "content": CONTENT})).await;
}

/// The server has the environment, and the key that decrypts its config.
async fn assert_readable(server: &Server, environment: &str) {
    assert_eq!(Api::in_environment(server, environment).get::<Value>("/v1/configs/motd").await["content"], CONTENT);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_server_migrates_without_dropping_a_host_and_etcd_sees_no_clear_text() {
    let Some(etcd) = LocalEtcd::start() else { return };
    let fleet = Fleet::start().await;
    let host = fleet.host("h1").await;
    add_environment(fleet.server(), "staging").await;
    fleet.api.up("marker7stack", json!({"web": web(1)})).await;
    fleet.api.until_running(1).await;
    let secrets_key = std::fs::read_to_string(fleet.dir.path().join("secrets.key")).unwrap();

    let failed = replicated::migrate(&fleet.server().environments, Etcd::default()).await.err().unwrap();
    assert!(format!("{failed:#}").contains("it stays on this server"), "{failed:#}");
    let client = Etcd::connect(Settings { endpoints: vec![etcd.url.clone()], tls: None }).await.unwrap();
    let key = replicated::migrate(&fleet.server().environments, client.clone()).await.unwrap();
    assert_eq!(replicated::migrate(&fleet.server().environments, client).await.unwrap().id(), key.id());
    fleet.api.scale("marker7stack/web", 2).await;
    fleet.api.until_running(2).await;
    assert_eq!(host.updates.borrow().0, 1, "the host kept its connection and got only deltas");
    assert_readable(fleet.server(), "staging").await;
    assert!(!fleet.dir.path().join("state.redb").exists());
    for (name, value) in etcd.dump().await {
        let text = format!("{name}{}", String::from_utf8_lossy(&value));
        assert!(!text.contains(secrets_key.trim()) && !text.contains("marker7"), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_forwards_requests_streams_uploads_and_exec_and_redirects_agents() {
    let Some(etcd) = LocalEtcd::start() else { return };
    let (leader, follower) = pair(&etcd).await;
    let host = leader.host("h1").await;
    follower.api.up("shop", json!({"web": web(1)})).await;
    follower.api.until_running(1).await;
    let stranger = Api { key: "wrong".into(), ..follower.api.clone() };
    assert_eq!(stranger.send("GET", "/v1/stacks", None).await.0, 401);
    assert_eq!(follower.api.send("POST", "/cluster/admin-key", None).await.0, 403);

    let layer = vec![7; 5 << 20];
    let upload = follower.api.client.put(format!(
        "{}/v1/image-blobs/sha256:{}",
        follower.api.base,
        hex::encode(Sha256::digest(&layer))
    ));
    assert_eq!(upload.bearer_auth(&follower.api.key).body(layer).send().await.unwrap().status(), 204);

    let _order = session::answer(&leader, &host, vec![FrameKind::Exit(7)], true).await;
    let mut socket = session::exec(&follower, "/v1/containers/shop-web-1/exec?argv=cat").await;
    for (sent, received) in [(b"\0hello".as_slice(), b"\x01hello".as_slice()), (b"\x06", &[3, 0, 0, 0, 7])] {
        socket.send(Message::Binary(sent.to_vec().into())).await.unwrap();
        assert_eq!(socket.next().await.unwrap().unwrap().into_data(), received);
    }

    let request = || PermitRequest { containers: vec!["shop-web-1".into()] };
    let granted: Permits = unary(&mut leader.client(&host.identity).await, "Permit", request()).await.unwrap();
    assert_eq!(granted.containers, ["shop-web-1"]);
    let status =
        unary::<_, Permits>(&mut follower.client(&host.identity).await, "Permit", request()).await.unwrap_err();
    assert_eq!(status.metadata().get("remuda-leader").unwrap().to_str().unwrap(), leader.server().ready.address);

    let dir = follower.dir.path().to_owned();
    tokio::task::spawn_blocking(move || recover::admin_key(&dir)).await.unwrap().unwrap();
    let key = Api::new(follower.server()).key;
    assert_ne!(key, leader.api.key);
    assert_eq!(Api { key, ..leader.api.clone() }.send("GET", "/v1/stacks", None).await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_takes_over_every_environment_and_its_backup_restores_a_single_server() {
    let Some(etcd) = LocalEtcd::start() else { return };
    let (mut first, second) = pair(&etcd).await;
    add_environment(second.server(), "removed").await;
    assert_eq!(second.api.send("DELETE", "/v1/environments/removed", None).await.0, 204);
    add_environment(second.server(), "staging").await;
    let mut stream = get(&second.api, "/v1/watch").await;
    let address = first.address();
    first.server.take().unwrap().stop().await;
    let ends = async { while let Ok(Some(_)) = stream.chunk().await {} };
    tokio::time::timeout(LIMIT, ends).await.expect("the forwarded stream ends");
    // The request waits for the election.
    add_environment(second.server(), "later").await;
    assert_readable(second.server(), "staging").await;

    let returned = serve(first.dir.path(), address, on(&etcd)).await;
    assert!(!returned.current().is_leading());
    assert_readable(&returned, "later").await;
    let backup = get(&first.api, "/v1/backup").await.bytes().await.unwrap();
    returned.stop().await;
    restore::verify(&*backup, None).unwrap().install(&*backup, None, first.dir.path()).unwrap();
    let restored = serve(first.dir.path(), address, Options::default()).await;
    assert!(restored.environments.common().replication.key().is_none());
    assert_readable(&restored, "later").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_etcd_a_restarted_server_serves_reads_and_rejects_writes_and_permits() {
    let Some(mut etcd) = LocalEtcd::start() else { return };
    let mut fleet = new_server(on(&etcd)).await;
    let host = fleet.host("h1").await;
    fleet.api.up("shop", json!({"web": web(1)})).await;
    fleet.api.until_running(1).await;
    add_environment(fleet.server(), "staging").await;
    etcd.kill();
    let request = PermitRequest { containers: vec!["shop-web-1".into()] };
    let permit = unary::<_, Permits>(&mut fleet.client(&host.identity).await, "Permit", request).await;
    assert_eq!(permit.unwrap_err().code(), tonic::Code::Unavailable);

    let address = fleet.address();
    fleet.server.take().unwrap().stop().await;
    fleet.server = Some(serve(fleet.dir.path(), address, on(&etcd)).await);
    let read = get(&fleet.api, "/v1/stacks/shop").await;
    assert_eq!((read.status().as_u16(), read.headers().contains_key("remuda-stale")), (200, true));
    assert_readable(fleet.server(), "staging").await;
    assert_eq!(get(&fleet.api, "/readyz").await.status(), 503);
    assert_eq!(get(&fleet.api, "/healthz").await.status(), 200);
    let (status, problem) = fleet.api.put_stack("other", json!({"web": web(1)})).await;
    assert!(status == 503 && problem["detail"].as_str().unwrap().contains("have no leader"), "{status} {problem}");

    etcd.run();
    eventually("a leader", async || get(&fleet.api, "/readyz").await.status() == 200).await;
    fleet.api.scale("shop/web", 2).await;
    fleet.api.until_running(2).await;
}
