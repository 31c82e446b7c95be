mod fallback;

use std::sync::Arc;

use remuda_api::tunnel::PathState::{self, Narrow, Pending, Silent, Unanswered, Works};

use super::*;
use crate::state::{Live, Node};

/// Hosts h1 to hN, each of which probes three peers on either side.
struct Fleet {
    state: State,
    judge: TunnelJudge,
    now_ms: u64,
}

impl Fleet {
    fn new(hosts: u32) -> Fleet {
        let mut state = State::default();
        for id in 1..=hosts {
            state.nodes.insert(id, Arc::new(Node { id, name: format!("h{id}"), ..Node::default() }));
            state.live.insert(id, Live { state: HostState::Ready, ..Live::default() });
        }
        Fleet { state, judge: TunnelJudge::default(), now_ms: 0 }
    }

    /// `probe` returns the result from one host to another. A host without any result sends no report.
    fn run(&mut self, seconds: u64, probe: impl Fn(u32, u32) -> Option<PeerPath>) {
        let hosts = self.state.nodes.len() as u32;
        for _ in 0..seconds * 1_000 / INTERVAL_MS {
            self.now_ms += INTERVAL_MS;
            let probed_mtu = self.state.tunnel_mtu();
            for from in 1..=hosts {
                let peers =
                    (1..=hosts).filter(|to| (1..=3).contains(&from.abs_diff(*to).min(hosts - from.abs_diff(*to))));
                let paths: Vec<_> =
                    peers.filter_map(|to| Some(PeerPath { node_id: to, probed_mtu, ..probe(from, to)? })).collect();
                if !paths.is_empty() {
                    self.judge.reported(from, &paths, self.now_ms);
                }
            }
            self.judge.tick(&self.state, self.now_ms);
            self.judge.apply(&mut self.state, self.now_ms);
            assert!(!self.judge.has_news(&self.state));
        }
    }

    /// Blocks the tunnel between the pairs that `is_blocked` selects.
    fn block(&mut self, seconds: u64, is_blocked: impl Fn(u32, u32) -> bool) {
        self.run(seconds, |from, to| path(if is_blocked(from, to) || is_blocked(to, from) { Silent } else { Works }));
    }

    fn set(&mut self, node_id: u32, state: HostState) {
        self.state.live.get_mut(&node_id).expect("a host").state = state;
    }

    fn blamed(&self) -> Vec<u32> {
        self.state.live.iter().filter(|(_, live)| live.tunnel_fault.is_some()).map(|(id, _)| *id).collect()
    }

    fn warned(&self) -> Vec<u32> {
        self.state.live.iter().filter(|(_, live)| live.tunnel_warning.is_some()).map(|(id, _)| *id).collect()
    }

    fn fault(&self, node_id: u32) -> (&str, &str) {
        let condition = self.state.live[&node_id].tunnel_fault.as_ref().expect("a fault");
        (&condition.kind, &condition.message)
    }

    fn events(&self) -> Vec<&str> {
        self.state.events.iter().map(|event| event.kind.as_str()).collect()
    }
}

fn path(state: PathState) -> Option<PeerPath> {
    Some(PeerPath { state: state.into(), is_reachable: state == Silent, ..PeerPath::default() })
}

fn narrow(path_mtu: u32) -> Option<PeerPath> {
    Some(PeerPath { path_mtu, ..path(Narrow)? })
}

#[test]
fn the_host_that_its_peers_cannot_reach_is_blamed_until_it_recovers() {
    let mut fleet = Fleet::new(3);
    fleet.block(4, |host, _| host == 2);
    assert_eq!((fleet.blamed(), fleet.warned()), (vec![2], vec![]));
    let (kind, message) = fleet.fault(2);
    assert_eq!(kind, "tunnel-blocked-port");
    assert!(message.contains("to h1, h3") && message.contains("UDP port 4789"), "{message}");
    fleet.block(4, |_, _| false);
    assert_eq!((fleet.blamed(), fleet.events()), (vec![], vec!["host-tunnel-failed", "host-tunnel-cleared"]));
}

#[test]
fn a_short_failure_raises_no_alarm() {
    let mut fleet = Fleet::new(3);
    for _ in 0..5 {
        fleet.block(2, |host, _| host == 2);
        fleet.block(1, |_, _| false);
    }
    assert_eq!(fleet.events(), [""; 0]);
}

#[test]
fn one_broken_pair_is_reported_and_nobody_is_blamed() {
    let mut fleet = Fleet::new(3);
    fleet.block(4, |one, other| (one, other) == (2, 3));
    assert_eq!((fleet.blamed(), fleet.warned()), (vec![], vec![2, 3]));
}

#[test]
fn a_host_that_does_not_confirm_the_failure_is_unknown() {
    // An old or stopped agent, one that is starting, and one that the failure detector has doubts about.
    for (own, state) in
        [(None, HostState::Ready), (path(Pending), HostState::Ready), (path(Silent), HostState::Suspect)]
    {
        for hosts in [2, 3, 10] {
            let mut fleet = Fleet::new(hosts);
            fleet.set(2, state);
            fleet.run(20, |from, to| if from == 2 { own.clone() } else { path(if to == 2 { Silent } else { Works }) });
            assert_eq!(fleet.events(), [""; 0], "{own:?} of {hosts}");
        }
    }
}

#[test]
fn the_last_report_of_an_agent_that_hangs_expires_before_it_is_confirmed() {
    let mut fleet = Fleet::new(3);
    fleet.block(1, |host, _| host == 2);
    fleet.run(20, |from, to| path(if to == 2 { Silent } else { Works }).filter(|_| from != 2));
    assert_eq!(fleet.events(), [""; 0]);
}

#[test]
fn old_agents_count_as_peers_that_may_reach_the_host() {
    let mut fleet = Fleet::new(5);
    fleet.run(4, |from, _| path(Silent).filter(|_| from <= 2));
    assert_eq!((fleet.blamed(), fleet.warned()), (vec![], vec![1, 2]));
}

#[test]
fn a_fault_outlasts_a_restart_of_the_agent() {
    let mut fleet = Fleet::new(3);
    fleet.block(4, |host, _| host == 2);
    fleet.run(20, |from, to| path(if from == 2 || to == 2 { Pending } else { Works }));
    assert_eq!((fleet.blamed(), fleet.events().len()), (vec![2], 1));
}

#[test]
fn hosts_that_ignore_echo_requests_have_a_working_tunnel() {
    let mut fleet = Fleet::new(3);
    fleet.run(20, |_, _| path(Unanswered));
    assert_eq!(fleet.events(), [""; 0]);
}

#[test]
fn of_two_hosts_only_one_is_blamed_and_not_once_it_is_the_last() {
    let mut fleet = Fleet::new(2);
    fleet.block(4, |_, _| true);
    assert_eq!(fleet.blamed(), [2]);
    fleet.set(1, HostState::Dead);
    fleet.block(4, |_, _| true);
    assert_eq!(fleet.blamed(), [0; 0]);

    let mut fleet = Fleet::new(2);
    Arc::make_mut(fleet.state.nodes.get_mut(&2).expect("h2")).facts.is_manager = true;
    fleet.block(4, |_, _| true);
    assert_eq!(fleet.blamed(), [1]);
}

#[test]
fn of_two_hosts_the_one_that_receives_nothing_is_blamed() {
    let mut fleet = Fleet::new(2);
    fleet.run(4, |from, _| path(if from == 1 { Silent } else { Unanswered }));
    assert_eq!(fleet.blamed(), [1]);
    assert!(fleet.fault(1).1.contains("on the way to h1"), "{:?}", fleet.fault(1));
}

#[test]
fn the_host_whose_address_is_translated_is_blamed() {
    let mut fleet = Fleet::new(2);
    let translated = path(Silent).map(|path| PeerPath { translated_source: "203.0.113.2".into(), ..path });
    fleet.run(4, |from, _| if from == 2 { translated.clone() } else { path(Unanswered) });
    assert_eq!((fleet.blamed(), fleet.fault(1).0), (vec![1], "tunnel-nat"));
    assert!(fleet.fault(1).1.contains("of h1 to 203.0.113.2"), "{:?}", fleet.fault(1));
}

#[test]
fn the_brake_keeps_all_hosts_in_service_if_most_are_affected() {
    let mut fleet = Fleet::new(3);
    fleet.block(10, |_, _| true);
    assert_eq!((fleet.blamed(), fleet.warned()), (vec![], vec![1, 2, 3]));
    assert_eq!(fleet.events(), ["brake", "host-tunnel-failed", "host-tunnel-failed", "host-tunnel-failed"]);
}

#[test]
fn healthy_neighbours_of_broken_hosts_are_not_blamed() {
    let mut fleet = Fleet::new(4);
    fleet.block(4, |host, _| host <= 2);
    assert_eq!((fleet.blamed(), fleet.warned()), (vec![1, 2], vec![]));

    let mut fleet = Fleet::new(1_000);
    fleet.block(3, |host, _| (500..520).contains(&host) || host == 1);
    assert_eq!((fleet.blamed(), fleet.warned()), ([1].into_iter().chain(500..520).collect(), vec![]));
}

#[test]
fn a_narrow_path_lowers_the_mtu_and_blames_nobody() {
    let mut fleet = Fleet::new(3);
    fleet.run(2, |from, to| if from == 2 || to == 2 { narrow(1400) } else { path(Works) });
    fleet.run(10, |_, _| path(Works));
    assert_eq!((fleet.state.tunnel_mtu(), fleet.events()), (1400, vec!["path-mtu-changed"]));
    reset_path_mtu(&mut fleet.state, 0);
    assert_eq!(fleet.state.tunnel_mtu(), 1500);
}

fn underlay(underlay_mtu: u32) -> Option<PeerPath> {
    Some(PeerPath { underlay_mtu, ..path(Works)? })
}

#[test]
fn the_mtu_rises_to_what_all_paths_carry() {
    let mut fleet = Fleet::new(3);
    fleet.run(2, |_, _| narrow(1400));
    let mut after = |probe: &dyn Fn(u32) -> Option<PeerPath>| {
        fleet.run(30, |from, _| if from == 2 { probe(from) } else { underlay(1500) });
        fleet.state.fleet.path_mtu
    };
    // The path is still narrow, the agent does not measure, and the host is gone.
    assert_eq!([after(&|_| underlay(1400)), after(&|_| underlay(0)), after(&|_| None)], [Some(1400); 3]);
    assert_eq!([after(&|_| underlay(1450)), after(&|_| underlay(1500))], [Some(1450), None]);
    assert_eq!(fleet.events(), ["path-mtu-changed"; 3]);
}

#[test]
fn the_mtu_stays_low_while_the_narrow_path_is_not_probed() {
    let mut fleet = Fleet::new(10);
    fleet.run(2, |from, to| if from.min(to) == 1 && from.max(to) == 4 { narrow(1400) } else { path(Works) });
    fleet.run(60, |from, to| underlay(1500).filter(|_| from.min(to) != 1 || from.max(to) != 4));
    assert_eq!(fleet.state.tunnel_mtu(), 1400);
    fleet.run(2, |_, _| underlay(1500));
    assert_eq!(fleet.state.tunnel_mtu(), 1500);
}

#[test]
fn after_a_partial_rise_the_mtu_waits_for_the_path_that_is_narrowest_now() {
    let mut fleet = Fleet::new(10);
    let ends = |from: u32, to: u32| [from.min(to), from.max(to)];
    fleet.run(2, |from, to| if ends(from, to) == [1, 4] { narrow(1400) } else { path(Works) });
    let after = [underlay(1450), None, underlay(1500)].map(|result| {
        fleet.run(60, |from, to| if ends(from, to) == [2, 5] { result.clone() } else { underlay(1500) });
        fleet.state.tunnel_mtu()
    });
    assert_eq!(after, [1450, 1450, 1500]);
}

#[test]
fn a_rise_that_does_not_hold_is_repeated_ever_more_rarely() {
    let mut fleet = Fleet::new(3);
    // Only the tunnel's port has the limit.
    for _ in 0..3_000 {
        let is_narrow = fleet.state.tunnel_mtu() > 1400;
        fleet.run(1, |_, _| if is_narrow { narrow(1400) } else { underlay(1500) });
    }
    assert_eq!((fleet.state.tunnel_mtu(), fleet.events().len()), (1400, 5));
}

#[test]
fn a_path_that_is_too_narrow_for_the_fleet_is_a_fault() {
    let mut fleet = Fleet::new(3);
    fleet.run(4, |from, to| if from == 2 || to == 2 { narrow(900) } else { path(Works) });
    assert_eq!((fleet.state.tunnel_mtu(), fleet.fault(2).0), (1500, "tunnel-path-mtu"));
}

#[test]
fn results_from_before_a_change_of_the_mtu_are_not_used() {
    let stale = PeerPath { probed_mtu: 9000, ..narrow(1400).expect("a path") };
    let current = PeerPath { probed_mtu: 1500, ..stale.clone() };
    assert_eq!(pair::judge(Some(&stale), Some(&current), 1500), Pair::Unknown);
}
