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

    /// Three hosts, of which h2 has just changed to IPv6.
    fn after_change() -> Fleet {
        let mut fleet = Fleet::dual_stack(3);
        fleet.block(3, |host, _| host == 2);
        assert_eq!(fleet.events(), [CHANGED]);
        fleet
    }

    /// Agents have no result in a new family until a probe is answered or times out.
    fn probe_h2(&mut self, seconds: u64) {
        self.run(seconds, |from, to| path(if from == 2 || to == 2 { Pending } else { Works }));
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
fn a_fault_is_reported_before_the_ipv6_probes_time_out() {
    let mut fleet = Fleet::after_change();
    fleet.probe_h2(3);
    assert_eq!((fleet.blamed(), fleet.warned()), (vec![2], vec![]));
    fleet.probe_h2(2);
    fleet.block(5, |host, _| host == 2);
    assert_eq!(fleet.ipv6_pairs(), [(1, 2), (2, 3)], "the verdict does not shorten the attempt");
    fleet.block(1, |host, _| host == 2);
    fleet.probe_h2(5);
    assert_eq!((fleet.blamed(), fleet.events()), (vec![2], vec![CHANGED, "host-tunnel-failed", CHANGED]));
}

#[test]
fn a_fault_clears_if_ipv6_works_late() {
    let mut fleet = Fleet::after_change();
    fleet.probe_h2(4);
    fleet.block(3, |_, _| false);
    assert_eq!(fleet.events(), [CHANGED, "host-tunnel-failed", "host-tunnel-cleared"]);
    assert_eq!(fleet.ipv6_pairs(), [(1, 2), (2, 3)]);
}

#[test]
fn a_failure_of_ipv4_no_longer_counts_once_ipv6_has_worked() {
    let mut fleet = Fleet::after_change();
    fleet.probe_h2(2);
    fleet.block(1, |_, _| false);
    fleet.probe_h2(20);
    assert_eq!(fleet.events(), [CHANGED]);
}

#[test]
fn a_failure_of_ipv4_does_not_count_against_a_host_that_is_away_or_returns() {
    for away in [HostState::Suspect, HostState::ControlLost, HostState::Dead] {
        let mut fleet = Fleet::after_change();
        fleet.set(2, away);
        fleet.probe_h2(20);
        fleet.set(2, HostState::Ready);
        fleet.probe_h2(5);
        assert_eq!(fleet.events(), [CHANGED], "{away:?}");
    }
}

#[test]
fn a_narrow_ipv6_path_is_no_fault() {
    let mut fleet = Fleet::after_change();
    fleet.probe_h2(2);
    fleet.run(1, |_, _| narrow(1380));
    fleet.probe_h2(2);
    fleet.block(5, |_, _| false);
    assert_eq!(fleet.events(), [CHANGED, "path-mtu-changed"]);
}

#[test]
fn an_attempt_with_a_host_that_has_a_verdict_raises_no_warning_on_its_peer() {
    for (hosts, blamed, warned) in [(3, vec![], vec![2, 3]), (4, vec![2], vec![])] {
        let mut fleet = Fleet::dual_stack(hosts);
        for node in fleet.state.nodes.values_mut().skip(2) {
            Arc::make_mut(node).facts.underlay_ip6.clear();
        }
        fleet.block(3, |host, _| host == 2);
        assert_eq!(fleet.ipv6_pairs(), [(1, 2)]);
        // The lower MTU restarts the probes of IPv4 paths too.
        fleet.probe_h2(5);
        assert_eq!((fleet.blamed(), fleet.warned()), (blamed, warned));
    }
}

#[test]
fn hosts_that_ignore_pings_change_to_ipv6_without_a_fault() {
    let mut fleet = Fleet::dual_stack(2);
    for (seconds, state) in [(1, Unanswered), (3, Silent), (5, Pending), (5, Unanswered)] {
        fleet.run(seconds, |_, _| path(state));
    }
    assert_eq!(fleet.events(), [CHANGED]);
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
