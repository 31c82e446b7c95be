//! The index of containers by their `hostname` and their Swarm task name.

use std::collections::HashMap;
use std::net::IpAddr;

use remuda_api::assignment::Endpoint;

/// A container that has a task name, or a host name other than its container name.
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

/// Containers by host name and task name, in lower case. Replicas and unrelated services can share a host name. One with
/// dots is also indexed by its first label.
#[derive(Default)]
pub(super) struct Hostnames(HashMap<Box<[u8]>, Vec<NamedContainer>>);

impl Hostnames {
    pub(super) fn add(&mut self, endpoint: &Endpoint, service_index: usize, ip: Option<IpAddr>, is_serving: bool) {
        for key in keys(endpoint) {
            let container = NamedContainer { service_index, name: super::label(&endpoint.name), ip, is_serving };
            self.0.entry(key).or_default().push(container);
        }
    }

    /// Removes all containers of one service that have a name of `endpoint`.
    pub(super) fn remove(&mut self, endpoint: &Endpoint, service_index: usize) {
        for key in keys(endpoint) {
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

fn keys(endpoint: &Endpoint) -> impl Iterator<Item = Box<[u8]>> {
    let full = if endpoint.hostname == endpoint.name { "" } else { endpoint.hostname.trim_end_matches('.') };
    let short = full.split_once('.').map(|(first, _)| first);
    let task = Some(endpoint.task_name.as_str()).filter(|task| *task != full);
    [full].into_iter().chain(short).chain(task).filter(|name| !name.is_empty()).map(super::label)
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
