//! Periodic and reactive tasks: when a step runs, when it is retried, and how its errors become problems.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use remuda_throttle::Backoff;
use tokio::time::sleep;

use super::Health;
use super::trigger::Trigger;
use crate::problems::Problems;

/// The default. Most steps repair something that traffic depends on, so the delay does not grow.
const RETRY: Backoff = Backoff::from_millis(1_000, 1_000);

/// What follows a run.
pub(crate) enum Next {
    /// The next run follows the schedule.
    Wait,
    /// The next run follows after this time, whatever the schedule says.
    After(Duration),
    /// The task is complete.
    Done,
    /// The agent must restart, for this reason.
    Restart(&'static str),
}

/// An error is the task's problem until a retry succeeds.
pub(crate) type Outcome = Result<Next, String>;

/// The work of a periodic or reactive task.
pub(crate) trait Step: Send + 'static {
    fn run(&mut self) -> impl Future<Output = Outcome> + Send;

    /// Called before each run, unless only the interval has caused it.
    fn invalidate(&mut self) {}
}

/// When a step runs. The first run is at the start, unless it is [`Schedule::delayed`].
pub(crate) struct Schedule {
    interval: Option<Duration>,
    triggers: Vec<Box<dyn Trigger>>,
    pause: Duration,
    settle: Duration,
    retry: Backoff,
    tolerated_failures: u32,
    is_delayed: bool,
    is_monitored: bool,
}

impl Schedule {
    /// The interval counts from the end of the previous run.
    pub(crate) fn every(interval: Duration) -> Schedule {
        Schedule { interval: Some(interval), ..Schedule::once() }
    }

    pub(crate) fn on(trigger: impl Trigger) -> Schedule {
        Schedule::once().or_on(trigger)
    }

    fn once() -> Schedule {
        Schedule {
            interval: None,
            triggers: Vec::new(),
            pause: Duration::ZERO,
            settle: Duration::ZERO,
            retry: RETRY,
            tolerated_failures: 0,
            is_delayed: false,
            is_monitored: false,
        }
    }

    pub(crate) fn or_on(mut self, trigger: impl Trigger) -> Schedule {
        self.triggers.push(Box::new(trigger));
        self
    }

    /// Limits the rate: the interval and the triggers count only from this long after a run.
    pub(crate) fn pause(self, pause: Duration) -> Schedule {
        Schedule { pause, ..self }
    }

    /// Waits this long after a trigger, so that one run covers a burst.
    pub(crate) fn settle(self, settle: Duration) -> Schedule {
        Schedule { settle, ..self }
    }

    /// The delays after errors. Triggers do not shorten them.
    pub(crate) fn retry(self, retry: Backoff) -> Schedule {
        Schedule { retry, ..self }
    }

    /// This many consecutive errors are not yet a problem.
    pub(crate) fn tolerate(self, tolerated_failures: u32) -> Schedule {
        Schedule { tolerated_failures, ..self }
    }

    pub(crate) fn delayed(self) -> Schedule {
        Schedule { is_delayed: true, ..self }
    }

    /// A run that hangs makes the agent unhealthy. Only for steps that wait for nothing outside the agent.
    pub(crate) fn monitored(self) -> Schedule {
        Schedule { is_monitored: true, ..self }
    }

    /// Waits for the next run. Returns whether a trigger has caused it.
    async fn wait(&mut self) -> bool {
        let (interval, pause, settle) = (self.interval, self.pause, self.settle);
        if !pause.is_zero() {
            sleep(pause).await;
        }
        let mut events = FuturesUnordered::new();
        for trigger in &mut self.triggers {
            events.push(trigger.fired());
        }
        let is_triggered = tokio::select! {
            biased;
            Some(()) = events.next() => true,
            () = sleep(interval.unwrap_or_default()), if interval.is_some() => false,
            else => std::future::pending::<bool>().await,
        };
        if is_triggered && !settle.is_zero() {
            sleep(settle).await;
        }
        is_triggered
    }
}

pub(super) async fn repeat<S: Step>(
    name: &'static str,
    mut step: S,
    mut schedule: Schedule,
    problems: Problems,
    health: Health,
) -> anyhow::Result<()> {
    if schedule.is_delayed {
        schedule.wait().await;
    }
    let (mut is_outdated, mut failures) = (true, 0_u32);
    loop {
        if std::mem::replace(&mut is_outdated, true) {
            // Before the run, so that no change during it is missed.
            for trigger in &mut schedule.triggers {
                trigger.reset();
            }
            step.invalidate();
        }
        if schedule.is_monitored {
            health.begin(name);
        }
        let outcome = step.run().await;
        health.end(name);
        if outcome.is_ok() {
            failures = 0;
            schedule.retry.reset();
            problems.clear(name);
        }
        match outcome {
            Ok(Next::Wait) => is_outdated = schedule.wait().await,
            Ok(Next::After(delay)) => sleep(delay).await,
            Ok(Next::Done) => return Ok(()),
            Ok(Next::Restart(reason)) => return Err(anyhow::Error::msg(reason)),
            Err(error) => {
                failures = failures.saturating_add(1);
                if failures > schedule.tolerated_failures {
                    problems.set(name, error);
                }
                sleep(schedule.retry.next_delay()).await;
            }
        }
    }
}
