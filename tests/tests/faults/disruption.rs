//! The dataplane changes under 200 long connections, datagrams and new connections: none of them notices.
//!
//! Traffic goes through the VIP, through a published port from outside, and straight to an overlay address; what changes
//! is the agent, the ring, the memory of flows, the host by which clients come in.

use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::time::{Duration, Instant};

use super::{BACKEND, LIMIT};
use remuda_abi::counter::Counter;
use remuda_abi::names::map;
use remuda_lab::underlay::EXTERNAL;
use remuda_lab::{Xdp, wait_for};
use remuda_tests::counters::counted;
use remuda_tests::crowd::{Crowd, LINES, PUBLISHED};
use remuda_tests::probe::{Connects, Datagrams, ECHO_LIMIT, Flows, Tally};
use remuda_tests::stack::Fleet;
use remuda_tests::{figure, pins};

/// Long connections in all, through VIP, published port and overlay.
const THROUGH: [usize; 3] = [70, 70, 60];
/// No flow is at its drain deadline before the test is over.
const PATIENT: &str = "    x-remuda: {drain_timeout_ms: 120000}";
/// How tallies of long connections begin.
const OPEN: &str = "open connections";
/// What hosts remember of flows from outside.
const MEMORY: [&str; 2] = [map::CONNTRACK4, map::ORIGINALS4];
/// Kills of every agent in turn; the promise's 20 are `REMUDA_FAULTS_KILLS=20`.
const KILLS: u64 = 6;

pub(super) struct Traffic {
    flows: Vec<Flows>,
    connects: Vec<Connects>,
    datagrams: Vec<Datagrams>,
}

impl Traffic {
    pub(super) fn start(crowd: &Crowd) -> Traffic {
        let (inside, outside) = (crowd.client("h1").unwrap(), crowd.outside().unwrap());
        // The first replica is the last to go.
        let members = crowd.members().unwrap();
        let first = members.iter().find(|member| member.name.ends_with("-1")).unwrap();
        let routes = [
            ("through the VIP", &inside, crowd.vip()),
            ("through a published port", &outside, crowd.published("h2").unwrap()),
            ("through the overlay", &inside, SocketAddr::from((first.ip, LINES))),
        ];
        let open = |((what, from, to), count): (&(&str, &String, SocketAddr), usize)| {
            Flows::open(what, from, *to, count).unwrap()
        };
        Traffic {
            flows: routes.iter().zip(THROUGH).map(open).collect(),
            connects: routes
                .iter()
                .map(|(what, from, to)| Connects::start(what, from, &to.to_string(), 10).unwrap())
                .collect(),
            datagrams: routes.iter().map(|(what, from, to)| Datagrams::start(what, from, *to).unwrap()).collect(),
        }
    }

    /// Nothing broke, no new connection failed, no datagram was lost.
    pub(super) fn judge(self, what: &str) {
        self.stop(what).iter().for_each(Tally::assert_clean);
    }

    /// The same where memory was deleted meanwhile: an answer that was under way just then has nothing left that tells it
    /// the way back until its client speaks again, and one that only waits for it does not.
    fn judge_forgotten(self, what: &str, deleted: &Range<Instant>) {
        let tallies = self.stop(what);
        let under_way = deleted.start - ECHO_LIMIT..deleted.end;
        let (open, asking): (Vec<_>, Vec<_>) = tallies.iter().partition(|tally| tally.what.starts_with(OPEN));
        open.into_iter().for_each(Tally::assert_clean);
        for tally in asking {
            assert!(tally.tries > 0 && tally.failed_outside(&under_way) == 0, "{what}: {tally}");
        }
    }

    fn stop(self, what: &str) -> Vec<Tally> {
        let flows = self.flows.into_iter().map(Flows::stop);
        let connects = self.connects.into_iter().map(Connects::stop);
        let tallies: Vec<Tally> =
            flows.chain(connects).chain(self.datagrams.into_iter().map(Datagrams::stop)).collect();
        let failed = |begins: &str| -> usize {
            tallies.iter().filter(|tally| tally.what.starts_with(begins)).map(|tally| tally.failures.len()).sum()
        };
        figure::count(&format!("{what}: broken flows of 200"), failed(OPEN));
        figure::count(&format!("{what}: failed new connections"), failed("new connections"));
        figure::count(&format!("{what}: lost datagrams"), failed("datagrams"));
        tallies
    }
}

/// So many replicas run and answer; those that leave may still drain.
fn scale(crowd: &Crowd, replicas: usize) {
    crowd.fleet.remuda(&["scale", &format!("app/web={replicas}"), "--detach"]).unwrap();
    wait_for(&format!("{replicas} serve on every host"), LIMIT, || {
        let hosts = crowd.fleet.lab.host_names();
        let all = hosts.iter().all(|host| crowd.look_up(host, "web").is_ok_and(|r| r.addresses.len() == replicas));
        Ok(all.then_some(()))
    })
    .unwrap();
}

/// When that was.
fn forget_flows(crowd: &Crowd) -> Range<Instant> {
    let (begin, hosts) = (Instant::now(), crowd.fleet.lab.host_names());
    let forgotten: usize = hosts.iter().map(|host| pins::clear(&crowd.fleet.lab, host, &MEMORY).unwrap()).sum();
    assert!(forgotten > 0, "there was nothing to forget");
    begin..Instant::now()
}

#[test]
fn agents_killed_again_and_again_break_nothing() {
    let mut crowd = super::crowd("f-kills", 3, 6);
    let traffic = Traffic::start(&crowd);
    let kills = super::number("REMUDA_FAULTS_KILLS").unwrap_or(KILLS);
    for kill in 0..kills {
        let host = ["h1", "h2", "h3"][(kill % 3) as usize];
        crowd.fleet.lab.kill(host).unwrap();
        crowd.fleet.lab.start(host).unwrap();
        wait_for("the host is ready again", LIMIT, || Ok((crowd.host_states()?[host] == "ready").then_some(())))
            .unwrap();
    }
    traffic.judge(&format!("agent kill -9 x {kills}"));
    super::end(crowd);
}

#[test]
fn a_ring_that_changes_and_flows_that_are_forgotten_break_nothing() {
    let crowd = super::crowd_with("f-ring", 3, 3, PATIENT);
    grow_shrink_and_forget(&crowd, "");
    super::end(crowd);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs --full")]
fn nor_do_they_where_xdp_serves_published_ports() {
    let fleet = Fleet::with_xdp("f-xdp", 3, Xdp::Native).unwrap();
    let crowd = Crowd::on(fleet, 3, BACKEND, PATIENT).unwrap();
    grow_shrink_and_forget(&crowd, ", with XDP");
    assert!(counted(&crowd.fleet.lab, "h2", Counter::XdpPushed).unwrap() > 0, "XDP took no packet: nothing was proved");
    super::end(crowd);
}

/// `how`: said beside each figure.
fn grow_shrink_and_forget(crowd: &Crowd, how: &str) {
    let traffic = Traffic::start(crowd);
    scale(crowd, 10);
    super::pass(Duration::from_secs(1));
    scale(crowd, 4);
    super::pass(Duration::from_secs(2));
    traffic.judge(&format!("scale 3 -> 10 -> 4 with drain{how}"));

    scale(crowd, 6);
    let traffic = Traffic::start(crowd);
    super::pass(Duration::from_secs(1));
    let deleted = forget_flows(crowd);
    super::pass(Duration::from_secs(2));
    traffic.judge_forgotten(&format!("conntrack deleted{how}"), &deleted);

    let traffic = Traffic::start(crowd);
    super::pass(Duration::from_secs(1));
    scale(crowd, 10);
    let deleted = forget_flows(crowd);
    super::pass(Duration::from_secs(2));
    traffic.judge_forgotten(&format!("conntrack deleted right after a ring change{how}"), &deleted);
}

#[test]
fn the_host_that_clients_came_in_by_dies_and_their_flows_go_on_by_another() {
    const LOST: &str = "h3";
    let crowd = super::crowd("f-ingress", 3, 6);
    // Flows whose own backend dies are not what this is about.
    crowd.fleet.remuda(&["host", "drain", LOST]).unwrap();
    assert_eq!(crowd.members_on(LOST).unwrap(), []);
    let (outside, to) = (crowd.outside().unwrap(), SocketAddr::from((EXTERNAL.parse::<IpAddr>().unwrap(), PUBLISHED)));
    let what = "through an external address";
    let pushed = || counted(&crowd.fleet.lab, LOST, Counter::PublishedPushed).unwrap();
    let before = pushed();
    let flows = Flows::open(what, &outside, to, THROUGH.iter().sum()).unwrap();
    assert!(pushed() > before, "none of them came in by {LOST}");
    let connects = Connects::start(what, &outside, &to.to_string(), 10).unwrap();
    let datagrams: Vec<_> = (0..3).map(|_| Datagrams::start(what, &outside, to).unwrap()).collect();
    super::pass(Duration::from_secs(1));

    crowd.fleet.lab.cut(LOST).unwrap();
    crowd.fleet.lab.announce(&["h1", "h2"]).unwrap();
    let router_knows = Instant::now();
    super::pass(Duration::from_secs(4));
    let (flows, connects) = (flows.stop(), connects.stop());
    figure::count("ingress host lost: broken flows of 200", flows.failures.len());
    figure::count("ingress host lost: failed new connections", connects.failures.len());
    [flows, connects].iter().for_each(Tally::assert_clean);
    let datagrams: Vec<Tally> = datagrams.into_iter().map(Datagrams::stop).collect();
    let late: usize = datagrams.iter().map(|tally| tally.failed_after(router_knows)).sum();
    assert_eq!(late, 0, "lost although the router knew another way: {datagrams:?}");
    super::end(crowd);
}
