//! Backends that are known by a DNS name.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::time::Duration;

use ipnetwork::IpNetwork;
use remuda_routes::NamedBackend;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// The threads that look up names, so that a slow name does not delay the others.
pub(crate) const LOOKUP_THREADS: usize = 16;
/// Bounds the backends of one name.
const ADDRESSES_MAX: usize = 32;

/// The sorted addresses of each name, or why it has none.
pub(crate) type Answers = BTreeMap<String, Result<Vec<IpAddr>, String>>;

/// Returns an answer for every name within `patience`.
pub(crate) async fn look_up(names: BTreeSet<String>, patience: Duration) -> Answers {
    let mut lookups = JoinSet::new();
    for name in names {
        lookups.spawn(async move {
            let found = tokio::time::timeout(patience, resolve(name.clone())).await;
            let found =
                found.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(|error| error.to_string());
            (name, found.map(|found| found.into_iter().take(ADDRESSES_MAX).collect()))
        });
    }
    lookups.join_all().await.into_iter().collect()
}

/// The system's resolver cannot be cancelled. So a lookup waits for a free thread here, where it still can.
async fn resolve(name: String) -> io::Result<BTreeSet<IpAddr>> {
    static THREADS: Semaphore = Semaphore::const_new(LOOKUP_THREADS);
    let permit = THREADS.acquire().await.map_err(io::Error::other)?;
    let (found, _) = tokio::task::spawn_blocking(move || ((name, 0).to_socket_addrs(), permit)).await?;
    Ok(found?.map(|address| address.ip().to_canonical()).collect())
}

/// The addresses of `named` that the proxy may connect to. IPv6 is used only if there is no such IPv4 address, because
/// not every host has a route for it.
pub(crate) fn usable(named: &NamedBackend, answers: &Answers, forbidden: &[IpNetwork]) -> Result<Vec<IpAddr>, String> {
    let name = &named.name;
    let found = answers.get(name).ok_or_else(|| format!("{name} has not been looked up yet"))?;
    let mut addresses = found.clone().map_err(|error| format!("cannot resolve {name}: {error}"))?;
    let is_allowed = |address: IpAddr| !is_local(address) && !forbidden.iter().any(|range| range.contains(address));
    addresses.retain(|address| named.is_unrestricted || is_allowed(*address));
    let has_ipv4 = addresses.iter().any(IpAddr::is_ipv4);
    addresses.retain(|address| address.is_ipv4() == has_ipv4);
    if addresses.is_empty() {
        return Err(format!("{name} resolves only to addresses that need host access"));
    }
    Ok(addresses)
}

fn is_local(address: IpAddr) -> bool {
    let is_link_scoped = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast() || address.octets()[0] == 0,
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    is_link_scoped || address.is_loopback() || address.is_unspecified() || address.is_multicast()
}

#[cfg(test)]
mod proxy_names {
    use super::*;

    #[test]
    fn local_and_forbidden_addresses_are_left_out() {
        let usable = |addresses: &[&str]| {
            let answers = [("a".to_owned(), Ok(addresses.iter().map(|text| text.parse().unwrap()).collect()))].into();
            let named = NamedBackend { name: "a".into(), ..NamedBackend::default() };
            usable(&named, &answers, &["10.42.0.0/16".parse().unwrap()]).map(|found| format!("{found:?}"))
        };
        let refused = ["127.0.0.2", "169.254.0.1", "0.0.0.0", "224.0.0.1", "10.42.0.1", "::1", "::", "fe80::1"];
        assert!(usable(&refused).unwrap_err().contains("host access"));
        assert_eq!(usable(&["10.42.0.1", "192.0.2.1", "2001:db8::1"]).unwrap(), "[192.0.2.1]");
        assert_eq!(usable(&["10.42.0.1", "2001:db8::1"]).unwrap(), "[2001:db8::1]");
    }
}
