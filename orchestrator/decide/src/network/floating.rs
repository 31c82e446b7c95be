//! Floating addresses: the hosts that may announce each, and the state that those hosts report.

use std::net::IpAddr;

use ipnetwork::IpNetwork;
use remuda_api::assignment::floating::{AnnounceStatus, Announcement, FEATURE, FloatingAddress};
use remuda_api::resource::{Availability, HostState};
use remuda_api::see::{Dial, Hop, Step, Trace, TraceVerdict};
use remuda_api::spec::{NetworkMode, PortSpec, PublishMode};
use sha2::{Digest, Sha256};

use crate::stack::declare::ports::address;
use crate::state::{Node, Service, State};

/// Candidates exchange heartbeats with each other, so there are few. Four of them may fail while no server is up.
const CANDIDATES_MAX: usize = 5;

/// The [`AnnounceStatus::message`] of an address that works as it was set up.
pub const OFF_LINK: &str = "it is in no host's subnet, so clients need an on-link route";

/// The floating addresses of an assignment.
pub fn assigned(state: &State) -> Vec<FloatingAddress> {
    state.fleet.floating_ips.iter().map(|ip| assign(state, *ip)).collect()
}

/// The subnet of a host that contains the address.
pub fn subnet_of(node: &Node, ip: IpAddr) -> Option<IpNetwork> {
    node.facts.subnets.iter().filter_map(|subnet| subnet.parse().ok()).find(|subnet: &IpNetwork| subnet.contains(ip))
}

/// Each address has its own order of hosts, so several addresses spread over the fleet.
fn assign(state: &State, ip: IpAddr) -> FloatingAddress {
    let mut nodes: Vec<&Node> = state.nodes.values().map(|node| &**node).collect();
    let is_on_link = nodes.iter().any(|node| subnet_of(node, ip).is_some());
    nodes.retain(|node| state.has_feature(node.id, FEATURE) && (!is_on_link || subnet_of(node, ip).is_some()));
    // Candidates need a common family for their heartbeats, and IPv4 to announce an IPv4 address.
    if nodes.iter().any(|node| node.is_ipv6_only()) {
        nodes.retain(|node| if ip.is_ipv4() { !node.is_ipv6_only() } else { node.facts.address6().is_some() });
    }
    let is_fit = |node: &Node| node.availability != Availability::Drain && !state.has_tunnel_fault(node.id);
    if nodes.iter().any(|node| is_fit(node) && !state.is_down(node.id)) {
        nodes.retain(|node| is_fit(node));
    }
    nodes.sort_by_cached_key(|node| (state.is_down(node.id), Sha256::digest(format!("{ip} {}", node.id))));
    let candidates = nodes.iter().take(CANDIDATES_MAX).map(|node| node.id).collect();
    FloatingAddress { address: ip.to_string(), candidates, is_on_link }
}

/// The state of an address. None if it is not a floating address.
pub fn status(state: &State, ip: IpAddr) -> Option<AnnounceStatus> {
    let assigned = assign(state, *state.fleet.floating_ips.get(&ip)?);
    let view = |id: &u32| {
        let node = state.nodes.get(id)?;
        Some((&**node, node.facts.announcements.iter().find(|view| view.address == assigned.address)?))
    };
    // The last report of a host that is not connected may be out of date.
    let ready = assigned.candidates.iter().filter(|id| state.host_state(**id) == HostState::Ready);
    let views: Vec<(&Node, &Announcement)> = ready.filter_map(view).collect();
    let votes = |id: &u32| views.iter().filter(|(_, view)| view.holder == *id).count();
    let holder = views.iter().map(|(_, view)| view.holder).filter(|id| *id != 0).max_by_key(votes);
    let holder = holder.and_then(|id| state.nodes.get(&id));
    let others = || views.iter().filter(|(node, _)| holder.is_none_or(|holder| holder.id != node.id));
    let rival = others().find(|(node, view)| view.holder == node.id);
    let problem = views.iter().find(|(_, view)| !view.problem.is_empty());
    let is_silent = |id: &u32| matches!(state.host_state(*id), HostState::Suspect | HostState::ControlLost);
    let is_unknown = views.is_empty() && assigned.candidates.iter().any(is_silent);
    let message = match (holder, rival, problem) {
        (_, Some((node, _)), _) => Some(format!("{} announces it too: check gossip between the hosts", node.name)),
        (Some(node), ..) if state.host_state(node.id) == HostState::ControlLost => Some(format!(
            "the agent on {0} is not connected, so it may forward to outdated backends: reconnect it, or remove the \
             address from its interface with `ip address del` on {0}",
            node.name
        )),
        (Some(node), ..) if state.host_state(node.id) == HostState::Dead => Some(format!(
            "{0} is dead but still answers for it on the link: repair the network of {0}, or switch it off",
            node.name
        )),
        (_, _, Some((node, view))) => Some(format!("{}: {}", node.name, view.problem)),
        (None, ..) if assigned.candidates.is_empty() => {
            Some("no host can announce it: add or upgrade a host in its subnet".to_owned())
        }
        (None, ..) if is_unknown => Some("unknown, because none of its candidate hosts is reporting".to_owned()),
        (None, ..) if views.is_empty() => Some("none of its candidate hosts has reported".to_owned()),
        (None, ..) => Some("the hosts are electing a holder".to_owned()),
        _ if !assigned.is_on_link => Some(OFF_LINK.to_owned()),
        _ => None,
    };
    Some(AnnounceStatus {
        host: holder.map(|node| node.name.clone()),
        interface: holder.and_then(|node| view(&node.id)).map(|(_, view)| view.interface.clone()),
        standby: others().filter(|(_, view)| view.problem.is_empty()).map(|(node, _)| node.name.clone()).collect(),
        message,
        is_unknown,
    })
}

/// Completes the trace of a packet from outside to a floating address. If no host announces it, the packet never arrives.
pub fn explain(mut trace: Trace, status: &AnnounceStatus) -> Trace {
    let Some(first) = trace.hops.first_mut().filter(|_| !status.is_unknown) else { return trace };
    let Some(holder) = &status.host else {
        let says = format!("lost: no host announces the address: {}", status.message.as_deref().unwrap_or_default());
        let (host, packet, reason) = (first.host.clone(), first.packet.clone(), Some("not-announced".to_owned()));
        let (program, verdict) = ("link".to_owned(), TraceVerdict::Dropped);
        return Trace::of(vec![Hop { host, program, packet, says, verdict, reason, ..Hop::default() }]);
    };
    let says = format!("{holder} announces the floating address, so clients on its link send to {holder}");
    first.steps.insert(0, Step { says, ..Step::default() });
    trace
}

/// The ports that a service publishes only on the hosts of its containers, at all of their addresses.
pub fn host_ports(service: &Service) -> impl Iterator<Item = &PortSpec> {
    let is_local =
        |port: &&PortSpec| port.mode == PublishMode::Host && port.published.is_some() && port.host_ip.is_none();
    service.spec.ports.iter().filter(is_local)
}

/// Whether the holder of a floating IPv4 address forwards this port of the service to the hosts of its containers.
///
/// It does not if another service has the same port on other hosts, nor for the host's network, whose ports must pass
/// the firewall of their host.
pub fn is_forwarded(state: &State, service: &Service, port: &PortSpec) -> bool {
    let has_it =
        |one: &Service| host_ports(one).any(|own| (own.published, own.protocol) == (port.published, port.protocol));
    let is_at_floating = |own: &PortSpec| {
        (own.published, own.protocol) == (port.published, port.protocol)
            && address(own).is_some_and(|ip| state.fleet.floating_ips.contains(&ip))
    };
    let is_rival = |other: &Service| {
        other.id != service.id && !other.removing && (has_it(other) || other.spec.ports.iter().any(is_at_floating))
    };
    port.mode == PublishMode::Host
        && state.fleet.floating_ips.iter().any(IpAddr::is_ipv4)
        && service.spec.network_mode == NetworkMode::Managed
        && !service.removing
        && port.host_ip.is_none()
        && port.published.is_some()
        && !state.services.values().any(|other| is_rival(other))
}

/// Corrects the trace of a packet that was dropped at an external address. A host does not know the host ports of others.
pub fn explain_closed(state: &State, trace: &mut Trace, packet: &Dial) {
    let Some(last) = trace.hops.last_mut().filter(|hop| hop.reason.as_deref() == Some("external_closed")) else {
        return;
    };
    let protocol = if packet.protocol.is_empty() { "tcp" } else { &packet.protocol };
    let is_dialled = |port: &PortSpec| port.published == Some(packet.port) && port.protocol.name() == protocol;
    if let Some(service) = state.services.values().find(|service| host_ports(service).any(is_dialled)) {
        last.says = format!(
            "dropped: {} publishes this port with `mode: host`, and {} runs none of its containers",
            service.path(),
            last.host
        );
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use remuda_api::link::HostFacts;

    use super::*;

    const IP: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 200));

    /// Ready hosts, of which the first `on_link` are in the address's subnet.
    fn fleet(hosts: u32, on_link: u32) -> State {
        let mut state = State::default();
        Arc::make_mut(&mut state.fleet).floating_ips.insert(IP);
        for id in 1..=hosts {
            let subnets = vec![if id <= on_link { "192.0.2.0/24" } else { "198.51.100.0/24" }.to_owned()];
            let facts = HostFacts { subnets, features: vec![FEATURE.into()], ..HostFacts::default() };
            state.nodes.insert(id, Arc::new(Node { id, name: format!("h{id}"), facts, ..Node::default() }));
            set_state(&mut state, id, HostState::Ready);
        }
        state
    }

    fn set_state(state: &mut State, id: u32, host_state: HostState) {
        state.live.insert(id, crate::state::Live { state: host_state, ..Default::default() });
    }

    fn node(state: &mut State, id: u32) -> &mut Node {
        Arc::make_mut(state.nodes.get_mut(&id).unwrap())
    }

    fn candidates(state: &State) -> Vec<u32> {
        let mut all = assign(state, IP).candidates;
        all.sort_unstable();
        all
    }

    #[test]
    fn candidates_are_upgraded_hosts_of_the_subnet_that_are_not_drained() {
        assert_eq!(candidates(&fleet(20, 0)).len(), CANDIDATES_MAX);
        let mut state = fleet(9, 4);
        node(&mut state, 1).facts.features.clear();
        node(&mut state, 2).availability = Availability::Drain;
        assert_eq!(candidates(&state), [3, 4]);
        [3, 4].into_iter().for_each(|id| set_state(&mut state, id, HostState::Dead));
        assert_eq!(assign(&state, IP).candidates[0], 2, "a drained host is better than none");
    }

    #[test]
    fn a_dead_hosts_last_report_does_not_make_it_the_holder() {
        let mut state = fleet(2, 2);
        for (id, holder) in [(1, 1), (2, 0)] {
            node(&mut state, id).facts.announcements =
                vec![Announcement { address: IP.to_string(), holder, ..Default::default() }];
        }
        let before = status(&state, IP).unwrap();
        assert_eq!((before.host.as_deref(), before.standby, before.message), (Some("h1"), vec!["h2".into()], None));
        set_state(&mut state, 1, HostState::Dead);
        assert_eq!(status(&state, IP).unwrap().host, None);
        node(&mut state, 2).facts.announcements[0].holder = 1;
        assert!(status(&state, IP).unwrap().message.unwrap().starts_with("h1 is dead but still answers"));
    }

    #[test]
    fn a_holder_without_an_agent_gets_a_warning_and_without_any_report_the_state_is_unknown() {
        let mut state = fleet(2, 2);
        node(&mut state, 2).facts.announcements =
            vec![Announcement { address: IP.to_string(), holder: 1, ..Default::default() }];
        set_state(&mut state, 1, HostState::ControlLost);
        node(&mut state, 1).availability = Availability::Drain;
        let stale = status(&state, IP).unwrap();
        assert!(stale.host.is_some() && !stale.is_unknown && stale.message.unwrap().contains("`ip address del` on h1"));
        set_state(&mut state, 2, HostState::Suspect);
        assert!(status(&state, IP).unwrap().is_unknown);
        [1, 2].into_iter().for_each(|id| set_state(&mut state, id, HostState::Dead));
        assert!(!status(&state, IP).unwrap().is_unknown);
    }

    #[test]
    fn a_trace_names_the_service_that_publishes_the_port_on_other_hosts() {
        let (mut state, mut edge) =
            (fleet(1, 1), Service { stack: "s".into(), name: "edge".into(), ..Service::default() });
        edge.spec.ports.push(PortSpec { published: Some(8080), mode: PublishMode::Host, ..PortSpec::default() });
        state.services.insert(1, Arc::new(edge));
        let explained = |port: u16| {
            let mut trace = Trace::of(vec![Hop { reason: Some("external_closed".into()), ..Hop::default() }]);
            explain_closed(&state, &mut trace, &Dial { port, ..Dial::default() });
            trace.hops.remove(0).says
        };
        assert!(explained(8080).contains("s/edge publishes this port with `mode: host`") && explained(81).is_empty());
    }
}
