//! The problems of hosts with only IPv6.

use std::sync::Arc;

use remuda_api::resource::status::Severity;

use crate::status_ui::{fleet, healthy, status};

#[test]
fn hosts_without_a_common_family_are_one_problem_in_a_fleet_of_any_size() {
    let mut state = fleet(1_000, 1);
    for node in state.nodes.values_mut().skip(500).map(Arc::make_mut) {
        node.facts.underlay_ip = format!("2001:db8::{}", node.id);
    }
    let found = status(&state, healthy());
    let kinds: Vec<&str> = found.problems.iter().map(|problem| problem.kind.as_str()).collect();
    assert_eq!(kinds, ["no-common-family", "ipv6-prefix-missing"]);
    assert!(found.problems[0].message.contains("only IPv6 (h501, h502, h503 and 497 more)"), "{found:?}");
    assert!(found.host_list.iter().all(|host| host.severity == Severity::Ok));

    Arc::make_mut(&mut state.fleet).prefix6 = "fd42::/96".parse().ok();
    for node in state.nodes.values_mut().take(500).map(Arc::make_mut) {
        node.facts.underlay_ip6 = format!("2001:db8::{}", node.id);
    }
    assert_eq!(status(&state, healthy()).severity, Severity::Ok);
}
