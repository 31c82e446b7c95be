//! Record types beside addresses: SRV and TXT.

use hickory_proto::op::Message;
use hickory_proto::rr::RData;
use remuda_api::assignment::{Endpoint, Service, ServicePort};

use crate::answer::reply::{Reply, Transport, reply};
use crate::fixture::{APP, HOST, VAULT, WEB, assignment, ip, query, query_edns};
use crate::tests::naming_tests::said;
use crate::view::{Local, View};
use crate::wire::message::{A, AAAA, SRV, TXT};

fn port(protocol: &str, target: u32) -> ServicePort {
    ServicePort { protocol: protocol.into(), target, published: 8000 + target, ..ServicePort::default() }
}

/// The fleet with ports: `web` 80/tcp and 53/udp, `api` (a VIP) 9000/tcp, `idle` 80/tcp, and a balancer `lb` at 443.
fn with_ports() -> View {
    let mut fleet = assignment();
    fleet.services[0].ports = vec![port("tcp", 80), port("udp", 53)];
    fleet.services[1].ports = vec![port("tcp", 9000)];
    fleet.services[2].ports = vec![port("tcp", 80)];
    fleet.services.push(Service {
        id: 92,
        stack: "shop".into(),
        name: "lb".into(),
        kind: "balancer".into(),
        vip: "10.43.0.92".into(),
        endpoint_mode: "vip".into(),
        ports: vec![ServicePort { source: 443, ..port("tcp", 8443) }],
        ..Service::default()
    });
    View::build(&fleet, &Local::default())
}

const WEB_SRV: &str = "NOERROR 0 1 80 shop-web-1.shop.default.remuda.internal. \
                       0 1 80 shop-web-2.shop.default.remuda.internal. 0 1 80 shop-web-3.shop.default.remuda.internal.";

#[track_caller]
fn assert_said(view: &View, cases: &[(&str, &str, u16, &str)]) {
    for (asker, name, kind, expected) in cases {
        assert_eq!(said(view, asker, name, *kind), *expected, "{asker} asks {name} type {kind}");
    }
}

#[test]
fn a_port_of_a_service_leads_to_its_serving_members_by_every_spelling() {
    assert_said(
        &with_ports(),
        &[
            (WEB, "_80._tcp.web", SRV, WEB_SRV),
            (WEB, "_80._TCP.www", SRV, WEB_SRV),
            (APP, "_80._tcp.web.shop", SRV, WEB_SRV),
            (HOST, "_80._tcp.web.shop.default.remuda.internal", SRV, WEB_SRV),
            (APP, "_80._tcp.web", SRV, "forwarded"),
            (WEB, "_80._tcp.idle", SRV, "NOERROR [SOA of idle.]"),
        ],
    );
}

#[test]
fn a_port_behind_a_vip_leads_to_the_vip() {
    assert_said(
        &with_ports(),
        &[
            (WEB, "_9000._tcp.api", SRV, "NOERROR 0 1 9000 vip.api.shop.default.remuda.internal."),
            (APP, "_443._tcp.lb.shop", SRV, "NOERROR 0 1 443 vip.lb.shop.default.remuda.internal."),
            (APP, "_8443._tcp.lb.shop", SRV, "NXDOMAIN [SOA of shop.]"),
        ],
    );
}

#[test]
fn ports_that_no_record_tells_of_do_not_exist_and_those_that_do_have_srv_records_only() {
    assert_said(
        &with_ports(),
        &[
            (WEB, "_81._tcp.web", SRV, "NXDOMAIN [SOA of web.]"),
            (WEB, "_80._udp.web", SRV, "NXDOMAIN [SOA of web.]"),
            (WEB, "_080._tcp.web", SRV, "NXDOMAIN [SOA of web.]"),
            (WEB, "_65616._tcp.web", SRV, "NXDOMAIN [SOA of web.]"),
            (WEB, "_http._tcp.web.shop", SRV, "NXDOMAIN [SOA of shop.]"),
            (WEB, "_80._tcp.nope.shop", SRV, "forwarded"),
            (VAULT, "_1._tcp.web.shop.default.remuda.internal", SRV, "NXDOMAIN [SOA of remuda.internal.]"),
            (WEB, "_80._tcp.web", A, "NOERROR [SOA of web.]"),
            (WEB, "_tcp.web", A, "NOERROR [SOA of web.]"),
            (WEB, "_udp.web.shop", SRV, "NOERROR [SOA of shop.]"),
            (WEB, "_udp.api.shop", SRV, "NXDOMAIN [SOA of shop.]"),
            (WEB, "web", SRV, "NOERROR [SOA of web.]"),
            (WEB, "_443._tcp.example.org", SRV, "forwarded"),
        ],
    );
}

#[test]
fn a_port_outside_of_the_fleet_is_one_name_with_all_its_addresses() {
    let mut fleet = assignment();
    fleet.services.push(Service {
        id: 90,
        stack: "shop".into(),
        name: "ext".into(),
        kind: "external".into(),
        addresses: vec!["192.0.2.9".into(), "2001:db8::9".into()],
        ports: vec![ServicePort { published: 0, ..port("tcp", 5432) }],
        ..Service::default()
    });
    let view = View::build(&fleet, &Local::default());
    let expected = "NOERROR 0 1 5432 ext.shop.default.remuda.internal.";
    assert_eq!(said(&view, WEB, "_5432._tcp.ext.shop", SRV), expected);
    let found = message(&view, &query("_5432._tcp.ext.shop", SRV), Transport::Udp).additionals;
    assert_eq!(found.iter().map(|record| record.data.to_string()).collect::<Vec<_>>(), ["192.0.2.9", "2001:db8::9"]);
}

fn message(view: &View, packet: &[u8], transport: Transport) -> Message {
    let Reply::Send { bytes, .. } = reply(view, ip(WEB), packet, transport, 3) else { panic!("an answer") };
    Message::from_vec(&bytes).expect("readable")
}

#[test]
fn every_target_resolves_and_its_address_comes_along() {
    let view = with_ports();
    for packet in [query("_80._tcp.web.shop", SRV), query_edns("_80._tcp.web.shop", SRV, 1232, 0)] {
        let message = message(&view, &packet, Transport::Udp);
        assert_eq!((message.answers.len(), message.additionals.len()), (3, 3));
        assert_eq!(message.edns.is_some(), packet[11] == 1);
        for (answer, additional) in message.answers.iter().zip(&message.additionals) {
            let target = additional.name.to_string();
            assert!(answer.data.to_string().ends_with(&format!(" {target}")), "{answer} and {additional}");
            let resolved = said(&view, APP, target.trim_end_matches('.'), A);
            assert_eq!(resolved, format!("NOERROR {}", additional.data));
        }
    }
}

#[test]
fn in_a_fleet_with_ipv6_targets_come_with_both_addresses() {
    let mut fleet = assignment();
    fleet.services[1].ports = vec![port("tcp", 9000)];
    if let Some(fleet) = &mut fleet.fleet {
        fleet.overlay_prefix6 = "fd52:454d:5544::/96".into();
    }
    let view = View::build(&fleet, &Local::default());
    let message = message(&view, &query("_9000._tcp.api", SRV), Transport::Udp);
    let found: Vec<String> = message.additionals.iter().map(|record| record.data.to_string()).collect();
    assert_eq!(found, ["10.43.0.2", "fd52:454d:5544::a2b:2"]);
    let target = "vip.api.shop.default.remuda.internal";
    assert_eq!(said(&view, APP, target, AAAA), "NOERROR fd52:454d:5544::a2b:2");
}

#[test]
fn addresses_that_do_not_fit_are_left_out_and_records_that_do_not_are_marked() {
    let mut fleet = assignment();
    fleet.services[0].ports = vec![port("tcp", 80)];
    fleet.endpoints.extend((0..600).map(|n| Endpoint {
        id: 1000 + n,
        name: format!("shop-web-{}", 100 + n),
        service_id: 1,
        ip: format!("10.42.{}.{}", 100 + n / 250, n % 250),
        serving: true,
        ..Endpoint::default()
    }));
    let view = View::build(&fleet, &Local::default());
    let cut = message(&view, &query_edns("_80._tcp.web", SRV, 1232, 0), Transport::Udp);
    assert!(cut.metadata.truncation && cut.edns.is_some() && cut.answers.len() > 10);
    let whole = message(&view, &query("_80._tcp.web", SRV), Transport::Tcp);
    assert_eq!((whole.answers.len(), whole.metadata.truncation), (603, false));
    // Names behind the 16,383rd byte cannot be pointed at.
    assert!((200..603).contains(&whole.additionals.len()), "{}", whole.additionals.len());
    fleet.endpoints.truncate(assignment().endpoints.len() + 4);
    let view = View::build(&fleet, &Local::default());
    let tight = message(&view, &query("_80._tcp.web", SRV), Transport::Udp);
    assert_eq!((tight.answers.len(), tight.metadata.truncation), (7, false));
    assert!(tight.additionals.len() < 7, "{}", tight.additionals.len());
}

#[test]
fn the_name_server_says_what_it_knows_and_which_it_is() {
    let about = concat!("NOERROR generation=42version=", env!("CARGO_PKG_VERSION"));
    let view = with_ports();
    for name in ["remuda.internal", "dns.remuda.internal"] {
        assert_eq!(said(&view, WEB, name, TXT), about, "{name}");
    }
    let message = message(&view, &query("remuda.internal", TXT), Transport::Udp);
    let RData::TXT(texts) = &message.answers[0].data else { panic!("{message}") };
    let texts: Vec<_> = texts.txt_data.iter().map(|text| String::from_utf8_lossy(text)).collect();
    assert_eq!(texts, ["generation=42", concat!("version=", env!("CARGO_PKG_VERSION"))]);
    assert_eq!(said(&view, WEB, "dns.remuda.internal", A), "NOERROR 169.254.169.250");
    assert_eq!(said(&view, WEB, "default.remuda.internal", TXT), "NOERROR [SOA of remuda.internal.]");
}
