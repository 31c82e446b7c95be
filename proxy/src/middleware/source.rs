//! Tells apart the clients of allow lists and limits.

use std::net::{IpAddr, SocketAddr};

use http::{HeaderMap, header};
use remuda_routes::{IpStrategy, Source, host_of};

use crate::digest;
use crate::headers::{self, FORWARDED_FOR};
use crate::subscriber::subscriber;

/// Requests with the same key count against the same limit.
pub(crate) type Key = u128;

pub(super) fn key(source: &Source, headers: &HeaderMap, client: IpAddr) -> Key {
    match source {
        Source::Client => address_key(client),
        Source::Forwarded(strategy) => forwarded_address(strategy, headers).map_or(0, address_key),
        Source::Header(name) => headers.get(name).map_or(0, |value| digest::short(value.as_bytes())),
        Source::Host => {
            let host = headers.get(header::HOST).and_then(|value| host_of(value.to_str().ok()?));
            host.map_or(0, |host| digest::short(host.as_bytes()))
        }
    }
}

pub(super) fn address_key(address: IpAddr) -> Key {
    match subscriber(address) {
        IpAddr::V4(address) => address.to_ipv6_mapped().into(),
        IpAddr::V6(address) => address.into(),
    }
}

pub(super) fn forwarded_address(strategy: &IpStrategy, headers: &HeaderMap) -> Option<IpAddr> {
    let parse = |element: &[u8]| {
        let text = str::from_utf8(element).ok()?;
        let address = text.parse::<IpAddr>().or_else(|_| text.parse::<SocketAddr>().map(|address| address.ip()));
        address.ok().map(|address| address.to_canonical())
    };
    // The last element is the peer, which the proxy has added.
    let mut addresses = headers::elements(headers, &FORWARDED_FOR).rev().skip(1).map(parse);
    match strategy {
        IpStrategy::Depth(depth) => addresses.nth((*depth as usize).checked_sub(1)?)?,
        IpStrategy::Excluding(ranges) => addresses
            .find(|address| address.is_none_or(|address| !ranges.iter().any(|range| range.contains(address))))?,
    }
}
