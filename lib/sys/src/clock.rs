//! The wall clock and the clocks that the eBPF programs use.

/// Unix time in milliseconds.
pub fn now_ms() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |d| d.as_millis().try_into().unwrap_or(u64::MAX))
}

/// Now, nanoseconds since boot: the programs' clock.
pub fn boot_ns() -> u64 {
    read_ns(libc::CLOCK_BOOTTIME)
}

/// [`boot_ns`] without the time in suspend: the clock of network policy's flows.
#[doc(hidden)]
pub fn monotonic_ns() -> u64 {
    read_ns(libc::CLOCK_MONOTONIC)
}

fn read_ns(clock: libc::clockid_t) -> u64 {
    let mut now = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `now` lives across the call; these clocks exist since Linux 2.6.39.
    let code = unsafe { libc::clock_gettime(clock, &raw mut now) };
    let whole = u64::try_from(now.tv_sec).unwrap_or(0).saturating_mul(1_000_000_000);
    if code == 0 { whole.saturating_add(u64::try_from(now.tv_nsec).unwrap_or(0)) } else { 0 }
}
