//! The annotations of adaptive balancing.

use remuda_agent_kubernetes::translate::Reason::UnsupportedSetting;
use serde_json::json;

use super::cluster::*;

#[test]
fn the_annotations_turn_adaptive_balancing_on_and_get_an_event_where_they_have_no_effect() {
    for (balance, warmup, protocol, affinity, expected_ms, has_warning) in [
        (None, None, "TCP", "None", None, false),
        (Some("adaptive"), None, "TCP", "None", Some(15_000), false),
        (Some("adaptive"), Some("2m"), "TCP", "None", Some(120_000), false),
        (Some("adaptive"), Some("soon"), "TCP", "None", Some(15_000), true),
        (Some("least"), None, "TCP", "None", None, true),
        (None, Some("2m"), "TCP", "None", None, true),
        (Some("adaptive"), None, "UDP", "None", None, true),
        (Some("adaptive"), None, "TCP", "ClientIP", None, true),
    ] {
        let mut cluster = Cluster::new();
        let spec = json!({ "ports": [{ "port": 80, "protocol": protocol }], "sessionAffinity": affinity });
        let annotations = json!({ "remuda.io/balance": balance, "remuda.io/warmup": warmup });
        let web = with(service("web", "10.96.0.9", spec), json!({ "metadata": { "annotations": annotations } }));
        cluster.put([web, slice("web-a", 80, vec![ready("10.244.2.2")])]);
        let web = cluster.service("web").clone();
        let found = (web.balance == "adaptive", web.adaptive.map(|adaptive| adaptive.warmup_ms));
        assert_eq!(found, (expected_ms.is_some(), expected_ms), "{balance:?} {warmup:?} {protocol} {affinity}");
        let warnings = Vec::from_iter(has_warning.then(|| ("default/web".to_owned(), UnsupportedSetting)));
        assert_eq!(cluster.take_warnings(), warnings);
    }
}
