//! The lists of published ports in the host's settings.

use std::collections::{BTreeMap, BTreeSet};

use ipnetwork::Ipv4Network;
use remuda_abi::addr::PROTO_UDP;

use crate::action::{Frontend, FrontendKey, HostConfig, Route};
use crate::shelf::Shelf;

/// Frontends on host addresses come last in the order of keys.
pub(super) const FIRST: FrontendKey = FrontendKey::Published { protocol: 0, port: 0 };

/// The dedicated IPv6 addresses that a host serves: half of map HOSTS6. If that were full, no host setting could be applied.
pub const DEDICATED6_MAX: usize = 8192;

/// Returns `host` with the port lists that follow from `frontends`.
pub(super) fn with_ports(host: HostConfig, frontends: &Shelf<FrontendKey, Frontend>) -> HostConfig {
    let all = || frontends.keys_from(&FIRST).filter_map(|key| frontends.get(key));
    let ports = |is_listed: &dyn Fn(&Frontend) -> bool| {
        all().filter(|one| is_listed(one)).filter_map(port).collect::<BTreeSet<_>>().into_iter().collect()
    };
    let at_address = |frontend: &Frontend| match frontend.key {
        FrontendKey::External { ip, protocol, port } => Some((ip, protocol, port)),
        _ => None,
    };
    let is_firewalled = |one: &Frontend| one.settings.host_firewall && is_serving(one);
    let is_relayed = |one: &Frontend| !one.settings.host_firewall && one.settings.host_ip.is_none() && is_serving(one);
    let udp_host_port = |one: &Frontend| match one.key {
        FrontendKey::HostPort { protocol: PROTO_UDP, port } if is_relayed(one) && !one.by_port => Some(port),
        _ => None,
    };
    HostConfig {
        published: ports(&|_| true),
        firewalled: ports(&|one| is_firewalled(one) && at_address(one).is_none()),
        firewalled_at: all().filter(|one| is_firewalled(one)).filter_map(at_address).collect(),
        relayed: ports(&is_relayed),
        udp_host_ports: all().filter_map(udp_host_port).collect(),
        dedicated6: all()
            .filter_map(|one| one.settings.dedicated6)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .take(DEDICATED6_MAX)
            .collect(),
        ..host
    }
}

/// Whether new connections reach the frontend, and not another program of the host.
fn is_serving(frontend: &Frontend) -> bool {
    frontend.settings.port_handover.is_none_or(|step| step.is_serving())
}

/// Returns `routes` with the dedicated IPv4 addresses of `frontends`. An address that has another use keeps that.
pub(super) fn with_dedicated(
    mut routes: BTreeMap<Ipv4Network, Route>,
    frontends: &Shelf<FrontendKey, Frontend>,
) -> BTreeMap<Ipv4Network, Route> {
    routes.retain(|_, route| *route != Route::Dedicated);
    for key in frontends.keys_from(&FIRST) {
        if let FrontendKey::External { ip, .. } = key
            && frontends.get(key).is_some_and(|one| one.settings.host_ip.is_none() && one.settings.dedicated6.is_none())
        {
            routes.entry(Ipv4Network::from(*ip)).or_insert(Route::Dedicated);
        }
    }
    routes
}

/// Whether the two sets of frontends yield different port lists.
pub(super) fn differ(one: &Shelf<FrontendKey, Frontend>, other: &Shelf<FrontendKey, Frontend>) -> bool {
    let summary = |frontends: &Shelf<FrontendKey, Frontend>| -> Vec<_> {
        let settings = |key| {
            let f = frontends.get(key)?;
            Some((f.by_port, f.settings.host_firewall, f.settings.host_ip, f.settings.dedicated6, is_serving(f)))
        };
        frontends.keys_from(&FIRST).map(|key| (*key, settings(key))).collect()
    };
    summary(one) != summary(other)
}

/// The protocol and number, if the port is on addresses of the hosts.
pub(super) fn port(frontend: &Frontend) -> Option<(u8, u16)> {
    match frontend.key {
        FrontendKey::Vip(_) | FrontendKey::VipPort { .. } => None,
        FrontendKey::External { protocol, port, .. } => frontend.settings.host_ip.map(|_| (protocol, port)),
        FrontendKey::Published { protocol, port } | FrontendKey::HostPort { protocol, port } => Some((protocol, port)),
    }
}
