//! Services by other names: links that one container sees, aliases that lead to several services, sidekicks.

use remuda_api::assignment::{Assignment, Service, ServicePort};

use crate::fixture::{APP, HOST, VAULT, WEB, alias, assignment, link};
use crate::tests::naming_tests::said;
use crate::view::{Local, View};
use crate::wire::message::{A, AAAA, CNAME, SRV};

#[track_caller]
fn assert_said(fleet: &Assignment, cases: &[(&str, &str, u16, &str)]) {
    let view = View::build(fleet, &Local::default());
    for (asker, name, kind, expected) in cases {
        assert_eq!(said(&view, asker, name, *kind), *expected, "{asker} asks {name} type {kind}");
    }
}

const WEB_LIST: &str = "NOERROR 10.42.0.5 10.42.1.2 10.42.1.3";

#[test]
fn a_link_is_seen_by_the_consumer_alone_in_every_form_and_before_other_names() {
    let mut fleet = assignment();
    fleet.containers[0].links =
        vec![link("mysql", "blog/db"), link("api", "crm/store"), link("both", "blog/db"), link("both", "crm/store")];
    assert_said(
        &fleet,
        &[
            (WEB, "mysql", A, "NOERROR 10.42.1.61"),
            (WEB, "MySQL", A, "NOERROR 10.42.1.61"),
            (WEB, "tasks.mysql", A, "NOERROR 10.42.1.61"),
            (WEB, "1.mysql", A, "NOERROR 10.42.1.61"),
            (WEB, "vip.mysql", A, "NOERROR 10.43.0.6"),
            (WEB, "mysql", AAAA, "NOERROR [SOA of mysql.]"),
            (WEB, "api", A, "NOERROR 10.42.1.71"),
            (WEB, "api.shop", A, "NOERROR 10.43.0.2"),
            (WEB, "both", A, "NOERROR 10.42.1.61 10.42.1.71"),
            (APP, "mysql", A, "forwarded"),
            (HOST, "mysql", A, "forwarded"),
            (VAULT, "mysql", A, "NXDOMAIN"),
            (VAULT, "api", A, "NOERROR 10.43.0.2"),
            (WEB, "mysql.shop", A, "forwarded"),
        ],
    );
}

#[test]
fn a_link_to_nobody_is_a_name_without_addresses_until_the_service_comes() {
    let mut fleet = assignment();
    fleet.containers[0].links = vec![link("queue", "later/queue")];
    assert_said(&fleet, &[(WEB, "queue", A, "NOERROR [SOA of queue.]")]);
    let mut later = alias(90, "later/queue", &[]);
    later.addresses = vec!["192.0.2.9".into()];
    fleet.services.push(later);
    assert_said(&fleet, &[(WEB, "queue", A, "NOERROR 192.0.2.9")]);
}

#[test]
fn a_service_alias_is_the_union_of_its_targets_over_any_number_of_steps() {
    let mut fleet = assignment();
    fleet.services.extend([
        alias(90, "shop/front", &["shop/web", "blog/app"]),
        alias(91, "shop/all", &["shop/front", "shop/web", "blog/db", "gone/x"]),
        Service { hostname: "db.example.org".into(), ..alias(92, "shop/far", &[]) },
        alias(93, "shop/further", &["shop/far"]),
    ]);
    assert_said(
        &fleet,
        &[
            (WEB, "front", A, "NOERROR 10.42.0.5 10.42.0.6 10.42.1.2 10.42.1.3"),
            (WEB, "all", A, "NOERROR 10.42.0.5 10.42.0.6 10.42.1.2 10.42.1.3 10.42.1.61"),
            (APP, "all.shop", A, "NOERROR 10.42.0.5 10.42.0.6 10.42.1.2 10.42.1.3 10.42.1.61"),
            (HOST, "tasks.front.shop.default.remuda.internal", A, "NOERROR 10.42.0.5 10.42.0.6 10.42.1.2 10.42.1.3"),
            (WEB, "vip.front", A, "NOERROR 10.43.0.1 10.43.0.5"),
            (WEB, "2.front", A, "NOERROR 10.42.1.2"),
            (APP, "front", A, "forwarded"),
            (WEB, "front", AAAA, "NOERROR [SOA of front.]"),
            (WEB, "further", CNAME, "NOERROR db.example.org."),
            (WEB, "further", A, "looked for behind db.example.org"),
        ],
    );
}

#[test]
fn aliases_that_lead_to_each_other_end_where_they_began() {
    let mut fleet = assignment();
    let one = alias(90, "shop/one", &["shop/two", "shop/web"]);
    fleet.services.extend([one, alias(91, "shop/two", &["shop/one"]), alias(92, "shop/self", &["shop/self"])]);
    assert_said(&fleet, &[(WEB, "one", A, WEB_LIST), (WEB, "two", A, WEB_LIST)]);
    assert_said(&fleet, &[(WEB, "self", A, "NOERROR [SOA of self.]")]);
}

#[test]
fn ports_of_an_alias_are_those_of_its_targets_each_at_its_number() {
    let mut fleet = assignment();
    let port =
        |name: &str, target| ServicePort { protocol: "tcp".into(), name: name.into(), target, ..Default::default() };
    fleet.services[1].ports = vec![port("admin", 9000)];
    fleet.services[5].ports = vec![port("admin", 9100), port("sql", 5432)];
    fleet.services.push(alias(90, "shop/all", &["shop/api", "blog/db"]));
    let api = "0 1 9000 vip.api.shop.default.remuda.internal.";
    let db = "0 1 9100 blog-db-1.blog.default.remuda.internal.";
    assert_said(
        &fleet,
        &[
            (WEB, "_admin._tcp.all", SRV, &format!("NOERROR {api} {db}")),
            (WEB, "_9100._tcp.all.shop", SRV, &format!("NOERROR {db}")),
            (WEB, "_sql._tcp.all", SRV, "NOERROR 0 1 5432 blog-db-1.blog.default.remuda.internal."),
            (WEB, "_sql._udp.all", SRV, "NXDOMAIN [SOA of all.]"),
        ],
    );
}

#[test]
fn a_sidekick_is_found_below_its_service() {
    let mut fleet = assignment();
    fleet.services[0].links = vec![link("log", "shop/vault")];
    assert_said(
        &fleet,
        &[
            (WEB, "log.web", A, "NOERROR 10.42.0.7"),
            (WEB, "log.www", A, "NOERROR 10.42.0.7"),
            (APP, "log.web.shop", A, "NOERROR 10.42.0.7"),
            (HOST, "log.web.shop.default.remuda.internal", A, "NOERROR 10.42.0.7"),
            (WEB, "log.web", AAAA, "NOERROR [SOA of web.]"),
            (WEB, "log.api.shop", A, "NXDOMAIN [SOA of shop.]"),
            (WEB, "web", A, WEB_LIST),
            (APP, "log.web", A, "forwarded"),
        ],
    );
}
