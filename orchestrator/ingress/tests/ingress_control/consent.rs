//! Routers that an upgrade could make public.

use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::ingress::IngressSettings;
use remuda_decide::state::{DisabledRouters, Node};
use remuda_ingress::{consent, service};

use super::support::{CONTEXT, Fleet, NOW_MS, stack};

/// Release 0.1.0 served only `site`.
const ROUTERS: [&str; 11] = [
    "routers.site.rule=Host(`a.test`)",
    "routers.site.middlewares=zip",
    "middlewares.zip.compress=true",
    "routers.admin.rule=Host(`admin.test`)",
    "routers.admin.middlewares=prefix",
    "middlewares.prefix.addprefix.prefix=/admin",
    "routers.debug.rule=Host(`a.test`) && Query(`debug`, `1`)",
    "routers.quiet.rule=Host(`quiet.test`)",
    "routers.quiet.observability.accesslogs=false",
    "traefik.tcp.routers.db.rule=HostSNI(`db.test`)",
    "traefik.tcp.routers.db.tls=true",
];

impl Fleet {
    /// Starts as the new release, on a store in which the previous one has left `record`.
    fn upgrade(&mut self, record: DisabledRouters) {
        Arc::make_mut(&mut self.state.ingress).disabled_routers = record;
        consent::review(&mut self.state, &self.cache, NOW_MS);
        let table = self.table();
        service::follow(&mut self.state, &table, CONTEXT).unwrap();
    }

    fn run_agent(&mut self, version: &str) {
        let mut node = Node { id: 1, ..Node::default() };
        node.facts.product_version = version.into();
        node.facts.features = vec![remuda_api::ingress::FEATURE.into(), remuda_routes::FEATURE.into()];
        self.state.nodes.insert(1, Arc::new(node));
        self.state.revision += 1;
        let table = self.table();
        service::follow(&mut self.state, &table, CONTEXT).unwrap();
    }

    fn served(&self) -> Vec<String> {
        let served = self.routes().into_iter().filter(|route| route.error.is_none());
        served.map(|route| route.name.replace("shop/app@", "")).collect()
    }
}

fn fleet() -> Fleet {
    let mut fleet = Fleet::on();
    fleet.deploy("shop", &stack(&ROUTERS)).unwrap();
    assert_eq!(fleet.served().len(), 5, "{:#?}", fleet.routes());
    fleet
}

#[test]
fn routers_that_0_1_0_disabled_stay_disabled_until_they_are_activated() {
    let mut fleet = fleet();
    fleet.upgrade(DisabledRouters::default());
    assert_eq!(fleet.served(), ["site"]);
    assert_eq!(fleet.route("http://a.test/?debug=1").name, "shop/app@site");
    let error = fleet.route("http://admin.test/").error.unwrap();
    assert!(error.contains("--activate shop/app@admin"), "{error}");

    fleet.deploy("shop", &stack(&ROUTERS)).unwrap();
    fleet.enable(IngressSettings { access_log: false, ..IngressSettings::default() });
    assert!(consent::activate(&mut fleet.state, &["all".into(), "shop/app@typo".into()], NOW_MS).is_err());
    assert_eq!(fleet.served(), ["site"]);
    consent::activate(&mut fleet.state, &["shop/app@admin".into()], NOW_MS).unwrap();
    assert_eq!(fleet.served(), ["admin", "site"]);
    consent::activate(&mut fleet.state, &["all".into()], NOW_MS).unwrap();
    assert_eq!(fleet.served().len(), 5);
}

#[test]
fn routers_that_0_2_0_served_stay_active_unless_the_proxy_had_no_such_target() {
    let mut fleet = fleet();
    fleet.run_agent("0.2.0");
    fleet.upgrade(DisabledRouters::default());
    assert_eq!(fleet.served().len(), 5);
    Arc::make_mut(&mut fleet.state.ingress).targets.clear();
    fleet.upgrade(DisabledRouters::default());
    assert_eq!(fleet.served(), [""; 0]);
}

#[test]
fn routers_that_0_2_0_served_stay_active_if_the_agents_are_upgraded_first() {
    for (agents, server, served) in [("0.2.0", None, 5), ("0.1.0", Some("0.2.0"), 5), ("0.1.0", Some("0.1.0"), 1)] {
        let mut fleet = fleet();
        if let Some(server) = server {
            fleet.state.record(NOW_MS, EventKind::ServerStarted, "server", format!("version {server}"));
        }
        fleet.run_agent(agents);
        fleet.run_agent("0.3.0");
        fleet.upgrade(DisabledRouters::default());
        assert_eq!(fleet.served().len(), served, "{agents} {server:?}");
    }
}

#[test]
fn a_later_release_keeps_disabled_the_routers_that_this_one_records_as_disabled() {
    let mut fleet = Fleet::on();
    let labels = ["routers.a.rule=Host(`a.test`)", "routers.b.rule=Host(`b.test`)", "routers.b.unknown=1"];
    fleet.deploy("shop", &stack(&labels)).unwrap();
    let mut record = fleet.state.ingress.disabled_routers.clone();
    record.version = "earlier".into();
    // The same effect as a release that learns the option.
    fleet.deploy("shop", &stack(&labels[..2])).unwrap();
    assert_eq!(fleet.served(), ["a", "b"]);
    fleet.upgrade(record);
    assert_eq!(fleet.served(), ["a"]);
    fleet.deploy("shop", &stack(&labels[..1])).unwrap();
    fleet.deploy("shop", &stack(&labels[..2])).unwrap();
    assert_eq!(fleet.served(), ["a"], "a rollback is no consent");
    fleet.deploy("shop", &stack(&[labels[0], "routers.c.rule=Host(`b.test`)"])).unwrap();
    assert_eq!(fleet.served(), ["a", "c"], "a renamed router is a new one");
}
