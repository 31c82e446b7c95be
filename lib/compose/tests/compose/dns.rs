//! How a service's name is answered: `dns` of `x-remuda`.

use crate::common::{problems, spec, web_file};
use remuda_api::dns::{AddressOrder, DnsSpec, WhenEmpty};

fn dns(keys: &str) -> DnsSpec {
    spec(&web_file(&format!("x-remuda: {{dns: {{{keys}}}}}"))).services["web"].dns
}

#[test]
fn what_a_service_asks_of_its_name_is_read_and_printed_back() {
    assert_eq!(dns(""), DnsSpec::default());
    assert_eq!(dns("order: shuffle, when_empty: nodata"), DnsSpec::default());
    for order in AddressOrder::ALL {
        assert_eq!(dns(&format!("order: {}", order.name())).order, order);
    }
    let all = DnsSpec {
        order: AddressOrder::Nearest,
        limit: Some(3),
        ttl_s: Some(0),
        when_empty: WhenEmpty::LastResort,
        rescue: true,
        ..Default::default()
    };
    assert_eq!(dns("order: nearest, limit: 3, ttl: 0, when_empty: last_resort, rescue: true"), all);
    assert!(!dns("rescue: false").rescue);
    assert_eq!(dns("ttl: '60'").ttl_s, Some(60));
}

#[test]
fn what_cannot_be_meant_is_refused_at_its_place() {
    for (keys, place, part) in [
        ("dns: {order: random}", "4:29: services.web.x-remuda.dns.order: ", "`nearest`"),
        ("dns: {ttl: 61}", "4:27: services.web.x-remuda.dns.ttl: ", "seconds from 0 to 60"),
        ("dns: {ttl: 5s}", "4:27: services.web.x-remuda.dns.ttl: ", "seconds from 0 to 60"),
        ("dns: {limit: 0}", "4:29: services.web.x-remuda.dns.limit: ", "from 1 to"),
        ("dns: {limit: -1}", "4:29: services.web.x-remuda.dns.limit: ", "from 1 to"),
        ("dns: {when_empty: all}", "4:34: services.web.x-remuda.dns.when_empty: ", "`last_resort`"),
        ("dns: {rescue: sometimes}", "4:30: services.web.x-remuda.dns.rescue: ", "`true`"),
        ("dns: {oder: single}", "4:22: ", "did you mean `order`?"),
        ("dns: 192.0.2.53", "4:21: services.web.x-remuda.dns: ", "a map with keys such as `order:`"),
        ("ttl: 5", "4:16: ", "it belongs under `dns:`"),
    ] {
        let found = problems(&web_file(&format!("x-remuda: {{{keys}}}")));
        let is_said = found.iter().any(|line| line.contains(place) && line.contains(part));
        assert!(is_said, "{keys}: {found:?}");
    }
}

#[test]
fn a_name_that_leads_to_another_one_has_nothing_to_choose() {
    let db = |keys: &str| {
        format!(
            "services:\n  db:\n    image: rancher/external-service\n    x-remuda: {{{keys}, dns: {{order: single}}}}\n"
        )
    };
    assert_eq!(spec(&db("external_ips: [192.0.2.7]")).services["db"].dns.order, AddressOrder::Single);
    let found = problems(&db("hostname: db.example.org"));
    assert!(matches!(&found[..], [one] if one.contains("services.db.x-remuda.dns: ")), "{found:?}");
}
