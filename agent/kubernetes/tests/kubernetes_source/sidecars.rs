//! Per-packet translation, with which a sidecar sees the address that its application dialled.

use remuda_agent_kubernetes::Options;
use remuda_agent_kubernetes::objects::Kind;
use remuda_agent_kubernetes::translate::Reason;
use remuda_agent_model::attachment::{Attached, IdentitySource, with_attached};
use serde_json::{Value, json};

use super::cluster::*;

fn annotated(ip: &str, value: Option<&str>) -> Value {
    let annotations = value.map_or(json!({}), |value| json!({ "remuda.io/service-translation": value }));
    with(pod("meshed", ip, json!({})), json!({ "metadata": { "annotations": annotations } }))
}

#[test]
fn the_annotation_overrides_the_option_and_an_invalid_one_gets_a_warning() {
    let identity = IdentitySource::Endpoint { task_name: String::new() };
    let attached =
        [Attached { name: "default/meshed".into(), ip: [10, 244, 1, 2].into(), identity, ports: Vec::new() }];
    for is_per_packet in [false, true] {
        for (value, expected) in
            [(None, is_per_packet), (Some("per-packet"), true), (Some("socket"), false), (Some("on"), is_per_packet)]
        {
            let mut cluster = Cluster::with(Options { is_per_packet, ..options("n1") });
            cluster.put([annotated("10.244.1.2", value)]);
            let (_, desired) = with_attached(&cluster.assignment().into(), cluster.desired(), &attached);
            assert_eq!(attached[0].plug(&desired).is_per_packet, expected, "{value:?}");
            let warning = (value == Some("on")).then(|| ("default/meshed".to_owned(), Reason::UnsupportedSetting));
            assert_eq!(cluster.take_warnings(), Vec::from_iter(warning));
        }
    }
}

#[test]
fn a_pod_that_leaves_a_cluster_ip_drains_only_on_a_node_with_per_packet_pods() {
    let (old, new) = ("10.244.2.2", "10.244.3.2");
    for (client, backends) in [("10.244.1.9", 2), ("10.244.2.9", 1)] {
        let mut cluster = Cluster::new();
        cluster.put([annotated(client, Some("per-packet")), pod(&pod_name(old), old, json!({}))]);
        cluster.put([service("web", "10.96.0.20", json!({})), slice("web-a", 8080, vec![ready(old)])]);
        let before = cluster.frontend(vip("10.96.0.20", TCP, 80)).backends[0];
        cluster.put([slice("web-a", 8080, vec![ready(new)])]);
        assert_eq!(cluster.targets(vip("10.96.0.20", TCP, 80)), [format!("{new}:8080")]);
        assert_eq!(cluster.desired().backends.values().count(), backends);
        assert_eq!(cluster.desired().backends.get(&before).is_some_and(|one| one.ip.to_string() == old), backends == 2);
        cluster.delete(Kind::Pod, "default/meshed");
        cluster.translate();
        assert_eq!(cluster.desired().backends.values().count(), 1);
    }
}
