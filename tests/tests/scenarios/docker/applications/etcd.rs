//! A three-member etcd cluster whose members find each other by name.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use remuda_lab::{debian, wait_for};
use remuda_tests::stack::{Fleet, text};

use super::support::{LIMIT, deploy, load, shell, wait_healthy, without_host};

/// The health check needs a quorum, so no member is healthy until the names of unhealthy members resolve.
const FILE: &str = r#"services:
  etcd:
    image: localhost/etcd:VERSION
    command: etcd
    hostname: "member-{{.Task.Slot}}"
    environment:
      ETCD_NAME: "member-{{.Task.Slot}}"
      ETCD_DATA_DIR: /data/etcd
      ETCD_INITIAL_CLUSTER: member-1=http://member-1:2380,member-2=http://member-2:2380,member-3=http://member-3:2380
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "http://member-{{.Task.Slot}}:2380"
      ETCD_ADVERTISE_CLIENT_URLS: "http://{{.Task.Slot}}.etcd:2379"
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    volumes: ["data:/data"]
    healthcheck: {test: etcdctl endpoint health, interval: 2s, timeout: 10s, retries: 10, start_period: 120s}
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
volumes:
  data: {per_container: true}
"#;

const MEMBERS: [&str; 3] = ["kv-etcd-1", "kv-etcd-2", "kv-etcd-3"];

#[test]
#[ignore = "needs --full"]
fn an_etcd_cluster_forms_by_name_and_keeps_its_data() -> Result<()> {
    let Some(mut fleet) = Fleet::with_docker("etcd", 3)? else { return Ok(()) };
    load(&fleet, &debian::ETCD, "etcd", &["h1", "h2", "h3"])?;
    deploy(&fleet, "kv", FILE, "1")?;
    let placed = identities(&fleet)?;
    put(&fleet, MEMBERS[0], "first")?;
    wait_for_peers(&fleet, MEMBERS[0], 3)?;

    deploy(&fleet, "kv", FILE, "2")?;
    assert_eq!(identities(&fleet)?, placed);
    for member in MEMBERS {
        assert_eq!(shell(&fleet, member, "echo $IMAGE_VERSION")?, "2");
        wait_for_keys(&fleet, member, "first")?;
    }

    let survivor = placed.iter().find(|(_, (host, _))| host == "h1").context("no member runs on h1")?.0;
    without_host(&mut fleet, "h3", |fleet| {
        wait_for_peers(fleet, survivor, 2)?;
        put(fleet, survivor, "second")
    })?;
    assert_eq!(identities(&fleet)?, placed);
    MEMBERS.iter().try_for_each(|member| wait_for_keys(&fleet, member, "first second"))
}

/// The host and etcd's member id of each container, once all are healthy. The id is stored in the member's volume.
fn identities(fleet: &Fleet) -> Result<BTreeMap<String, (String, String)>> {
    let mut identities = BTreeMap::new();
    for container in wait_healthy(fleet, 3)? {
        let name = text(&container, "name");
        let status =
            wait_for("etcd reports its status", LIMIT, || shell(fleet, name, "etcdctl endpoint status").map(Some))?;
        let id = status.split(", ").nth(1).with_context(|| format!("no member id in {status:?}"))?;
        identities.insert(name.to_owned(), (text(&container, "host").to_owned(), id.to_owned()));
    }
    assert_eq!(identities.keys().collect::<Vec<_>>(), MEMBERS);
    Ok(identities)
}

fn put(fleet: &Fleet, member: &str, key: &str) -> Result<()> {
    let command = format!("etcdctl --endpoints http://kv_etcd:2379 put {key} value");
    wait_for(&format!("etcd stores {key}"), LIMIT, || shell(fleet, member, &command).map(|_| Some(())))
}

/// A serializable read is answered from the member's own data.
fn wait_for_keys(fleet: &Fleet, member: &str, expected: &str) -> Result<()> {
    wait_for(&format!("{member} has the keys {expected}"), LIMIT, || {
        let keys = shell(fleet, member, "etcdctl get --consistency s --keys-only --from-key a | xargs")?;
        ensure!(keys == expected, "it has {keys:?}");
        Ok(Some(()))
    })
}

fn wait_for_peers(fleet: &Fleet, member: &str, count: usize) -> Result<()> {
    wait_for(&format!("peers.etcd has {count} addresses"), LIMIT, || {
        Ok((shell(fleet, member, "getent hosts peers.etcd")?.lines().count() == count).then_some(()))
    })
}
