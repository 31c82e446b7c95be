//! Names that Docker and Swarm users expect, and names for clustered software.

use remuda_api::assignment::{Assignment, Endpoint, Node, ServiceDns};

use super::naming_tests::said;
use crate::answer::prepared::Scopes;
use crate::fixture::{APP, HOST, VAULT, WEB, assignment, ip, link};
use crate::view::{Local, View};
use crate::wire::message::{A, TXT};

const HEALTHY_WEB: &str = "NOERROR 10.42.0.5 10.42.1.2 10.42.1.3";
const RUNNING_WEB: &str = "NOERROR 10.42.0.5 10.42.1.2 10.42.1.3 10.42.1.4";
const DB: &str = "NOERROR 10.42.1.61";

fn endpoint(fleet: &mut Assignment, id: u32) -> &mut Endpoint {
    fleet.endpoints.iter_mut().find(|endpoint| endpoint.id == id).expect("the fixture has this endpoint")
}

/// The fixture, in which `shop-web-4` runs but is not healthy.
fn fleet() -> Assignment {
    let mut fleet = assignment();
    endpoint(&mut fleet, 14).is_running = true;
    fleet
}

#[track_caller]
fn assert_resolves(fleet: &Assignment, cases: &[(&str, &str, &str)]) {
    let view = View::build(fleet, &Local::default());
    for (client, name, expected) in cases {
        assert_eq!(said(&view, client, name, A), *expected, "{name} from {client}");
    }
}

#[test]
fn swarm_service_names_resolve_from_every_stack() {
    let mut fleet = fleet();
    (fleet.services[6].stack, fleet.services[6].name) = ("my_crm".into(), "key_store".into());
    assert_resolves(
        &fleet,
        &[
            (WEB, "shop_web", HEALTHY_WEB),
            (APP, "Shop_Web", HEALTHY_WEB),
            (HOST, "tasks.shop_web", HEALTHY_WEB),
            (APP, "shop_api", "NOERROR 10.43.0.2"),
            (APP, "tasks.shop_api", "NOERROR 10.42.1.21"),
            (APP, "2.shop_web", "NOERROR 10.42.1.2"),
            (WEB, "my_crm_key_store", "NOERROR 10.42.1.71"),
            (WEB, "shop_missing", "forwarded"),
            (WEB, "shop_", "forwarded"),
            (WEB, "shop_web.example.com", "forwarded"),
        ],
    );
}

#[test]
fn aliases_links_and_services_can_contain_dots() {
    let mut fleet = fleet();
    fleet.services[5].networks[0].aliases.push("db.Example.com".into());
    fleet.services[1].name = "api.v1".into();
    fleet.containers[0].links = vec![link("sql.local", "blog/db")];
    assert_resolves(
        &fleet,
        &[
            (APP, "db.example.com", DB),
            (APP, "tasks.db.example.com", DB),
            (WEB, "db.example.com", "forwarded"),
            (APP, "example.com", "forwarded"),
            (APP, "www.db.example.com", "forwarded"),
            (WEB, "sql.local", DB),
            (WEB, "api.v1", "NOERROR 10.43.0.2"),
            (WEB, "tasks.api.v1", "NOERROR 10.42.1.21"),
            (APP, "shop_api.v1", "NOERROR 10.43.0.2"),
            (APP, "api.v1.shop", "NOERROR 10.43.0.2"),
            (APP, "vip.api.v1.shop.default.remuda.internal", "NOERROR 10.43.0.2"),
        ],
    );
    let view = View::build(&fleet, &Local::default());
    assert_eq!(said(&view, APP, "db.example.com", TXT), "forwarded");
    assert_eq!(said(&view, APP, "api.v1.shop", TXT), "NOERROR [SOA of shop.]");
}

#[test]
fn a_host_name_resolves_in_its_stack_and_on_shared_networks() {
    let mut fleet = fleet();
    for (id, hostname) in [(12, "front"), (13, "front"), (14, "front"), (31, "idler"), (71, "Mail.example.test")] {
        endpoint(&mut fleet, id).hostname = hostname.into();
    }
    endpoint(&mut fleet, 21).hostname = "web".into();
    assert_resolves(
        &fleet,
        &[
            (WEB, "front", "NOERROR 10.42.1.2 10.42.1.3"),
            (VAULT, "front", "NOERROR 10.42.1.2 10.42.1.3"),
            (APP, "front", "forwarded"),
            (WEB, "idler", "NOERROR [SOA of idler.]"),
            (APP, "mail.example.test", "NOERROR 10.42.1.71"),
            (APP, "mail", "NOERROR 10.42.1.71"),
            (WEB, "mail.example.test", "forwarded"),
            (WEB, "web", HEALTHY_WEB),
        ],
    );
    endpoint(&mut fleet, 14).hostname = "member-4".into();
    assert_resolves(&fleet, &[(WEB, "member-4", "NOERROR 10.42.1.4")]);
}

#[test]
fn a_changed_host_name_replaces_the_old_one() {
    let (mut before, mut after) = (fleet(), fleet());
    endpoint(&mut before, 12).hostname = "old".into();
    endpoint(&mut after, 12).hostname = "new".into();
    let mut view = View::build(&before, &Local::default());
    view.change(&before, &after, &Local::default());
    assert_eq!(said(&view, WEB, "old", A), "forwarded");
    assert_eq!(said(&view, WEB, "new", A), "NOERROR 10.42.1.2");
}

#[test]
fn a_task_name_resolves_while_its_container_runs() {
    let (mut before, mut after) = (fleet(), fleet());
    endpoint(&mut before, 12).task_name = "shop_Web.2.0a1b".into();
    endpoint(&mut before, 14).task_name = "shop_Web.4.2c3d".into();
    assert_resolves(
        &before,
        &[
            (WEB, "shop_web.2.0a1b", "NOERROR 10.42.1.2"),
            (VAULT, "shop_web.4.2c3d", "NOERROR 10.42.1.4"),
            (APP, "shop_web.2.0a1b", "forwarded"),
            (WEB, "shop_web.2.2c3d", "forwarded"),
            (WEB, "shop_web", HEALTHY_WEB),
        ],
    );
    endpoint(&mut after, 12).task_name = "shop_Web.2.4e5f".into();
    let mut view = View::build(&before, &Local::default());
    view.change(&before, &after, &Local::default());
    assert_eq!(said(&view, WEB, "shop_web.2.0a1b", A), "forwarded");
    assert_eq!(said(&view, WEB, "shop_web.2.4e5f", A), "NOERROR 10.42.1.2");
}

#[test]
fn peers_lists_running_containers_whatever_their_health() {
    let mut fleet = fleet();
    for name in ["peers.web", "peers.www", "peers.web.shop", "peers.shop_web", "peers.web.shop.default.remuda.internal"]
    {
        assert_resolves(&fleet, &[(WEB, name, RUNNING_WEB)]);
    }
    assert_resolves(&fleet, &[(WEB, "tasks.web", HEALTHY_WEB), (WEB, "peers.idle", "NOERROR [SOA of idle.]")]);
    endpoint(&mut fleet, 14).silent = true;
    assert_resolves(&fleet, &[(WEB, "peers.web", HEALTHY_WEB)]);
}

#[test]
fn a_service_called_peers_keeps_its_name() {
    let mut fleet = fleet();
    fleet.services[1].name = "blog".into();
    fleet.services[5].name = "peers".into();
    assert_resolves(&fleet, &[(WEB, "peers.blog", DB)]);
}

#[test]
fn no_name_lists_the_containers_of_a_host_without_a_common_address_family() {
    let mut fleet = fleet();
    fleet.services[0].dns = Some(ServiceDns { include_unhealthy: true, ..ServiceDns::default() });
    fleet.nodes[0].underlay_ip = "192.0.2.1".into();
    fleet.nodes.push(Node { id: 99, underlay_ip: "2001:db8::99".into(), ..Node::default() });
    for far in fleet.endpoints.iter_mut().filter(|endpoint| endpoint.ip.starts_with("10.42.1.")) {
        (far.node_id, far.is_running) = (99, true);
    }
    assert_resolves(&fleet, &["web", "tasks.web", "peers.web"].map(|name| (WEB, name, "NOERROR 10.42.0.5")));
}

#[test]
fn include_unhealthy_extends_tasks_and_replica_names_but_not_the_service_name() {
    let mut fleet = fleet();
    assert_resolves(&fleet, &[(WEB, "4.web", "NOERROR [SOA of web.]")]);
    fleet.services[0].dns = Some(ServiceDns { include_unhealthy: true, ..ServiceDns::default() });
    let fourth = "NOERROR 10.42.1.4";
    assert_resolves(
        &fleet,
        &[
            (WEB, "tasks.web", RUNNING_WEB),
            (WEB, "4.web", fourth),
            (APP, "shop-web-4", fourth),
            (WEB, "web", HEALTHY_WEB),
        ],
    );
}

#[test]
fn a_replica_number_resolves_to_one_container_of_that_replica() {
    let mut fleet = fleet();
    for (id, replica, name) in
        [(11, 1, "shop-web-1b"), (12, 1, "shop-web-1"), (13, 7, "shop-web-7b"), (14, 7, "shop-web-7")]
    {
        let endpoint = endpoint(&mut fleet, id);
        (endpoint.replica, endpoint.name) = (replica, name.into());
    }
    assert_resolves(
        &fleet,
        &[
            (WEB, "1.web", "NOERROR 10.42.1.2"),
            (WEB, "7.web", "NOERROR 10.42.1.3"),
            (WEB, "2.web.shop", "NXDOMAIN [SOA of shop.]"),
        ],
    );
}

#[test]
fn the_kernel_gets_no_answer_that_belongs_to_another_service() {
    let mut fleet = fleet();
    // `db` is a service that the stack `shop` cannot see, and also a host name in that stack.
    endpoint(&mut fleet, 12).hostname = "db".into();
    let (view, mut scopes) = (View::build(&fleet, &Local::default()), Scopes::default());
    scopes.follow(&view);
    let prepared = scopes.prepare(&view, &fleet.services, None);
    let is_in_kernel = |client| {
        let key = scopes.key(&view, ip(client), "db").expect("a known client");
        prepared.iter().any(|(name, answer)| *name == key && answer.is_some())
    };
    assert_eq!(said(&view, WEB, "db", A), "NOERROR 10.42.1.2");
    assert_eq!((is_in_kernel(WEB), is_in_kernel(APP)), (false, true));
}

#[test]
fn a_network_suffix_selects_what_is_attached_to_that_network() {
    let mut fleet = fleet();
    endpoint(&mut fleet, 12).hostname = "front".into();
    assert_resolves(
        &fleet,
        &[
            (WEB, "web.shop_default", HEALTHY_WEB),
            (WEB, "www.shop_default", HEALTHY_WEB),
            (WEB, "shop_web.shop_default", HEALTHY_WEB),
            (WEB, "tasks.shop_api.shop_default", "NOERROR 10.42.1.21"),
            (WEB, "shop-web-2.shop_default", "NOERROR 10.42.1.2"),
            (WEB, "front.shop_default", "NOERROR 10.42.1.2"),
            (APP, "store.backbone", "NOERROR 10.42.1.61 10.42.1.71"),
            (APP, "store.blog_default", "forwarded"),
            (APP, "shop_web.backbone", "forwarded"),
            (APP, "shop-web-2.backbone", "forwarded"),
            (WEB, "db.backbone", "forwarded"),
        ],
    );
}

#[test]
fn task_names_and_rancher_suffixes_resolve() {
    assert_resolves(
        &fleet(),
        &[
            (WEB, "shop_web.2.k2x0a1b2c3d4e5f6g7h8i9j0k", "NOERROR 10.42.1.2"),
            (WEB, "shop_web.2.k2x0a1b2c3d4e5f6g7h8i9j0k.shop_default", "NOERROR 10.42.1.2"),
            (WEB, "web.rancher.internal", HEALTHY_WEB),
            (APP, "web.shop.rancher.internal", HEALTHY_WEB),
            (APP, "shop-web-2.rancher.internal", "NOERROR 10.42.1.2"),
            (APP, "web.shop.discover.internal", HEALTHY_WEB),
            (APP, "web.shop.default.discover.internal", HEALTHY_WEB),
            (APP, "other.rancher.internal", "forwarded"),
        ],
    );
}
