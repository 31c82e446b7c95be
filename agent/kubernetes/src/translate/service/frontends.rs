//! Lists the addresses and ports at which a Service is reached.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use ipnetwork::IpNetwork;
use remuda_agent_model::action::{frontend_address, is_ipv6_only_vip};

use crate::objects::Service;
use crate::translate::common::Context;
use crate::translate::common::claims::{Address, Claim, NEVER_WINS};
use crate::translate::common::output::{Findings, Reason};
use crate::translate::common::prefix::short;

/// A range that contains no client.
const NO_CLIENT: &str = "0.0.0.0/32";

/// The IPv6 addresses of one Service that are no node's. All Services share one map for them.
const DEDICATED6_MAX: usize = 64;

/// A port that is reached from outside the cluster.
pub(super) struct Outside {
    /// The position in [`Service::ports`].
    pub(super) port_index: usize,
    pub(super) claim: Claim,
    pub(super) number: u16,
    /// `None` for a node port.
    pub(super) ip: Option<IpAddr>,
    /// The address is a load balancer's, so the source ranges apply.
    pub(super) is_balancer: bool,
    /// If the address is a node's: the node port with the same number, which would hide this port.
    pub(super) yields_to: Option<Address>,
}

#[derive(Default)]
pub(super) struct Frontends {
    pub(super) cluster_ip: Option<Ipv4Addr>,
    /// The short form of the IPv6 cluster IP.
    pub(super) cluster_ip6: Option<Ipv4Addr>,
    pub(super) outside: Vec<Outside>,
    pub(super) findings: Findings,
}

impl Frontends {
    pub(super) fn of(service: &Service, at: Context) -> Frontends {
        let mut found = Frontends::default();
        if service.has_other_proxy || service.cluster_ips.is_empty() {
            return found;
        }
        for ip in found.of_served_families("cluster IP", &service.cluster_ips, at) {
            let is_of_family = |short: &Ipv4Addr| is_ipv6_only_vip(*short) == ip.is_ipv6() && !short.is_unspecified();
            match short(at.topology.prefix, ip)
                .filter(|short| at.topology.is_service_address(*short))
                .filter(is_of_family)
            {
                None => {
                    let message = format!(
                        "cluster IP {ip} is outside every usable service CIDR; check the ServiceCIDRs and the agent's --service-cidr"
                    );
                    found.findings.push((Reason::UnsupportedAddress, message));
                }
                short if ip.is_ipv6() => found.cluster_ip6 = short,
                short => found.cluster_ip = short.filter(|ip| *ip != at.options.cluster_dns),
            }
        }
        let external_ips = found.external_ips(service, at);
        let mut seen = BTreeSet::new();
        for (port_index, port) in service.ports.iter().enumerate() {
            if !port.protocol.is_supported() {
                let message = format!(
                    "port {}/{} is not served: only TCP and UDP are supported",
                    port.port,
                    port.protocol.name().to_uppercase()
                );
                found.findings.push((Reason::UnsupportedProtocol, message));
                continue;
            }
            // The API server allocates node ports, so the newest claim is right. Any Service can name an external IP, so
            // the oldest claim keeps it.
            let claim = (Address::NodePort(port.protocol, port.node_port), -service.created_s);
            let node_port =
                Outside { port_index, claim, number: port.node_port, ip: None, is_balancer: false, yields_to: None };
            let external = external_ips.iter().map(|&(ip, is_balancer)| Outside {
                port_index,
                claim: (Address::External(frontend_address(ip), port.protocol, port.port), service.created_s),
                number: port.port,
                ip: Some(ip),
                is_balancer,
                yields_to: at.topology.of_address(ip).map(|_| Address::NodePort(port.protocol, port.port)),
            });
            let all = [node_port].into_iter().chain(external);
            found.outside.extend(all.filter(|one| one.number != 0 && seen.insert(one.claim.0)));
        }
        found
    }

    pub(super) fn claims(&self, service: &Service) -> Box<[Claim]> {
        let cluster_ips =
            self.cluster_ip.into_iter().chain(self.cluster_ip6).map(|ip| (Address::Ip(ip), -service.created_s));
        let watched = self.outside.iter().filter_map(|one| Some((one.yields_to?, NEVER_WINS)));
        cluster_ips.chain(self.outside.iter().map(|one| one.claim)).chain(watched).collect()
    }

    /// Each with whether it is a load balancer's.
    fn external_ips(&mut self, service: &Service, at: Context) -> Vec<(IpAddr, bool)> {
        let (mut usable, mut dedicated6_count) = (Vec::new(), 0);
        for (what, ips, is_balancer) in
            [("load balancer IP", &service.balancer_ips, true), ("external IP", &service.external_ips, false)]
        {
            for ip in self.of_served_families(what, ips, at) {
                if !service.cluster_ips.iter().any(|own| own.is_ipv6() == ip.is_ipv6()) {
                    let message = format!("{what} {ip} is ignored: the Service has no cluster IP of that family");
                    self.findings.push((Reason::UnsupportedAddress, message));
                } else if is_reserved(ip, at) {
                    let message = format!("{what} {ip} is ignored: it is reserved, or in the cluster or service CIDR");
                    self.findings.push((Reason::UnsupportedAddress, message));
                } else {
                    let is_dedicated6 = ip.is_ipv6() && at.topology.of_address(ip).is_none();
                    dedicated6_count += usize::from(is_dedicated6);
                    if is_dedicated6 && dedicated6_count > DEDICATED6_MAX {
                        let message = format!("only the first {DEDICATED6_MAX} external IPv6 addresses are served");
                        self.findings.push((Reason::UnsupportedAddress, message));
                    } else {
                        usable.push((ip, is_balancer));
                    }
                }
            }
        }
        usable
    }

    fn of_served_families(&mut self, what: &str, ips: &[IpAddr], at: Context) -> Vec<IpAddr> {
        let (kept, ignored): (Vec<_>, Vec<_>) = ips.iter().partition(|ip| ip.is_ipv4() || at.topology.prefix.is_some());
        let finding =
            |ip: IpAddr| (Reason::UnsupportedAddress, format!("{what} {ip} is not served: dual stack is off"));
        self.findings.extend(ignored.into_iter().map(finding));
        kept
    }
}

/// Whether the address cannot be a Service's outside the cluster.
fn is_reserved(ip: IpAddr, at: Context) -> bool {
    let is_inside = match ip {
        IpAddr::V4(ip) => ip.is_link_local() || at.options.is_pod_address(ip) || at.topology.is_service_address(ip),
        IpAddr::V6(v6) => {
            v6.is_unicast_link_local() || v6.segments()[0] == 0 || short(at.topology.prefix, ip).is_some()
        }
    };
    is_inside || at.topology.is_ambiguous(ip) || ip.is_unspecified() || ip.is_loopback() || ip.is_multicast()
}

/// The clients of a node port. The dataplane serves it in both families, and a single-stack Service must not be.
pub(super) fn node_port_ranges(service: &Service, at: Context) -> Vec<String> {
    match (&*service.cluster_ips, at.topology.prefix) {
        ([IpAddr::V4(_)], Some(_)) => vec!["0.0.0.0/0".into()],
        ([IpAddr::V6(_)], Some(_)) => vec!["::/0".into()],
        _ => Vec::new(),
    }
}

/// The clients that a load balancer's address serves. If the service has ranges and none is usable, it serves no client.
pub(super) fn source_ranges(service: &Service, at: Context, findings: &mut Findings) -> Vec<String> {
    let mut ranges = Vec::new();
    for text in &service.source_ranges {
        match text.trim().parse::<IpNetwork>() {
            Ok(IpNetwork::V6(_)) if at.topology.prefix.is_none() => {}
            Ok(range) => ranges.push(format!("{}/{}", range.network(), range.prefix())),
            Err(_) => findings.push((Reason::UnsupportedAddress, format!("source range {text:?} is invalid"))),
        }
    }
    if ranges.is_empty() && !service.source_ranges.is_empty() {
        ranges.push(NO_CLIENT.into());
    }
    ranges
}
