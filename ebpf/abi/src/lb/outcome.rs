//! The outcomes of TCP connections, per backend and port, and the rule by which a host avoids a backend that fails.
//!
//! The agent lists the addresses to count in map WATCHED. The programs copy that value to map OUTCOMES for each port that is
//! used. Clients inside the fleet are counted at their socket, and clients outside on the backend's host.

use crate::plain::plain;

/// Size of map WATCHED.
pub const WATCHED_MAX: usize = 4096;
/// Size of map OUTCOMES.
pub const OUTCOMES_MAX: usize = 8192;

/// In [`crate::host::Host::flags`]: some service ejects backends, so the connect hooks look at map OUTCOMES.
pub const HOST_EJECTS: u16 = 1 << 4;

/// The sockets of this host are counted for the backend, and not only its published ports.
pub const WATCH_SOCKETS: u32 = 1;
/// The backend is avoided while it fails.
pub const WATCH_EJECT: u32 = 2;

/// A backend is failing after this many consecutive connections that it did not accept.
pub const FAILURES_IN_A_ROW: u32 = 3;
/// Connections without any answer count once the first has waited this long. One answer clears them.
pub const STALL_NS: u64 = 100_000_000;
/// A failing backend is avoided for this long, and twice as long after each failed trial.
pub const AVOID_NS: u64 = 2_000_000_000;
/// That makes 32 seconds at most.
const DOUBLINGS_MAX: u32 = 4;

/// The key of map OUTCOMES.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OutcomeKey {
    /// The backend's IPv4 address, which is also the last word of its IPv6 address.
    pub ip_be: u32,
    /// The port in network order in the lower half. The upper half is 1 for connections over IPv6.
    pub port_be: u32,
}
plain!(OutcomeKey = 8 / 4);

impl OutcomeKey {
    #[inline(always)]
    pub const fn new(ip_be: u32, port_be: u16) -> OutcomeKey {
        OutcomeKey { ip_be, port_be: port_be as u32 }
    }

    /// The families are counted apart, because a program can listen in only one of them.
    #[inline(always)]
    pub const fn of_family(ip_be: u32, port_be: u16, is_v6: bool) -> OutcomeKey {
        OutcomeKey { ip_be, port_be: port_be as u32 | (is_v6 as u32) << 16 }
    }

    pub const fn port(&self) -> u16 {
        u16::from_be(self.port_be as u16)
    }
}

/// What has just happened to a connection.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Began,
    Accepted,
    Refused,
    Unanswered,
    Reset,
}

/// The value of maps WATCHED and OUTCOMES. Times are nanoseconds since boot.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcomes {
    pub endpoint_id: u32,
    /// [`WATCH_SOCKETS`], [`WATCH_EJECT`].
    pub flags: u32,
    /// Each connection is counted in one of these three, by its first outcome.
    pub accepted: u64,
    pub refused: u64,
    pub unanswered: u64,
    /// Established connections that the backend reset.
    pub reset: u64,
    /// The handshakes that were timed, and their total duration.
    pub timed: u64,
    pub connect_us: u64,
    /// When the first and the last of the `attempts` began.
    pub first_attempt_ns: u64,
    pub last_attempt_ns: u64,
    /// Connections begun, connections refused and failed trials since the backend last accepted one. CPUs update them
    /// without a lock, so they can be too low.
    pub attempts: u32,
    pub refusals: u32,
    pub trials: u32,
    pub pad: u32,
}
plain!(Outcomes = 88 / 8);

impl Outcomes {
    /// A connection begins.
    #[inline(always)]
    pub const fn begin(&mut self, now_ns: u64) {
        if self.attempts == 0 {
            self.first_attempt_ns = now_ns;
        }
        let is_trial = self.attempts >= FAILURES_IN_A_ROW && now_ns >= self.last_attempt_ns.wrapping_add(AVOID_NS);
        if is_trial && self.trials < DOUBLINGS_MAX {
            self.trials += 1;
        }
        self.attempts = self.attempts.saturating_add(1);
        self.last_attempt_ns = now_ns;
    }

    /// The backend accepted a connection.
    #[inline(always)]
    pub const fn recover(&mut self) {
        (self.attempts, self.refusals, self.trials) = (0, 0, 0);
    }

    #[inline(always)]
    pub const fn is_failing(&self, now_ns: u64) -> bool {
        self.refusals >= FAILURES_IN_A_ROW
            || (self.attempts >= FAILURES_IN_A_ROW && now_ns >= self.first_attempt_ns.wrapping_add(STALL_NS))
    }

    /// When this ends, the next connection is a trial. Its start makes the backend avoided again, so there is only one.
    #[inline(always)]
    pub const fn is_avoided(&self, now_ns: u64) -> bool {
        self.flags & WATCH_EJECT != 0
            && self.is_failing(now_ns)
            && now_ns < self.last_attempt_ns.wrapping_add(AVOID_NS << (self.trials & 7))
    }
}

#[cfg(test)]
mod eject_tests {
    use super::*;

    const MS: u64 = 1_000_000;

    /// How many connections reach a backend that is chosen every 15 ms and never accepts one.
    fn failures(is_refusing: bool, seconds: u64) -> u32 {
        let mut outcomes = Outcomes { flags: WATCH_EJECT, ..Outcomes::default() };
        for now_ns in (0..seconds * 1000).step_by(15).map(|ms| (5000 + ms) * MS) {
            if !outcomes.is_avoided(now_ns) {
                outcomes.begin(now_ns);
                outcomes.refusals += u32::from(is_refusing);
            }
        }
        outcomes.attempts
    }

    #[test]
    fn a_failing_backend_gets_a_few_connections_and_then_ever_rarer_trials() {
        assert_eq!([1, 3, 7, 15, 31, 63].map(|seconds| failures(true, seconds)), [3, 4, 5, 6, 7, 8]);
        assert_eq!([1, 3].map(|seconds| failures(false, seconds)), [7, 8]);
    }

    #[test]
    fn one_accepted_connection_ends_the_avoidance() {
        let mut outcomes = Outcomes { flags: WATCH_EJECT, ..Outcomes::default() };
        (0..50).for_each(|_| outcomes.begin(1000 * MS));
        assert!(!outcomes.is_avoided(1001 * MS), "a burst of handshakes is no failure");
        assert!(outcomes.is_avoided(1200 * MS));
        assert!(!Outcomes { flags: WATCH_SOCKETS, ..outcomes }.is_avoided(1200 * MS), "its service does not eject");
        outcomes.recover();
        assert!(!outcomes.is_avoided(1200 * MS));
    }
}
