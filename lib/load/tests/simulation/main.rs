//! Simulates the hosts' and the leader's rules together, with the choice that the kernel and the proxy make.

mod world;

use self::world::{Path, Run, World};

const OURS: [Path; 2] = [Path::Vip, Path::PublishedPort];

/// Replica 2 is `factor` times slower in that time.
fn slow(factor: f64, during: std::ops::Range<f64>) -> Box<dyn Fn(usize, f64, f64) -> f64> {
    Box::new(move |replica, now_s, _| if replica == 2 && during.contains(&now_s) { 0.02 * factor } else { 0.02 })
}

/// The largest part of an even share that any replica gets in any `window_s` after the first 20 seconds.
fn largest_share(run: &Run, world: &World, window_s: f64) -> f64 {
    let starts =
        (0..).map(|number| 20.0 + f64::from(number) * window_s).take_while(|at| at + window_s <= world.seconds);
    let shares = starts.flat_map(|at| (0..world.replicas).map(move |one| run.share(one..one + 1, at, at + window_s)));
    shares.fold(0.0, f64::max) * world.replicas as f64
}

#[test]
fn one_slow_replica_costs_less_than_with_least_connections() {
    for (factor, load) in [3.0, 5.0, 10.0].into_iter().flat_map(|factor| [(factor, 0.5), (factor, 0.7)]) {
        let world = World { work_s: slow(factor, 0.0..f64::MAX), ..World::new(load * (250.0 + 50.0 / factor)) };
        let peer_s = world.run(Path::LeastConnections, 1).p99_s();
        for (path, limit) in OURS.into_iter().zip([0.8, 1.5]) {
            let run = world.run(path, 1);
            assert!(run.timeouts() == 0 && run.p99_s() <= limit * peer_s, "{factor} {load} {path:?}: {}", run.p99_s());
        }
    }
}

#[test]
fn equal_replicas_keep_their_shares_and_their_latency() {
    for (load, is_varied) in [(0.5, false), (0.9, false), (0.7, true), (0.9, true)] {
        let work_s =
            Box::new(move |_, _, random| if is_varied { [0.01, 0.11][usize::from(random < 0.1)] } else { 0.02 });
        let world = World { work_s, ..World::new(load * 300.0) };
        for (path, seed) in OURS.into_iter().flat_map(|path| (1..4).map(move |seed| (path, seed))) {
            let (run, default_s) = (world.run(path, seed), world.run(Path::Random, seed).p99_s());
            let (ratio, largest) = (run.p99_s() / default_s, largest_share(&run, &world, 100.0));
            assert!(
                ratio <= 1.1 && largest <= 1.1 && run.table_steps <= 6,
                "{load} {is_varied} {path:?}: {ratio} {largest}"
            );
        }
    }
}

#[test]
fn shares_follow_a_change_also_if_replicas_work_in_parallel() {
    for ((path, avoided_s), workers) in OURS.into_iter().zip([3.0, 15.0]).flat_map(|path| [(path, 1), (path, 100)]) {
        let run = World { workers, work_s: slow(5.0, 30.0..60.0), ..World::new(130.0) }.run(path, 1);
        let [slow, back] = [30.0 + avoided_s, 90.0].map(|at| 6.0 * run.share(2..3, at, at + 10.0));
        assert!(slow < 0.2 && back > 0.85, "{path:?} with {workers} workers: {slow} {back}");
    }
}

/// Each host sees one request in a few seconds, so only the leader can know.
#[test]
fn a_thousand_hosts_report_a_bounded_amount_and_do_not_herd() {
    for (replicas, rate_per_s) in [(6, 150.0), (24, 720.0)] {
        let world =
            World { hosts: 1000, replicas, seconds: 80.0, work_s: slow(5.0, 5.0..40.0), ..World::new(rate_per_s) };
        let run = world.run(Path::Vip, 1);
        let [slow, back] = [20.0, 65.0].map(|at| replicas as f64 * run.share(2..3, at, at + 15.0));
        assert!(slow < 0.2 && back > 0.85 && run.timeouts() == 0, "{slow} {back}");
        // Even in four seconds, no replica gets much more than chance gives it.
        assert!(largest_share(&run, &world, 4.0) < 1.6, "{}", largest_share(&run, &world, 4.0));
        assert!(run.reported_max as f64 <= 1.4 * rate_per_s, "{} entries in one second", run.reported_max);
    }
    let busy = World { hosts: 1000, workers: 1000, seconds: 3.0, ..World::new(50_000.0) };
    assert_eq!(busy.run(Path::Vip, 1).reported_max, 1000 * 6, "one entry per host and backend");
}

#[test]
fn a_replica_that_fails_at_once_attracts_nothing() {
    for (replicas, from_s, path) in
        [2, 3, 6].into_iter().flat_map(|n| [(n, 0.0, OURS[0]), (n, 9.0, OURS[0]), (n, 0.0, OURS[1])])
    {
        let work_s = Box::new(move |replica, now_s, _| if replica == 0 && now_s >= from_s { 0.0005 } else { 0.02 });
        let run = World { replicas, work_s, ..World::new(25.0 * replicas as f64) }.run(path, 1);
        assert!(run.share(0..1, 20.0, f64::MAX) * (replicas as f64) < 1.07, "{replicas} {from_s} {path:?}");
    }
}

#[test]
fn several_slow_replicas_are_no_worse_than_with_least_connections() {
    for (replicas, count) in [(2, 1), (6, 2), (6, 3), (6, 4)] {
        let work_s = Box::new(move |replica, _, _| if replica < count { 0.06 } else { 0.02 });
        let world =
            World { replicas, work_s, ..World::new(0.7 * 50.0 * ((replicas - count) as f64 + count as f64 / 3.0)) };
        let [ours, peer] = [Path::Vip, Path::LeastConnections].map(|path| world.run(path, 1).p99_s());
        assert!(ours <= 1.1 * peer, "{count} of {replicas}: {ours} against {peer}");
    }
}

#[test]
fn long_polls_neither_move_shares_nor_hide_a_slow_replica() {
    for path in OURS {
        let run = World { long_polls: 0.2, work_s: slow(5.0, 60.0..f64::MAX), ..World::new(160.0) }.run(path, 1);
        let [even, slow] = [20.0, 80.0].map(|at| 6.0 * run.share(2..3, at, at + 40.0));
        assert!((0.85..1.15).contains(&even) && slow < 0.4, "{path:?}: {even} {slow}");
    }
}

#[test]
fn traffic_stays_in_a_zone_until_that_is_overloaded() {
    for (first_far, rate_per_s, stays) in
        [(1, 25.0, true), (2, 70.0, true), (4, 100.0, true), (2, 150.0, false), (4, 250.0, false)]
    {
        let run = World { first_far, ..World::new(rate_per_s) }.run(Path::Vip, 1);
        let share = run.share(0..first_far, 20.0, f64::MAX);
        assert!((share >= 0.95) == stays && run.timeouts() == 0, "{first_far} replicas at {rate_per_s}: {share}");
    }
}

#[test]
fn a_new_replica_gets_its_share_gradually() {
    for path in OURS {
        let run = World { last_starts_s: 30.0, ..World::new(180.0) }.run(path, 1);
        let shares = [30.0, 35.0, 45.0].map(|at| 6.0 * run.share(5..6, at, at + 3.0));
        assert!(shares[0] < 0.35 && (0.35..0.9).contains(&shares[1]) && shares[2] > 0.8, "{path:?}: {shares:?}");
    }
}

#[test]
fn a_time_with_only_cheap_requests_does_not_protect_a_slow_replica() {
    for path in OURS {
        let work_s =
            Box::new(|replica, now_s, _| if now_s < 10.0 { 0.0002 } else { [0.02, 0.2][usize::from(replica == 2)] });
        let run = World { work_s, ..World::new(130.0) }.run(path, 1);
        assert!(run.share(2..3, 30.0, 40.0) < 0.03, "{path:?}: {}", run.share(2..3, 30.0, 40.0));
    }
}
