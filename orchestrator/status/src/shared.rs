//! Shares one assessment of an environment among requests. Every listing asks for the problems, and finding them reads
//! the whole state.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use remuda_api::resource::status::FleetStatus;

/// How much older than a request its status may be, for each container. That is 1.5 s for 30,000 containers, and some
/// twenty times as long as the assessment takes.
const AGE_MAX_PER_CONTAINER: Duration = Duration::from_micros(50);
/// A smaller environment is assessed for every request.
const CONTAINERS_MIN: usize = 2_000;

#[derive(Default)]
pub struct SharedStatus {
    /// With the time of the request that it was computed for.
    last: Mutex<Option<(Instant, FleetStatus)>>,
}

impl SharedStatus {
    /// The status for a request that arrived at `now`. Blocks while another request computes it.
    pub fn get(&self, containers: usize, now: Instant, compute: impl FnOnce() -> FleetStatus) -> FleetStatus {
        if containers < CONTAINERS_MIN {
            return compute();
        }
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        last.take_if(|(at, _)| now.saturating_duration_since(*at) > AGE_MAX_PER_CONTAINER * containers as u32);
        last.get_or_insert_with(|| (now, compute())).1.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_environment_reuses_a_recent_status() {
        let (shared, start) = (SharedStatus::default(), Instant::now());
        let get = |containers, ms| {
            let compute = || FleetStatus { generation: ms, ..FleetStatus::default() };
            shared.get(containers, start + Duration::from_millis(ms), compute).generation
        };
        assert_eq!([0, 1_500, 1_501, 2_000].map(|ms| get(30_000, ms)), [0, 0, 1_501, 1_501]);
        assert_eq!([2_001, 2_002].map(|ms| get(100, ms)), [2_001, 2_002]);
    }
}
