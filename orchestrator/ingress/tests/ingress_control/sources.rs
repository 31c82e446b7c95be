//! `x-remuda.http` and Rancher's `lb_config`, and routes of different sources together.

use std::time::Instant;

use prost::Message;
use remuda_api::link::{Update, UpdateKind};
use remuda_compose::print;
use remuda_ingress::delivery::{self, Encoder};
use remuda_ingress::{Table, service};

use super::support::{Fleet, Inverter, USER, load};

fn site(http: &str) -> String {
    format!("services: {{web: {{image: localhost/web, expose: [8080], x-remuda: {{http: {http}}}}}}}")
}

const RANCHER: &str = "
services:
  web: {image: localhost/web}
  api: {image: localhost/api, labels: {tier: api}}
  lb:
    image: rancher/lb-service-haproxy
    ports: ['80:80', '443:443', '8883:883', '5432:5432']
    x-remuda:
      lb_config:
        certs: [shop]
        default_cert: shop
        stickiness_policy: {cookie: lb, mode: insert}
        port_rules:
          - {source_port: 80, target_port: 8000, service: web}
          - {source_port: 80, target_port: 8001, service: web, hostname: '*.shop.test'}
          - {source_port: 80, target_port: 8002, service: web, hostname: www.shop.test}
          - {source_port: 443, target_port: 9000, selector: tier=api, protocol: https, path: /api, priority: 2}
          - {source_port: 443, target_port: 9001, service: web, protocol: https, path: /a, priority: 1}
          - {source_port: 883, target_port: 1883, service: api, protocol: sni, hostname: mq.shop.test}
          - {source_port: 5432, target_port: 5432, service: api, protocol: tcp}
";

#[test]
fn one_line_routes_a_host_name_to_the_only_port() {
    let mut fleet = Fleet::on();
    assert_eq!(fleet.deploy("shop", &site("Shop.example.com")), Ok(vec![]));
    for url in ["http://shop.example.com/", "https://shop.example.com/cart"] {
        assert_eq!(fleet.targets(url), ["shop/web:8080"]);
    }
    assert_eq!(fleet.trace("http://blog.example.com/").matches, []);
}

#[test]
fn a_route_change_replaces_neither_containers_nor_proxies() {
    let mut fleet = Fleet::on();
    fleet.deploy("shop", &site("a.test")).unwrap();
    let revisions = |fleet: &Fleet| fleet.state.services.values().map(|s| s.spec_revision).collect::<Vec<_>>();
    let before = revisions(&fleet);
    fleet.deploy("shop", &site("[b.test, {host: c.test, port: 81, sticky: true}]")).unwrap();
    fleet.deploy("rancher", RANCHER).unwrap();
    assert_eq!(revisions(&fleet)[..2], before);
    assert_eq!(fleet.targets("http://c.test/"), ["shop/web:81"]);
}

#[test]
fn the_longest_path_wins_across_stacks_and_sources() {
    let mut fleet = Fleet::on();
    fleet.deploy("site", &site("[a.test, a.test/api/docs, '*.test']")).unwrap();
    let labels = "{traefik.enable: 'true', traefik.http.routers.r.rule: 'Host(`a.test`) && PathPrefix(`/api`)'}";
    fleet
        .deploy("api", &format!("services: {{v1: {{image: localhost/api, expose: [90], labels: {labels}}}}}"))
        .unwrap();
    let name = |url| fleet.route(url).name;
    assert_eq!(name("http://a.test/"), "site/web@a.test");
    assert_eq!(name("http://a.test/api/users"), "api/v1@r");
    assert_eq!(name("http://a.test/api/docs/x"), "site/web@a.test/api/docs");
    assert_eq!(name("http://b.test/api"), "site/web@*.test");
}

#[test]
fn two_stacks_cannot_claim_one_host_and_path() {
    for mut fleet in [Fleet::on(), Fleet::off()] {
        fleet.deploy("old", &site("old.test")).unwrap();
        fleet.deploy("new", &site("a.test/shop")).unwrap();
        for stack in ["old", "newest"] {
            let error = fleet.deploy(stack, &site("a.test/shop/")).unwrap_err();
            assert!(error.contains("conflict") && error.contains("new/web"), "{error}");
        }
        assert_eq!(fleet.targets("http://a.test/shop"), ["new/web:8080"]);
    }
}

#[test]
fn services_of_one_stack_share_a_route_by_weight_unless_their_options_differ() {
    let mut fleet = Fleet::on();
    let pair = |canary: &str| {
        format!(
            "services:
  stable: {{image: localhost/a, x-remuda: {{weight: 9, http: a.test}}}}
  trial: {{image: localhost/b, x-remuda: {{http: {canary}}}}}"
        )
    };
    fleet.deploy("s", &pair("a.test")).unwrap();
    let table = fleet.table();
    let weights: Vec<u32> =
        table.entries().next().unwrap().targets.services.iter().map(|target| target.weight).collect();
    assert_eq!((fleet.routes().len(), weights), (1, vec![9, 1]));
    assert!(fleet.deploy("s", &pair("{host: a.test, allow: 10.0.0.0/8}")).unwrap_err().contains("conflict"));
}

#[test]
fn invalid_routes_are_rejected() {
    for (http, reason) in [
        ("'https://a.test'", "is not a host name"),
        ("{path: /a}", "has no `host:`"),
        ("{host: a.test, path: a}", "must start with"),
        ("{host: a.test, alow: 10.0.0.0/8}", "did you mean"),
        ("{host: a.test, allow: []}", "CIDR"),
        ("{host: a.test, allow: office}", "CIDR"),
        ("{host: a.test, basic_auth: ''}", "an empty value"),
        ("{host: a.test, strip_prefix: true}", "needs a `path`"),
    ] {
        let error = Fleet::off().deploy("s", &site(http)).unwrap_err();
        assert!(error.contains(reason), "{http}: {error}");
    }
    let unpublished = RANCHER.replace("'8883:883', ", "");
    assert!(Fleet::off().deploy("s", &unpublished).unwrap_err().contains("883:883"));
}

#[test]
fn rancher_rules_are_split_between_the_ingress_and_the_dataplane() {
    let mut fleet = Fleet::on();
    let warnings = fleet.deploy("shop", RANCHER).unwrap();
    assert!(warnings[0].contains("remuda cert add"), "{warnings:?}");
    for (url, target) in [
        ("http://other.test/", "shop/web:8000"),
        ("http://eu.shop.test/", "shop/web:8001"),
        ("http://www.shop.test/", "shop/web:8002"),
        ("https://x.test/api", "shop/web:9001"),
        ("https://mq.shop.test:8883/", "shop/api:1883"),
    ] {
        assert_eq!(fleet.targets(url), [target], "{url}");
    }
    assert_eq!(fleet.trace("https://x.test/api").matches[1].targets[0].service, "shop/api");
    fleet.deploy("other", &site("other.test")).unwrap();
    assert_eq!(fleet.targets("https://other.test/api"), ["other/web:8080"]);
    let published =
        |spec: &remuda_api::spec::ServiceSpec| spec.ports.iter().filter_map(|p| p.published).collect::<Vec<_>>();
    assert_eq!(published(&fleet.state.service("shop", "lb").unwrap().spec), [5432]);
    assert_eq!(published(&service::proxy(&fleet.state).unwrap().spec), [80, 443, 8883]);
    assert_eq!(fleet.table().entries().next().unwrap().route.sticky.as_ref().unwrap().name, "lb");
}

#[test]
fn a_port_that_another_service_publishes_is_not_taken() {
    let mut fleet = Fleet::on();
    fleet.deploy("mq", "services: {mq: {image: localhost/mq, ports: ['8883:1883']}}").unwrap();
    assert!(fleet.deploy("shop", RANCHER).unwrap_err().contains("8883/tcp is already published"));
}

#[test]
fn routes_survive_export() {
    let full =
        format!("{{host: [a.test, b.test], path: /a, port: 81, tls: false, protocol: h2c, basic_auth: '{USER}'}}");
    for text in [RANCHER.to_owned(), site(&full)] {
        let (first, name) = (load("s", &text).unwrap(), if text == RANCHER { "lb" } else { "web" });
        let second = load("s", &print(&first).to_string()).unwrap();
        let (a, b) = (&first.services[name], &second.services[name]);
        assert_eq!((&a.http, &a.proxy, &a.balancer, &a.ports), (&b.http, &b.proxy, &b.balancer, &b.ports));
    }
}

#[test]
fn one_change_among_10000_routes_resends_one_service() {
    let (mut fleet, encoder) = (Fleet::on(), Encoder::default());
    let hosts = |stack: usize| (0..100).map(|n| format!("h{n}.s{stack}.test")).collect::<Vec<_>>().join(", ");
    for stack in 0..100 {
        let spec = load(&format!("s{stack}"), &site(&format!("[{}]", hosts(stack)))).unwrap();
        remuda_decide::declare::stack(&mut fleet.state, &spec, true).unwrap();
    }
    let before = encoder.bundle(&fleet.state, &fleet.cache, &Inverter);
    let (began, compiled) = (Instant::now(), fleet.cache.compiled_count());
    fleet.deploy("s7", &site(&format!("[new.test, {}]", hosts(7)))).unwrap();
    let after = encoder.bundle(&fleet.state, &fleet.cache, &Inverter);
    println!("compiled and encoded in {:?}", began.elapsed());
    assert_eq!(fleet.cache.compiled_count(), compiled + 1);
    assert_eq!(*fleet.table(), Table::compile(&fleet.state));
    let update = Update::decode(delivery::update(false, Some(&before), Some(&after)).as_slice()).unwrap();
    let Some(UpdateKind::Delta(delta)) = update.kind else { panic!("not a delta") };
    assert_eq!((fleet.table().entries().count(), delta.blobs.len(), delta.removed_blobs.len()), (10_001, 1, 1));
    assert!(delivery::update(false, Some(&after), Some(&after)).is_empty());
}
