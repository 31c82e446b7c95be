//! The settings that shorten the path of packets.

use remuda_agent_kubernetes::Options;
use remuda_agent_kubernetes::translate::Reason;
use serde_json::json;

use super::cluster::*;

#[test]
fn the_annotation_for_direct_server_return_overrides_the_option() {
    for has_dsr in [false, true] {
        for (value, expected) in [(None, has_dsr), (Some("true"), true), (Some("false"), false), (Some("on"), has_dsr)]
        {
            let mut cluster = Cluster::with(Options { has_dsr, ..options("n1") });
            let web = service("web", "10.96.0.9", json!({ "ports": [{ "port": 80, "nodePort": 30080 }] }));
            cluster.put([with(web, json!({ "metadata": { "annotations": { "remuda.io/dsr": value } } }))]);
            assert_eq!(cluster.frontend(node_port(30080)).settings.dsr, expected, "{value:?}");
            let warning = (value == Some("on")).then(|| ("default/web".to_owned(), Reason::UnsupportedSetting));
            assert_eq!(cluster.take_warnings(), Vec::from_iter(warning));
        }
    }
}

#[test]
fn a_node_routes_natively_only_with_the_peers_that_announce_it() {
    for (routes_natively, expected) in [(true, [true, true, false]), (false, [false; 3])] {
        let mut cluster = Cluster::with(Options { routes_natively, ..options("n1") });
        cluster.put([with(node(2), json!({ "metadata": { "annotations": { "remuda.io/routing": "native" } } }))]);
        let found: Vec<bool> = cluster.assignment().nodes.iter().map(|node| node.routes_natively).collect();
        assert_eq!((found, cluster.desired().host.routes_natively), (expected.to_vec(), routes_natively));
    }
}
