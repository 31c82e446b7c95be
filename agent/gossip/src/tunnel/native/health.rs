//! Whether the native path to one address works, and when to probe it next. Pure.
//!
//! Time is counted in ticks, so an agent that was paused sends every probe before it gives up on a path.

/// Consecutive replies after which traffic leaves the tunnel. A lossy path rarely gets this far.
const REPLIES_TO_START: u32 = 5;
/// Consecutive losses after which traffic returns to the tunnel. A false alarm costs only speed.
const LOSSES_TO_STOP: u32 = 3;
/// A path that does not work is probed this many times less often than one that does.
const BLOCKED_BACKOFF: u32 = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Probing,
    Works,
    Blocked,
}

#[derive(Default)]
pub(super) struct Health {
    pub(super) state: State,
    replies: u32,
    losses: u32,
    is_awaiting_reply: bool,
    ticks_since_probe: u32,
}

impl Health {
    pub(super) fn on_reply(&mut self) {
        if std::mem::take(&mut self.is_awaiting_reply) {
            (self.replies, self.losses) = (self.replies.saturating_add(1), 0);
        }
        if self.replies >= REPLIES_TO_START {
            self.state = State::Works;
        }
    }

    /// Returns whether to send a probe now. `idle_ticks` is the interval on a path that works.
    pub(super) fn tick(&mut self, idle_ticks: u32) -> bool {
        if std::mem::take(&mut self.is_awaiting_reply) {
            (self.replies, self.losses) = (0, self.losses.saturating_add(1));
        }
        if self.losses >= LOSSES_TO_STOP {
            self.state = State::Blocked;
        }
        let interval = match self.state {
            State::Works if self.losses == 0 => idle_ticks,
            State::Blocked if self.replies == 0 => idle_ticks * BLOCKED_BACKOFF,
            _ => 1,
        };
        self.ticks_since_probe += 1;
        if self.ticks_since_probe >= interval {
            (self.is_awaiting_reply, self.ticks_since_probe) = (true, 0);
        }
        self.is_awaiting_reply
    }
}

#[cfg(test)]
mod native_routing {
    use super::*;

    const IDLE_TICKS: u32 = 3;

    /// Returns the number of probes. `passes` gets the number of each.
    fn run(health: &mut Health, ticks: u32, passes: impl Fn(u32) -> bool) -> u32 {
        let mut probes = 0;
        for _ in 0..ticks {
            if health.tick(IDLE_TICKS) {
                probes += 1;
                if passes(probes) {
                    health.on_reply();
                }
            }
        }
        probes
    }

    #[test]
    fn a_path_is_used_after_five_replies_and_survives_two_losses_in_a_row() {
        let mut health = Health::default();
        run(&mut health, 4, |_| true);
        health.on_reply();
        assert_eq!(health.state, State::Probing, "a duplicate reply counts once");
        run(&mut health, 1, |_| true);
        assert_eq!(health.state, State::Works);
        assert_eq!(run(&mut health, 30, |_| true), 10);
        run(&mut health, 100, |probe| probe % 3 == 0);
        assert_eq!(health.state, State::Works);
    }

    #[test]
    fn a_blocked_path_is_given_up_probed_rarely_and_used_again_when_it_recovers() {
        let mut health = Health::default();
        run(&mut health, 5, |_| true);
        run(&mut health, IDLE_TICKS + LOSSES_TO_STOP, |_| false);
        assert_eq!(health.state, State::Blocked);
        assert_eq!(run(&mut health, 120, |_| false), 10);
        run(&mut health, 200, |probe| probe % 4 != 0);
        assert_eq!(health.state, State::Blocked, "a lossy path stays unused");
        run(&mut health, IDLE_TICKS * BLOCKED_BACKOFF + REPLIES_TO_START, |_| true);
        assert_eq!(health.state, State::Works);
    }
}
