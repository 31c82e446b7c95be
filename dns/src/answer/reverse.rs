//! Names of addresses (RFC 1035, 3.5; RFC 3596, 2.5). Those of the fleet's pools and of its IPv6 prefix are zones of ours,
//! and nothing in them is ever asked of others, whole addresses or not.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::IpNetwork;

use super::meaning::Found;
use super::whom::number;
use crate::view::{Asker, View};

/// Labels of `in-addr.arpa` and of `ip6.arpa`.
const ABOVE: usize = 2;

/// How names spell addresses of one family: a label for each so many bits, last first.
#[derive(Clone, Copy)]
pub(super) struct Spelling {
    bits: u32,
    label_bits: u32,
    read: fn(&[u8]) -> Option<u128>,
}

pub(super) const OCTETS: Spelling = Spelling {
    bits: 32,
    label_bits: 8,
    read: |label| number(label).and_then(|octet| u8::try_from(octet).ok()).map(u128::from),
};

pub(super) const NIBBLES: Spelling = Spelling {
    bits: 128,
    label_bits: 4,
    read: |label| match label {
        [digit] => char::from(*digit).to_digit(16).map(u128::from),
        _ => None,
    },
};

/// An address of which only the first bits may be known.
struct Begun {
    address: u128,
    known_bits: u32,
    /// Behind these bits the name goes on with what belongs to no address.
    has_more: bool,
}

impl Spelling {
    fn begun(self, labels: &[&[u8]]) -> Begun {
        let mut begun = Begun { address: 0, known_bits: 0, has_more: false };
        for label in labels.iter().rev() {
            let Some(part) = (self.read)(label).filter(|_| begun.known_bits < self.bits) else {
                begun.has_more = true;
                break;
            };
            begun.known_bits += self.label_bits;
            begun.address |= part << (self.bits - begun.known_bits);
        }
        begun
    }

    /// Labels that the name of `network`'s zone has below the family's: a zone ends between labels.
    fn zone_labels(self, network: &IpNetwork) -> u32 {
        u32::from(network.prefix()) / self.label_bits
    }

    /// `begun` and `network` have addresses in common, and the one's name stands at that of the other's zone or below it.
    fn is_in(self, begun: &Begun, network: &IpNetwork) -> bool {
        let (bits, address) = match network.network() {
            IpAddr::V4(ip) => (Ipv4Addr::BITS, u128::from(ip.to_bits())),
            IpAddr::V6(ip) => (Ipv6Addr::BITS, ip.to_bits()),
        };
        let common_bits = begun.known_bits.min(network.prefix().into());
        let differing = (begun.address ^ address).checked_shr(self.bits - common_bits).unwrap_or(0);
        bits == self.bits && begun.known_bits >= self.label_bits * self.zone_labels(network).max(1) && differing == 0
    }
}

/// The address that a whole name below `in-addr.arpa` or `ip6.arpa` stands for.
pub(super) fn address(labels: &[&[u8]]) -> Option<IpAddr> {
    let whole = |spelling: Spelling, reversed: &[&[u8]]| {
        let begun = spelling.begun(reversed);
        (!begun.has_more && begun.known_bits == spelling.bits).then_some(begun.address)
    };
    match labels {
        [reversed @ .., b"in-addr", b"arpa"] => Some(Ipv4Addr::from_bits(whole(OCTETS, reversed)? as u32).into()),
        [reversed @ .., b"ip6", b"arpa"] => Some(Ipv6Addr::from_bits(whole(NIBBLES, reversed)?).into()),
        _ => None,
    }
}

/// What `labels` below the family's zone mean, and how many labels the zone has that says so.
pub(super) fn find<'v>(view: &'v View, asker: &Asker, labels: &[&[u8]], spelling: Spelling) -> (Found<'v>, usize) {
    let begun = spelling.begun(labels);
    let Some(zone) = view.address_zones().find(|zone| spelling.is_in(&begun, zone)) else {
        return (Found::Foreign, 0);
    };
    let zone_labels = spelling.zone_labels(&zone);
    let found = match begun {
        Begun { has_more: true, .. } => Found::Missing,
        Begun { known_bits, address, .. } if known_bits == spelling.bits => {
            let ip = match u32::try_from(address) {
                Ok(bits) if spelling.bits == Ipv4Addr::BITS => Ipv4Addr::from_bits(bits).into(),
                _ => Ipv6Addr::from_bits(address).into(),
            };
            view.name_of(asker, ip).map_or(Found::Missing, Found::Name)
        }
        Begun { known_bits, .. } if known_bits == zone_labels * spelling.label_bits => Found::Zone,
        _ => Found::Empty,
    };
    (found, ABOVE + zone_labels as usize)
}

#[cfg(test)]
mod tests {
    use remuda_api::assignment::Fleet;

    use crate::fixture::{VAULT, WEB, assignment};
    use crate::tests::naming_tests::said;
    use crate::view::{Local, View};
    use crate::wire::message::{A, NS, PTR, SOA, TXT};

    /// With an IPv6 prefix, and a pool that ends within an octet.
    fn view() -> View {
        let mut told = assignment();
        let fleet = told.fleet.take().expect("it has one");
        let overlay_pools = vec!["10.42.0.0/16".into(), "10.64.64.0/18".into()];
        told.fleet = Some(Fleet { overlay_pools, overlay_prefix6: "fd52:454d:5544::/96".into(), ..fleet });
        View::build(&told, &Local::default())
    }

    const PREFIX: &str = "0.0.0.0.0.0.0.0.0.0.0.0.4.4.5.5.d.4.5.4.2.5.d.f.ip6.arpa";

    #[test]
    fn ipv6_addresses_have_the_names_of_the_ipv4_addresses_they_end_with() {
        let view = view();
        let of = |digits: &str, kind| said(&view, WEB, &format!("{digits}{PREFIX}"), kind);
        // ::10.42.0.5 and ::10.43.0.1
        assert_eq!(of("5.0.0.0.A.2.A.0.", PTR), "NOERROR shop-web-1.shop.default.remuda.internal.");
        assert_eq!(of("1.0.0.0.b.2.a.0.", PTR), "NOERROR vip.web.shop.default.remuda.internal.");
        let nothing = |code: &str| format!("{code} [SOA of {PREFIX}.]");
        assert_eq!(of("5.0.0.0.a.2.a.0.", A), nothing("NOERROR"));
        assert_eq!(of("9.9.9.9.a.2.a.0.", PTR), nothing("NXDOMAIN"));
        assert_eq!(of("1.0.0.0.0.0.0.c.", PTR), nothing("NXDOMAIN"), "no pool's, and the prefix is the fleet's");
        assert_eq!(of("a.0.", PTR), nothing("NOERROR"));
        assert_eq!(of("", SOA), "NOERROR dns.remuda.internal. hostmaster.remuda.internal. 42 60 60 60 1");
        assert_eq!(said(&view, WEB, &PREFIX[2..], PTR), "forwarded", "there is more than the fleet's below it");
        assert_eq!(said(&view, WEB, &format!("1.{}", &PREFIX[2..]), PTR), "forwarded");
    }

    #[test]
    fn no_part_of_an_address_of_the_fleet_is_asked_of_others() {
        let view = view();
        for (name, kind, expected) in [
            ("42.10.in-addr.arpa", NS, "NOERROR dns.remuda.internal."),
            ("42.10.in-addr.arpa", TXT, "NOERROR [SOA of 42.10.in-addr.arpa.]"),
            ("0.42.10.in-addr.arpa", PTR, "NOERROR [SOA of 42.10.in-addr.arpa.]"),
            ("0/26.0.42.10.in-addr.arpa", PTR, "NXDOMAIN [SOA of 42.10.in-addr.arpa.]"),
            ("1.5.0.42.10.in-addr.arpa", PTR, "NXDOMAIN [SOA of 42.10.in-addr.arpa.]"),
            ("05.0.42.10.in-addr.arpa", PTR, "NXDOMAIN [SOA of 42.10.in-addr.arpa.]"),
            ("64.10.in-addr.arpa", NS, "NOERROR dns.remuda.internal."),
            ("1.127.64.10.in-addr.arpa", PTR, "NXDOMAIN [SOA of 64.10.in-addr.arpa.]"),
            ("1.128.64.10.in-addr.arpa", PTR, "forwarded"),
            ("128.64.10.in-addr.arpa", PTR, "forwarded"),
            ("10.in-addr.arpa", NS, "forwarded"),
            ("in-addr.arpa", NS, "forwarded"),
            ("x.in-addr.arpa", PTR, "forwarded"),
            ("ip6.arpa", NS, "forwarded"),
        ] {
            assert_eq!(said(&view, WEB, name, kind), expected, "{name} {kind}");
        }
        assert_eq!(said(&view, VAULT, "10.in-addr.arpa", NS), "NXDOMAIN");
    }
}
