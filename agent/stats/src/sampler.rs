//! Turns readings of counters into rates, and counts the OOM kills of a container across its restarts.

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::time::{Duration, Instant};

use remuda_api::stats::{ContainerSample, HostSample, Sample};

use crate::source::{Capacity, Counters, Run, Source, Target};

/// A rate over a shorter time is mostly noise.
const WINDOW_MIN: Duration = Duration::from_millis(900);

/// The result of one measurement.
#[derive(Default)]
pub struct Snapshot {
    pub(crate) host: Option<(Meter, Capacity)>,
    pub(crate) containers: Vec<Measured>,
}

pub(crate) struct Measured {
    pub target: Target,
    /// Absent without a process.
    pub meter: Option<Meter>,
    pub oom_kills: u64,
}

impl Snapshot {
    /// The message for the server. `None` until there are two readings of the host.
    pub fn sample(&self) -> Option<HostSample> {
        let one = |measured: &Measured| {
            let rates = measured.meter.and_then(|meter| meter.rates);
            (rates.is_some() || measured.oom_kills > 0).then(|| ContainerSample {
                name: measured.target.name.clone(),
                sample: Some(Sample { oom_kills: measured.oom_kills, ..rates.unwrap_or_default() }),
                is_running: rates.is_some(),
            })
        };
        let (meter, capacity) = self.host?;
        Some(HostSample {
            host: Some(meter.rates?),
            containers: self.containers.iter().filter_map(one).collect(),
            cores: capacity.cores as u32,
            memory_capacity_bytes: capacity.memory_bytes,
        })
    }
}

/// The last reading, and the rates since the one before it.
#[derive(Clone, Copy)]
pub(crate) struct Meter {
    at: Instant,
    pub last: Counters,
    rates: Option<Sample>,
}

impl Meter {
    fn is_due(meter: Option<Meter>, now: Instant, is_regular: bool) -> bool {
        meter.is_none_or(|meter| now.duration_since(meter.at) >= WINDOW_MIN && (is_regular || meter.rates.is_none()))
    }

    fn next(previous: Option<Meter>, now: Instant, last: Counters) -> Meter {
        let rates = previous.map(|previous| {
            let (seconds, before) = (now.duration_since(previous.at).as_secs_f64(), previous.last);
            let rate = |now: u64, before: u64| (now.saturating_sub(before) as f64 / seconds).round() as u64;
            Sample {
                cpu_us_per_second: rate(last.cpu_us, before.cpu_us),
                memory_bytes: last.memory_bytes,
                rx_bytes_per_second: rate(last.rx_bytes, before.rx_bytes),
                tx_bytes_per_second: rate(last.tx_bytes, before.tx_bytes),
                oom_kills: last.oom_kills,
            }
        });
        Meter { at: now, last, rates }
    }
}

/// What is kept about a container between measurements.
#[derive(Default)]
struct Tracked {
    spec_revision: u64,
    run: Option<Run>,
    meter: Option<Meter>,
    oom_kills: u64,
    /// The kills that the cgroup of the current run has shown.
    run_kills: u64,
    /// The start of the last run whose cgroup showed a kill.
    killed_run_ms: Option<u64>,
    oom_exits: u64,
}

impl Tracked {
    fn update(&mut self, source: &mut dyn Source, target: &Target, now: Instant, is_regular: bool) {
        // A cgroup ends with its run, so the kill that ends a run is usually known only from the exit status.
        let exits = target.oom_exits.count.saturating_sub(self.oom_exits);
        let is_counted = self.killed_run_ms == Some(target.oom_exits.last_started_ms);
        self.oom_kills += exits.saturating_sub(is_counted.into());
        self.oom_exits = target.oom_exits.count;
        if self.run != target.run {
            (self.run, self.meter, self.run_kills) = (target.run, None, 0);
        }
        let Some(run) = self.run.filter(|_| Meter::is_due(self.meter, now, is_regular)) else { return };
        self.meter = source.container(target, run).map(|counters| Meter::next(self.meter, now, counters));
        let kills = self.meter.map_or(0, |meter| meter.last.oom_kills);
        if kills > self.run_kills {
            self.oom_kills += kills - self.run_kills;
            (self.run_kills, self.killed_run_ms) = (kills, Some(run.started_ms));
        }
    }
}

#[derive(Default)]
pub(crate) struct Sampler {
    host: Option<(Meter, Capacity)>,
    containers: HashMap<String, Tracked>,
}

impl Sampler {
    /// Whether the host or a container has one reading, and needs a second one for its first rates.
    pub fn has_new_runs(&self) -> bool {
        let containers = self.containers.values().filter_map(|tracked| tracked.meter);
        containers.chain(self.host.map(|(meter, _)| meter)).any(|meter| meter.rates.is_none())
    }

    /// A regular measurement reads everything. Any other reads only what has no rates yet.
    pub fn measure(
        &mut self,
        source: &mut dyn Source,
        targets: Vec<Target>,
        now: Instant,
        is_regular: bool,
    ) -> Snapshot {
        let previous = self.host.map(|(meter, _)| meter);
        if Meter::is_due(previous, now, is_regular) {
            self.host = source.host().map(|(counters, capacity)| (Meter::next(previous, now, counters), capacity));
        }
        source.retain(&targets.iter().filter_map(|target| target.run).collect::<Vec<_>>());
        let (mut before, mut containers) = (std::mem::take(&mut self.containers), Vec::with_capacity(targets.len()));
        for target in targets {
            let same = before.remove(&target.name).filter(|tracked| tracked.spec_revision == target.spec_revision);
            let mut tracked = same.unwrap_or(Tracked { spec_revision: target.spec_revision, ..Tracked::default() });
            tracked.update(source, &target, now, is_regular);
            let (name, meter, oom_kills) = (target.name.clone(), tracked.meter, tracked.oom_kills);
            self.containers.insert(name, tracked);
            containers.push(Measured { target, meter, oom_kills });
        }
        Snapshot { host: self.host, containers }
    }
}
