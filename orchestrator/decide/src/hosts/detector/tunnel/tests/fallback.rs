//! Dual-stack hosts whose tunnel fails in one family or in both.

use remuda_api::tunnel::family::{FEATURE, Family};

use super::*;

const CHANGED: &str = "tunnel-family-changed";

impl Fleet {
    fn dual_stack(hosts: u32) -> Fleet {
        let mut fleet = Fleet::new(hosts);
        for node in fleet.state.nodes.values_mut().map(Arc::make_mut) {
            node.facts.underlay_ip6 = format!("2001:db8::{}", node.id);
            node.facts.features = vec![FEATURE.into()];
        }
        fleet
    }

    /// Blocks the tunnel between the pairs that `is_blocked` selects in their current family.
    fn block_family(&mut self, seconds: u64, is_blocked: impl Fn(Family, u32, u32) -> bool) {
        for _ in 0..seconds {
            let state = self.state.clone();
            self.block(1, |one, other| is_blocked(state.family_between(one, other).expect("a family"), one, other));
        }
    }

    fn ipv6_pairs(&self) -> Vec<(u32, u32)> {
        let of = |node| self.state.ipv6_peers(node).map(|peer| (peer.min(node.id), peer.max(node.id)));
        let mut pairs: Vec<_> = self.state.nodes.values().map(|node| &**node).flat_map(of).collect();
        pairs.sort_unstable();
        pairs
    }

    fn changes(&self) -> usize {
        self.events().into_iter().filter(|kind| *kind == CHANGED).count()
    }
}

#[test]
fn a_pair_changes_to_ipv6_before_anyone_is_blamed_and_a_reset_returns_it() {
    for hosts in [2, 3] {
        let mut fleet = Fleet::dual_stack(hosts);
        fleet.block_family(60, |family, one, other| family == Family::Ipv4 && (one, other) == (1, 2));
        assert_eq!((fleet.ipv6_pairs(), fleet.events(), fleet.state.tunnel_mtu()), (vec![(1, 2)], vec![CHANGED], 1480));

        reset_families(&mut fleet.state, 0);
        assert_eq!((fleet.ipv6_pairs(), fleet.state.tunnel_mtu()), (vec![], 1500));
        fleet.block_family(10, |family, one, other| family == Family::Ipv4 && (one, other) == (1, 2));
        assert_eq!((fleet.ipv6_pairs(), fleet.events()), (vec![(1, 2)], vec![CHANGED; 3]));
    }
}

#[test]
fn a_host_that_fails_with_all_probed_peers_changes_with_all_others_too() {
    let mut fleet = Fleet::dual_stack(50);
    fleet.block_family(20, |family, host, _| family == Family::Ipv4 && host == 7);
    let pairs = fleet.ipv6_pairs();
    assert!(pairs.len() == 49 && pairs.iter().all(|(low, high)| *low == 7 || *high == 7), "{pairs:?}");
    assert_eq!(fleet.events(), [CHANGED]);
}

#[test]
fn one_pair_of_a_host_that_changed_can_return_to_ipv4() {
    let mut fleet = Fleet::dual_stack(4);
    fleet.block_family(10, |family, host, _| family == Family::Ipv4 && host == 4);
    fleet.block_family(20, |family, one, other| family == Family::Ipv6 && (one, other) == (1, 4));
    assert_eq!((fleet.ipv6_pairs(), fleet.blamed(), fleet.warned()), (vec![(2, 4), (3, 4)], vec![], vec![]));
}

#[test]
fn a_host_that_fails_in_both_families_is_blamed_once_and_retried_ever_less_often() {
    let mut fleet = Fleet::dual_stack(3);
    fleet.block_family(20, |_, host, _| host == 2);
    assert_eq!((fleet.blamed(), fleet.ipv6_pairs(), fleet.changes()), (vec![2], vec![], 2));
    fleet.block_family(580, |_, host, _| host == 2);
    assert_eq!((fleet.blamed(), fleet.changes(), fleet.events().len()), (vec![2], 6, 7));

    fleet.block_family(120, |family, host, _| family == Family::Ipv4 && host == 2);
    assert_eq!((fleet.blamed(), fleet.ipv6_pairs()), (vec![], vec![(1, 2), (2, 3)]));
}

#[test]
fn a_host_that_is_down_or_fails_briefly_changes_nothing() {
    let mut fleet = Fleet::dual_stack(3);
    fleet.block(2, |host, _| host == 2);
    fleet.block(1, |_, _| false);
    fleet.set(2, HostState::Suspect);
    fleet.block(60, |host, _| host == 2);
    assert_eq!((fleet.events(), fleet.state.tunnel_mtu()), (vec![], 1500));
}

#[test]
fn no_pair_changes_while_an_agent_is_too_old() {
    let mut fleet = Fleet::dual_stack(3);
    Arc::make_mut(fleet.state.nodes.get_mut(&3).expect("h3")).facts.features.clear();
    fleet.block(4, |one, other| (one, other) == (1, 2));
    assert_eq!((fleet.changes(), fleet.warned()), (0, vec![1, 2]));
}

#[test]
fn a_pair_returns_to_ipv4_if_its_header_would_cost_containers_their_ipv6() {
    let mut fleet = Fleet::dual_stack(3);
    Arc::make_mut(&mut fleet.state.fleet).prefix6 = Some("fd00:1::/96".parse().expect("a prefix"));
    fleet.block_family(10, |family, one, other| family == Family::Ipv4 && (one, other) == (1, 2));
    assert_eq!(fleet.state.family_between(1, 2), Some(Family::Ipv6));

    Arc::make_mut(fleet.state.nodes.get_mut(&3).expect("h3")).facts.uplink_mtu = 1340;
    assert_eq!((fleet.state.family_between(1, 2), fleet.state.tunnel_mtu()), (Some(Family::Ipv4), 1340));
    fleet.block_family(10, |family, one, other| family == Family::Ipv4 && (one, other) == (1, 2));
    assert_eq!(fleet.warned(), [1, 2]);
}

#[test]
fn the_mtu_of_an_ipv6_path_is_reported_with_its_header() {
    let mut fleet = Fleet::dual_stack(2);
    fleet.block_family(10, |family, _, _| family == Family::Ipv4);
    fleet.run(1, |_, _| narrow(1380));
    let message = &fleet.state.events.back().expect("an event").message;
    assert!(message.contains("is 1400 bytes") && message.contains("from 1500 to 1400"), "{message}");
    assert_eq!((fleet.state.fleet.path_mtu, fleet.state.tunnel_mtu()), (Some(1400), 1380));
}
