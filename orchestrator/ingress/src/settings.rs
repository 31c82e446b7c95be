//! Checks the settings of entry points and of the proxy process, and converts the latter for the proxy.

use std::net::{IpAddr, SocketAddr};

use ipnetwork::IpNetwork;
use remuda_api::ingress::IngressSettings;
use remuda_decide::state::State;
use remuda_routes::Settings;

use crate::ordering::{self, DOMAINS_MAX};
use crate::{entry, entry_points, traefik};

/// With its margin, the stop grace period stays below the limit for services, which is one day.
const DRAIN_MAX_MS: u64 = 23 * 3_600_000;
/// The settings are one record, which every change of an ACME order writes again.
const DEFINITIONS_MAX_BYTES: usize = 256 << 10;
/// RFC 1918, RFC 6598 and RFC 4193. They contain Docker's bridges and the machines of the local network.
const PRIVATE_RANGES: [&str; 5] = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"];

/// The proxy's settings, without those that depend on routes and hosts.
pub(crate) fn for_proxy(settings: &IngressSettings) -> Settings {
    let ranges = |texts: &[String]| texts.iter().filter_map(|text| entry::range(text).ok()).collect();
    let outer = [(settings.http_port, settings.outer_http_port), (settings.https_port, settings.outer_https_port)];
    Settings {
        trusted_proxies: ranges(&settings.trusted_proxies),
        access_log: settings.access_log,
        proxy_protocol_from: ranges(&settings.proxy_protocol_from),
        outer_ports: outer.into_iter().filter_map(|(port, outer)| Some((port, outer?))).collect(),
        idle_timeout_ms: settings.idle_timeout_ms,
        max_header_bytes: settings.max_header_bytes,
        keep_repeated_slashes: settings.keep_repeated_slashes,
        drain_timeout_ms: settings.drain_timeout_ms,
        ..Settings::default()
    }
}

/// Private addresses, and those of containers, VIPs, hosts and servers. Only a stack with host access may reach them by a
/// DNS name.
pub(crate) fn forbidden_ranges(state: &State) -> Vec<IpNetwork> {
    let fleet = &state.fleet;
    let pools = fleet.overlay_pools.iter().chain(&fleet.vip_pools).copied().map(IpNetwork::V4);
    let hosts = state.nodes.values().flat_map(|node| {
        let facts = &node.facts;
        facts.frontend_ips.iter().chain([&facts.underlay_ip, &facts.underlay_ip6, &facts.private_ip])
    });
    let servers = fleet.servers.iter().filter_map(|server| Some(server.address.parse::<SocketAddr>().ok()?.ip()));
    let addresses = hosts.filter_map(|text| text.parse::<IpAddr>().ok()).chain(servers);
    let addresses = addresses.chain(fleet.external_ips.iter().copied()).map(IpNetwork::from);
    let mut ranges: Vec<IpNetwork> = pools.chain(fleet.prefix6.map(IpNetwork::V6)).chain(addresses).collect();
    ranges.extend(PRIVATE_RANGES.iter().filter_map(|text| entry::range(text).ok()));
    ranges.sort();
    ranges.dedup();
    ranges
}

/// Each error with the name of its field. No entry point may use `reserved_port`.
pub(crate) fn check(settings: &IngressSettings, reserved_port: u16) -> Vec<(&'static str, String)> {
    let mut errors = Vec::new();
    let mut add = |field, checked: Result<(), String>| errors.extend(checked.err().map(|message| (field, message)));
    let require = |is_met: bool, message: &str| is_met.then_some(()).ok_or_else(|| message.to_owned());
    for (name, text) in &settings.entry_points {
        let checked = entry_points::parse(settings, text).and_then(|port| {
            require(
                port.is_none_or(|port| port.number != reserved_port),
                "its port is that of the proxy's health check",
            )
        });
        add("entry_points", checked.map_err(|error| format!("{name:?}: {error}")));
    }
    let check_domains = |domains: &[String]| {
        require(domains.len() <= DOMAINS_MAX, &format!("at most {DOMAINS_MAX} domains are allowed"))?;
        domains.iter().try_for_each(|domain| ordering::check_domain(domain))
    };
    for (name, options) in &settings.entry_point_options {
        let checked = entry_points::named(settings, name).and_then(|port| {
            let redirect = options.redirect.as_ref().filter(|_| port.is_some());
            redirect.map(|redirect| entry_points::redirect(settings, redirect)).transpose()?;
            check_domains(&options.tls_domains)
        });
        add("entry_point_options", checked.map_err(|error| format!("{name:?}: {error}")));
    }
    add("tls_domains", check_domains(&settings.tls_domains));
    add("default_middlewares", require(!settings.default_middlewares.contains(&String::new()), "a name is empty"));
    let size_bytes: usize = settings.definitions.iter().map(|(key, value)| key.len() + value.len()).sum();
    add("definitions", require(size_bytes <= DEFINITIONS_MAX_BYTES, "they must not exceed 256 KiB"));
    add("definitions", traefik::check_definitions(&settings.definitions));
    for range in &settings.proxy_protocol_from {
        add("proxy_protocol_from", entry::range(range).map(drop));
    }
    for (field, port) in
        [("outer_http_port", settings.outer_http_port), ("outer_https_port", settings.outer_https_port)]
    {
        add(field, require(port != Some(0), "0 is not a valid port"));
    }
    add("idle_timeout_ms", Settings { idle_timeout_ms: settings.idle_timeout_ms, ..Settings::default() }.validate());
    add("max_header_bytes", Settings { max_header_bytes: settings.max_header_bytes, ..Settings::default() }.validate());
    let is_short = settings.drain_timeout_ms.is_none_or(|ms| ms <= DRAIN_MAX_MS);
    add("drain_timeout_ms", require(is_short, "the drain time must not exceed 23 hours"));
    errors
}
