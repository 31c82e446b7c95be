//! The SYNs of waiting clients, kept until their service has a backend.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use remuda_agent_dataplane::replay::Arrival;

/// Further clients connect with their next retransmission.
const SYNS_MAX: usize = 512;
/// The share of one frontend, so that a flood leaves room for the others.
const SYNS_PER_FRONTEND_MAX: usize = SYNS_MAX / 2;
/// By then a Linux client has given up.
const AGE_MAX: Duration = Duration::from_secs(130);
/// The assignment shows a backend shortly before the maps do, so a SYN can be dropped again. It is retried for this long,
/// and no longer, because a retransmission may have opened the connection. It is kept for as long again, so that the
/// event of its last drop does not count as a new SYN.
const RETRY_TIME: Duration = Duration::from_secs(2);
/// The events of this many drops fit the agent's channel.
const BATCH_MAX: usize = 128;

struct Kept {
    arrival: Arrival,
    services: Vec<u32>,
    since: Instant,
    /// When it was sent first, and when it may be sent again.
    sent: Option<(Instant, Instant)>,
    /// It has not been sent since it was last dropped.
    is_pending: bool,
}

/// The latest SYN of each flow.
#[derive(Default)]
pub(crate) struct Backlog(BTreeMap<Vec<u8>, Kept>);

impl Backlog {
    /// Keeps a SYN that was dropped, until one of `services` has a backend.
    pub(crate) fn keep(&mut self, flow: Vec<u8>, arrival: Arrival, services: Vec<u32>, now: Instant) {
        if let Some(kept) = self.0.get_mut(&flow) {
            (kept.arrival, kept.is_pending) = (arrival, true);
        } else if self.0.len() < SYNS_MAX
            && self.0.values().filter(|kept| kept.services == services).count() < SYNS_PER_FRONTEND_MAX
        {
            self.0.insert(flow, Kept { arrival, services, since: now, sent: None, is_pending: true });
        }
    }

    /// Whether a drop in this flow may be that of a SYN which the agent has sent.
    pub(crate) fn has_sent(&self, flow: &[u8]) -> bool {
        self.0.get(flow).is_some_and(|kept| kept.sent.is_some())
    }

    /// Returns the SYNs to send now, and discards those that are too old.
    pub(crate) fn release(&mut self, now: Instant, is_served: impl Fn(u32) -> bool) -> Vec<Arrival> {
        self.0.retain(|_, kept| now < kept.sent.map_or(kept.since + AGE_MAX, |(first, _)| first + 2 * RETRY_TIME));
        let is_due = |kept: &&mut Kept| {
            let is_time = kept.sent.is_none_or(|(first, next)| (next..first + RETRY_TIME).contains(&now));
            kept.is_pending && is_time && kept.services.iter().any(|id| is_served(*id))
        };
        let send = |kept: &mut Kept| {
            // The gaps double, because each drop uses the rate limit of the events that wake services.
            let first = kept.sent.map_or(now, |(first, _)| first);
            (kept.sent, kept.is_pending) = (Some((first, now + (now - first))), false);
            kept.arrival.clone()
        };
        self.0.values_mut().filter(is_due).take(BATCH_MAX).map(send).collect()
    }

    /// Discards the SYNs for services that no client waits for any more.
    pub(crate) fn retain(&mut self, awaited: &[u32]) {
        self.0.retain(|_, kept| kept.services.iter().any(|id| awaited.contains(id)));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a SYN has been sent and is still kept.
    pub(crate) fn is_sending(&self) -> bool {
        self.0.values().any(|kept| kept.sent.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn syn(version: u8) -> Arrival {
        Arrival { ifindex: 2, frame: vec![version] }
    }

    #[test]
    fn the_latest_syn_of_a_flow_is_sent_once_when_its_own_service_has_a_backend() {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        for (flow, version, service) in [(1, 1, 7), (1, 2, 7), (2, 3, 8), (3, 4, 9)] {
            backlog.keep(vec![flow], syn(version), vec![service], now);
        }
        assert_eq!(backlog.release(now, |_| false), []);
        assert_eq!(backlog.release(now, |id| id == 7), [syn(2)]);
        backlog.retain(&[7, 9]);
        assert_eq!(backlog.release(now, |id| id != 9), []);
        assert_eq!(backlog.release(now + AGE_MAX, |_| true), []);
        assert!(backlog.is_empty());
    }

    #[test]
    fn a_syn_that_is_dropped_again_is_retried_with_growing_gaps_for_a_limited_time() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        let is_sent = |at_ms: &u64| {
            let now = start + Duration::from_millis(*at_ms);
            backlog.keep(vec![1], syn(1), vec![7], now);
            !backlog.release(now, |_| true).is_empty()
        };
        assert_eq!((0..4000).step_by(20).filter(is_sent).collect::<Vec<_>>(), [0, 20, 40, 80, 160, 320, 640, 1280]);
        assert!(backlog.is_sending() && backlog.has_sent(&[1]));
        assert_eq!(backlog.release(start + 2 * RETRY_TIME, |_| true), []);
        assert!(backlog.is_empty());
    }

    #[test]
    fn a_flood_displaces_neither_the_first_clients_nor_another_service() {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        for service in [7, 8, 9] {
            for nth in 0..SYNS_MAX {
                let flow = format!("{service} {nth}").into_bytes();
                backlog.keep(flow, syn(u8::from(nth < SYNS_PER_FRONTEND_MAX)), vec![service], now);
            }
        }
        for (service, count) in [(7, SYNS_PER_FRONTEND_MAX), (8, SYNS_PER_FRONTEND_MAX), (9, 0)] {
            let batches = [(); 3].map(|()| backlog.release(now, |id| id == service));
            assert!(batches.iter().all(|batch| batch.len() <= BATCH_MAX));
            assert_eq!(batches.concat(), vec![syn(1); count]);
        }
    }
}
