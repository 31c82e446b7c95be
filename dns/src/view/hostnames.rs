//! The index of containers by their `hostname`.

use std::collections::HashMap;
use std::net::IpAddr;

/// A container that has a host name other than its container name.
#[derive(Clone, Debug)]
pub(crate) struct NamedContainer {
    /// The position of its service in the view.
    pub(super) service_index: usize,
    /// Its container name, in lower case.
    pub(crate) name: Box<[u8]>,
    /// Its address while it runs.
    pub(super) ip: Option<IpAddr>,
    pub(super) is_serving: bool,
}

/// Containers by host name, in lower case. Replicas and unrelated services can share one. A name with dots is also
/// indexed by its first label.
#[derive(Default)]
pub(super) struct Hostnames(HashMap<Box<[u8]>, Vec<NamedContainer>>);

impl Hostnames {
    pub(super) fn add(&mut self, hostname: &str, container: &NamedContainer) {
        for key in keys(hostname) {
            self.0.entry(key).or_default().push(container.clone());
        }
    }

    /// Removes all containers of one service that have this host name.
    pub(super) fn remove(&mut self, hostname: &str, service_index: usize) {
        for key in keys(hostname) {
            let Some(containers) = self.0.get_mut(&key) else { continue };
            containers.retain(|container| container.service_index != service_index);
            if containers.is_empty() {
                self.0.remove(&key);
            }
        }
    }

    pub(super) fn get(&self, hostname: &[u8]) -> &[NamedContainer] {
        self.0.get(hostname).map_or(&[], Vec::as_slice)
    }
}

fn keys(hostname: &str) -> impl Iterator<Item = Box<[u8]>> {
    let full = hostname.trim_end_matches('.');
    let short = full.split_once('.').map(|(first, _)| first);
    let names = [full].into_iter().chain(short).filter(|name| !name.is_empty());
    names.map(|name| name.to_ascii_lowercase().into_bytes().into())
}

/// The addresses behind a host name: those of the healthy containers or, if there are none, of the running ones.
pub(crate) fn addresses(containers: &[&NamedContainer]) -> Vec<IpAddr> {
    let is_any_serving = containers.iter().any(|container| container.is_serving);
    let listed = containers.iter().filter(|container| container.is_serving || !is_any_serving);
    let mut ips: Vec<IpAddr> = listed.filter_map(|container| container.ip).collect();
    ips.sort_unstable();
    ips.dedup();
    ips
}
