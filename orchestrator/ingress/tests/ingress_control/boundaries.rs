//! What the routes of one stack cannot take from other stacks, or from the imported configuration.

use remuda_api::ingress::IngressSettings;
use remuda_ingress::Table;
use remuda_ingress::view::View;

use super::support::{Fleet, Inverter, NOW_MS, stack};

fn stream(host: &str, entry_point: &str, option: &str) -> String {
    let labels = [format!("rule=HostSNI(`{host}`)"), format!("entrypoints={entry_point}"), option.to_owned()];
    stack(&labels.map(|label| format!("traefik.tcp.routers.t.{label}")).each_ref().map(String::as_str))
}

fn site(rule: &str, entry_point: &str) -> String {
    stack(&[&format!("routers.r.rule={rule}"), &format!("routers.r.entrypoints={entry_point}")])
}

impl Fleet {
    fn has_installed(&self, stack: &str) -> bool {
        assert_eq!(*self.table(), Table::compile(&self.state));
        self.table().entries().any(|entry| entry.stack == stack && entry.is_installed())
    }
}

#[test]
fn a_confined_stream_route_loses_against_a_newer_route_of_another_stack() {
    for option in ["tls.passthrough=true", "tls=true", "tls.unknown=true"] {
        for (rule, is_kept) in [
            ("Host(`www.bank.test`)", false),
            ("Host(`www.bank.test`) && PathPrefix(`/pay`)", false),
            ("HostRegexp(`^.+[.]bank[.]test$`)", false),
            ("Host(`other.test`)", true),
            ("PathPrefix(`/`)", true),
        ] {
            let mut fleet = Fleet::on();
            fleet.deploy("shop", &stream("www.bank.test", "websecure", option)).unwrap();
            fleet.confine("shop");
            fleet.deploy("bank", &site(rule, "websecure")).unwrap();
            assert_eq!((fleet.has_installed("shop"), fleet.has_installed("bank")), (is_kept, true), "{rule} {option}");
            fleet.deploy("bank", &site("Host(`moved.test`)", "websecure")).unwrap();
            assert!(fleet.has_installed("shop"), "{rule} {option}");
        }
    }
}

#[test]
fn a_confined_stream_route_without_a_name_needs_a_port_of_its_own() {
    for (entry_point, option) in [("websecure", "tls=true"), ("websecure", "priority=1"), ("db", "priority=1")] {
        let mut fleet = Fleet::off();
        fleet.enable(IngressSettings { entry_points: [("db".into(), "5432".into())].into(), ..Default::default() });
        fleet.deploy("shop", &stream("*", entry_point, option)).unwrap();
        assert!(fleet.has_installed("shop"));
        fleet.confine("shop");
        assert_eq!(fleet.has_installed("shop"), entry_point == "db");
        fleet.deploy("bank", &site("Host(`bank.test`)", entry_point)).unwrap();
        assert!(!fleet.has_installed("shop") && fleet.has_installed("bank"));
    }
}

fn sharing(host: &str, share: Option<&str>) -> String {
    let mut labels = vec![format!("routers.r.rule=Host(`{host}`)"), "routers.r.tls=true".to_owned()];
    labels.extend(share.map(|stack| format!("io.remuda.share.host.{host}={stack}")));
    stack(&labels.iter().map(String::as_str).collect::<Vec<_>>())
}

#[test]
fn a_confined_tls_stream_on_its_own_port_gets_no_certificate_of_another_stack() {
    for (host, option, share, is_kept) in [
        ("bank.test", "tls=true", None, false),
        ("*", "tls=true", None, false),
        ("bank.test", "tls=true", Some("shop"), true),
        ("bank.test", "tls.passthrough=true", None, true),
        ("shop.test", "tls=true", None, true),
    ] {
        let mut fleet = Fleet::off();
        fleet.enable(IngressSettings { entry_points: [("db".into(), "5432".into())].into(), ..Default::default() });
        fleet.deploy("bank", &sharing("bank.test", share)).unwrap();
        fleet.deploy("shop", &stream(host, "db", option)).unwrap();
        fleet.confine("shop");
        assert_eq!((fleet.has_installed("shop"), fleet.has_installed("bank")), (is_kept, true), "{host} {option}");
        fleet.edit("bank", |service| service.removing = true);
        assert!(fleet.has_installed("shop"), "{host} {option}");
    }
}

#[test]
fn a_confined_https_route_without_a_name_gets_no_certificate_of_another_stack() {
    for (rule, share, is_kept) in
        [("PathPrefix(`/`)", None, false), ("PathPrefix(`/`)", Some("shop"), true), ("Host(`shop.test`)", None, true)]
    {
        let mut fleet = Fleet::off();
        let entry_points = [("admin".into(), "https:9443".into())].into();
        fleet.enable(IngressSettings { entry_points, ..Default::default() });
        fleet.deploy("shop", &site(rule, "admin")).unwrap();
        fleet.confine("shop");
        fleet.deploy("bank", &sharing("bank.test", share)).unwrap();
        assert!(fleet.has_installed("shop"), "an upgrade keeps the route");
        fleet.edit("shop", |service| service.is_fully_confined = true);
        assert_eq!((fleet.has_installed("shop"), fleet.has_installed("bank")), (is_kept, true), "{rule}");
    }
}

#[test]
fn the_domains_of_a_confined_router_order_no_name_of_another_stack() {
    for (share, expected) in [(None, "shop.x.test y.test"), (Some("shop"), "*.x.test bank.x.test shop.x.test y.test")] {
        let mut fleet = Fleet::off();
        fleet.enable(IngressSettings { require_resolver: true, ..Default::default() });
        let labels =
            ["rule=Host(`shop.x.test`)", "tls.certresolver=le", "tls.domains[0].sans=*.x.test,bank.x.test,y.test"];
        fleet.deploy("bank", &sharing("bank.x.test", share)).unwrap();
        fleet
            .deploy("shop", &stack(&labels.map(|one| format!("routers.r.{one}")).each_ref().map(String::as_str)))
            .unwrap();
        fleet.confine("shop");
        assert!(fleet.has_installed("shop"));
        let table = fleet.table();
        assert_eq!(table.tls_hosts().map(String::as_str).collect::<Vec<_>>().join(" "), expected);
        let warnings = View::new(&fleet.state, &table, &Inverter, NOW_MS).status().warnings;
        assert_eq!(
            warnings.iter().filter(|one| one.contains("of stack bank")).count(),
            if share.is_none() { 2 } else { 0 }
        );
    }
}

#[test]
fn a_stream_route_conflicts_with_the_https_route_of_another_stack() {
    for option in ["tls.passthrough=true", "tls=true"] {
        let mut fleet = Fleet::on();
        fleet.deploy("bank", &site("Host(`bank.test`)", "websecure")).unwrap();
        assert!(fleet.deploy("shop", &stream("bank.test", "websecure", option)).unwrap_err().contains("conflict"));
    }
}

fn importing(pairs: &[(&str, &str)]) -> IngressSettings {
    let definitions = pairs.iter().map(|(key, value)| (format!("http.{key}"), (*value).to_owned())).collect();
    IngressSettings { definitions, ..Default::default() }
}

#[test]
fn a_confined_service_gets_imported_request_headers_only_as_defaults() {
    let settings = importing(&[
        ("middlewares.token.headers.customRequestHeaders.Authorization", "Bearer abc"),
        ("middlewares.kept@docker.headers.customRequestHeaders.X-Forwarded-Token", "abc"),
        ("middlewares.all.chain.middlewares", "token"),
        ("middlewares.proto.headers.customRequestHeaders.X-Forwarded-Proto", "https"),
        ("middlewares.proto.headers.customRequestHeaders.Cookie", ""),
    ]);
    for (name, default, is_served) in [
        ("token@file", None, false),
        ("kept", None, false),
        ("all@file", None, false),
        ("own", None, false),
        ("own", Some("proto@file"), false),
        ("proto@file", None, true),
        ("proto@file", Some("token@file"), true),
        ("all@file", Some("all@file"), true),
    ] {
        let mut fleet = Fleet::off();
        let default_middlewares = default.into_iter().map(str::to_owned).collect();
        fleet.enable(IngressSettings { default_middlewares, ..settings.clone() });
        let used = format!("routers.r.middlewares={name}");
        let labels = ["routers.r.rule=Host(`a.test`)", &used, "middlewares.own.chain.middlewares=all@file"];
        fleet.deploy("s", &stack(&labels)).unwrap();
        assert_eq!(fleet.route("http://a.test/").error, None, "{name}");
        fleet.confine("s");
        assert_eq!(fleet.route("http://a.test/").error.is_none(), is_served, "{name} {default:?}");
    }
}

#[test]
fn stacks_share_a_catch_all_redirect_behind_default_middlewares() {
    let mut fleet = Fleet::off();
    let settings = importing(&[("middlewares.zip.compress", "true")]);
    fleet.enable(IngressSettings { default_middlewares: vec!["zip@file".into()], ..settings });
    let labels =
        ["routers.r.rule=HostRegexp(`.+`)", "routers.r.middlewares=up", "middlewares.up.redirectscheme.scheme=https"];
    for name in ["a", "b"] {
        fleet.deploy(name, &stack(&labels)).unwrap();
        assert!(fleet.has_installed(name));
    }
    assert!(fleet.deploy("c", &stack(&labels[..1])).unwrap_err().contains("conflict"));
}

#[test]
fn errors_and_warnings_quote_no_imported_value() {
    let mut fleet = Fleet::off();
    fleet.enable(importing(&[
        ("middlewares.a.ipAllowList.sourceRange", "a\"hunter2"),
        ("middlewares.b.basicAuth.users", "hunter2"),
        ("middlewares.c.redirectRegex.regex", "(hunter2"),
        ("middlewares.c.redirectRegex.replacement", "/"),
        ("middlewares.d.headers.customRequestHeaders.X-Token", "hunter2\nx"),
        ("middlewares.e.compress.unknown", "hunter2"),
        ("services.f.loadBalancer.servers[0].url", "hunter2://nas.test"),
    ]));
    let warnings =
        fleet.deploy("s", &stack(&["routers.r.rule=Host(`a.test`)", "routers.r.middlewares=a@file"])).unwrap();
    let status = View::new(&fleet.state, &fleet.table(), &Inverter, NOW_MS).status();
    assert!(status.warnings.len() == 6 && status.routes[0].error.is_some(), "{:?}", status.warnings);
    let text = format!("{warnings:?} {:?} {:?}", status.warnings, status.routes);
    assert!(!text.contains("hunter2") && text.contains("unknown"), "{text}");
}
