//! Warnings about the settings and endpoints of a Service that cannot take effect.

use std::net::Ipv4Addr;

use remuda_api::assignment::Endpoint;
use remuda_api::traffic::{Adaptive, WARMUP_DEFAULT_MS, WARMUP_MAX_MS};

use super::backends::{Backend, address};
use crate::objects::{Protocol, Service, Slice};
use crate::options::Options;
use crate::translate::common::Context;
use crate::translate::common::output::{Findings, Reason};

/// The longest affinity that the dataplane can store.
pub(super) const AFFINITY_MAX_S: u32 = u16::MAX as u32;

/// The dataplane sends no packet of a node back to that node's stack, so only the socket hooks lead there.
pub(super) fn range(cluster_ip: Ipv4Addr, backends: &[Backend], at: Context, findings: &mut Findings) {
    let has_no_pod = backends.iter().any(|backend| backend.is_host_network || backend.node_id == 0);
    if has_no_pod && at.topology.is_in_further_range(cluster_ip) {
        let message = format!(
            "cluster IP {cluster_ip} is outside the first service CIDR, so the host network reaches only its \
                 endpoints in the pod network"
        );
        findings.push((Reason::UnsupportedBackend, message));
    }
}

pub(super) fn settings(service: &Service, slices: &[&Slice], at: Context, findings: &mut Findings) {
    if service.affinity_s > AFFINITY_MAX_S {
        let message = format!("the session affinity timeout is limited to {AFFINITY_MAX_S} seconds");
        findings.push((Reason::UnsupportedSetting, message));
    }
    for (name, value) in [("dsr", &service.dsr), ("eject", &service.eject)] {
        if matches!(value, Some(Err(_))) {
            findings
                .push((Reason::UnsupportedSetting, format!("remuda.io/{name} is ignored: it must be true or false")));
        }
    }
    let Options { balancer_pool, balancer_class, .. } = at.options;
    let wants_address = service.balancer.as_ref().is_some_and(|one| one.class == *balancer_class && !one.has_ingress);
    if wants_address && !balancer_pool.is_empty() && service.cluster_ips.iter().all(|ip| ip.is_ipv6()) {
        findings.push((Reason::UnsupportedAddress, "the load balancer pool has only IPv4 addresses".into()));
    }
    if slices.iter().any(|slice| slice.has_names) {
        findings.push((Reason::UnsupportedBackend, "an EndpointSlice of address type FQDN is ignored".into()));
    }
}

/// Only the socket hooks avoid a failing backend, and only for TCP.
pub(super) fn ejects(
    service: &Service,
    cluster_ip: Option<Ipv4Addr>,
    endpoints: &[Endpoint],
    at: Context,
    findings: &mut Findings,
) -> bool {
    if service.eject != Some(Ok(true)) {
        return false;
    }
    let is_possible = has_hooked_tcp(service, cluster_ip, at);
    if !is_possible {
        let message = "remuda.io/eject is ignored: it needs a TCP port and a cluster IP in the first service CIDR";
        findings.push((Reason::UnsupportedSetting, message.into()));
    } else if endpoints.iter().any(|endpoint| endpoint.host_network) {
        findings.push((Reason::UnsupportedBackend, "remuda.io/eject does not apply to host-network endpoints".into()));
    }
    is_possible
}

/// The settings of adaptive balancing, which only the socket hooks apply.
pub(super) fn adaptive(
    service: &Service,
    cluster_ip: Option<Ipv4Addr>,
    at: Context,
    findings: &mut Findings,
) -> Option<Adaptive> {
    let mut ignore = |name: &str, why: &str| {
        findings.push((Reason::UnsupportedSetting, format!("remuda.io/{name} is ignored: {why}")))
    };
    match service.balance.as_deref() {
        None if service.warmup.is_some() => ignore("warmup", "it needs remuda.io/balance: adaptive"),
        None => {}
        Some("adaptive") if service.affinity_s != 0 => ignore("balance", "the Service has session affinity"),
        Some("adaptive") if !has_hooked_tcp(service, cluster_ip, at) => {
            ignore("balance", "it needs a TCP port and a cluster IP in the first service CIDR");
        }
        Some("adaptive") => {
            let parse = |text| u64::try_from(remuda_api::units::parse_duration(text).ok()?.as_millis()).ok();
            let warmup_ms =
                service.warmup.as_deref().map_or(Some(WARMUP_DEFAULT_MS), parse).filter(|ms| *ms <= WARMUP_MAX_MS);
            if warmup_ms.is_none() {
                ignore("warmup", "it must be a duration such as 30s, of one hour at most");
            }
            return Some(Adaptive::new(warmup_ms.unwrap_or(WARMUP_DEFAULT_MS), String::new()));
        }
        Some(_) => ignore("balance", "it must be adaptive"),
    }
    None
}

fn has_hooked_tcp(service: &Service, cluster_ip: Option<Ipv4Addr>, at: Context) -> bool {
    cluster_ip.is_some_and(|ip| !at.topology.is_in_further_range(ip))
        && service.ports.iter().any(|port| port.protocol == Protocol::Tcp)
}

pub(super) fn ipv6_endpoints(slices: &[&Slice], at: Context, findings: &mut Findings) {
    let mut endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
    if endpoints.any(|one| address(one, at).is_none()) {
        findings.push((Reason::UnsupportedBackend, "IPv6 endpoints outside the pod network are ignored".into()));
    }
}
