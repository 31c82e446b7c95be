//! The annotation that makes clients avoid failing backends.

use remuda_agent_kubernetes::translate::Reason::{UnsupportedBackend, UnsupportedSetting};
use serde_json::json;

use super::cluster::*;

#[test]
fn the_annotation_turns_ejection_on_and_gets_an_event_where_it_has_no_effect() {
    for (value, cluster_ip, protocol, endpoint, expected, reason) in [
        (None, "10.96.0.9", "TCP", "10.244.2.2", false, None),
        (Some("false"), "10.96.0.9", "TCP", "10.244.2.2", false, None),
        (Some("true"), "10.96.0.9", "TCP", "10.244.2.2", true, None),
        (Some("yes"), "10.96.0.9", "TCP", "10.244.2.2", false, Some(UnsupportedSetting)),
        (Some("true"), "None", "TCP", "10.244.2.2", false, Some(UnsupportedSetting)),
        (Some("true"), "10.96.0.9", "UDP", "10.244.2.2", false, Some(UnsupportedSetting)),
        (Some("true"), "10.96.0.9", "TCP", "192.0.2.2", true, Some(UnsupportedBackend)),
    ] {
        let mut cluster = Cluster::new();
        let web = service("web", cluster_ip, json!({ "ports": [{ "port": 80, "protocol": protocol }] }));
        let web = with(web, json!({ "metadata": { "annotations": { "remuda.io/eject": value } } }));
        cluster.put([web, slice("web-a", 80, vec![ready(endpoint)])]);
        assert_eq!(cluster.service("web").eject, expected, "{value:?} {cluster_ip} {protocol}");
        assert_eq!(cluster.take_warnings(), Vec::from_iter(reason.map(|reason| ("default/web".to_owned(), reason))));
    }
}
