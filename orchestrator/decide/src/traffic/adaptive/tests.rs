//! The leader's weights, with hosts that report simulated response times.

use remuda_api::spec::{PortSpec, ServiceSpec};
use remuda_api::traffic::TrafficSpec;
use remuda_api::update::UpdateSpec;
use remuda_load::Samples;

use super::*;
use crate::reconcile::tests::service;
use crate::rollouts::tests::updates::Play;

struct Fleet {
    play: Play,
    loads: Loads,
}

impl Fleet {
    fn new(replicas: u32) -> Fleet {
        let mut fleet = Fleet { play: Play::new(UpdateSpec::default(), 0), loads: Loads::default() };
        fleet.play.declare_spec(spec(replicas), "1");
        fleet.play.pass(6_000);
        fleet.run(1, |_| None);
        fleet
    }

    /// Each second, a replica answers 20 requests in the milliseconds that `time_ms` gives for its number.
    fn run(&mut self, seconds: u32, time_ms: impl Fn(u32) -> Option<u64>) {
        for _ in 0..seconds {
            self.loads.follow(&mut self.play.state);
            for container in self.play.state.containers.values() {
                let Some(mut samples) = time_ms(container.replica()).map(|ms| Samples::of_wait(ms * 1_000_000)) else {
                    continue;
                };
                samples.begun = 1;
                self.loads
                    .report(&vec![LoadReport::new(container.endpoint_id, container.service_id, samples.into()); 20]);
            }
            self.loads.advance(&mut self.play.state, self.play.now_ms);
            self.play.pass(1_000);
        }
    }

    fn ring(&self) -> &crate::state::Ring {
        self.play.state.rings.values().next().unwrap()
    }

    /// The replica's percentage of the table's slots.
    fn percent(&self, replica: u32) -> usize {
        let id = self.play.state.containers[&format!("s-web-{replica}")].endpoint_id;
        let ring = remuda_ring::Ring::of_checkpoint(&self.ring().checkpoint).unwrap();
        (ring.slots().iter().filter(|slot| slot.owner == id).count() * 100 + 2000) / 4093
    }
}

fn spec(replicas: u32) -> ServiceSpec {
    let ports = vec![PortSpec { target: 80, published: Some(8080), ..PortSpec::default() }];
    let traffic = TrafficSpec { balance: Balance::Adaptive, ..TrafficSpec::default() };
    ServiceSpec { ports, traffic, ..service(replicas, 0, None) }
}

#[test]
fn the_table_follows_a_slow_replica_in_few_steps_and_is_even_again_when_reports_end() {
    let (mut fleet, mut numbers) = (Fleet::new(4), BTreeSet::new());
    fleet.run(10, |_| Some(20));
    assert_eq!((fleet.percent(2), fleet.loads.slow(fleet.play.now_ms).factors.len()), (25, 0));
    for _ in 0..15 {
        fleet.run(1, |replica| Some(if replica == 2 { 200 } else { 20 }));
        numbers.insert(fleet.ring().number);
    }
    assert_eq!((fleet.percent(2), fleet.loads.slow(fleet.play.now_ms).factors.len(), fleet.ring().before), (1, 1, 0));
    assert!(numbers.len() <= 4, "{numbers:?}");
    let view = fleet.loads.view(&fleet.play.state, &fleet.play.state.containers["s-web-2"]).unwrap();
    assert!(view.condition == "slow" && view.reason.as_ref().unwrap().ends_with("and others in 20 ms"), "{view:?}");
    fleet.run(100, |_| None);
    assert_eq!(
        (fleet.percent(2), fleet.loads.slow(fleet.play.now_ms).factors.len(), fleet.ring().forgotten),
        (25, 0, 0)
    );
}

#[test]
fn a_new_replica_gets_its_slots_gradually() {
    let mut fleet = Fleet::new(3);
    fleet.play.declare_spec(spec(4), "1");
    fleet.loads.follow(&mut fleet.play.state);
    let shares = [3, 6, 15].map(|seconds| {
        fleet.run(seconds, |_| Some(20));
        fleet.percent(4)
    });
    assert!(shares[0] < 10 && shares[0] < shares[1] && shares[1] < 20 && shares[2] == 25, "{shares:?}");
}

#[test]
fn a_service_that_is_no_longer_adaptive_has_even_weights_at_once() {
    let mut fleet = Fleet::new(4);
    fleet.run(15, |replica| Some(if replica == 2 { 200 } else { 20 }));
    fleet.play.declare_spec(ServiceSpec { traffic: TrafficSpec::default(), ..spec(4) }, "1");
    fleet.run(1, |_| None);
    assert_eq!(
        (fleet.percent(2), fleet.play.state.table_weights.len(), fleet.loads.slow(fleet.play.now_ms).factors.len()),
        (25, 0, 0)
    );
}
