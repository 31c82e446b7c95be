//! Three servers with their own etcd members, which run out of space.

use etcd_client::{Certificate, Client, ConnectOptions, DeleteOptions, Identity, TlsOptions};
use remuda_api::resource::status::{FleetStatus, by_cause};
use remuda_api::servers::{Server, ServerState};
use remuda_cluster::member::Options;
use remuda_cluster::member::options::Join;
use remuda_cluster::member::token::Token;
use serde_json::json;

use super::servers::{eventually, new_server};
use crate::common::{Fleet, web};

const QUOTA_BYTES: u64 = 16 << 20;
/// Each write leaves free pages of a few times its size. With large values, a defragmentation alone would end the alarm.
const FILLER_BYTES: usize = 64 << 10;

pub async fn trio() -> Option<[Fleet; 3]> {
    if remuda_cluster::member::process::program().is_err() {
        remuda_lab::skip("etcd is not installed");
        return None;
    }
    let options = |join| Options { join, etcd_quota_bytes: Some(QUOTA_BYTES), ..Options::default() };
    let first = new_server(options(None)).await;
    let (_, created) = first.api.send("POST", "/v1/tokens", Some(json!({"server": true, "uses": 2}))).await;
    let token = Some(Token::parse(created["token"].as_str().unwrap()).unwrap());
    let join = Some(Join { address: first.address().to_string(), token });
    Some([new_server(options(join.clone())).await, new_server(options(join)).await, first])
}

/// A client of the server's own member.
async fn client(server: &Fleet) -> Client {
    let file = |name: &str| std::fs::read(server.dir.path().join("cluster").join(name)).unwrap();
    let tls = TlsOptions::new().ca_certificate(Certificate::from_pem(file("etcd-ca.pem")));
    let options = ConnectOptions::new().with_tls(tls.identity(Identity::from_pem(file("etcd.pem"), file("etcd.key"))));
    let url = format!("https://{}:{}", server.address().ip(), server.address().port() + 4);
    Client::connect([url], Some(options)).await.unwrap()
}

/// The IDs of the first root cause and of its effects. Empty while the server does not answer.
async fn first_group(server: &Fleet) -> Vec<String> {
    let status: FleetStatus =
        serde_json::from_value(server.api.send("GET", "/v1/status", None).await.1).unwrap_or_default();
    let group =
        by_cause(&status.problems).into_iter().take(1).flat_map(|(root, effects)| [vec![root], effects].concat());
    group.map(|problem| problem.id.clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_space_alarm_is_named_as_the_cause_and_is_cleared_once_there_is_room() {
    let Some([_second, _third, first]) = trio().await else { return };
    first.api.up("shop", json!({"web": web(0)})).await;
    let (mut etcd, mut number) = (client(&first).await, 0);
    eventually("etcd is full", async || {
        loop {
            number += 1;
            if let Err(error) = etcd.put(format!("filler/{number}"), vec![7; FILLER_BYTES], None).await {
                return error.to_string().contains("database space exceeded");
            }
        }
    })
    .await;
    eventually("the alarm explains the missing leader", async || {
        let group = first_group(&first).await;
        group.first().is_some_and(|root| root == "etcd-full") && group.contains(&"no-leader".to_owned())
    })
    .await;
    eventually("no server is healthy", async || {
        let servers: Vec<Server> = first.api.get("/v1/servers").await;
        servers.iter().all(|one| one.state == ServerState::Degraded && one.reason.as_ref().unwrap().contains("quota"))
    })
    .await;

    let filler = || Some(DeleteOptions::new().with_prefix());
    eventually("the filler is deleted", async || etcd.delete("filler/", filler()).await.is_ok()).await;
    let scale = json!({"services": {"shop/web": 1}});
    eventually("changes work again", async || first.api.send("POST", "/v1/scale", Some(scale.clone())).await.0 == 200)
        .await;
    eventually("every member is small and has no alarm", async || {
        let servers: Vec<Server> =
            serde_json::from_value(first.api.send("GET", "/v1/servers", None).await.1).unwrap_or_default();
        let members = servers.iter().filter_map(|server| server.etcd.as_ref());
        let is_well = |one: &&remuda_api::servers::EtcdMember| one.alarms.is_empty() && one.version.starts_with("3.");
        members.filter(is_well).filter(|member| member.size_bytes < QUOTA_BYTES / 2).count() == 3
    })
    .await;
}
