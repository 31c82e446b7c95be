//! A clustered database as a StatefulSet. Its members find each other through the SRV records of a headless Service.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_lab::kubernetes::{Cluster, programs};
use remuda_lab::wait_for;
use serde_json::{Value, json};

use crate::site::{fixture, on_remuda, pod_ips, rows};

const MEMBERS: [&str; 3] = ["etcd-0", "etcd-1", "etcd-2"];
const CLUSTER_IP: &str = "10.96.1.40";
/// `key` in Base64, as etcd's JSON API needs it.
const KEY: &str = "a2V5";

/// A request to etcd's JSON API from a pod. It is repeated during an election.
fn request(cluster: &Cluster, ip: &str, path: &str, body: &Value) -> Result<Value> {
    let curl = format!("curl -fsS -m 5 --noproxy '*' -d '{body}' http://{ip}:2379/v3/{path}");
    wait_for(path, Duration::from_mins(1), || Ok(Some(serde_json::from_str(&cluster.shell("n1/client", &curl)?)?)))
}

/// Writes through the cluster IP, and reads from each member. Returns the members' addresses and IDs.
fn write_and_read(cluster: &Cluster, value: &str, old_value: &str) -> Result<Vec<(String, Value)>> {
    cluster.kubectl("-n shop rollout status statefulset/etcd --timeout=180s")?;
    let previous = request(cluster, CLUSTER_IP, "kv/range", &json!({"key": KEY}))?;
    ensure!(previous["kvs"][0]["value"].as_str().unwrap_or_default() == old_value, "the value was lost: {previous}");
    request(cluster, CLUSTER_IP, "kv/put", &json!({"key": KEY, "value": value}))?;
    let (ips, mut members) = (pod_ips(cluster)?, Vec::new());
    for row in rows(&ips).iter().filter(|row| MEMBERS.contains(&row[0])) {
        let read = request(cluster, row[1], "kv/range", &json!({"key": KEY}))?;
        ensure!(read["kvs"][0]["value"] == value, "{}: {read}", row[0]);
        let list = request(cluster, row[1], "cluster/member/list", &json!({}))?;
        ensure!(list["members"].as_array().map(Vec::len) == Some(MEMBERS.len()), "{}: {list}", row[0]);
        members.push((row[1].to_owned(), read["header"]["member_id"].clone()));
    }
    ensure!(members.len() == MEMBERS.len(), "{ips}");
    Ok(members)
}

/// A member's directory on one of the two nodes.
fn volume(member: &str, node: &str) -> Value {
    let on_node = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node]});
    json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": member},
        "spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"],
            "claimRef": {"namespace": "shop", "name": format!("data-{member}")},
            "hostPath": {"path": format!("/run/{member}"), "type": "DirectoryOrCreate"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}}}})
}

fn forms_and_restarts(cluster: &Cluster) -> Result<()> {
    let etcd = programs::find("etcd").context("etcd is not installed")?;
    cluster.load("etcd", &[etcd])?;
    for (member, node) in MEMBERS.into_iter().zip(["n1", "n2", "n1"]) {
        cluster.submit("apply", &volume(member, node).to_string())?;
    }
    cluster.submit("apply", &fixture("etcd.yaml")?)?;
    let before = write_and_read(cluster, "b2xk", "")?;
    cluster.kubectl("-n shop rollout restart statefulset/etcd")?;
    let after = write_and_read(cluster, "bmV3", "b2xk")?;
    let has_moved = before.iter().zip(&after).all(|(old, new)| old.0 != new.0 && old.1 == new.1);
    ensure!(has_moved, "each member must keep its ID at a new address: {before:?}, then {after:?}");
    Ok(())
}

#[test]
#[ignore = "needs --full"]
fn an_etcd_stateful_set_finds_its_peers_by_dns_and_survives_a_rolling_restart() {
    let logs = |cluster: &Cluster| cluster.kubectl("-n shop logs -l app=etcd --prefix --tail 25").unwrap_or_default();
    on_remuda(&[], &[&|cluster| forms_and_restarts(cluster).with_context(|| logs(cluster))]);
}
