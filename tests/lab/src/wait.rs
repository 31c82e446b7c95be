//! Waiting for something outside this process, with a deadline and words for when it does not come.

use anyhow::{Result, bail};
use std::time::{Duration, Instant};

/// How often the condition is looked at; what lies outside (another process, the kernel) sends us no event.
const POLL: Duration = Duration::from_millis(10);
/// A check that starts a process would use a whole core, so tests pause this many times as long as the check took.
/// Benchmarks use the release build and keep the short pause, because it limits the precision of their times.
const PAUSE_FACTOR: u32 = if cfg!(debug_assertions) { 4 } else { 0 };
/// The longest pause is a quarter of the time waited so far, within these bounds. A longer one could miss a brief state.
const EARLY_PAUSE_MAX: Duration = Duration::from_millis(200);
const LATE_PAUSE_MAX: Duration = Duration::from_millis(600);

/// How many times longer a limit is in an emulated guest.
const GUEST_FACTOR: u32 = 6;

/// Whether this runs in a guest of `cargo xtask vm`.
pub fn is_in_guest() -> bool {
    std::env::var_os("REMUDA_IN_GUEST").is_some()
}

/// A time limit, extended in a guest. [`wait_for`] does this itself.
pub fn extended(limit: Duration) -> Duration {
    if is_in_guest() { limit * GUEST_FACTOR } else { limit }
}

/// Waits until `look` finds something; errors with `what` and what was seen last when `limit` is over.
pub fn wait_for<T>(what: &str, limit: Duration, mut look: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let limit = extended(limit);
    let began = Instant::now();
    loop {
        let started = Instant::now();
        let last = match look() {
            Ok(Some(found)) => return Ok(found),
            Ok(None) => String::from("not yet"),
            Err(error) => format!("{error:#}"),
        };
        if began.elapsed() >= limit {
            bail!("{what}: not within {:.1} s; last seen: {last}", limit.as_secs_f32());
        }
        let pause_max = (began.elapsed() / 4).clamp(EARLY_PAUSE_MAX, LATE_PAUSE_MAX);
        std::thread::sleep((started.elapsed() * PAUSE_FACTOR).clamp(POLL, pause_max));
    }
}

/// Waits until `is_so`.
pub fn wait_until(what: &str, limit: Duration, mut is_so: impl FnMut() -> bool) -> Result<()> {
    wait_for(what, limit, || Ok(is_so().then_some(())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_does_not_come_is_named_with_what_was_seen_last() {
        let waited: Result<()> = wait_for("a pony", Duration::ZERO, || bail!("only a horse"));
        assert_eq!(waited.unwrap_err().to_string(), "a pony: not within 0.0 s; last seen: only a horse");
    }

    #[test]
    fn the_third_look_may_find_it() {
        let mut looks = 0;
        wait_until("three", Duration::from_secs(60), || {
            looks += 1;
            looks == 3
        })
        .unwrap();
    }
}
