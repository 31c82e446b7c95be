//! The last ten minutes of the usage of each service and host, for charts.

use std::collections::{BTreeMap, HashMap, VecDeque};

use remuda_api::stats::{SAMPLE_INTERVAL_MS, Usage};
use remuda_records::state::State;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Ten minutes.
const POINTS_MAX: u32 = 120;
/// A series takes 2.5 kB, so this allows 25 MB. Further services have no history.
const SERVICES_MAX: usize = 10_000;

/// What a series describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Subject {
    /// All hosts together.
    Fleet,
    Host(u32),
    Service(u32),
}

/// Response of `GET /v1/stats/history`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UsageHistory {
    pub interval_seconds: u64,
    /// Oldest first. A time without measurements has no point.
    pub points: Vec<UsagePoint>,
}

/// The usage at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UsagePoint {
    /// Unix milliseconds.
    pub time_ms: u64,
    /// 1.0 is one core.
    pub cpu_cores: f64,
    pub memory_bytes: u64,
    pub rx_bytes_per_second: u64,
    pub tx_bytes_per_second: u64,
}

/// The number of an interval, then CPU, memory, received and sent bytes.
type Stored = (u32, [f32; 4]);

#[derive(Default)]
pub(crate) struct Recorder {
    interval: u32,
    series: HashMap<Subject, VecDeque<Stored>>,
}

fn interval_at(now_ms: u64) -> u32 {
    (now_ms / SAMPLE_INTERVAL_MS) as u32
}

impl Recorder {
    pub fn is_due(&self, now_ms: u64) -> bool {
        interval_at(now_ms) > self.interval
    }

    pub fn push(&mut self, state: &State, sums: HashMap<Subject, Usage>, now_ms: u64) {
        let interval = interval_at(now_ms);
        self.interval = interval;
        self.series.retain(|subject, points| {
            while points.front().is_some_and(|(at, _)| at + POINTS_MAX <= interval) {
                points.pop_front();
            }
            !points.is_empty() && exists(state, *subject)
        });
        for (subject, usage) in sums {
            let is_full =
                self.series.len() > SERVICES_MAX + state.nodes.len() && matches!(subject, Subject::Service(_));
            if exists(state, subject) && (!is_full || self.series.contains_key(&subject)) {
                let Usage { memory_bytes, rx_bytes_per_second, tx_bytes_per_second, .. } = usage;
                let [memory, rx, tx] =
                    [memory_bytes, rx_bytes_per_second, tx_bytes_per_second].map(|value| value as f32);
                self.series.entry(subject).or_default().push_back((interval, [usage.cpu_cores as f32, memory, rx, tx]));
            }
        }
    }

    pub fn read(&self, subjects: &[Subject], now_ms: u64) -> UsageHistory {
        let mut sums: BTreeMap<u32, [f64; 4]> = BTreeMap::new();
        let stored = subjects.iter().filter_map(|subject| self.series.get(subject)).flatten();
        for (at, values) in stored.filter(|(at, _)| at + POINTS_MAX > interval_at(now_ms)) {
            sums.entry(*at).or_default().iter_mut().zip(values).for_each(|(sum, value)| *sum += f64::from(*value));
        }
        let point = |(at, [cpu, memory, rx, tx]): (u32, [f64; 4])| UsagePoint {
            time_ms: u64::from(at) * SAMPLE_INTERVAL_MS,
            cpu_cores: (cpu * 1e6).round() / 1e6,
            memory_bytes: memory as u64,
            rx_bytes_per_second: rx as u64,
            tx_bytes_per_second: tx as u64,
        };
        UsageHistory { interval_seconds: SAMPLE_INTERVAL_MS / 1000, points: sums.into_iter().map(point).collect() }
    }
}

fn exists(state: &State, subject: Subject) -> bool {
    match subject {
        Subject::Fleet => true,
        Subject::Host(id) => state.nodes.contains_key(&id),
        Subject::Service(id) => state.services.contains_key(&id),
    }
}
