//! Entry points with their defaults, TCP routers, and the names that are ordered.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::ingress::{AcmeSettings, DnsChallenge, EntryPointOptions, EntryPointRedirect, IngressSettings};
use remuda_ingress::{acme, service};

use super::support::{CONTEXT, Fleet, stack};

const RULE: &str = "routers.r.rule=Host(`a.test`)";

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// `web` redirects to `websecure`, which has these options.
fn imported(secure: EntryPointOptions) -> IngressSettings {
    let redirect =
        EntryPointRedirect { to: "websecure".into(), scheme: "https".into(), permanent: true, priority: None };
    let plain = EntryPointOptions { is_default: true, redirect: Some(redirect), ..Default::default() };
    let options = [("web".into(), plain), ("websecure".into(), EntryPointOptions { is_default: true, ..secure })];
    IngressSettings { entry_point_options: options.into(), require_resolver: true, ..Default::default() }
}

fn ordered(fleet: &Fleet) -> Vec<String> {
    fleet.table().tls_hosts().cloned().collect::<BTreeSet<_>>().into_iter().collect()
}

#[test]
fn a_router_without_entry_points_is_plain_with_a_warning_until_tls_is_the_default() {
    let mut fleet = Fleet::on();
    let warnings = fleet.deploy("s", &stack(&[RULE])).unwrap();
    assert!(warnings.len() == 1 && warnings[0].contains("--default-tls"), "{warnings:?}");
    assert_eq!(fleet.routes()[0].listeners, ["http:80"]);

    fleet.enable(IngressSettings { default_tls: true, ..Default::default() });
    assert_eq!(fleet.deploy("s", &stack(&[RULE])), Ok(vec![]));
    assert_eq!(fleet.targets("https://a.test/"), ["s/app:8000"]);
    assert!(fleet.trace("http://a.test/").steps.contains(&"redirects to https".to_owned()));
    fleet.deploy("s", &stack(&[RULE, "routers.r.entrypoints=web"])).unwrap();
    assert_eq!((fleet.routes()[0].listeners.len(), fleet.routes()[0].middlewares.len()), (1, 0));
}

#[test]
fn an_entry_point_redirects_every_name_and_runs_its_middlewares_on_routes_of_all_sources() {
    let mut fleet = Fleet::off();
    let mut settings = imported(EntryPointOptions { middlewares: vec!["office@file".into()], ..Default::default() });
    settings.definitions = map(&[("http.middlewares.office.ipAllowList.sourceRange[0]", "10.0.0.0/8")]);
    fleet.enable(settings.clone());
    fleet.deploy("s", &stack(&[RULE, "routers.r.middlewares=zip", "middlewares.zip.compress=true"])).unwrap();
    fleet.deploy("n", "services: {app: {image: localhost/app, x-remuda: {http: {host: n.test, tls: true}}}}").unwrap();
    assert_eq!(fleet.route("http://unknown.test/").name, "remuda-ingress/settings@web.redirect");
    assert_eq!(fleet.route("https://a.test/").middlewares, ["ip-allow-list", "compress"]);
    assert_eq!(fleet.route("https://n.test/").middlewares, ["redirect-scheme", "ip-allow-list"]);
    let warnings =
        fleet.deploy("p", "services: {app: {image: localhost/app, x-remuda: {http: {host: p.test, tls: false}}}}");
    assert!(warnings.unwrap()[0].contains("gets no request"));

    fleet.enable(IngressSettings { definitions: BTreeMap::new(), ..settings });
    for url in ["https://a.test/", "https://n.test/"] {
        assert!(fleet.route(url).error.unwrap().contains("default middleware \"office@file\""));
    }
}

#[test]
fn a_stack_cannot_replace_a_default_middleware() {
    let mut fleet = Fleet::off();
    fleet.enable(IngressSettings { default_middlewares: vec!["guard".into()], ..Default::default() });
    let chain = ["middlewares.guard.chain.middlewares=office", "middlewares.office.ipallowlist.sourcerange=10.0.0.0/8"];
    fleet.deploy("shared", &stack(&chain)).unwrap();
    fleet.deploy("s", &stack(&[RULE, "middlewares.office.compress=true"])).unwrap();
    assert!(fleet.route("http://a.test/").error.unwrap().contains("differently"));
    fleet.edit("s", |service| service.confined_to = Some(["s".to_owned()].into()));
    assert_eq!(fleet.route("http://a.test/").middlewares, ["ip-allow-list"]);
}

#[test]
fn entry_points_can_be_ports_and_carry_tcp_routers() {
    let mut fleet = Fleet::off();
    let entry_points = map(&[("db", "5432"), ("admin", "https:9443"), ("private", "off")]);
    fleet.enable(IngressSettings { entry_points, ..Default::default() });
    let tcp = |name: &str, rule: &str, options: &[&str]| {
        let options = options.iter().map(|option| format!("traefik.tcp.routers.{name}.{option}"));
        options.chain([format!("traefik.tcp.routers.{name}.rule=HostSNI(`{rule}`)")]).collect::<Vec<_>>()
    };
    let labels = [
        tcp("a", "*", &["entrypoints=db"]),
        tcp("b", "b.test", &["tls.passthrough=true"]),
        tcp("c", "c.test", &["entrypoints=db", "tls=true"]),
        tcp("d", "*", &[]),
        tcp("e", "e.test", &["entrypoints=db"]),
        ["routers.a.rule=Host(`a.test`)", "routers.a.entrypoints=admin,private"].map(str::to_owned).into(),
        ["routers.p.rule=Host(`p.test`)", "routers.p.entrypoints=private"].map(str::to_owned).into(),
    ];
    fleet.deploy("s", &stack(&labels.iter().flatten().map(String::as_str).collect::<Vec<_>>())).unwrap();
    let routes = fleet.routes().into_iter().map(|route| format!("{} {}", route.name, route.listeners.concat()));
    let expected = ["a https:9443", "p ", "a.tcp tcp:5432", "b.tcp sni:443", "c.tcp tls:5432", "d.tcp ", "e.tcp "];
    assert_eq!(routes.collect::<Vec<_>>(), expected.map(|route| format!("s/app@{route}")));
    assert_eq!(ordered(&fleet), ["a.test", "c.test"]);
    let ports: Vec<u16> = service::proxy(&fleet.state).unwrap().spec.ports.iter().map(|port| port.target).collect();
    assert_eq!(ports, [80, 443, 5432, 9443]);
}

#[test]
fn the_resolver_and_the_domains_decide_what_is_ordered() {
    let domains = ["tls.certresolver=le", "tls.domains[0].main=x.test", "tls.domains[0].sans=*.x.test"];
    let inherited =
        EntryPointOptions { has_resolver: true, tls_domains: vec!["*.y.test".into()], ..Default::default() };
    let (old, new) = (IngressSettings::default(), imported(EntryPointOptions::default()));
    for (settings, options, expected) in [
        (&old, &["tls=true"][..], &["a.x.test", "nas"][..]),
        (&old, &domains, &["a.x.test", "nas"]),
        (&old, &["tls.certresolver=none"], &[]),
        (&new, &["tls=true"], &[]),
        (&new, &["tls.certresolver=le"], &["a.x.test", "nas"]),
        (&new, &domains, &["*.x.test", "a.x.test", "x.test"]),
        (&imported(inherited.clone()), &[], &["*.y.test"]),
        (&imported(inherited.clone()), &["tls=true"], &[]),
        (&IngressSettings { tls_domains: vec!["z.test".into()], ..new.clone() }, &[], &["z.test"]),
    ] {
        let mut fleet = Fleet::off();
        fleet.enable(settings.clone());
        let labels: Vec<String> = options
            .iter()
            .chain(&["rule=Host(`a.x.test`) || Host(`nas`)"])
            .map(|one| format!("routers.r.{one}"))
            .collect();
        fleet.deploy("s", &stack(&labels.iter().map(String::as_str).collect::<Vec<_>>())).unwrap();
        assert_eq!(fleet.targets("https://nas/"), ["s/app:8000"]);
        assert_eq!(ordered(&fleet), expected, "{options:?}");
    }
    let mut fleet = Fleet::on();
    fleet
        .deploy("n", "services: {app: {image: localhost/app, x-remuda: {http: [a.test, {host: nas, acme: false}]}}}")
        .unwrap();
    assert_eq!(ordered(&fleet), ["a.test"]);
}

#[test]
fn imported_tls_options_that_restrict_clients_disable_routers() {
    for (key, value, is_served) in [
        ("default.minVersion", "VersionTLS12", true),
        ("default.minVersion", "VersionTLS13", false),
        ("default.clientAuth.clientAuthType", "RequireAndVerifyClientCert", false),
        ("other.clientAuth.clientAuthType", "RequireAndVerifyClientCert", true),
    ] {
        let mut fleet = Fleet::off();
        let definitions = map(&[(&format!("tls.options.{key}"), value)]);
        fleet.enable(IngressSettings { definitions, ..imported(EntryPointOptions::default()) });
        fleet.deploy("s", &stack(&[RULE])).unwrap();
        assert_eq!(fleet.route("https://a.test/").error.is_none(), is_served, "{key}");
    }
}

#[test]
fn the_drain_time_sets_the_stop_grace_period_and_replaces_no_proxy() {
    let mut fleet = Fleet::on();
    let before = service::proxy(&fleet.state).unwrap().clone();
    fleet.enable(IngressSettings { drain_timeout_ms: Some(3_600_000), ..Default::default() });
    let after = service::proxy(&fleet.state).unwrap();
    assert_eq!((before.spec.stop_grace_ms, after.spec.stop_grace_ms), (35_000, 3_610_000));
    assert_eq!(before.spec_revision, after.spec_revision);
}

#[test]
fn invalid_settings_are_rejected_by_field() {
    let usual = IngressSettings::default;
    for (field, settings) in [
        ("entry_points", IngressSettings { entry_points: map(&[("a", "udp:53")]), ..usual() }),
        ("entry_points", IngressSettings { entry_points: map(&[("a", "8442")]), ..usual() }),
        ("entry_points", IngressSettings { entry_points: map(&[("a", "https:80")]), ..usual() }),
        (
            "entry_point_options",
            IngressSettings { entry_points: map(&[("websecure", "off")]), ..imported(Default::default()) },
        ),
        ("definitions", IngressSettings { definitions: map(&[("http.middleware.a.compress", "true")]), ..usual() }),
        ("tls_domains", IngressSettings { tls_domains: vec!["a.*.test".into()], ..usual() }),
        ("proxy_protocol_from", IngressSettings { proxy_protocol_from: vec!["10.1".into()], ..usual() }),
        ("max_header_bytes", IngressSettings { max_header_bytes: Some(100), ..usual() }),
        ("idle_timeout_ms", IngressSettings { idle_timeout_ms: Some(0), ..usual() }),
        ("drain_timeout_ms", IngressSettings { drain_timeout_ms: Some(u64::MAX), ..usual() }),
    ] {
        let errors = service::enable(&mut Fleet::off().state, settings, CONTEXT).unwrap_err();
        assert_eq!(errors[0].field, format!("settings.{field}"));
    }
}

#[test]
fn an_imported_dns_provider_keeps_only_its_own_variables_and_needs_credentials() {
    for (names, kept) in
        [(["CF_DNS_API_TOKEN", "DB_PASSWORD"], Some("CF_DNS_API_TOKEN")), (["A_B", "DB_PASSWORD"], None)]
    {
        let variables = names.map(|name| (name.to_owned(), None)).into();
        let dns = Some(DnsChallenge { provider: "cloudflare".into(), variables, ..Default::default() });
        let mut settings = AcmeSettings { dns, ..Default::default() };
        assert_eq!(acme::imported::prune(&mut settings).len(), 1);
        assert_eq!(settings.dns.map(|dns| dns.variables.into_keys().collect::<String>()).as_deref(), kept);
    }
}
