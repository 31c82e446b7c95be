//! Writes tunnel verdicts and the path MTU into the state, with their events.

use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::resource::Condition;
use remuda_api::tunnel::family::Family;
use remuda_api::tunnel::{Cause, PathState, PeerPath};

use super::blame::{Role, Verdict};
use super::pair::Failure;
use crate::state::{Live, State};

impl Failure {
    /// The likely cause as a clause, such as "NAT rewrites the source address of h2 to 203.0.113.2".
    pub fn explain(&self, state: &State) -> String {
        let path = PeerPath {
            state: if self.cause == Cause::PathMtu { PathState::Narrow } else { PathState::Silent }.into(),
            probed_mtu: state.tunnel_mtu(),
            path_mtu: self.path_mtu,
            is_reachable: self.cause == Cause::BlockedPort,
            translated_source: self.translated_source.clone(),
            ..PeerPath::default()
        };
        let path = path.on_underlay(self.family(state));
        let mut text = path.explain(&name(state, self.peer), state.underlay_port()).unwrap_or_default();
        if self.cause == Cause::BlockedPort && self.is_one_way {
            text += &format!(" on the way to {}", name(state, self.observer));
        }
        let ends = [self.observer, self.peer].into_iter().filter_map(|node_id| state.nodes.get(&node_id));
        let behind_nat = ends.filter(|node| !node.facts.private_ip.is_empty()).max_by_key(|node| node.id);
        if let Some(node) =
            behind_nat.filter(|_| self.cause <= Cause::BlockedPort && self.family(state) == Family::Ipv4)
        {
            text += &format!(", or the NAT in front of {} does not forward the tunnel's port", node.name);
        }
        text
    }

    fn family(&self, state: &State) -> Family {
        state.family_between(self.observer, self.peer).unwrap_or(Family::Ipv4)
    }
}

/// The values of [`Live::tunnel_fault`] and [`Live::tunnel_warning`] for a verdict.
fn conditions(state: &State, verdict: Option<&Verdict>) -> (Option<Condition>, Option<Condition>) {
    let Some(Verdict { role, peers, failure }) = verdict else { return (None, None) };
    let mut peers: Vec<String> = peers.iter().map(|peer| name(state, *peer)).collect();
    peers.sort_unstable();
    let effect = match role {
        Role::Blamed => "; the host gets no new containers",
        Role::Held => "; most hosts are affected, so all stay in service",
        Role::Affected => "",
    };
    let message = format!("the tunnel to {} does not work: {}{effect}", peers.join(", "), failure.explain(state));
    let condition = Some(Condition { kind: failure.cause.condition_kind(), message });
    if *role == Role::Blamed { (condition, None) } else { (None, condition) }
}

pub(super) fn is_recorded(state: &State, live: &Live, verdict: Option<&Verdict>) -> bool {
    let (fault, warning) = conditions(state, verdict);
    live.tunnel_fault == fault && live.tunnel_warning == warning
}

/// Records an event if the cause or the effect changes. The event also gives the change a generation, so that hosts
/// receive it.
pub(super) fn verdict(state: &mut State, node_id: u32, verdict: Option<&Verdict>, now_ms: u64) {
    let (fault, warning) = conditions(state, verdict);
    let Some(live) = state.live.get_mut(&node_id) else { return };
    let kind = |condition: &Option<Condition>| condition.as_ref().map(|condition| condition.kind.clone());
    let is_held = verdict.is_some_and(|verdict| verdict.role == Role::Held);
    let voids_failed_checks = live.is_tunnel_held != is_held || (live.tunnel_fault.is_some() && fault.is_none());
    let is_news =
        voids_failed_checks || kind(&live.tunnel_fault) != kind(&fault) || kind(&live.tunnel_warning) != kind(&warning);
    let (kind, message) = match fault.as_ref().or(warning.as_ref()) {
        Some(condition) => (EventKind::HostTunnelFailed, condition.message.clone()),
        None => (EventKind::HostTunnelCleared, "the host no longer has a tunnel fault".to_owned()),
    };
    (live.tunnel_fault, live.tunnel_warning, live.is_tunnel_held) = (fault, warning, is_held);
    if voids_failed_checks {
        // Health checks that failed across the broken tunnel must not count now.
        live.reachable_since_ms = now_ms.max(1);
    }
    if is_news {
        let host = name(state, node_id);
        state.record(now_ms, kind, host, message);
    }
}

pub(super) fn brake(state: &mut State, now_ms: u64) {
    let message = "the tunnel fails on most hosts, which points to the network: no host is taken out of service";
    state.record(now_ms, EventKind::Brake, "fleet", message);
}

pub(super) fn path_mtu(state: &mut State, narrowest: &Failure, now_ms: u64) {
    let before = fleet_mtu(state);
    let mtu = narrowest.path_mtu + narrowest.family(state).extra_bytes();
    let fleet = Arc::make_mut(&mut state.fleet);
    (fleet.path_mtu, fleet.narrow_path) = (Some(mtu), Some([narrowest.observer, narrowest.peer]));
    let (host, peer) = (name(state, narrowest.observer), name(state, narrowest.peer));
    let message = format!(
        "the path MTU between {host} and {peer} is {mtu} bytes, so the tunnel lost larger packets; lowered the fleet's \
         MTU from {before} to {mtu}"
    );
    state.record(now_ms, EventKind::PathMtuChanged, host, message);
}

/// Discards the discovered path MTU. If the path is still narrow, the probes find that again within seconds.
pub fn reset_path_mtu(state: &mut State, now_ms: u64) {
    if let Some(mtu) = state.fleet.path_mtu {
        Arc::make_mut(&mut state.fleet).path_mtu = None;
        let message = format!("discarded the path MTU of {mtu} bytes; the fleet's MTU is {}", fleet_mtu(state));
        state.record(now_ms, EventKind::PathMtuChanged, "fleet", message);
    }
}

/// The size of the largest tunnel packet in bytes, with the longest outer header that the fleet uses.
pub(super) fn fleet_mtu(state: &State) -> u32 {
    state.tunnel_mtu() + state.underlay_extra_bytes()
}

pub(super) fn name(state: &State, node_id: u32) -> String {
    state.nodes.get(&node_id).map_or_else(|| format!("node {node_id}"), |node| node.name.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_checks_are_discounted_when_a_host_is_held_and_when_it_is_back() {
        let mut state = State::default();
        state.live.insert(1, Live::default());
        let (cause, translated_source) = (Cause::BlockedPort, String::new());
        let failure = Failure { cause, observer: 1, peer: 2, is_one_way: false, path_mtu: 0, translated_source };
        let roles = [Some(Role::Blamed), None, Some(Role::Affected), Some(Role::Held), Some(Role::Affected)];
        let after = roles.into_iter().zip(1..).map(|(role, now_ms)| {
            let found = role.map(|role| Verdict { role, peers: vec![2], failure: failure.clone() });
            verdict(&mut state, 1, found.as_ref(), now_ms);
            (state.live[&1].reachable_since_ms, state.events.len())
        });
        assert_eq!(Vec::from_iter(after), [(0, 1), (2, 2), (2, 3), (4, 4), (5, 5)]);
    }
}
