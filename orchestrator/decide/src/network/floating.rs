//! Floating addresses: the hosts that may announce each, and the state that those hosts report.

use std::net::IpAddr;

use ipnetwork::IpNetwork;
use remuda_api::assignment::floating::{AnnounceStatus, Announcement, FEATURE, FloatingAddress};
use remuda_api::resource::{Availability, HostState};
use remuda_api::see::{Hop, Step, Trace, TraceVerdict};
use sha2::{Digest, Sha256};

use crate::state::{Node, State};

/// Candidates exchange heartbeats with each other, so there are few. Four of them may fail while no server is up.
const CANDIDATES_MAX: usize = 5;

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
    let problem = others().find(|(_, view)| !view.problem.is_empty());
    let message = match (holder, rival, problem) {
        (_, Some((node, _)), _) => Some(format!("{} announces it too: check gossip between the hosts", node.name)),
        (_, _, Some((node, view))) => Some(format!("{}: {}", node.name, view.problem)),
        (None, ..) if assigned.candidates.is_empty() => {
            Some("no host can announce it: add or upgrade a host in its subnet".to_owned())
        }
        (None, ..) if views.is_empty() => Some("none of its candidate hosts has reported".to_owned()),
        (None, ..) => Some("the hosts are electing a holder".to_owned()),
        _ if !assigned.is_on_link => Some("it is in no host's subnet, so clients need an on-link route".to_owned()),
        _ => None,
    };
    Some(AnnounceStatus {
        host: holder.map(|node| node.name.clone()),
        interface: holder.and_then(|node| view(&node.id)).map(|(_, view)| view.interface.clone()),
        standby: others().filter(|(_, view)| view.problem.is_empty()).map(|(node, _)| node.name.clone()).collect(),
        message,
    })
}

/// Completes the trace of a packet from outside to a floating address. If no host announces it, the packet never arrives.
pub fn explain(mut trace: Trace, status: &AnnounceStatus) -> Trace {
    let Some(first) = trace.hops.first_mut() else { return trace };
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
    }
}
