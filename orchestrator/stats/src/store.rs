//! The latest sample of each host. Only containers that the state places on a host are accepted from it.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use remuda_api::stats::{HostSample, SAMPLE_INTERVAL_MS, Sample, Usage};
use remuda_records::state::{Container, State};

use crate::history::{Recorder, Subject, UsageHistory};

/// A sample counts as current until two more are overdue.
const SAMPLE_AGE_MAX_MS: u64 = 3 * SAMPLE_INTERVAL_MS;

/// The current usage of a running container.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Reading {
    /// 1.0 is one core.
    pub cpu_cores: f64,
    pub memory_bytes: u64,
    /// When the server received it, in Unix milliseconds.
    pub at_ms: u64,
}

pub(crate) struct Entry {
    pub service_id: u32,
    pub is_running: bool,
    pub sample: Sample,
}

/// The measurement of a whole host.
#[derive(Clone, Copy)]
pub(crate) struct Machine {
    pub at_ms: u64,
    pub sample: Sample,
    pub cores: u32,
    pub memory_capacity_bytes: u64,
}

pub(crate) struct Host {
    pub machine: Machine,
    /// By key.
    pub containers: HashMap<Box<str>, Entry>,
}

impl Host {
    fn is_current(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.machine.at_ms) <= SAMPLE_AGE_MAX_MS
    }
}

#[derive(Default)]
pub(crate) struct Samples {
    /// By node ID.
    hosts: HashMap<u32, Host>,
    /// By service ID. It includes the kills in containers that have since been replaced.
    oom_kills: HashMap<u32, u64>,
    history: Recorder,
}

impl Samples {
    pub fn host(&self, node_id: u32, now_ms: u64) -> Option<&Host> {
        self.hosts.get(&node_id).filter(|host| host.is_current(now_ms))
    }

    /// The container's entry, and when it was received.
    pub fn container(&self, container: &Container, now_ms: u64) -> Option<(&Entry, u64)> {
        let host = self.host(container.node_id, now_ms)?;
        let entry = host.containers.get(container.name.as_str())?;
        (entry.service_id == container.service_id).then_some((entry, host.machine.at_ms))
    }

    pub fn oom_kills(&self, service_id: u32) -> u64 {
        self.oom_kills.get(&service_id).copied().unwrap_or(0)
    }

    fn replace(&mut self, state: &State, node_id: u32, reported: &HostSample, now_ms: u64) {
        let before = self.hosts.remove(&node_id).map(|host| host.containers).unwrap_or_default();
        let mut containers = HashMap::new();
        for one in &reported.containers {
            let Some(record) = state.containers.get(&one.name).filter(|record| record.node_id == node_id) else {
                continue;
            };
            let (service_id, sample) = (record.service_id, one.sample.unwrap_or_default());
            let known = before.get(one.name.as_str()).map_or(0, |entry| entry.sample.oom_kills);
            // A smaller count belongs to a new container with the same name.
            let more = sample.oom_kills.checked_sub(known).unwrap_or(sample.oom_kills);
            if more > 0 {
                let kills = self.oom_kills.entry(service_id).or_default();
                *kills = kills.saturating_add(more);
            }
            containers.insert(one.name.as_str().into(), Entry { service_id, is_running: one.is_running, sample });
        }
        let HostSample { host, cores, memory_capacity_bytes, .. } = *reported;
        let machine = Machine { at_ms: now_ms, sample: host.unwrap_or_default(), cores, memory_capacity_bytes };
        self.hosts.insert(node_id, Host { machine, containers });
    }

    /// Removes what belongs to deleted objects, and adds a point to the history.
    fn tick(&mut self, state: &State, now_ms: u64) {
        self.hosts.retain(|id, _| state.nodes.contains_key(id));
        self.oom_kills.retain(|id, _| state.services.contains_key(id));
        let mut sums: HashMap<Subject, Usage> = HashMap::new();
        for (id, host) in self.hosts.iter().filter(|(_, host)| host.is_current(now_ms)) {
            let running = host.containers.values().filter(|entry| entry.is_running);
            let services = running.map(|entry| (Subject::Service(entry.service_id), entry.sample));
            for (subject, sample) in
                services.chain([Subject::Fleet, Subject::Host(*id)].map(|one| (one, host.machine.sample)))
            {
                add(sums.entry(subject).or_default(), usage(sample));
            }
        }
        self.history.push(state, sums, now_ms);
    }
}

/// The statistics of one environment.
#[derive(Default)]
pub struct Statistics(Mutex<Samples>);

impl Statistics {
    /// Takes the sample of a host's report. Call it for every report, because reports also advance the history.
    pub fn report(&self, state: &State, node_id: u32, sample: Option<&HostSample>, now_ms: u64) {
        let mut samples = self.lock();
        if let Some(sample) = sample {
            samples.replace(state, node_id, sample, now_ms);
        }
        if samples.history.is_due(now_ms) {
            samples.tick(state, now_ms);
        }
    }

    /// `None` unless the container runs and has a current sample.
    pub fn container(&self, container: &Container, now_ms: u64) -> Option<Reading> {
        let samples = self.lock();
        let (entry, at_ms) = samples.container(container, now_ms).filter(|(entry, _)| entry.is_running)?;
        let Usage { cpu_cores, memory_bytes, .. } = usage(entry.sample);
        Some(Reading { cpu_cores, memory_bytes, at_ms })
    }

    /// The sum of the subjects' usage over time.
    pub fn history(&self, subjects: &[Subject], now_ms: u64) -> UsageHistory {
        self.lock().history.read(subjects, now_ms)
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Samples> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) fn usage(sample: Sample) -> Usage {
    let Sample { memory_bytes, rx_bytes_per_second, tx_bytes_per_second, oom_kills, .. } = sample;
    let cpu_cores = sample.cpu_us_per_second as f64 / 1e6;
    Usage { cpu_cores, memory_bytes, rx_bytes_per_second, tx_bytes_per_second, oom_kills }
}

/// Agents are not trusted, so the sums saturate.
pub(crate) fn add(sum: &mut Usage, more: Usage) {
    sum.cpu_cores += more.cpu_cores;
    sum.memory_bytes = sum.memory_bytes.saturating_add(more.memory_bytes);
    sum.rx_bytes_per_second = sum.rx_bytes_per_second.saturating_add(more.rx_bytes_per_second);
    sum.tx_bytes_per_second = sum.tx_bytes_per_second.saturating_add(more.tx_bytes_per_second);
    sum.oom_kills = sum.oom_kills.saturating_add(more.oom_kills);
}
