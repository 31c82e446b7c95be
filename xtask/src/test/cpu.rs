//! Measures how many cores of this machine are idle.

use std::time::{Duration, Instant};

/// The start of a measurement.
pub struct IdleMeter {
    started: Instant,
    idle_seconds: f64,
}

impl IdleMeter {
    pub fn start() -> IdleMeter {
        // The second field is the idle time of all cores since the boot. Without it, the cores count as busy.
        let uptime = std::fs::read_to_string("/proc/uptime").unwrap_or_default();
        let idle_seconds = uptime.split_whitespace().nth(1).and_then(|field| field.parse().ok()).unwrap_or_default();
        IdleMeter { started: Instant::now(), idle_seconds }
    }

    /// The average number of idle cores since the start.
    pub fn idle_cores(&self) -> f64 {
        (IdleMeter::start().idle_seconds - self.idle_seconds) / self.started.elapsed().as_secs_f64()
    }

    /// If `interval` has passed, returns [`IdleMeter::idle_cores`] and starts again.
    pub fn take_after(&mut self, interval: Duration) -> Option<f64> {
        (self.started.elapsed() >= interval).then(|| std::mem::replace(self, IdleMeter::start()).idle_cores())
    }
}
