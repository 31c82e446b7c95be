//! When the proxies follow an upgrade of the agents.

use std::sync::Arc;

use remuda_api::ingress::{FEATURE, IngressSettings};
use remuda_api::link::{HostFacts, Report};
use remuda_decide::hosts::report;
use remuda_decide::resume;
use remuda_decide::state::Node;
use remuda_ingress::service;

use super::support::{CONTEXT, Fleet, NOW_MS};

fn facts(node_id: u32, version: &str) -> HostFacts {
    HostFacts {
        name: format!("h{node_id}"),
        underlay_ip: format!("192.0.2.{node_id}"),
        product_version: version.into(),
        features: vec![FEATURE.into()],
        ..HostFacts::default()
    }
}

impl Fleet {
    fn connect(&mut self, node_id: u32, version: &str) {
        report::connected(&mut self.state, node_id, Some(&facts(node_id, version)), 0, NOW_MS);
    }

    fn report(&mut self, node_id: u32, is_applied: bool) {
        report::apply(&mut self.state, node_id, &Report { is_applied, ..Report::default() }, NOW_MS);
    }

    fn proxy_version(&mut self) -> String {
        let table = self.table();
        self.state.revision += 1;
        service::follow(&mut self.state, &table, CONTEXT).unwrap();
        service::proxy(&self.state).unwrap().spec.environment["REMUDA_AGENT_VERSION"].clone()
    }
}

#[test]
fn proxies_are_replaced_only_after_the_last_upgraded_agent_has_applied_an_assignment() {
    let mut fleet = Fleet::off();
    for id in [1, 2] {
        let node = Node { id, name: format!("h{id}"), facts: facts(id, "1"), ..Node::default() };
        fleet.state.nodes.insert(id, Arc::new(node));
        fleet.report(id, true);
    }
    fleet.enable(IngressSettings::default());

    fleet.connect(1, "2");
    fleet.report(1, true);
    assert_eq!(fleet.proxy_version(), "1", "one agent is old");
    fleet.connect(2, "2");
    fleet.report(2, false);
    assert_eq!(fleet.proxy_version(), "1", "one agent is loading its programs");
    fleet.state = resume::with_live(fleet.state.clone(), |_| None);
    fleet.report(1, true);
    assert_eq!(fleet.proxy_version(), "1", "a restarted server has no report of that agent");
    fleet.report(2, true);
    assert_eq!(fleet.proxy_version(), "2");
}
