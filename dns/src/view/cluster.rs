//! The records of a Kubernetes cluster domain, indexed by namespace, service and address.

use std::collections::HashMap;
use std::net::IpAddr;

use remuda_api::assignment::{NamedPort, Service};

use super::{Label, label};

/// The zone of a cluster domain.
pub(crate) struct Cluster {
    /// In lower case, without the final dot.
    pub(crate) domain: String,
    namespaces: HashMap<Label, HashMap<Label, ClusterService>>,
    /// The full names of each address. A pod has one for each headless service that selects it.
    reverse: HashMap<IpAddr, Vec<Box<str>>>,
}

/// A service that has a name: one with an address or an external name.
pub(crate) struct ClusterService {
    /// Sorted by host name.
    pub(crate) targets: Box<[Target]>,
    /// Without the final dot.
    pub(crate) external_name: Option<Box<str>>,
}

/// A cluster IP, or an endpoint of a headless service.
pub(crate) struct Target {
    pub(crate) ip: IpAddr,
    /// In lower case. Empty for a cluster IP.
    pub(crate) hostname: Box<str>,
    pub(crate) ports: Box<[NamedPort]>,
}

impl ClusterService {
    /// The endpoints that have this host name.
    pub(crate) fn named(&self, hostname: &[u8]) -> impl Iterator<Item = &Target> {
        let first = self.targets.partition_point(|target| target.hostname.as_bytes() < hostname);
        self.targets[first..].iter().take_while(move |target| target.hostname.as_bytes() == hostname)
    }
}

impl Cluster {
    /// `None` if `domain` is empty.
    pub(super) fn new(domain: &str) -> Option<Cluster> {
        let domain = domain.trim_matches('.').to_ascii_lowercase();
        (!domain.is_empty()).then(|| Cluster { domain, namespaces: HashMap::new(), reverse: HashMap::new() })
    }

    /// Adds the records of a service. Invalid addresses are left out and described in `errors`.
    pub(super) fn add(&mut self, service: &Service, errors: &mut Vec<String>) {
        let Some(names) = &service.cluster_names else { return };
        let mut targets = Vec::with_capacity(names.targets.len());
        for target in &names.targets {
            let Ok(ip) = target.ip.parse() else {
                errors.push(format!("{}/{}: `{}` is not a valid IP address", service.stack, service.name, target.ip));
                continue;
            };
            let hostname: Box<str> = target.hostname.to_ascii_lowercase().into();
            let name = self.full_name(&hostname, &service.name, &service.stack);
            self.reverse.entry(ip).or_insert_with(|| Vec::with_capacity(1)).push(name.into());
            targets.push(Target { ip, hostname, ports: target.ports.as_slice().into() });
        }
        targets.sort_by(|one, other| one.hostname.cmp(&other.hostname));
        let external_name = Some(names.external_name.trim_end_matches('.')).filter(|name| !name.is_empty());
        if external_name.is_some() || !targets.is_empty() {
            let added = ClusterService { targets: targets.into(), external_name: external_name.map(Into::into) };
            self.namespaces.entry(label(&service.stack)).or_default().insert(label(&service.name), added);
        }
    }

    /// Removes the records of a service.
    pub(super) fn remove(&mut self, service: &Service) {
        let namespace = label(&service.stack);
        let Some(services) = self.namespaces.get_mut(&namespace).filter(|_| service.cluster_names.is_some()) else {
            return;
        };
        let Some(removed) = services.remove(&label(&service.name)) else { return };
        if services.is_empty() {
            self.namespaces.remove(&namespace);
        }
        for target in &removed.targets {
            let name = self.full_name(&target.hostname, &service.name, &service.stack);
            let Some(names) = self.reverse.get_mut(&target.ip) else { continue };
            names.retain(|other| **other != *name);
            if names.is_empty() {
                self.reverse.remove(&target.ip);
            }
        }
    }

    /// `[HOSTNAME.]SERVICE.NAMESPACE.svc.DOMAIN`, in lower case.
    pub(crate) fn full_name(&self, hostname: &str, service: &str, namespace: &str) -> String {
        let dot = if hostname.is_empty() { "" } else { "." };
        format!("{hostname}{dot}{service}.{namespace}.svc.{}", self.domain).to_ascii_lowercase()
    }

    pub(crate) fn has_namespace(&self, namespace: &[u8]) -> bool {
        self.namespaces.contains_key(namespace)
    }

    pub(crate) fn service(&self, name: &[u8], namespace: &[u8]) -> Option<&ClusterService> {
        self.namespaces.get(namespace)?.get(name)
    }

    pub(crate) fn names_of(&self, ip: IpAddr) -> Option<&[Box<str>]> {
        self.reverse.get(&ip).map(Vec::as_slice)
    }
}
