//! Backends that are known by a DNS name.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ipnetwork::IpNetwork;
use remuda_routes::NamedBackend;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::lock::lock;

/// The threads that look up names, so that a slow name does not delay the others.
pub(crate) const LOOKUP_THREADS: usize = 16;
/// The share of those threads for names whose last lookup was slow.
const SLOW_THREADS: usize = 4;
/// Less than the time after which the system's resolver gives up on a server.
const SLOW_AFTER: Duration = Duration::from_secs(2);
/// Bounds the backends of one name.
const ADDRESSES_MAX: usize = 32;

/// The sorted addresses of each name, or why it has none.
pub(crate) type Answers = BTreeMap<String, Result<Vec<IpAddr>, String>>;

/// Names are looked up in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Speed {
    Fast,
    Unknown,
    Slow,
}

pub(crate) struct Resolver {
    query: fn(&str) -> io::Result<BTreeSet<IpAddr>>,
    threads: Arc<Semaphore>,
    slow_threads: Arc<Semaphore>,
    /// Of the last lookup of each name. Waiting for a thread does not count.
    speeds: Mutex<BTreeMap<String, Speed>>,
}

impl Default for Resolver {
    fn default() -> Resolver {
        Resolver {
            query: |name| Ok((name, 0).to_socket_addrs()?.map(|address| address.ip().to_canonical()).collect()),
            threads: Semaphore::new(LOOKUP_THREADS).into(),
            slow_threads: Semaphore::new(SLOW_THREADS).into(),
            speeds: Mutex::default(),
        }
    }
}

impl Resolver {
    /// Forgets all other names.
    pub(crate) fn retain(&self, names: &BTreeSet<String>) {
        lock(&self.speeds).retain(|name, _| names.contains(name));
    }

    /// Returns an answer for every name within `patience`.
    pub(crate) async fn look_up(self: &Arc<Self>, names: BTreeSet<String>, patience: Duration) -> Answers {
        let speed = |name: &String| lock(&self.speeds).get(name).copied().unwrap_or(Speed::Unknown);
        let ordered: BTreeSet<_> = names.into_iter().map(|name| (speed(&name), name)).collect();
        let mut lookups = JoinSet::new();
        for (speed, name) in ordered {
            let resolver = self.clone();
            lookups.spawn(async move {
                let found = tokio::time::timeout(patience, resolver.resolve(&name, speed)).await;
                let found =
                    found.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(|error| error.to_string());
                (name, found.map(|found| found.into_iter().take(ADDRESSES_MAX).collect()))
            });
        }
        lookups.join_all().await.into_iter().collect()
    }

    /// The system's resolver cannot be cancelled. So a lookup waits for a free thread here, where it still can.
    async fn resolve(&self, name: &str, speed: Speed) -> io::Result<BTreeSet<IpAddr>> {
        let share = if speed == Speed::Slow { self.slow_threads.clone().acquire_owned().await.ok() } else { None };
        let thread = self.threads.clone().acquire_owned().await.map_err(io::Error::other)?;
        // This stays if the lookup times out.
        lock(&self.speeds).insert(name.into(), Speed::Slow);
        let (query, owned_name, started) = (self.query, name.to_owned(), Instant::now());
        let (found, ..) = tokio::task::spawn_blocking(move || (query(&owned_name), thread, share)).await?;
        if started.elapsed() < SLOW_AFTER {
            lock(&self.speeds).insert(name.into(), Speed::Fast);
        }
        found
    }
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

    #[tokio::test]
    async fn names_that_have_timed_out_leave_threads_for_the_others() {
        static GATE: tokio::sync::RwLock<()> = tokio::sync::RwLock::const_new(());
        let query = |name: &str| {
            if name != "working" {
                drop(GATE.blocking_read());
            }
            Ok(BTreeSet::new())
        };
        let resolver = Arc::new(Resolver { query, ..Resolver::default() });
        let hanging: BTreeSet<_> = (0..LOOKUP_THREADS).map(|number| number.to_string()).collect();
        for is_first_round in [true, false] {
            let closed = GATE.write().await;
            let answers = resolver.look_up(hanging.clone(), Duration::from_millis(50)).await;
            assert!(answers.values().all(Result::is_err));
            let patience = Duration::from_millis(if is_first_round { 50 } else { 60_000 });
            let answers = resolver.look_up(["working".to_owned()].into(), patience).await;
            assert_eq!(answers["working"].is_err(), is_first_round);
            // Waiting for a thread has not made it a slow name.
            assert!(lock(&resolver.speeds).get("working") != Some(&Speed::Slow));
            drop(closed);
            drop(resolver.threads.acquire_many(LOOKUP_THREADS as u32).await);
        }
    }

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
