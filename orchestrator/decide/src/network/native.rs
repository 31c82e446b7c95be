//! Native routing: which hosts use it, and how their paths are shown.

use remuda_api::encryption::HostPath;
use remuda_api::tunnel::native::{FEATURE, PeerCounts, Routing};

use crate::state::{Node, State};

/// Whether the host may exchange container traffic without the tunnel. An older agent does not guard its uplinks against
/// forged native packets, so its peers must not accept any from it. Native routing needs IPv4 on the underlay.
pub fn is_enabled(state: &State, node: &Node) -> bool {
    is_in_effect(state) && !node.is_ipv6_only() && node.facts.features.iter().any(|feature| feature == FEATURE)
}

/// Native routing waits until encryption is completely off.
fn is_in_effect(state: &State) -> bool {
    state.fleet.settings.routing == Routing::Native && state.fleet.encryption.active().is_none()
}

/// How the host's traffic reaches other hosts. None without native routing.
pub fn host_path(state: &State, node: &Node) -> Option<HostPath> {
    if !is_in_effect(state) {
        return None;
    }
    let reported = state.live.get(&node.id).and_then(|live| live.native).filter(|_| is_enabled(state, node));
    let peers = reported.unwrap_or(PeerCounts { native: 0, tunnel: state.nodes.len().saturating_sub(1) as u32 });
    let kind = if peers.native == 0 { Routing::Vxlan } else { Routing::Native };
    Some(HostPath { kind: kind.name().to_owned(), peers: Some(peers), ..HostPath::default() })
}

#[cfg(test)]
mod native_routing {
    use std::sync::Arc;

    use remuda_api::link::HostFacts;

    use super::*;
    use crate::state::Live;

    #[test]
    fn an_older_agent_and_a_fleet_that_still_encrypts_keep_the_tunnel() {
        let mut state = State::default();
        let native = Some(PeerCounts { native: 1, tunnel: 0 });
        for (id, features) in [(1, vec![FEATURE.into()]), (2, Vec::new())] {
            let facts = HostFacts { features, ..HostFacts::default() };
            state.nodes.insert(id, Arc::new(Node { id, facts, ..Node::default() }));
            state.live.insert(id, Live { native, ..Live::default() });
        }
        let paths = |state: &State| {
            let of = |node: &Node| (is_enabled(state, node), host_path(state, node).map(|path| path.kind));
            [1, 2].map(|id| of(&state.nodes[&id]))
        };
        assert_eq!(paths(&state), [(false, None), (false, None)]);
        Arc::make_mut(&mut state.fleet).settings.routing = Routing::Native;
        assert_eq!(paths(&state), [(true, Some("native".into())), (false, Some("vxlan".into()))]);
        Arc::make_mut(&mut state.fleet).encryption.plan.epochs = vec![1];
        assert_eq!(paths(&state), [(false, None), (false, None)]);
    }
}
