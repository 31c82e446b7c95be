//! Names in a fleet that has an IPv6 prefix.

use remuda_api::assignment::ServiceDns;

use crate::fixture::{APP, WEB, assignment};
use crate::tests::naming_tests::said;
use crate::view::{Local, View};
use crate::wire::message::{A, AAAA};

#[test]
fn in_a_fleet_with_an_ipv6_prefix_every_address_of_a_pool_has_an_ipv6_address_too() {
    let mut told = assignment();
    if let Some(fleet) = &mut told.fleet {
        fleet.overlay_prefix6 = "fd52:454d:5544::/96".into();
    }
    let view = View::build(&told, &Local::default());
    assert_eq!(said(&view, WEB, "shop-web-2", A), "NOERROR 10.42.1.2");
    assert_eq!(said(&view, WEB, "shop-web-2", AAAA), "NOERROR fd52:454d:5544::a2a:102");
    let vip = said(&view, WEB, "vip.web.shop", AAAA);
    assert!(vip.starts_with("NOERROR fd52:454d:5544::a2b:"), "{vip}");
    assert_eq!(said(&view, WEB, "idle", AAAA), "NOERROR [SOA of idle.]");
    assert_eq!(said(&view, WEB, "api.localhost", AAAA), "NOERROR ::1");
}

#[test]
fn with_ipv6_a_service_name_has_one_address_per_family_so_that_clients_cannot_sort() {
    let mut fleet = assignment();
    fleet.fleet.as_mut().unwrap().overlay_prefix6 = "fd52:454d:5544::/96".into();
    let view = View::build(&fleet, &Local::default());
    let all = "NOERROR 10.42.0.5 10.42.1.2 10.42.1.3";
    assert_eq!(said(&view, WEB, "web", A), "NOERROR 10.43.0.1");
    assert_eq!(said(&view, WEB, "www", AAAA), "NOERROR fd52:454d:5544::a2b:1");
    assert_eq!(said(&view, WEB, "tasks.web", A), all);
    assert_eq!(said(&view, APP, "db", A), "NOERROR 10.42.1.61", "one container");
    let shared = said(&view, APP, "store", A);
    assert!(["NOERROR 10.42.1.61", "NOERROR 10.42.1.71"].contains(&shared.as_str()), "{shared}");
    fleet.services[0].dns = Some(ServiceDns { order: "shuffle".into(), ..ServiceDns::default() });
    assert_eq!(said(&View::build(&fleet, &Local::default()), WEB, "web", A), all, "dnsrr");
}
