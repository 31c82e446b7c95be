//! The records of a Kubernetes cluster domain, indexed by namespace, service and address.

use std::collections::HashMap;
use std::net::IpAddr;

use remuda_api::assignment::{ClusterNames, NameTarget, NamedPort, Service, address_label};

use super::{Label, label};

/// The namespace and name of the service under which programs look for the cluster's DNS server.
pub(crate) const DNS_SERVICE: (&str, &str) = ("kube-system", "kube-dns");

/// The address in a label such as `10-244-1-5` or `fd00--1`.
pub(crate) fn label_address(label: &str) -> Option<IpAddr> {
    [".", ":"].into_iter().find_map(|separator| label.replace('-', separator).parse().ok())
}

/// The zone of a cluster domain.
pub(crate) struct Cluster {
    /// In lower case, without the final dot.
    pub(crate) domain: String,
    namespaces: HashMap<Label, HashMap<Label, ClusterService>>,
    /// The full names of each address. A pod has one for each service that is headless or gives it a host name.
    reverse: HashMap<IpAddr, Vec<Box<str>>>,
    /// This server's own records under [`DNS_SERVICE`]. A real service of that name takes their place.
    own_service: Option<ClusterService>,
}

/// A service that has a name: one with an address or an external name.
pub(crate) struct ClusterService {
    /// Sorted by host name.
    pub(crate) targets: Box<[Target]>,
    /// Without the final dot.
    pub(crate) external_name: Option<Box<str>>,
    /// Sorted by host name and address.
    endpoints: Box<[Endpoint]>,
}

/// An endpoint behind a cluster IP.
pub(crate) struct Endpoint {
    pub(crate) ip: IpAddr,
    /// In lower case. If it is empty, the endpoint is named after its address.
    hostname: Box<str>,
    pub(crate) ports: Box<[u32]>,
}

/// A cluster IP, or an endpoint of a headless service.
pub(crate) struct Target {
    pub(crate) ip: IpAddr,
    /// In lower case. Empty for a cluster IP.
    pub(crate) hostname: Box<str>,
    pub(crate) ports: Box<[NamedPort]>,
}

impl ClusterService {
    /// Invalid addresses are left out and passed to `reject`.
    fn new(names: &ClusterNames, reject: &mut dyn FnMut(&str)) -> ClusterService {
        let mut parse = |text: &str| text.parse::<IpAddr>().inspect_err(|_| reject(text)).ok();
        let lower = |hostname: &str| hostname.to_ascii_lowercase().into_boxed_str();
        let mut targets = Vec::with_capacity(names.targets.len());
        for one in &names.targets {
            let Some(ip) = parse(&one.ip) else { continue };
            targets.push(Target { ip, hostname: lower(&one.hostname), ports: one.ports.as_slice().into() });
        }
        targets.sort_by(|one, other| one.hostname.cmp(&other.hostname));
        let mut endpoints = Vec::with_capacity(names.endpoints.len());
        for one in &names.endpoints {
            let Some(ip) = parse(&one.ip) else { continue };
            endpoints.push(Endpoint { ip, hostname: lower(&one.hostname), ports: one.ports.as_slice().into() });
        }
        endpoints.sort_by(|one, other| (&one.hostname, one.ip).cmp(&(&other.hostname, other.ip)));
        let external_name = Some(names.external_name.trim_end_matches('.')).filter(|name| !name.is_empty());
        ClusterService {
            targets: targets.into(),
            external_name: external_name.map(Into::into),
            endpoints: endpoints.into(),
        }
    }

    /// The addresses that have a PTR record, each with its host name.
    fn reversible(&self) -> impl Iterator<Item = (IpAddr, &str)> {
        let endpoints =
            self.endpoints.iter().filter(|one| !one.hostname.is_empty()).map(|one| (one.ip, &*one.hostname));
        self.targets.iter().map(|one| (one.ip, &*one.hostname)).chain(endpoints)
    }

    /// The endpoints behind the cluster IP that have this label.
    pub(crate) fn endpoints_named<'a>(&'a self, label: &'a str) -> impl Iterator<Item = &'a Endpoint> {
        let first = self.endpoints.partition_point(|one| *one.hostname < *label);
        let by_hostname = self.endpoints[first..].iter().take_while(move |one| *one.hostname == *label);
        let ip = label_address(label).filter(|ip| address_label(&ip.to_string()) == label);
        let at = ip.and_then(|ip| self.endpoints.binary_search_by(|one| (&*one.hostname, one.ip).cmp(&("", ip))).ok());
        by_hostname.chain(at.map(|at| &self.endpoints[at]))
    }

    /// The endpoints that have this host name.
    pub(crate) fn named(&self, hostname: &[u8]) -> impl Iterator<Item = &Target> {
        let first = self.targets.partition_point(|target| target.hostname.as_bytes() < hostname);
        self.targets[first..].iter().take_while(move |target| target.hostname.as_bytes() == hostname)
    }
}

impl Cluster {
    /// `None` if `domain` is empty. `dns_ip` is the address of this server.
    pub(super) fn new(domain: &str, dns_ip: &str) -> Option<Cluster> {
        let domain = domain.trim_matches('.').to_ascii_lowercase();
        if domain.is_empty() {
            return None;
        }
        let port = |name: &str, protocol: &str| NamedPort { name: name.into(), protocol: protocol.into(), port: 53 };
        let ports = vec![port("dns", "udp"), port("dns-tcp", "tcp")];
        let targets = vec![NameTarget { ip: dns_ip.into(), hostname: String::new(), ports }];
        // The view reports an invalid address.
        let own = ClusterService::new(&ClusterNames { targets, ..ClusterNames::default() }, &mut |_| ());
        let own_service = (!own.targets.is_empty()).then_some(own);
        Some(Cluster { domain, namespaces: HashMap::new(), reverse: HashMap::new(), own_service })
    }

    /// Adds the records of a service. Invalid addresses are left out and described in `errors`.
    pub(super) fn add(&mut self, service: &Service, errors: &mut Vec<String>) {
        let Some(names) = &service.cluster_names else { return };
        let added = ClusterService::new(names, &mut |ip| {
            errors.push(format!("{}/{}: `{ip}` is not a valid IP address", service.stack, service.name));
        });
        if added.external_name.is_none() && added.targets.is_empty() {
            return;
        }
        for (ip, hostname) in added.reversible() {
            let name = self.full_name(hostname, &service.name, &service.stack);
            self.reverse.entry(ip).or_insert_with(|| Vec::with_capacity(1)).push(name.into());
        }
        self.namespaces.entry(label(&service.stack)).or_default().insert(label(&service.name), added);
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
        for (ip, hostname) in removed.reversible() {
            let name = self.full_name(hostname, &service.name, &service.stack);
            let Some(names) = self.reverse.get_mut(&ip) else { continue };
            names.retain(|other| **other != *name);
            if names.is_empty() {
                self.reverse.remove(&ip);
            }
        }
    }

    /// `[HOSTNAME.]SERVICE.NAMESPACE.svc.DOMAIN`, in lower case.
    pub(crate) fn full_name(&self, hostname: &str, service: &str, namespace: &str) -> String {
        let dot = if hostname.is_empty() { "" } else { "." };
        format!("{hostname}{dot}{service}.{namespace}.svc.{}", self.domain).to_ascii_lowercase()
    }

    pub(crate) fn has_namespace(&self, namespace: &[u8]) -> bool {
        self.namespaces.contains_key(namespace) || namespace == DNS_SERVICE.0.as_bytes()
    }

    pub(crate) fn service(&self, name: &[u8], namespace: &[u8]) -> Option<&ClusterService> {
        let is_dns = || namespace == DNS_SERVICE.0.as_bytes() && name == DNS_SERVICE.1.as_bytes();
        let real = self.namespaces.get(namespace).and_then(|services| services.get(name));
        real.or_else(|| self.own_service.as_ref().filter(|_| is_dns()))
    }

    /// The targets of the PTR records of an address.
    pub(crate) fn names_of(&self, ip: IpAddr) -> Option<Vec<String>> {
        if let Some(names) = self.reverse.get(&ip) {
            return Some(names.iter().map(ToString::to_string).collect());
        }
        let (namespace, name) = DNS_SERVICE;
        let is_dns = self.service(name.as_bytes(), namespace.as_bytes())?.targets.iter().any(|target| target.ip == ip);
        is_dns.then(|| vec![self.full_name("", name, namespace)])
    }
}
