//! The problems of floating addresses.

use std::net::IpAddr;

use remuda_api::assignment::floating::HOST_PORTS_FEATURE;
use remuda_api::problem::ProblemKind;
use remuda_api::resource::status::Severity::{Critical, Warning};
use remuda_decide::floating;
use remuda_decide::state::{Node, State};

use super::findings::{Findings, tally};

/// An environment without floating addresses does not get this area.
pub(super) fn check(state: &State, findings: &mut Findings) {
    let addresses = &state.fleet.floating_ips;
    if addresses.is_empty() {
        return;
    } else if state.is_stale {
        return findings.conclude_unknown("addresses");
    }
    let mut announced = 0;
    for (ip, status) in addresses.iter().filter_map(|ip| Some((ip, floating::status(state, *ip)?))) {
        let (object, message) = (ip.to_string(), status.message.unwrap_or_default());
        let fix = "run `remuda address ls`".to_owned();
        if let Some(holder) = status.host.and_then(|name| state.node_by_name(&name)) {
            announced += 1;
            if !["", floating::OFF_LINK].contains(&message.as_str()) {
                findings.add(ProblemKind::AddressDegraded, Warning, &object, &message, fix);
            }
            check_host_ports(state, *ip, holder, &|_| true, findings);
        } else if status.is_unknown {
            let message = format!("its holder is {message}");
            findings.add(ProblemKind::AddressUnknown, Warning, &object, &message, fix).unknown(true);
        } else {
            findings.add(ProblemKind::AddressDown, Critical, &object, &format!("not announced: {message}"), fix);
        }
    }
    findings.conclude("addresses", tally(announced, addresses.len() as u32, "announced", &[]));
}

/// Only the problems that belong to services, for a key that is limited to stacks.
pub(super) fn check_stacks(state: &State, is_visible: &dyn Fn(&str) -> bool, findings: &mut Findings) {
    for ip in state.fleet.floating_ips.iter().filter(|_| !state.is_stale) {
        if let Some(holder) = floating::status(state, *ip).and_then(|status| state.node_by_name(&status.host?)) {
            check_host_ports(state, *ip, holder, is_visible, findings);
        }
    }
}

fn check_host_ports(
    state: &State,
    ip: IpAddr,
    holder: &Node,
    is_visible: &dyn Fn(&str) -> bool,
    findings: &mut Findings,
) {
    let can_forward = ip.is_ipv4() && state.has_feature(holder.id, HOST_PORTS_FEATURE);
    let (holder_id, holder) = (holder.id, &holder.name);
    for service in state.services.values().filter(|service| is_visible(&service.stack)) {
        let mut local =
            floating::host_ports(service).filter(|port| !(can_forward && floating::is_forwarded(state, service, port)));
        let Some(port) = local.find_map(|port| port.published) else { continue };
        // A container that is not serving has a problem of its own.
        let hosts: Vec<u32> = state.containers_of(service.id).filter(|c| c.is_wanted()).map(|c| c.node_id).collect();
        if hosts.iter().any(|id| *id != 0) && !hosts.contains(&holder_id) {
            let message = format!(
                "port {port} does not answer at {ip}, because it has `mode: host` and {holder} runs no container of the service"
            );
            let fix = "remove `mode: host`, make the service global, or limit the port to one address with `host_ip`";
            let added = findings.add(ProblemKind::PortNotAtAddress, Warning, &service.path(), &message, fix.into());
            added.part(&ip.to_string());
        }
    }
}
