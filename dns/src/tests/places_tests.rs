//! Names of one place: a replica by its number, the asker's own host.

use crate::fixture::{APP, HOST, VAULT, WEB, assignment};
use crate::tests::naming_tests::said;
use crate::view::{Local, View};
use crate::wire::message::{A, AAAA};

#[track_caller]
fn assert_said(view: &View, cases: &[(&str, &str, u16, &str)]) {
    for (asker, name, kind, expected) in cases {
        assert_eq!(said(view, asker, name, *kind), *expected, "{asker} asks {name} type {kind}");
    }
}

#[test]
fn a_replica_is_found_by_its_number_while_it_serves() {
    let view = View::build(&assignment(), &Local { gone: [13].into(), ..Local::default() });
    assert_said(
        &view,
        &[
            (WEB, "2.web", A, "NOERROR 10.42.1.2"),
            (WEB, "2.www", A, "NOERROR 10.42.1.2"),
            (APP, "2.Web.shop", A, "NOERROR 10.42.1.2"),
            (HOST, "2.web.shop.default.remuda.internal", A, "NOERROR 10.42.1.2"),
            (WEB, "1.api", A, "NOERROR 10.42.1.21"),
            (APP, "1.store", A, "NOERROR 10.42.1.61 10.42.1.71"),
            (WEB, "2.web.shop", AAAA, "NOERROR [SOA of shop.]"),
            (WEB, "3.web", A, "NOERROR [SOA of web.]"),
            (WEB, "4.web.shop", A, "NOERROR [SOA of shop.]"),
        ],
    );
}

#[test]
fn numbers_that_no_replica_has_do_not_exist_and_leave_the_fleet_for_nobody() {
    let view = View::build(&assignment(), &Local::default());
    assert_said(
        &view,
        &[
            (WEB, "5.web", A, "NXDOMAIN [SOA of web.]"),
            (WEB, "0.web.shop", A, "NXDOMAIN [SOA of shop.]"),
            (WEB, "02.web.shop", A, "NXDOMAIN [SOA of shop.]"),
            (WEB, "+2.web.shop", A, "NXDOMAIN [SOA of shop.]"),
            (WEB, "4294967298.web.shop", A, "NXDOMAIN [SOA of shop.]"),
            (WEB, "1.nope.shop", A, "forwarded"),
            (APP, "2.web", A, "forwarded"),
            (WEB, "2.example", A, "forwarded"),
        ],
    );
}

#[test]
fn a_container_finds_its_host_also_from_internal_networks_and_in_an_environment_of_that_name() {
    let mut fleet = assignment();
    let ask =
        |fleet: &_, asker, kind| said(&View::build(fleet, &Local::default()), asker, "host.remuda.internal", kind);
    for asker in [WEB, VAULT, HOST] {
        assert_eq!(ask(&fleet, asker, A), "NOERROR 10.42.0.1");
    }
    assert_eq!(ask(&fleet, WEB, AAAA), "NOERROR [SOA of remuda.internal.]");
    if let Some(environment) = &mut fleet.environment {
        environment.name = "host".into();
    }
    assert_eq!(ask(&fleet, WEB, A), "NOERROR 10.42.0.1");
    if let Some(fleet) = &mut fleet.fleet {
        fleet.overlay_prefix6 = "fd52:454d:5544::/96".into();
    }
    assert_eq!(ask(&fleet, WEB, AAAA), "NOERROR fd52:454d:5544::a2a:1");
    fleet.nodes.clear();
    assert_eq!(ask(&fleet, WEB, A), "NOERROR [SOA of remuda.internal.]");
}
