//! The Maglev tables of different nodes.

use std::net::Ipv4Addr;
use std::time::Duration;

use remuda_agent_kubernetes::objects::Kind;
use remuda_agent_kubernetes::translate::Reason;
use remuda_ring::Ring;
use serde_json::{Value, json};

use super::cluster::*;

fn web() -> Value {
    service("web", "10.96.0.20", json!({ "type": "NodePort", "ports": [{ "port": 80, "nodePort": 30080 }] }))
}

fn ready_pod(ip: &str, minute: u32) -> Value {
    let status = json!({ "conditions": [{ "type": "Ready", "status": "True", "lastTransitionTime": time(minute) }] });
    created(with(pod(&pod_name(ip), ip, json!({})), json!({ "status": status })), minute)
}

/// For each slot, the address of its owner and the nodes of its previous owners, as the dataplane uses them.
fn slots(cluster: &Cluster) -> Vec<(Option<Ipv4Addr>, Vec<u16>)> {
    let ring = cluster.frontend(node_port(30080)).ring.as_ref().expect("a table");
    let ring = Ring::of_checkpoint(&ring.0.checkpoint).expect("a valid checkpoint");
    let backend = |id: &u32| cluster.desired().backends.get(id);
    let nodes = |ids: &[u32]| ids.iter().filter_map(backend).map(|backend| backend.node_id).collect();
    ring.slots().iter().map(|slot| (backend(&slot.owner).map(|owner| owner.ip), nodes(&slot.previous))).collect()
}

#[test]
fn nodes_with_different_histories_and_ids_have_the_same_table() {
    let mut first = Cluster::new();
    first.put((4..=8).map(node).chain([web()]));
    let ips: Vec<String> = (1..=8).map(|node| format!("10.244.{node}.2")).collect();
    for count in 1..=ips.len() {
        first.put([slice("web-a", 8080, ips[..count].iter().map(|ip| ready(ip)).collect())]);
        first.put([ready_pod(&ips[count - 1], count as u32)]);
    }
    let inherited: Vec<_> = ips.iter().zip(1..).map(|(ip, id)| (id, ip.parse().unwrap(), 0)).collect();
    let second = first.restarted("n5", &inherited);
    assert_eq!(second.frontend(node_port(30080)).backends, [1, 2, 3, 4, 5, 6, 7, 8]);
    assert!(slots(&first) == slots(&second));
}

#[test]
fn a_flow_is_found_from_a_node_that_started_after_its_backend_was_replaced() {
    let (old, new) = (["10.244.1.2", "10.244.2.2"], ["10.244.3.2", "10.244.3.3"]);
    let mut cluster = Cluster::new();
    cluster.put(old.map(|ip| ready_pod(ip, 1)).into_iter().chain([web(), slice("web-a", 8080, old.map(ready).into())]));
    let before = slots(&cluster);
    let endpoints = old.map(terminating).into_iter().chain(new.map(ready)).collect();
    cluster.put(new.map(|ip| ready_pod(ip, 9)).into_iter().chain([slice("web-a", 8080, endpoints)]));
    let node_of = |ip| cluster.desired().backends.values().find(|backend| Some(backend.ip) == ip).unwrap().node_id;
    for ((was, _), (is, previous)) in before.into_iter().zip(slots(&cluster.restarted("n3", &[]))) {
        assert!(new.contains(&is.unwrap().to_string().as_str()) && previous.contains(&node_of(was)));
    }
}

#[test]
fn after_a_selector_change_the_old_pods_drain_until_they_end_or_an_hour_has_passed() {
    let ips = |last: u8| Vec::from_iter((1..=8).map(|node| format!("10.244.{node}.{last}")));
    let (blue, green) = (ips(2), ips(3));
    let select = |ips: &[String]| slice("web-a", 8080, ips.iter().map(|ip| ready(ip)).collect());
    let mut cluster = Cluster::new();
    cluster.put((4..=8).map(node).chain(green.iter().map(|ip| ready_pod(ip, 1))));
    cluster.put(blue.iter().map(|ip| ready_pod(ip, 9)).chain([web(), select(&blue)]));
    let before = slots(&cluster);
    for ips in [&green, &blue, &green] {
        cluster.put([select(ips)]);
    }
    let node_of = |ip| cluster.desired().backends.values().find(|backend| Some(backend.ip) == ip).unwrap().node_id;
    for ((was, _), (is, previous)) in before.into_iter().zip(slots(&cluster)) {
        assert!(green.contains(&is.unwrap().to_string()));
        assert!(node_of(was) == node_of(is) || previous.contains(&node_of(was)));
    }
    assert_eq!(cluster.targets(node_port(30080)), Vec::from_iter(green.iter().map(|ip| format!("{ip}:8080"))));

    cluster.delete(Kind::Pod, &format!("default/{}", pod_name(&blue[0])));
    for (elapsed_s, count) in [(3599, 15), (3600, 8)] {
        cluster.translator.set_time(Duration::from_secs(elapsed_s));
        cluster.translate();
        assert_eq!(cluster.desired().backends.values().count(), count);
    }
}

#[test]
fn a_pod_that_has_left_drains_through_unrelated_changes_until_its_service_needs_no_drain() {
    let (old, select) = ("10.244.1.2", |ip| slice("web-a", 8080, vec![ready(ip)]));
    let mut cluster = Cluster::new();
    cluster.put([web(), ready_pod(old, 1), select(old)]);
    cluster.put([select("10.244.2.2")]);
    for unrelated in [ready_pod(old, 2), ready_pod("10.244.3.2", 1), node(4)] {
        cluster.put([unrelated]);
        assert_eq!(cluster.desired().backends.values().count(), 2);
    }
    cluster.put([service("web", "10.96.0.20", json!({}))]);
    assert_eq!(cluster.desired().backends.values().count(), 1);
}

#[test]
fn a_pod_that_has_left_keeps_no_udp_flow_and_no_address_that_another_pod_has() {
    for (protocol, draining) in [("UDP", 0), ("TCP", 1)] {
        let ports = json!({ "ports": [{ "name": "", "port": 8080, "nodePort": 30080, "protocol": protocol }] });
        let select = |ip| with(slice("web-a", 8080, vec![ready(ip)]), ports.clone());
        let mut cluster = Cluster::new();
        cluster.put([with(web(), json!({ "spec": ports })), ready_pod("10.244.1.2", 1), select("10.244.1.2")]);
        cluster.put([select("10.244.2.2")]);
        assert_eq!(cluster.desired().backends.values().count(), 1 + draining, "{protocol}");
        cluster.put([pod(&pod_name("10.244.1.2"), "10.244.1.3", json!({}))]);
        assert_eq!(cluster.desired().backends.values().count(), 1, "{protocol}");
    }
}

#[test]
fn a_pod_that_is_still_starting_does_not_change_the_table() {
    let mut cluster = Cluster::new();
    cluster.put([web(), slice("web-a", 8080, vec![ready("10.244.1.2")])]);
    let starting = pod(&pod_name("10.244.2.2"), "10.244.2.2", json!({}));
    let delta = cluster.put([starting, slice("web-a", 8080, vec![ready("10.244.1.2"), unready("10.244.2.2")])]);
    assert_eq!(delta.unwrap().rings, []);
}

#[test]
fn an_annotation_sets_the_size_of_the_table() {
    let sized = |size: &str| with(web(), json!({ "metadata": { "annotations": { "remuda.io/table-slots": size } } }));
    let mut cluster = Cluster::new();
    cluster.put([sized("16372"), slice("web-a", 8080, vec![ready("10.244.1.2")])]);
    assert_eq!((slots(&cluster).len(), cluster.take_warnings()), (16_372, vec![]));
    cluster.put([sized("many")]);
    let warning = ("default/web".into(), Reason::UnsupportedSetting);
    assert_eq!((slots(&cluster).len(), cluster.take_warnings()), (4093, vec![warning]));
}
