//! Starts the DNS listener for clients outside the overlay (`--dns-listen`).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::{Context, Result, ensure};
use remuda_abi::addr::DNS_OCTETS;
use remuda_dns::external::{Listener, Zone};

use crate::facts::Host;

/// Binds the listener, or returns `None` if the agent has no `--dns-listen`. It serves until it is dropped.
pub(crate) async fn listen(host: &Host, zone: &Zone) -> Result<Option<Listener>> {
    let (wanted, allowed) = (&host.options.dns_listen, &host.options.dns_allow);
    if wanted.is_empty() {
        return Ok(None);
    }
    let uplinks = &host.uplinks;
    // Behind NAT, the advertised address is on no interface.
    let private_ip = crate::facts::network(&host.options).ok().and_then(|network| network.private_ip);
    let local_ip = private_ip.map_or(uplinks.underlay_address(), IpAddr::V4);
    let own_v4 = uplinks.frontend_ips.iter().map(|ip| IpAddr::V4(*ip));
    let own_v6 = uplinks.frontend_ips6.iter().map(|ip| IpAddr::V6(*ip));
    let own: Vec<IpAddr> = own_v4.chain(own_v6).chain([local_ip]).collect();
    let addresses = specific_addresses(wanted, &own)?;
    let listener = Listener::bind(&addresses, allowed, zone).await.context("--dns-listen")?;
    let shown: Vec<String> = listener.addresses().iter().map(ToString::to_string).collect();
    tracing::info!("serving the DNS zone remuda.internal on {}", shown.join(", "));
    if allowed.is_empty() && addresses.iter().any(|address| !address.ip().is_loopback()) {
        tracing::warn!("only this host may query --dns-listen; allow other clients with --dns-allow CIDR");
    }
    Ok(Some(listener))
}

/// Replaces each wildcard with the loopback address and the addresses in `own` of the same family. A wildcard socket on
/// port 53 would conflict with the DNS server for containers and with systemd-resolved.
fn specific_addresses(wanted: &[SocketAddr], own: &[IpAddr]) -> Result<Vec<SocketAddr>> {
    let mut addresses = Vec::new();
    for address in wanted {
        ensure!(
            address.ip() != IpAddr::from(DNS_OCTETS),
            "--dns-listen {address}: this address is reserved for the containers' DNS server; use an address of the host"
        );
        if !address.ip().is_unspecified() {
            addresses.push(*address);
            continue;
        }
        let all = own.iter().copied().chain([Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]);
        addresses
            .extend(all.filter(|ip| ip.is_ipv4() == address.is_ipv4()).map(|ip| SocketAddr::new(ip, address.port())));
    }
    addresses.sort();
    addresses.dedup();
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(wanted: &[&str]) -> Result<Vec<String>> {
        let wanted: Vec<SocketAddr> = wanted.iter().map(|text| text.parse().unwrap()).collect();
        let own = ["192.0.2.1", "192.0.2.1", "2001:db8::1"].map(|text| text.parse().unwrap());
        Ok(specific_addresses(&wanted, &own)?.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn a_wildcard_becomes_the_loopback_and_uplink_addresses_of_its_family() {
        assert_eq!(expanded(&["0.0.0.0:53", "127.0.0.1:53"]).unwrap(), ["127.0.0.1:53", "192.0.2.1:53"]);
        assert_eq!(expanded(&["[::]:5353"]).unwrap(), ["[::1]:5353", "[2001:db8::1]:5353"]);
    }

    #[test]
    fn the_address_of_the_containers_dns_server_is_rejected() {
        assert!(expanded(&["169.254.169.250:53"]).unwrap_err().to_string().contains("reserved"));
    }
}
