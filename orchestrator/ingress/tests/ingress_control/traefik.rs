//! Traefik labels.

use remuda_api::ingress::IngressSettings;
use remuda_ingress::{exposure, service};
use remuda_routes::{BackendProtocol, Middleware};

use super::support::{CONTEXT, Fleet, USER, stack};

/// The usual pair of routers: one redirects with a middleware from another stack, and one has TLS and a password.
fn dashboard() -> String {
    stack(&[
        "traefik.docker.network=public",
        "routers.plain.rule=Host(`stats.example.com`)",
        "routers.plain.entrypoints=http",
        "routers.plain.middlewares=https-redirect",
        "routers.secure.rule=Host(`stats.example.com`)",
        "routers.secure.entryPoints=https",
        "routers.secure.tls=true",
        "routers.secure.tls.certresolver=le",
        "routers.secure.middlewares=login@docker",
        &format!("middlewares.login.basicauth.users={USER}"),
        "services.stats.loadbalancer.server.port=3000",
    ])
}

#[test]
fn a_typical_swarm_stack_is_routed_unedited() {
    let mut fleet = Fleet::on();
    assert_eq!(fleet.deploy("stats", &dashboard()), Ok(vec![]));
    assert_eq!(fleet.route("http://stats.example.com/").middlewares, ["redirect-scheme"]);
    assert_eq!(fleet.route("https://stats.example.com/").middlewares, ["basic-auth"]);
    assert_eq!(fleet.targets("https://stats.example.com/"), ["stats/app:3000"]);
    assert_eq!(fleet.table().tls_hosts().collect::<Vec<_>>(), ["stats.example.com"]);
    let id = fleet.state.service("stats", "app").unwrap().id;
    assert_eq!(fleet.state.ingress.targets, [(id, [3000].into())].into());
}

#[test]
fn status_reads_the_targets_of_the_routes_before_they_are_stored() {
    let mut fleet = Fleet::on();
    fleet.deploy("stats", &dashboard()).unwrap();
    let id = fleet.state.service("stats", "app").unwrap().id;
    std::sync::Arc::make_mut(&mut fleet.state.ingress).targets = [(id, [8].into())].into();
    let shown = remuda_ingress::service::with_targets(&fleet.state, &fleet.table());
    assert_eq!(shown.ingress.targets, [(id, [3000].into())].into());
}

#[test]
fn only_enabled_services_are_routed() {
    let mut fleet = Fleet::on();
    fleet.deploy("a", &dashboard().replace("traefik.enable=true", "traefik.enable=false")).unwrap();
    fleet.deploy("b", &dashboard().replace("traefik.enable=true", "team=web")).unwrap();
    assert_eq!(fleet.routes(), []);
}

fn without_switch(labels: &[&str]) -> String {
    stack(labels).replace("traefik.enable=true", "team=web")
}

fn exposing() -> IngressSettings {
    IngressSettings { exposed_by_default: true, ..IngressSettings::default() }
}

#[test]
fn exposing_by_default_serves_and_names_the_services_without_a_switch() {
    let mut fleet = Fleet::on();
    fleet.deploy("shared", &without_switch(&["middlewares.zip.compress=true"])).unwrap();
    fleet.deploy("site", &without_switch(&["routers.r.rule=Host(`a.test`)", "routers.r.middlewares=zip"])).unwrap();
    fleet.deploy("off", &without_switch(&["routers.r.rule=Host(`b.test`)", "traefik.enable=false"])).unwrap();
    fleet.deploy("db", &without_switch(&["traefik.docker.network=public"])).unwrap();
    assert_eq!(fleet.routes(), []);
    let warning = exposure::warning(&fleet.state, &exposing()).unwrap();
    assert!(warning.ends_with(": shared/app, site/app"), "{warning}");
    fleet.enable(exposing());
    assert_eq!((fleet.routes().len(), exposure::warning(&fleet.state, &exposing())), (1, None));
    assert_eq!(fleet.route("http://a.test/").middlewares, ["compress"]);
    assert_eq!(fleet.targets("http://a.test/"), ["site/app:8000"]);
    fleet.enable(IngressSettings::default());
    assert_eq!(fleet.routes(), []);
}

#[test]
fn labels_that_a_limited_key_deployed_unchecked_are_not_exposed() {
    let (mut fleet, text) = (Fleet::on(), without_switch(&["routers.r.rule=Host(`a.test`)"]));
    let confine = |fleet: &mut Fleet| fleet.edit("s", |service| service.confined_to = Some(["s".to_owned()].into()));
    fleet.deploy("s", &text).unwrap();
    confine(&mut fleet);
    let errors = service::enable(&mut fleet.state, exposing(), CONTEXT).unwrap_err();
    assert!(errors[0].message.contains("a limited key has deployed s/app"), "{errors:?}");
    assert_eq!(fleet.routes(), []);

    // Admission checks what is deployed while the setting is on.
    let mut fleet = Fleet::off();
    fleet.enable(exposing());
    fleet.deploy("s", &text).unwrap();
    confine(&mut fleet);
    fleet.enable(exposing());
    assert_eq!(fleet.targets("http://a.test/"), ["s/app:8000"]);
}

#[test]
fn labels_of_traefik_v1_are_reported_only_without_newer_ones() {
    let (mut fleet, old) = (Fleet::on(), ["traefik.frontend.rule=Host:a.test", "traefik.port=80"]);
    let warnings = fleet.deploy("old", &stack(&old)).unwrap();
    assert!(matches!(&warnings[..], [only] if only.contains("Traefik v1")), "{warnings:?}");
    let both = stack(&[&old[..], &["routers.r.rule=Host(`a.test`)", "routers.r.entrypoints=web"]].concat());
    assert_eq!(fleet.deploy("old", &both), Ok(vec![]));
    assert_eq!((fleet.routes().len(), fleet.targets("http://a.test/")), (1, vec!["old/app:8000".to_owned()]));
}

#[test]
fn a_router_of_the_noop_service_orders_its_certificate_and_has_no_backend() {
    let mut fleet = Fleet::on();
    let text = stack(&["routers.r.rule=Host(`a.test`)", "routers.r.tls=true", "routers.r.service=noop@internal"]);
    assert_eq!(fleet.deploy("s", &text), Ok(vec![]));
    assert_eq!(fleet.table().tls_hosts().collect::<Vec<_>>(), ["a.test"]);
    let trace = fleet.trace("https://a.test/");
    assert!(trace.steps.iter().any(|step| step.ends_with("418")) && trace.matches[0].targets.is_empty(), "{trace:?}");
}

#[test]
fn an_unsupported_router_is_reported_and_its_paths_do_not_reach_a_broader_route() {
    for (labels, reason) in [
        (
            &["routers.admin.middlewares=sso", "middlewares.sso.forwardauth.address=http://sso"][..],
            "no service \"sso\"",
        ),
        (&["routers.admin.middlewares=a", "middlewares.a.digestauth.users=ann:x:y"], "digestauth"),
        (&["routers.admin.middlewares=sso@file"], "defines it"),
        (&["routers.admin.middlewares=a", "middlewares.a.basicauth.usersfile=/users"], "usersfile"),
        (&["routers.admin.middlewares=a", "middlewares.a.basicauth.users=ann:secret"], "htpasswd"),
        (&["routers.admin.middlewares=a", "middlewares.a.ipallowlist.sourcerange=10.1"], "CIDR"),
        (&["routers.admin.middlewares=a", "middlewares.a.chain.middlewares=a"], "contains itself"),
        (&["routers.admin.middlewares=a", "middlewares.a.headers.customrequestheaders.a b=c"], "header name"),
        (&["routers.admin.entrypoints=web,internal"], "entry point \"internal\""),
        (&["routers.admin.middleware=a"], "\"middleware\" is not supported"),
        (&["routers.admin.service=api@internal"], "Traefik itself"),
        (&["routers.admin.priority=high"], "not a valid number"),
    ] {
        let mut fleet = Fleet::on();
        let routers = ["routers.all.rule=Host(`a.test`)", "routers.admin.rule=Host(`a.test`) && PathPrefix(`/admin`)"];
        let warnings = fleet.deploy("s", &stack(&[&routers[..], labels].concat())).unwrap();
        let disabled: Vec<_> = warnings.iter().filter(|warning| !warning.contains("--default-tls")).collect();
        assert!(disabled.len() == 1 && disabled[0].contains(reason), "{labels:?}: {warnings:?}");
        let blocked = fleet.route("http://a.test/admin/users");
        assert_eq!(
            (blocked.name.as_str(), blocked.state.as_str(), blocked.targets.len()),
            ("s/app@admin", "disabled", 0)
        );
        assert_eq!(fleet.targets("http://a.test/"), ["s/app:8000"]);
    }
}

#[test]
fn a_protected_router_that_cannot_be_installed_disables_the_other_routes_of_its_service() {
    for rule in ["Host(`a.test`) && Unknown(`admin`)", "(Host(`a.test`) || Host(`b.test`)) && PathPrefix(`/admin`)"] {
        let mut fleet = Fleet::off();
        fleet.deploy("older", &stack(&["routers.r.rule=Host(`b.test`) && PathPrefix(`/admin`)"])).unwrap();
        let (rule, users) = (format!("routers.admin.rule={rule}"), format!("middlewares.m.basicauth.users={USER}"));
        fleet
            .deploy("s", &stack(&["routers.all.rule=Host(`a.test`)", &rule, "routers.admin.middlewares=m", &users]))
            .unwrap();
        fleet.enable(IngressSettings::default());
        let route = fleet.route("http://a.test/admin");
        assert!(route.targets.is_empty() && route.error.as_ref().unwrap().contains("s/app@admin"), "{route:?}");
    }
}

#[test]
fn client_certificate_options_disable_a_router() {
    let mut fleet = Fleet::on();
    fleet.deploy("s", &stack(&["routers.r.rule=Host(`a.test`)", "routers.r.tls.options=mtls@file"])).unwrap();
    assert_eq!(fleet.route("https://a.test/").state, "disabled");
    assert_eq!(fleet.table().tls_hosts().count(), 0);
}

#[test]
fn an_entry_point_can_be_given_a_name() {
    let mut fleet = Fleet::on();
    fleet.deploy("s", &stack(&["routers.r.rule=Host(`a.test`)", "routers.r.entrypoints=public"])).unwrap();
    assert_eq!(fleet.trace("https://a.test/").matches, []);
    fleet.enable(IngressSettings { entry_points: [("public".into(), "https".into())].into(), ..Default::default() });
    assert_eq!(fleet.targets("https://a.test/"), ["s/app:8000"]);
}

#[test]
fn middlewares_and_service_options_are_converted_in_order() {
    let mut fleet = Fleet::on();
    let text = stack(&[
        "routers.r.rule=Host(`a.test`)",
        "routers.r.entrypoints=web",
        "routers.r.middlewares=guard, strip,zip",
        "middlewares.guard.chain.middlewares=office,limit,hsts",
        "middlewares.office.ipwhitelist.sourcerange=10.0.0.0/8, 192.0.2.7",
        "middlewares.limit.ratelimit.average=5",
        "middlewares.limit.ratelimit.period=1m",
        "middlewares.hsts.headers.stsSeconds=60",
        "middlewares.hsts.headers.stsPreload=true",
        "middlewares.strip.stripprefix.prefixes=/v1",
        "middlewares.zip.compress=true",
        "services.grpc.loadbalancer.server.scheme=h2c",
        "services.grpc.loadbalancer.sticky.cookie.name=lb",
    ]);
    assert_eq!(fleet.deploy("s", &text), Ok(vec![]));
    let kinds = ["ip-allow-list", "rate-limit", "headers", "strip-prefix", "compress"];
    assert_eq!(fleet.route("http://a.test/").middlewares, kinds);
    let table = fleet.table();
    let entry = table.entries().next().unwrap();
    assert_eq!(entry.route.middlewares[1], Middleware::RateLimit { average: 5, period_ms: 60_000, burst: 1 });
    let Middleware::Headers(headers) = &entry.route.middlewares[2] else { panic!("{entry:?}") };
    assert_eq!(headers.response["strict-transport-security"], "max-age=60; preload");
    assert_eq!(
        (entry.route.sticky.as_ref().unwrap().name.as_str(), entry.targets.protocol),
        ("lb", BackendProtocol::H2c)
    );
}

#[test]
fn a_middleware_of_another_stack_is_used_until_it_is_removed_or_ambiguous() {
    let mut fleet = Fleet::on();
    let defines = |range: &str| stack(&[&format!("middlewares.office.ipallowlist.sourcerange={range}")]);
    fleet.deploy("s", &stack(&["routers.r.rule=Host(`a.test`)", "routers.r.middlewares=office"])).unwrap();
    assert_eq!(fleet.route("http://a.test/").state, "disabled");
    fleet.deploy("shared", &defines("10.0.0.0/8")).unwrap();
    assert_eq!(fleet.route("http://a.test/").middlewares, ["ip-allow-list"]);
    let warnings = fleet.deploy("other", &defines("0.0.0.0/0")).unwrap();
    assert!(warnings[0].contains("s/app@r is disabled") && warnings[0].contains("differently"), "{warnings:?}");
}

#[test]
fn labels_never_stop_a_deployment_while_the_ingress_is_off() {
    let mut fleet = Fleet::off();
    for name in ["first", "second"] {
        assert_eq!(fleet.deploy(name, &dashboard()), Ok(vec![]));
    }
    assert_eq!(fleet.deploy("broken", &stack(&["routers.r.rule=Host("])), Ok(vec![]));
    fleet.enable(IngressSettings::default());
    assert_eq!(fleet.targets("https://stats.example.com/"), ["first/app:3000"]);
    let warnings = fleet.deploy("second", &dashboard()).unwrap();
    assert!(warnings.iter().any(|warning| warning.contains("first/app already routes")), "{warnings:?}");
    let error = fleet.deploy("third", &dashboard()).unwrap_err();
    assert!(error.contains("conflict: service first/app already routes stats.example.com/"), "{error}");
}
