//! The lists of published ports in the host's settings.

use std::collections::{BTreeMap, BTreeSet};

use ipnetwork::Ipv4Network;

use crate::action::{Frontend, FrontendKey, FrontendSettings, HostConfig, Route};
use crate::shelf::Shelf;

/// Frontends on host addresses come last in the order of keys.
const FIRST: FrontendKey = FrontendKey::Published { protocol: 0, port: 0 };

/// Returns `host` with the port lists that follow from `frontends`.
pub(super) fn with_ports(host: HostConfig, frontends: &Shelf<FrontendKey, Frontend>) -> HostConfig {
    let ports = |is_listed: fn(&FrontendSettings) -> bool| {
        let listed =
            frontends.keys_from(&FIRST).filter(|key| frontends.get(key).is_some_and(|f| is_listed(&f.settings)));
        listed.filter_map(port).collect::<BTreeSet<_>>().into_iter().collect()
    };
    HostConfig {
        published: ports(|_| true),
        firewalled: ports(|settings| settings.host_firewall),
        relayed: ports(|settings| !settings.host_firewall && settings.host_ip.is_none()),
        ..host
    }
}

/// Returns `routes` with the dedicated addresses of `frontends`. An address that has another use keeps that.
pub(super) fn with_dedicated(
    mut routes: BTreeMap<Ipv4Network, Route>,
    frontends: &Shelf<FrontendKey, Frontend>,
) -> BTreeMap<Ipv4Network, Route> {
    routes.retain(|_, route| *route != Route::Dedicated);
    for key in frontends.keys_from(&FIRST) {
        if let FrontendKey::External { ip, .. } = key {
            routes.entry(Ipv4Network::from(*ip)).or_insert(Route::Dedicated);
        }
    }
    routes
}

/// Whether the two sets of frontends yield different port lists.
pub(super) fn differ(one: &Shelf<FrontendKey, Frontend>, other: &Shelf<FrontendKey, Frontend>) -> bool {
    let summary = |frontends: &Shelf<FrontendKey, Frontend>| -> Vec<_> {
        let settings = |key| frontends.get(key).map(|f| (f.settings.host_firewall, f.settings.host_ip));
        frontends.keys_from(&FIRST).map(|key| (*key, settings(key))).collect()
    };
    summary(one) != summary(other)
}

fn port(key: &FrontendKey) -> Option<(u8, u16)> {
    match *key {
        FrontendKey::Vip(_) | FrontendKey::VipPort { .. } | FrontendKey::External { .. } => None,
        FrontendKey::Published { protocol, port } | FrontendKey::HostPort { protocol, port } => Some((protocol, port)),
    }
}
