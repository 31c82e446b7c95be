//! Simulates the candidates of one address, with their kernels and their link.

use super::*;

const IP: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 200));
/// The takeover time that the manual promises.
const PROMISE: Duration = Duration::from_millis(2500);

#[derive(Default)]
struct Host {
    /// None while the agent is down.
    agent: Option<Election>,
    has_address: bool,
    /// Hosts exchange IP packets only within their side.
    side: u8,
    is_link_down: bool,
    /// It sends, and receives no IP packet.
    drops_inbound: bool,
}

#[derive(Default)]
struct Link {
    /// By node ID, which is also the order of preference.
    hosts: Vec<Host>,
    now: Duration,
    /// ARP crosses a partition, as if a firewall had caused it.
    passes_arp: bool,
    has_foreign_owner: bool,
    last_announcer: Option<usize>,
    takeovers: u32,
}

impl Link {
    fn settled(hosts: u16) -> Link {
        let host = |id| Host { agent: Some(Election::new(id)), ..Host::default() };
        let mut link = Link { hosts: (0..hosts).map(host).collect(), ..Link::default() };
        assert_eq!(link.run(PROMISE * 2), [0]);
        assert_eq!(link.takeovers, 1);
        link
    }

    /// Returns the holders afterwards.
    fn run(&mut self, time: Duration) -> Vec<usize> {
        for _ in 0..time.div_duration_f64(TICK) as u32 {
            self.now += TICK;
            (0..self.hosts.len()).for_each(|id| self.step(id));
        }
        (0..self.hosts.len()).filter(|id| self.hosts[*id].has_address).collect()
    }

    fn step(&mut self, id: usize) {
        let Some(mut agent) = self.hosts[id].agent.take() else { return };
        let (side, is_usable, now) = (self.hosts[id].side, !self.hosts[id].is_link_down, self.now);
        let present = self.hosts[id].has_address.then_some(IP).into_iter().collect();
        agent.configure(&[(IP, (0..self.hosts.len() as u16).collect())].into(), &present, now);
        let drops_inbound = self.hosts[id].drops_inbound;
        let is_reachable = |host: &Host| host.side == side && !host.drops_inbound && !drops_inbound;
        for (_, action) in agent.tick(now, &|_| is_usable, &|other| is_reachable(&self.hosts[usize::from(other)])) {
            let answers = |(other, host): (usize, &Host)| {
                other != id && host.has_address && (is_reachable(host) || self.passes_arp)
            };
            match action {
                Action::Probe if self.has_foreign_owner || self.hosts.iter().enumerate().any(answers) => {
                    agent.answered(IP, now);
                }
                Action::Probe => {}
                Action::Take => (self.hosts[id].has_address, self.takeovers) = (true, self.takeovers + 1),
                Action::Announce => self.last_announcer = Some(id),
                Action::Release => self.hosts[id].has_address = false,
            }
        }
        let (message, peers) = agent.heartbeat();
        for peer in peers {
            let host = &mut self.hosts[usize::from(peer)];
            if let Some(other) = host.agent.as_mut().filter(|_| host.side == side && !host.drops_inbound) {
                other.receive(id as u16, &message, now);
            }
        }
        self.hosts[id].agent = Some(agent);
    }

    fn holder_seen_by(&self, id: usize) -> Holder {
        self.hosts[id].agent.as_ref().unwrap().holder(IP, self.now)
    }
}

#[test]
fn the_next_host_takes_over_and_keeps_the_address_when_the_partition_heals() {
    for passes_arp in [false, true] {
        let mut link = Link { passes_arp, ..Link::settled(3) };
        link.hosts[0].side = 1;
        assert_eq!(link.run(PROMISE), [0, 1]);
        link.hosts[0].side = 0;
        assert_eq!(link.run(TICK * 2), [1]);
        assert_eq!((link.run(PROMISE), link.last_announcer, link.takeovers), (vec![1], Some(1), 2));
    }
}

#[test]
fn a_holder_that_only_sends_is_replaced_and_announces_no_more() {
    for (hosts, passes_arp) in [(2, false), (3, false), (3, true)] {
        let mut link = Link { passes_arp, ..Link::settled(hosts) };
        link.hosts[0].drops_inbound = true;
        assert_eq!(link.run(TIMEOUT + PROMISE), [0, 1]);
        // Without its agent, the successor cannot counter an announcement.
        let successor = link.hosts[1].agent.take();
        assert_eq!((link.run(PROMISE * 10), link.last_announcer), (vec![0, 1], Some(1)));
        (link.hosts[0].drops_inbound, link.hosts[1].agent) = (false, successor);
        let holders = link.run(PROMISE * 2);
        assert_eq!((holders.len(), link.last_announcer, link.takeovers), (1, Some(holders[0]), 2));
    }
}

#[test]
fn the_only_survivor_repeats_its_announcement() {
    let mut link = Link::settled(2);
    link.hosts[0] = Host::default();
    assert_eq!(link.run(PROMISE * 2), [1]);
    link.last_announcer = None;
    assert_eq!((link.run(PROMISE * 5), link.last_announcer), (vec![1], Some(1)));
}

#[test]
fn an_isolated_host_that_is_no_candidate_gets_heartbeats() {
    let mut link = Link::settled(2);
    let standby = link.hosts[1].agent.as_mut().unwrap();
    standby.receive(9, &ISOLATED, link.now);
    assert_eq!(standby.heartbeat().1, [0, 9].into());
    standby.receive(9, &[], link.now);
    assert_eq!(standby.heartbeat().1, [0].into());
}

#[test]
fn a_standby_that_only_sends_does_not_displace_the_holder() {
    for hosts in [2, 3] {
        let mut link = Link::settled(hosts);
        link.hosts[1].drops_inbound = true;
        assert_eq!((link.run(PROMISE * 4), link.last_announcer), (vec![0, 1], Some(0)));
        let is_reported = |link: &Link| link.hosts[0].agent.as_ref().unwrap().has_isolated_rival(IP, link.now);
        assert!(is_reported(&link));
        link.hosts[1].drops_inbound = false;
        assert_eq!((link.run(PROMISE), link.last_announcer), (vec![0], Some(0)));
        assert!(!is_reported(&link));
    }
}

#[test]
fn a_standby_that_was_isolated_does_not_displace_the_holder() {
    for hosts in [2, 3] {
        let mut link = Link::settled(hosts);
        link.hosts[1].side = 1;
        link.run(PROMISE * 4);
        link.hosts[1].side = 0;
        assert_eq!((link.run(PROMISE), link.last_announcer), (vec![0], Some(0)));
    }
}

#[test]
fn the_address_stays_while_its_agent_is_down_and_after_it_restarts() {
    let mut link = Link::settled(3);
    link.hosts[0].agent = None;
    assert_eq!((link.run(PROMISE * 10), link.holder_seen_by(1)), (vec![0], Holder::Host(0)));
    link.hosts[1].agent = Some(Election::new(1));
    assert_eq!(link.run(PROMISE * 2), [0]);
    link.hosts[0].agent = Some(Election::new(0));
    assert_eq!((link.run(PROMISE * 2), link.takeovers), (vec![0], 1));
}

#[test]
fn a_holder_without_an_agent_is_replaced_when_it_is_cut_off_and_has_no_rival_when_it_returns() {
    let mut link = Link::settled(3);
    link.hosts[0].agent = None;
    link.run(PROMISE);
    link.hosts[0].side = 1;
    assert_eq!(link.run(PROMISE), [0, 1]);
    link.hosts[0].side = 0;
    assert_eq!(link.run(PROMISE), [0]);
    assert_eq!((link.run(PROMISE * 4), link.takeovers), (vec![0], 2));
}

#[test]
fn a_standby_that_was_paused_does_not_take_the_holder_for_cut_off() {
    let mut link = Link::settled(3);
    let mut paused = link.hosts[1].agent.take().unwrap();
    link.run(PROMISE * 2);
    // It reads a heartbeat of the third host before any of the holder, and has no recent answer through the tunnel.
    paused.receive(2, &[], link.now);
    assert_eq!(paused.tick(link.now, &|_| true, &|_| false), [(IP, Action::Probe)]);
    link.hosts[1].agent = Some(paused);
    assert_eq!((link.run(PROMISE), link.takeovers), (vec![0], 1));
}

#[test]
fn a_standby_that_receives_again_does_not_take_the_holder_for_cut_off() {
    let mut link = Link::settled(3);
    let mut standby = link.hosts[1].agent.take().unwrap();
    for _ in 0..25 {
        link.run(TICK);
        assert_eq!(standby.tick(link.now, &|_| false, &|_| false), []);
    }
    standby.receive(2, &[], link.now);
    assert_eq!(standby.tick(link.now + TICK, &|_| true, &|_| false), [(IP, Action::Probe)]);
}

#[test]
fn probes_that_were_lost_before_a_link_went_down_cause_no_takeover() {
    let mut link = Link::settled(2);
    link.hosts[0].agent = None;
    link.hosts[1].side = 1;
    link.run(TICK * 4);
    link.hosts[1].is_link_down = true;
    link.run(PROMISE);
    (link.hosts[1].side, link.hosts[1].is_link_down) = (0, false);
    assert_eq!((link.run(PROMISE), link.takeovers), (vec![0], 1));
}

#[test]
fn only_a_candidate_whose_agent_runs_and_receives_is_a_standby() {
    let has_standby = |fault: fn(&mut Host)| {
        let mut link = Link::settled(2);
        fault(&mut link.hosts[1]);
        link.run(PROMISE);
        link.hosts[0].agent.as_ref().unwrap().has_standby(IP, link.now)
    };
    assert!(has_standby(|_| {}));
    assert!(!has_standby(|host| host.agent = None));
    assert!(!has_standby(|host| host.drops_inbound = true));
}

#[test]
fn a_host_whose_link_is_down_is_passed_over() {
    let mut link = Link::settled(3);
    (link.hosts[0].is_link_down, link.hosts[1].is_link_down) = (true, true);
    assert_eq!(link.run(PROMISE), [2]);
}

#[test]
fn an_address_that_another_machine_uses_is_taken_only_when_that_stops() {
    let hosts = vec![Host { agent: Some(Election::new(0)), ..Host::default() }];
    let mut link = Link { hosts, has_foreign_owner: true, ..Link::default() };
    assert_eq!((link.run(PROMISE * 4), link.holder_seen_by(0)), (vec![], Holder::Unknown));
    link.has_foreign_owner = false;
    assert_eq!(link.run(PROMISE), [0]);
}

#[test]
fn any_sequence_of_faults_ends_with_one_holder() {
    for seed in 0..500_u64 {
        let (mut link, mut state) = (Link { passes_arp: seed % 2 == 0, ..Link::settled(5) }, seed);
        let mut random = |below: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % below
        };
        for _ in 0..30 {
            let id = random(5) as usize;
            match random(6) {
                0 => link.hosts[id].agent = None,
                1 => link.hosts[id].agent = Some(Election::new(id as u16)),
                2 => link.hosts[id].has_address = false,
                3 => link.hosts[id].drops_inbound ^= true,
                _ => link.hosts[id].side = random(3) as u8,
            }
            link.run(TICK * random(15) as u32);
        }
        for (id, host) in link.hosts.iter_mut().enumerate() {
            (host.side, host.drops_inbound) = (0, false);
            host.agent.get_or_insert_with(|| Election::new(id as u16));
        }
        let holders = link.run(PROMISE * 2);
        assert_eq!(holders.len(), 1, "seed {seed}");
        assert_eq!(link.run(PROMISE * 4), holders, "seed {seed}");
        assert_eq!(link.last_announcer, Some(holders[0]), "seed {seed}");
    }
}
