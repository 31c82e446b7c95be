//! The rotation of all keys after a server was removed.

use std::fs;
use std::path::Path;

use remuda_api::resource::status::FleetStatus;
use remuda_api::rotation::{CaPhase, CaStatus, EtcdPhase};
use remuda_cluster::key::ClusterKey;
use remuda_cluster::member::Options;
use remuda_cluster::member::config::{Backend, Config};
use remuda_cluster::member::protocol::{JOIN_PATH, STATUS_PATH, peer_secret};
use remuda_orchestrator::Server;
use remuda_orchestrator::vault::Vault;
use serde_json::{Value, json};

use super::etcd::{LocalEtcd, election};
use super::servers::{eventually, on, pair, serve};
use super::space::trio;
use crate::common::{Api, Fleet};

/// `hunter2` in base64.
const CONTENT: &str = "aHVudGVyMg==";

/// Repeats a request while the servers elect a leader.
async fn send(api: &Api, method: &str, path: &str, body: Option<Value>) -> (u16, Value) {
    let mut response = (0, Value::Null);
    let is_answered = async || {
        response = api.send(method, path, body.clone()).await;
        response.0 != 503
    };
    eventually(path, is_answered).await;
    response
}

async fn rotate(api: &Api, keys: Value) -> (u16, Value) {
    send(api, "POST", "/v1/ca/rotate", Some(json!({"keys": keys}))).await
}

async fn until(api: &Api, what: &str, is_so: impl Fn(&CaStatus) -> bool) {
    let check = async || is_so(&serde_json::from_value(send(api, "GET", "/v1/ca", None).await.1).unwrap());
    eventually(what, check).await;
}

/// Each phase has its own time limit.
async fn until_rotated(api: &Api) {
    for phase in [EtcdPhase::Trust, EtcdPhase::Switch] {
        until(api, "the next phase", |status| status.keys.as_ref().unwrap().etcd_phase != phase).await;
    }
    until(api, "the end", |status| status.keys.as_ref().unwrap().pending.is_empty() && status.phase == CaPhase::Idle)
        .await;
}

async fn add_config(api: &Api) {
    let (status, body) = api.send("POST", "/v1/configs", Some(json!({"name": "motd", "content": CONTENT}))).await;
    assert_eq!(status, 200, "{body}");
}

async fn assert_readable(server: &Server) {
    assert_eq!(send(&Api::new(server), "GET", "/v1/configs/motd", None).await.1["content"], CONTENT);
}

async fn warnings(api: &Api) -> Vec<String> {
    let problems = api.get::<FleetStatus>("/v1/status").await.problems.into_iter();
    problems.filter(|problem| problem.kind == "keys-exposed").map(|problem| problem.fix).collect()
}

fn config(server: &Fleet) -> Config {
    Config::load(server.dir.path()).unwrap().unwrap()
}

/// Whether a server with the cluster key in `dir` can read the fleet's data in etcd.
async fn can_read(etcd: &LocalEtcd, dir: &Path) -> bool {
    let copy = tempfile::tempdir().unwrap();
    ClusterKey::load(dir).unwrap().unwrap().save(copy.path()).unwrap();
    let reader = election(&etcd.url, copy.path(), "reader:1").await;
    let has_read = || reader.replica.map().get("default/secrets-key").is_some();
    let is_settled = async || {
        reader.abstain();
        has_read() || reader.error().is_some_and(|error| error.contains("cannot be decrypted"))
    };
    // Each renewal of the leader's lease clears the error, so it is only visible during the campaign.
    tokio::select! {
        biased;
        () = eventually("an attempt to read", is_settled) => {}
        _ = reader.campaign() => {}
    }
    has_read()
}

#[tokio::test(flavor = "multi_thread")]
async fn status_warns_until_nothing_that_a_removed_server_knows_is_in_use() {
    let Some(etcd) = LocalEtcd::start() else { return };
    let (mut first, mut second) = pair(&etcd).await;
    add_config(&first.api).await;
    let old = Vault::parse(&first.server().environments.default.vault.key_file_text()).unwrap();
    let (old_config, name) = (config(&second), config(&first).name);
    first.server.take().unwrap().stop().await;
    let (status, problem) = rotate(&second.api, json!(["secrets"])).await;
    assert!(status == 409 && problem["detail"].as_str().unwrap().contains("is unreachable"), "{problem}");
    assert_eq!(send(&second.api, "DELETE", &format!("/v1/servers/{name}"), None).await.0, 204);
    assert_eq!(warnings(&second.api).await, ["replace its API key `admin`, and run `remuda ca rotate --all`"]);
    let (status, problem) = rotate(&second.api, json!(["etcd", "secrets", "ca"])).await;
    assert!(status == 409 && problem["detail"].as_str().unwrap().contains("`remuda key rm admin`"), "{problem}");
    assert_eq!(second.api.send("DELETE", "/v1/keys/admin", None).await.0, 204);

    assert_eq!(rotate(&second.api, json!(["secrets"])).await.0, 200);
    until_rotated(&second.api).await;
    assert!(can_read(&etcd, first.dir.path()).await && warnings(&second.api).await.len() == 1);
    assert_eq!(rotate(&second.api, json!(["etcd", "secrets", "ca"])).await.0, 200);
    until_rotated(&second.api).await;
    let api = Api::new(second.server());
    assert_eq!(warnings(&api).await, [""; 0]);
    until(&api, "a new gossip key", |status| status.gossip.rotated.is_some()).await;
    assert!(!can_read(&etcd, first.dir.path()).await && can_read(&etcd, second.dir.path()).await);
    assert_eq!(old.closed(&second.server().current().default.state()), ["config motd"]);

    let peer = |secret: &str| Api { key: peer_secret(secret), ..api.clone() };
    assert_eq!(peer(&old_config.secret).send("GET", STATUS_PATH, None).await.0, 401);
    assert_eq!(peer(&config(&second).secret).send("GET", STATUS_PATH, None).await.0, 200);
    let (_, token) = api.send("POST", "/v1/tokens", Some(json!({"server": true}))).await;
    let secret = token["token"].as_str().unwrap().rsplit('.').next().unwrap();
    let (status, problem) = api.send("POST", JOIN_PATH, Some(json!({"token_secret": secret, "secret": "x"}))).await;
    assert!(status == 409 && problem["detail"].as_str().unwrap().contains("too old"), "{problem}");

    let address = second.address();
    second.server.take().unwrap().stop().await;
    fs::remove_file(second.dir.path().join("cluster/replica")).unwrap();
    assert_readable(&serve(second.dir.path(), address, on(&etcd)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn managed_members_get_a_new_ca_although_a_server_stops_meanwhile() {
    let Some([second, mut third, first]) = trio().await else { return };
    add_config(&first.api).await;
    let authority = |server: &Fleet| match config(server).backend {
        Backend::Managed(managed) => managed.ca_pem,
        Backend::External(_) => panic!("the server has no member"),
    };
    let old = authority(&first);
    let (_, token) = first.api.send("POST", "/v1/tokens", Some(json!({"server": true}))).await;
    let started = async || rotate(&first.api, json!(["etcd", "secrets"])).await.0 == 200;
    eventually("all servers respond", started).await;
    until(&first.api, "the switch", |status| status.keys.as_ref().unwrap().etcd_phase != EtcdPhase::Trust).await;

    let address = third.address();
    third.server.take().unwrap().stop().await;
    let names_it = |status: &CaStatus| {
        let mut waiting = status.keys.iter().flat_map(|keys| &keys.waiting);
        waiting.any(|one| one.name == address.to_string() && one.reason.contains("unreachable"))
    };
    until(&first.api, "the stopped server is named", names_it).await;
    let join = json!({"token_secret": token["token"].as_str().unwrap().rsplit('.').next(), "secret": "x"});
    let is_deferred =
        async || first.api.send("POST", JOIN_PATH, Some(join.clone())).await.1.to_string().contains("rotating");
    eventually("a join has to wait", is_deferred).await;
    third.server = Some(serve(third.dir.path(), address, Options::default()).await);
    until_rotated(&first.api).await;

    let new = authority(&first);
    assert!(new != old && new.matches("BEGIN").count() == 1);
    for server in [&first, &second, &third] {
        assert_eq!(fs::read_to_string(server.dir.path().join("cluster/etcd-ca.pem")).unwrap(), new);
        assert_readable(server.server()).await;
        let has_new_key = async || {
            let fleet = server.server().current().default.clone();
            fleet.vault.is_rotated() && fleet.vault.closed(&fleet.state()).is_empty()
        };
        eventually("each server has the new secrets key", has_new_key).await;
    }
}
