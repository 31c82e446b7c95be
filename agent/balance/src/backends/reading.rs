//! Turns readings of map OUTCOMES into counts to report, backends to probe and entries to remove. It is pure.

use std::collections::BTreeMap;

use remuda_abi::outcome::{OutcomeKey, Outcomes, WATCH_EJECT};
use remuda_api::traffic::BackendCounts;

use super::targets::{Target, Targets};

const SECOND_NS: u64 = 1_000_000_000;
/// A backend that keeps failing without being ejected is probed after this long, and twice as long each time after that.
const PROBE_AGAIN_NS: u64 = SECOND_NS;
const PROBE_DOUBLINGS_MAX: u32 = 4;
/// The entry of a port that never accepted a connection is removed after this long without an attempt.
const CLOSED_PORT_NS: u64 = 300 * SECOND_NS;
/// A port scan leaves at most this many such entries per backend.
const CLOSED_PORTS_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Reader {
    /// `None` before the first reading, whose totals an earlier agent has reported.
    known: Option<BTreeMap<OutcomeKey, Known>>,
}

#[derive(Default)]
struct Known {
    totals: BackendCounts,
    /// The probes in the current run of failures, and when the last one began.
    probes: u32,
    probed_ns: u64,
}

#[derive(Default)]
pub(super) struct Reading {
    /// What is new, and whether the backend is watched.
    pub counts: Vec<(BackendCounts, bool)>,
    pub suspects: Vec<(OutcomeKey, Target)>,
    pub stale: Vec<OutcomeKey>,
}

impl Reader {
    pub(super) fn read(
        &mut self,
        mut entries: Vec<(OutcomeKey, Outcomes)>,
        targets: &Targets,
        now_ns: u64,
        suspects_max: usize,
    ) -> Reading {
        let is_first = self.known.is_none();
        let (mut before, mut kept) = (self.known.take().unwrap_or_default(), BTreeMap::new());
        let (mut reading, mut closed_ports) = (Reading::default(), BTreeMap::<u32, usize>::new());
        // The busiest ports come first, so a scan does not displace them.
        entries.sort_unstable_by_key(|(_, outcomes)| std::cmp::Reverse(outcomes.attempts));
        for (key, outcomes) in entries {
            let mut known = before.remove(&key).unwrap_or_default();
            let Some(target) = targets.get(key.ip_be).filter(|target| target.endpoint_id == outcomes.endpoint_id)
            else {
                reading.stale.push(key);
                continue;
            };
            let totals = totals(target, &outcomes);
            let counts = totals.since(&std::mem::replace(&mut known.totals, totals));
            if !is_first && counts != target.no_counts() {
                reading.counts.push((counts, target.flags != 0));
            }
            let is_surplus = outcomes.accepted == 0 && {
                let count = closed_ports.entry(key.ip_be).or_default();
                *count += 1;
                *count > CLOSED_PORTS_MAX || now_ns > outcomes.last_attempt_ns + CLOSED_PORT_NS
            };
            if is_surplus || outcomes.flags != target.flags {
                reading.stale.push(key);
                continue;
            }
            if reading.suspects.len() < suspects_max && known.is_due(target, &outcomes, now_ns) {
                reading.suspects.push((key, *target));
            }
            kept.insert(key, known);
        }
        self.known = Some(kept);
        reading
    }
}

impl Known {
    /// Whether to probe the backend now. Each probe needs a connection that has failed since the previous one.
    fn is_due(&mut self, target: &Target, outcomes: &Outcomes, now_ns: u64) -> bool {
        if !target.is_serving {
            // After an ejection, only new failures count.
            (self.probes, self.probed_ns) = (0, now_ns);
            return false;
        }
        if target.flags & WATCH_EJECT == 0 || !outcomes.is_failing(now_ns) {
            self.probes = 0;
            return false;
        }
        let wait_ns = self.probes.checked_sub(1).map_or(0, |count| PROBE_AGAIN_NS << count.min(PROBE_DOUBLINGS_MAX));
        let is_due = outcomes.last_attempt_ns > self.probed_ns && now_ns >= self.probed_ns + wait_ns;
        if is_due {
            (self.probes, self.probed_ns) = (self.probes.saturating_add(1), now_ns);
        }
        is_due
    }
}

fn totals(target: &Target, outcomes: &Outcomes) -> BackendCounts {
    let Outcomes { accepted, refused, unanswered, reset, timed, connect_us, .. } = *outcomes;
    let connections = accepted + refused + unanswered;
    BackendCounts { connections, accepted, refused, unanswered, reset, timed, connect_us, ..target.no_counts() }
}
