//! Clients with random arrivals on several hosts, and replicas that queue their requests.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use remuda_abi::load::{CANDIDATES_MAX, Choice, WEIGHT_FULL, candidate};
use remuda_load::{COARSE_FULL, Member, Pace, Pool, Samples, Spill, coarse, weights};

const TIMEOUT_S: f64 = 3.0;
const TICK_S: f64 = 0.25;
/// In ticks.
const REPORT_EVERY: u64 = 4;
const TABLE_STEP_EVERY: u64 = 12;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Path {
    Random,
    /// One HAProxy with `leastconn` on each host.
    LeastConnections,
    Vip,
    PublishedPort,
}

pub struct World {
    pub hosts: usize,
    pub replicas: usize,
    /// The requests that a replica works on at once.
    pub workers: usize,
    pub rate_per_s: f64,
    pub seconds: f64,
    /// The work of a request, given the replica, the time and a random number below 1.
    pub work_s: Box<dyn Fn(usize, f64, f64) -> f64>,
    /// This part of the requests waits up to 8 seconds without using a worker.
    pub long_polls: f64,
    /// The replicas from this one on are outside the clients' zone.
    pub first_far: usize,
    /// The last replica begins to serve at this time, and warms up for 10 seconds.
    pub last_starts_s: f64,
}

pub struct Request {
    pub start_s: f64,
    pub replica: usize,
    pub latency_s: f64,
}

#[derive(Default)]
pub struct Run {
    pub requests: Vec<Request>,
    /// The most entries in the reports of one second, summed over all hosts.
    pub reported_max: usize,
    pub table_steps: u32,
}

#[derive(Clone, Default)]
struct Host {
    pool: Pool,
    spill: Spill,
    open: Vec<u32>,
    weights: Vec<u32>,
    unreported: Vec<Samples>,
}

impl World {
    /// Six equal replicas that take 20 ms per request, and clients on three hosts.
    pub fn new(rate_per_s: f64) -> World {
        let (work_s, seconds, first_far) = (Box::new(|_, _, _| 0.02), 120.0, usize::MAX);
        World {
            hosts: 3,
            replicas: 6,
            workers: 1,
            rate_per_s,
            seconds,
            work_s,
            long_polls: 0.0,
            first_far,
            last_starts_s: 0.0,
        }
    }

    pub fn run(&self, path: Path, seed: u64) -> Run {
        let (mut random, mut run, count) = (StdRng::seed_from_u64(seed), Run::default(), self.replicas);
        let (open, unreported) = (vec![0; count], vec![Samples::default(); count]);
        let mut hosts = vec![Host { open, unreported, ..Host::default() }; self.hosts];
        let (mut leader, mut table) = (Pool::default(), vec![COARSE_FULL; count]);
        let mut free_s = vec![vec![0.0_f64; self.workers]; count];
        let mut responses = BinaryHeap::<Reverse<(u64, usize, usize, u64)>>::new();
        let (mut now_s, mut ticks) = (0.0, 0);
        while now_s < self.seconds {
            while let Some(&Reverse((at_ns, host, replica, wait_ns))) = responses.peek()
                && at_ns as f64 <= now_s * 1e9
            {
                responses.pop();
                hosts[host].open[replica] -= 1;
                hosts[host].add(replica, &Samples::of_wait(wait_ns));
            }
            while ticks as f64 * TICK_S <= now_s {
                self.tick(ticks, &mut hosts, &mut leader, &mut table, &mut run);
                ticks += 1;
            }
            let (host, serving) = (random.random_range(0..self.hosts), count - usize::from(now_s < self.last_starts_s));
            let replica = hosts[host].choose(path, &table[..serving], &mut random);
            let latency_s = if random.random_bool(self.long_polls) {
                random.random_range(0.0..8.0)
            } else {
                let worker = free_s[replica].iter_mut().min_by(|a, b| a.total_cmp(b)).unwrap();
                // A replica skips the requests whose clients have left.
                let done_s = worker.max(now_s) + (self.work_s)(replica, now_s, random.random());
                *worker = if *worker > now_s + TIMEOUT_S { *worker } else { done_s };
                let latency_s = (done_s - now_s).min(TIMEOUT_S);
                run.requests.push(Request { start_s: now_s, replica, latency_s });
                latency_s
            };
            hosts[host].open[replica] += 1;
            hosts[host].add(replica, &[1, 0, 0, 0, 0].into());
            responses.push(Reverse((((now_s + latency_s) * 1e9) as u64, host, replica, (latency_s * 1e9) as u64)));
            now_s -= (1.0 - random.random::<f64>()).ln() / self.rate_per_s;
        }
        run
    }

    fn tick(&self, ticks: u64, hosts: &mut [Host], leader: &mut Pool, table: &mut [u32], run: &mut Run) {
        let ids = 0..self.replicas as u32;
        let backends = || ids.clone().map(|id| (id, id + 1 < ids.end || ticks as f64 * TICK_S >= self.last_starts_s));
        if ticks.is_multiple_of(REPORT_EVERY) {
            leader.set_backends(backends(), 10_000);
            let reported = hosts.iter_mut().flat_map(|host| (0..).zip(host.unreported.iter_mut().map(std::mem::take)));
            let entries = reported.filter(|(_, samples)| *samples != Samples::default());
            run.reported_max = entries.map(|(id, samples)| leader.add(id, &samples)).count().max(run.reported_max);
            leader.advance(TICK_S * REPORT_EVERY as f64, Pace::FLEET);
        }
        let fleet: Vec<_> = ids.clone().map(|id| leader.assessment(id).unwrap()).collect();
        if ticks.is_multiple_of(TABLE_STEP_EVERY) {
            let members: Vec<Member> = fleet.iter().map(|assessment| Member::new(*assessment, false, false)).collect();
            let next: Vec<u32> =
                weights(&members, Spill::NONE).into_iter().zip(&*table).map(|(new, held)| coarse(new, *held)).collect();
            run.table_steps += u32::from(next != table);
            table.copy_from_slice(&next);
        }
        for host in hosts {
            host.pool.set_backends(backends(), 10_000);
            host.pool.advance(TICK_S, Pace::HOST);
            host.spill.advance(&host.pool, TICK_S, |id| id as usize >= self.first_far);
            let own = |id: u32| host.pool.assessment(id).unwrap().or_fleet(fleet[id as usize].load_factor);
            let members = ids.clone().map(|id| Member::new(own(id), false, id as usize >= self.first_far));
            host.weights = weights(&members.collect::<Vec<_>>(), host.spill);
        }
    }
}

impl Host {
    fn add(&mut self, replica: usize, samples: &Samples) {
        self.pool.add(replica as u32, samples);
        self.unreported[replica].add(samples);
    }

    /// `table` has the serving replicas.
    fn choose(&self, path: Path, table: &[u32], random: &mut StdRng) -> usize {
        let count = table.len() as u32;
        let start = random.random_range(0..count);
        let mut choice = Choice::new(start, random.random());
        for id in (0..count.min(CANDIDATES_MAX)).filter_map(|index| candidate(start, index, count)) {
            let (weight, open) = match path {
                Path::Random => (COARSE_FULL, 0),
                Path::LeastConnections => (WEIGHT_FULL, self.open[id as usize]),
                Path::Vip => (self.weights[id as usize], self.open[id as usize]),
                Path::PublishedPort => (table[id as usize], 0),
            };
            if !choice.consider(id, weight, open) {
                break;
            }
        }
        choice.result() as usize
    }
}

impl Run {
    fn between(&self, from_s: f64, to_s: f64) -> impl Iterator<Item = &Request> {
        self.requests.iter().filter(move |request| (from_s..to_s).contains(&request.start_s))
    }

    /// After the first 20 seconds.
    pub fn p99_s(&self) -> f64 {
        let mut all: Vec<f64> = self.between(20.0, f64::MAX).map(|request| request.latency_s).collect();
        all.sort_unstable_by(f64::total_cmp);
        all[all.len() * 99 / 100]
    }

    pub fn timeouts(&self) -> usize {
        self.between(20.0, f64::MAX).filter(|request| request.latency_s >= TIMEOUT_S).count()
    }

    pub fn share(&self, replicas: std::ops::Range<usize>, from_s: f64, to_s: f64) -> f64 {
        let own = self.between(from_s, to_s).filter(|request| replicas.contains(&request.replica)).count();
        own as f64 / self.between(from_s, to_s).count() as f64
    }
}
