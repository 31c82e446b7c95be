//! The servers that routes and middlewares call: how their addresses are found, and what older agents receive.

use std::sync::Arc;

use remuda_api::ingress::{FEATURE, IngressSettings};
use remuda_api::link::{ContainerStatus, HostFacts, Report};
use remuda_decide::hosts::report;
use remuda_decide::state::{Container, Node, Service};
use remuda_ingress::delivery::Encoder;
use remuda_ingress::service;
use remuda_routes::part::{Part, Targets};
use remuda_routes::{BackendProtocol, Rule};

use super::support::{CONTEXT, Fleet, Inverter, NOW_MS, merged, stack};

const AUTH_SERVER: &str = "services: {app: {image: localhost/auth, container_name: authelia}}";

fn guarded(address: &str, more: &[&str]) -> String {
    let address = format!("middlewares.sso.forwardauth.address={address}");
    let router = ["routers.r.rule=Host(`a.test`)", "routers.r.entrypoints=web", "routers.r.middlewares=sso", &address];
    stack(&[&router[..], more].concat())
}

impl Fleet {
    pub fn delivered(&self) -> Part {
        merged(&Encoder::default().bundle(&self.state, &self.cache, &Inverter))
    }

    /// What the first middleware of the route for `a.test` calls.
    pub fn helper(&self) -> Result<Targets, String> {
        let (status, part) = (self.route("http://a.test/"), self.delivered());
        let route = part.routes.iter().find(|route| route.name == status.name).unwrap();
        status.error.map_or_else(|| Ok(part.upstreams[route.middlewares[0].upstream().unwrap()].clone()), Err)
    }

    pub fn helper_path(&self) -> Result<String, String> {
        self.helper().map(|targets| self.state.services[&targets.services[0].service_id].path())
    }

    pub fn confine(&mut self, stack: &str) {
        self.edit(stack, |service| service.confined_to = Some([stack.to_owned()].into()));
    }

    pub fn add_host(&mut self, id: u32, features: &[&str]) {
        let features = features.iter().map(|name| (*name).to_owned()).collect();
        let runtimes = vec!["docker".into(), "process".into()];
        let facts = HostFacts { features, runtimes, underlay_ip: format!("192.0.2.{id}"), ..HostFacts::default() };
        self.state.nodes.insert(id, Arc::new(Node { id, name: format!("h{id}"), facts, ..Node::default() }));
    }
}

#[test]
fn an_auth_server_is_found_by_any_of_its_names_and_the_proxy_may_reach_it() {
    for name in ["authelia", "app.sso", "sso_app", "tasks.sso_app", "SSO-app-1"] {
        let mut fleet = Fleet::on();
        fleet.deploy("s", &guarded(&format!("http://{name}:9091/api/verify?rd=x"), &[])).unwrap();
        assert!(fleet.helper().is_ok_and(|targets| targets.services.is_empty()) == name.contains('.'), "{name}");
        fleet.deploy("sso", AUTH_SERVER).unwrap();
        assert_eq!(fleet.helper_path().as_deref(), Ok("sso/app"), "{name}");
        assert_eq!(fleet.state.ingress.targets[&fleet.state.service("sso", "app").unwrap().id], [9091].into());
    }
}

#[test]
fn a_name_of_two_other_stacks_disables_the_route_and_a_limited_key_cannot_take_it_over() {
    let mut fleet = Fleet::on();
    fleet.deploy("s", &guarded("http://authelia", &[])).unwrap();
    for name in ["sso", "shop"] {
        fleet.deploy(name, AUTH_SERVER).unwrap();
    }
    assert!(fleet.helper().unwrap_err().contains("sso/app or shop/app"));
    fleet.confine("shop");
    assert_eq!(fleet.helper_path().as_deref(), Ok("sso/app"));
    fleet.confine("sso");
    assert!(fleet.helper().is_err());
    fleet.deploy("s", &guarded("http://app.sso", &[])).unwrap();
    assert_eq!(fleet.helper_path().as_deref(), Ok("sso/app"));
}

#[test]
fn a_limited_stack_calls_only_shared_services() {
    let pages =
        ["routers.r.middlewares=e", "middlewares.e.errors.status=500-599", "middlewares.e.errors.service=pages"];
    let pages = stack(&[&pages[..], &["routers.r.rule=Host(`a.test`)"]].concat());
    for (text, kind) in [(guarded("http://app.bank:5432", &[]), "service.app"), (pages, "traefik-service.pages")] {
        let mut fleet = Fleet::on();
        let own = "services.pages.loadbalancer.server.port=80";
        fleet.deploy("bank", &stack(&[own])).unwrap();
        fleet.deploy("s", &text).unwrap();
        fleet.confine("s");
        assert!(fleet.helper().is_err() && fleet.table().targets().is_empty(), "{kind}");
        fleet.deploy("bank", &stack(&[own, &format!("io.remuda.share.{kind}=s")])).unwrap();
        assert_eq!(fleet.helper_path().as_deref(), Ok("bank/app"));
    }
}

#[test]
fn an_address_needs_host_access_and_a_name_cannot_lead_into_the_fleet_without_it() {
    for address in ["http://192.0.2.1:8443/", "http://[2001:db8::1]/", "http://192.0.2.1./"] {
        let mut fleet = Fleet::on();
        fleet.deploy("s", &guarded(address, &[])).unwrap();
        assert!(fleet.helper().unwrap_err().contains("host access"), "{address}");
        fleet.edit("s", |service| service.allows_net_raw = true);
        assert_eq!(fleet.helper().unwrap().addresses.len(), 1);
        Arc::make_mut(&mut fleet.state.fleet).settings.host_access = false;
        assert!(fleet.helper().is_err());
    }
    let mut fleet = Fleet::on();
    fleet.add_host(1, &[FEATURE, remuda_routes::FEATURE]);
    fleet.deploy("s", &guarded("https://login.example.test", &[])).unwrap();
    let targets = fleet.helper().unwrap();
    assert_eq!(
        (targets.protocol, targets.names[0].port, targets.names[0].is_unrestricted),
        (BackendProtocol::Https, 443, false)
    );
    let ranges = fleet.delivered().settings.unwrap().forbidden_ranges;
    let expected = "10.0.0.0/8 10.43.0.0/16 100.64.0.0/10 172.16.0.0/12 192.0.2.1/32 192.168.0.0/16 fc00::/7";
    assert_eq!(ranges.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "), expected);
}

#[test]
fn imported_routers_and_services_are_served_but_closed_to_limited_keys() {
    let definitions = [
        ("routers.nas.rule", "Host(`nas.test`)"),
        ("routers.nas.service", "nas"),
        ("services.nas.loadBalancer.servers[0].url", "https://192.0.2.9:5001"),
        ("services.nas.loadBalancer.serversTransport", "lax"),
        ("serversTransports.lax.insecureSkipVerify", "true"),
        ("middlewares.login@docker.compress", "true"),
    ];
    let definitions = definitions.iter().map(|(key, value)| (format!("http.{key}"), (*value).to_owned())).collect();
    let mut fleet = Fleet::off();
    fleet.enable(IngressSettings { definitions, ..Default::default() });
    assert_eq!(fleet.targets("http://nas.test/"), ["192.0.2.9:5001"]);
    assert!(fleet.delivered().upstreams["remuda-ingress/settings@nas"].tls.insecure_skip_verify);
    let labels = ["routers.r.rule=Host(`a.test`)", "routers.r.service=nas@file", "routers.r.middlewares=login"];
    fleet.deploy("s", &stack(&labels)).unwrap();
    assert_eq!(fleet.targets("http://a.test/"), ["192.0.2.9:5001"]);
    fleet.confine("s");
    assert_eq!(fleet.route("http://a.test/").state, "disabled");
}

#[test]
fn an_older_agent_gets_a_route_that_blocks_the_requests_which_it_cannot_serve() {
    let mut fleet = Fleet::off();
    fleet.add_host(1, &[FEATURE, remuda_routes::FEATURE]);
    fleet.add_host(2, &[FEATURE]);
    fleet.enable(IngressSettings::default());
    let more =
        ["routers.q.rule=Host(`b.test`) && !Query(`a`, `b`)", "routers.q.tls=true", "routers.t.rule=Host(`c.test`)"];
    let warnings = fleet.deploy("s", &guarded("http://app", &more)).unwrap();
    assert_eq!(warnings.iter().filter(|warning| warning.contains("on h2 are too old")).count(), 2, "{warnings:?}");
    assert!(fleet.route("http://a.test/").error.unwrap().contains("h2"));

    let encoder = Encoder::default();
    let [new, old] = [1, 2].map(|id| merged(&encoder.bundle_for(id, &fleet.state, &fleet.cache, &Inverter)));
    assert_eq!((new.routes.len(), new.upstreams.len()), (3, 4));
    assert!(old.routes.len() == 3 && !old.routes.iter().any(|route| route.needs_feature()));
    assert_eq!(old.routes[0].rule, Rule::Host("b.test".into()));
    assert_eq!(old.upstreams.keys().collect::<Vec<_>>(), ["s/app@t"]);

    let settings = IngressSettings { proxy_protocol_from: vec!["192.0.2.0/24".into()], ..Default::default() };
    assert!(service::enable(&mut fleet.state, settings, CONTEXT).unwrap_err()[0].message.contains("h2"));
}

#[test]
fn a_router_without_a_port_gets_the_one_that_the_image_exposes() {
    let mut fleet = Fleet::off();
    fleet.add_host(1, &[FEATURE, remuda_routes::FEATURE]);
    fleet.enable(IngressSettings::default());
    fleet.deploy("s", &stack(&["routers.r.rule=Host(`a.test`)"]).replace("[8000]", "[]")).unwrap();
    assert!(fleet.route("http://a.test/").error.unwrap().contains("port is unknown"));
    let Service { id: service_id, spec_revision: current, .. } = **fleet.state.service("s", "app").unwrap();
    let container =
        Container { name: "s-app-1".into(), service_id, node_id: 1, spec_revision: current, ..Default::default() };
    fleet.state.containers.insert(container.name.clone(), Arc::new(container));
    for (spec_revision, image_port) in [(current, 9091), (current - 1, 80)] {
        let status = ContainerStatus { name: "s-app-1".into(), spec_revision, image_port, ..Default::default() };
        report::apply(&mut fleet.state, 1, &Report { containers: vec![status], ..Report::default() }, NOW_MS);
        assert_eq!(fleet.targets("http://a.test/"), ["s/app:9091"]);
    }
}

#[test]
fn a_limited_stack_publishes_another_service_only_with_a_traefik_share() {
    for (kind, is_served) in [("service", false), ("traefik-service", true)] {
        let mut fleet = Fleet::on();
        fleet.deploy("bank", &stack(&[&format!("io.remuda.share.{kind}.app=s")])).unwrap();
        let labels = ["routers.r.rule=Host(`a.test`)", "services.x.loadbalancer.server.url=http://app.bank:5432"];
        fleet.deploy("s", &stack(&labels)).unwrap();
        assert_eq!(fleet.targets("http://a.test/"), ["bank/app:5432"]);
        fleet.confine("s");
        assert_eq!(fleet.route("http://a.test/").error.is_none(), is_served, "{kind}");
    }
}

#[test]
fn a_limited_key_cannot_take_over_a_name_that_looks_like_its_stack_and_service() {
    for name in ["login_app", "login-app-1"] {
        let mut fleet = Fleet::on();
        fleet.deploy("sso", &AUTH_SERVER.replace("authelia", name)).unwrap();
        fleet.deploy("s", &guarded(&format!("http://{name}"), &[])).unwrap();
        fleet.deploy("login", AUTH_SERVER).unwrap();
        fleet.confine("login");
        assert_eq!(fleet.helper_path().as_deref(), Ok("sso/app"), "{name}");
        fleet.deploy("sso", AUTH_SERVER).unwrap();
        assert!(fleet.helper().is_err(), "{name}");
        fleet.deploy("s", &guarded(&format!("http://{name}"), &["io.remuda.share.service.app=login"])).unwrap();
        assert_eq!(fleet.helper_path().as_deref(), Ok("login/app"), "{name}");
    }
}
