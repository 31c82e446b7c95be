//! E12: an agent dies under traffic and stays away; its host's kernel and containers go on without it.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::LIMIT;
use remuda_lab::{netns, wait_for};
use remuda_tests::crowd::{Crowd, LINES, Member};
use remuda_tests::figure;
use remuda_tests::lookup::look_up_within;
use remuda_tests::probe::{Connects, Datagrams, Flows, Tally};

/// Longer than any lease; SCENARIOS.md's minute is `REMUDA_FAULTS_AGENT_AWAY_S=60`.
const AWAY_S: u64 = 12;
const HOST: &str = "h3";

/// Traffic to, from and through the host whose agent dies.
struct Traffic {
    flows: Vec<Flows>,
    connects: Vec<Connects>,
    datagrams: Datagrams,
}

impl Traffic {
    fn start(crowd: &Crowd, there: &Member) -> Traffic {
        let (near, far, outside) = (crowd.client(HOST).unwrap(), crowd.client("h2").unwrap(), crowd.outside().unwrap());
        let address = SocketAddr::from((there.ip, LINES));
        let (vip, published) = (crowd.vip(), crowd.published(HOST).unwrap());
        let routes = [
            ("to an address of the host", &far, address),
            ("from the host to the VIP", &near, vip),
            ("to the VIP", &far, vip),
            ("from outside to a published port of the host", &outside, published),
        ];
        let flows = routes.iter().map(|(what, from, to)| Flows::open(what, from, *to, 3).unwrap()).collect();
        let connects =
            routes.iter().map(|(what, from, to)| Connects::start(what, from, &to.to_string(), 15).unwrap()).collect();
        let datagrams = Datagrams::start("to an address of the host", &far, address).unwrap();
        Traffic { flows, connects, datagrams }
    }

    fn stop(self) -> Vec<Tally> {
        let mut tallies: Vec<Tally> = self.flows.into_iter().map(Flows::stop).collect();
        tallies.extend(self.connects.into_iter().map(Connects::stop));
        tallies.push(self.datagrams.stop());
        tallies
    }
}

#[test]
fn e12_traffic_outlives_an_agent_and_its_return_restarts_nothing() {
    let mut crowd = super::crowd("f-agent", 3, 30);
    let before = crowd.pids().unwrap();
    let there = crowd.members_on(HOST).unwrap().remove(0);
    let traffic = Traffic::start(&crowd, &there);

    crowd.fleet.lab.kill(HOST).unwrap();
    super::pass(super::from_env("REMUDA_FAULTS_AGENT_AWAY_S", AWAY_S));
    let state = crowd.host_states().unwrap()[HOST].clone();
    let moved = crowd.pids().unwrap();
    // By the kernel; it leaves services with more members than it answers to the name server.
    let known = ["client", "client.app"].map(|name| crowd.look_up(HOST, name).unwrap().addresses.len());
    assert_eq!(known, [3, 3], "names are answered without an agent");
    let client = crowd.client(HOST).unwrap();
    let begin = Instant::now();
    let answered = std::thread::spawn(move || first_answer(&client, begin));
    crowd.fleet.lab.start(HOST).unwrap();
    wait_for("every host is ready again", LIMIT, || {
        Ok(crowd.host_states()?.values().all(|state| state == "ready").then_some(()))
    })
    .unwrap();
    figure::seconds("agent started: host ready", begin.elapsed());
    let tallies = traffic.stop();
    let answered = answered.join().unwrap();
    figure::seconds("agent started: DNS responds", answered);
    figure::count("agent down: broken or failed connections", tallies.iter().map(|t| t.failures.len()).sum());
    assert_eq!(state, "control-lost", "an agent that is gone is no dead host");
    tallies.iter().for_each(Tally::assert_clean);
    assert_eq!(state, "control-lost", "an agent that is gone is no dead host");
    assert_eq!(moved, before, "something was moved or restarted while the agent was away");
    assert_eq!(crowd.pids().unwrap(), before, "the returned agent restarted something");
    super::end(crowd);
}

/// How long after `begin` names are answered in this namespace again.
fn first_answer(client: &str, begin: Instant) -> Duration {
    wait_for("names are answered again", LIMIT, || {
        let reply = netns::inside(client, || look_up_within("web", Duration::from_millis(50)))??;
        Ok((reply.addresses.len() == 30).then(|| begin.elapsed()))
    })
    .unwrap()
}

#[test]
fn an_agent_a_day_ahead_or_behind_is_no_dead_host_and_nothing_moves() {
    let mut crowd = super::crowd("f-clock", 3, 6);
    let before = crowd.pids().unwrap();
    // Behind, it cannot trust the server's certificate yet and says so; ahead, it renews its own.
    let ahead = ("+1d", "ahead of the server's", vec!["ready"]);
    for (offset, warning, states) in [ahead, ("-1d", "not valid yet", vec!["ready", "control-lost"])] {
        crowd.fleet.lab.kill(HOST).unwrap();
        let shifted = crowd.fleet.lab.start_shifted(HOST, offset);
        // On a busy machine, loading the programs alone can take longer than a lease.
        let has_warned = || Ok(crowd.fleet.lab.log(HOST, 200).contains(warning).then_some(()));
        wait_for("the agent has contacted the server", LIMIT, has_warned).unwrap();
        // Past suspect and dead, were leases on the wall clock.
        super::pass(Duration::from_secs(7));
        let state = crowd.host_states().unwrap()[HOST].clone();
        assert!(states.contains(&state.as_str()), "with the clock at {offset} the host is {state}");
        assert_eq!(crowd.pids().unwrap(), before, "with the clock at {offset}");
        crowd.fleet.lab.kill(HOST).unwrap();
        drop(shifted);
        crowd.fleet.lab.start(HOST).unwrap();
    }
    let renewed = crowd.fleet.list(&["events"]).unwrap().iter().filter(|e| e["kind"] == "certificate-renewed").count();
    assert!(renewed <= 2, "{renewed} renewals in a few seconds");
    let log = crowd.fleet.lab.log(HOST, 200);
    assert!(log.contains("not valid yet"), "the host does not say that its clock is behind:\n{log}");
    super::end(crowd);
}

#[test]
fn the_only_host_keeps_serving_while_its_agent_gets_no_cpu() {
    let crowd = super::crowd("f-stall", 1, 1);
    let (outside, published) = (crowd.outside().unwrap(), crowd.published("h1").unwrap());
    let flows = Flows::open("from outside", &outside, published, 3).unwrap();
    let connects = Connects::start("from outside", &outside, &published.to_string(), 15).unwrap();
    let wait_for_state = |state: &str| {
        wait_for(state, LIMIT, || Ok((crowd.host_states()?["h1"] == state).then_some(()))).unwrap();
    };
    let frozen = crowd.fleet.lab.freeze("h1").unwrap();
    wait_for_state("control-lost");
    frozen.thaw().unwrap();
    wait_for_state("ready");
    [flows.stop(), connects.stop()].iter().for_each(Tally::assert_clean);
    assert!(crowd.fleet.list(&["events"]).unwrap().iter().all(|event| event["kind"] != "host-dead"));
    super::end(crowd);
}
