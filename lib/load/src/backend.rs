//! One backend of a pool, and the rule by which its share falls and rises.
//!
//! Times are binary logarithms, as in [`crate::history`].

use remuda_abi::load::WEIGHT_FULL;

use crate::history::{Estimate, History, time_ns};

/// A slow backend keeps this much of its share, so that its recovery is noticed.
const FACTOR_MIN: f64 = 1.0 / 32.0;
/// It keeps up to this much while the others have long queues themselves.
const BUSY_FACTOR_MIN: f64 = 0.75;
/// A new backend begins with this much of its share.
const WARMUP_START: f64 = 0.1;
/// Queues explain no larger standard deviation.
const DEVIATION_MAX: f64 = 1.5;
/// A backend that has become faster than the typical one doubles its share at this interval.
const NEEDED_DOUBLING_S: f64 = 0.5;
/// Programs return errors about this quickly.
const ERROR_NS: u64 = 5_000_000;

/// How readily a share is lowered.
///
/// A busy backend has long queues by chance. To be found slow, it must therefore exceed the typical time by `tolerance`
/// plus `doubt` standard deviations, until the integral of the rest is `patience_s` standard deviations. With a lower
/// share it has no queue, so from then on `tolerance` is enough.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    tolerance: f64,
    doubt: f64,
    patience_s: f64,
    /// The share falls by this power of the excess.
    steepness: f64,
    /// A backend that is no longer slow doubles its share at this interval.
    doubling_s: f64,
    /// The part of the service's traffic that may leave slow backends per second.
    pub(crate) shed_per_s: f64,
}

impl Pace {
    /// For a host. Its weights take effect at once, and its clients keep queues short by avoiding busy backends.
    pub const HOST: Pace =
        Pace { tolerance: 0.4, doubt: 0.5, patience_s: 0.3, steepness: 5.0, doubling_s: 2.0, shed_per_s: 0.15 };
    /// For the leader, whose Maglev tables spread connections at random and change in steps.
    pub const FLEET: Pace =
        Pace { tolerance: 0.3, doubt: 2.0, patience_s: 4.0, steepness: 4.0, doubling_s: 3.0, shed_per_s: 0.04 };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    Normal,
    Slow,
    /// It fails more connections than the others.
    Failing,
    /// It responds so much faster than the others that its responses may be errors.
    Implausible,
}

#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Assessment {
    pub verdict: Verdict,
    /// The part of an even share that its response time allows, above 0 and at most 1.
    pub load_factor: f64,
    /// The same for its warm-up.
    pub warmup_factor: f64,
    /// The geometric mean of its recent response times.
    pub response_ns: Option<u64>,
    /// Its part of the service's recent connections.
    pub share: Option<f64>,
}

impl Assessment {
    pub const EVEN: Assessment =
        Assessment { verdict: Verdict::Normal, load_factor: 1.0, warmup_factor: 1.0, response_ns: None, share: None };

    pub fn factor(&self) -> f64 {
        self.load_factor * self.warmup_factor
    }

    /// Its weight beside a backend that has the full one.
    pub fn weight(&self) -> u32 {
        ((self.factor() * f64::from(WEIGHT_FULL)) as u32).max(1)
    }

    /// The verdict or the warm-up, as the API and metrics name it.
    pub fn condition(&self) -> &'static str {
        match self.verdict {
            Verdict::Slow => "slow",
            Verdict::Failing => "failing",
            Verdict::Implausible => "implausible",
            Verdict::Normal if self.warmup_factor < 1.0 => "warming-up",
            Verdict::Normal => "normal",
        }
    }

    /// Takes the leader's load factor if that is lower. A host with little traffic learns too slowly by itself.
    pub fn or_fleet(self, load_factor: f64) -> Assessment {
        if load_factor < self.load_factor { Assessment { verdict: Verdict::Slow, load_factor, ..self } } else { self }
    }
}

/// What a backend is compared with.
#[derive(Clone, Copy)]
pub(crate) struct Standard {
    pub(crate) typical: f64,
    /// The typical time when the service was at its best in the last seconds.
    pub(crate) best: f64,
    /// The standard deviation of one sample.
    pub(crate) deviation: f64,
}

#[derive(Clone, Debug)]
pub(crate) struct Backend {
    pub(crate) history: History,
    pub(crate) assessment: Assessment,
    /// `None` while it does not serve, and infinite once it is warm.
    pub(crate) serving_s: Option<f64>,
    /// It began to serve before the service had a typical time.
    is_original: bool,
    /// It leaves most connections unanswered, and the others do not. Such waits are too long to be timed.
    pub(crate) is_silent: bool,
    /// See [`Pace`].
    evidence_s: f64,
}

impl Backend {
    pub(crate) fn new(serving_s: Option<f64>, is_original: bool) -> Backend {
        Backend {
            history: History::default(),
            assessment: Assessment::EVEN,
            serving_s,
            is_original,
            is_silent: false,
            evidence_s: 0.0,
        }
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.serving_s.is_some()
    }

    /// The part of its recent connections that failed.
    pub(crate) fn failures(&self) -> f64 {
        self.history.long.failed / self.history.long.count.max(1.0)
    }

    /// Its first reliable time, once, unless it is as fast as an error.
    pub(crate) fn take_first_time(&mut self) -> Option<f64> {
        let is_due = self.history.long.variance().is_some() && std::mem::take(&mut self.is_original);
        self.history.long.mean().filter(|time| is_due && time_ns(*time) > ERROR_NS)
    }

    /// How far it has warmed up, without the pool's minimum.
    pub(crate) fn warmth(&self, warmup_s: f64) -> f64 {
        let progress = if warmup_s > 0.0 { self.serving_s.unwrap_or(0.0) / warmup_s } else { 1.0 };
        progress.clamp(WARMUP_START, 1.0)
    }

    /// The load factor that it should have after `seconds`.
    pub(crate) fn next_factor(&mut self, standard: Option<Standard>, seconds: f64, pace: Pace) -> f64 {
        let factor = self.assessment.load_factor;
        let grown = |doubling_s: f64| (factor * (seconds / doubling_s).exp2()).min(1.0);
        let own = standard.and_then(|standard| self.history.long.estimate(standard.deviation));
        let own = if self.is_silent { Some(Estimate::ENDLESS) } else { own };
        let Some((own, Standard { typical, best, deviation })) = own.zip(standard) else {
            self.evidence_s = 0.0;
            return grown(pace.doubling_s);
        };
        let excess = own.low - typical - pace.tolerance;
        let evidence_s = (excess / deviation.min(DEVIATION_MAX) - pace.doubt) * seconds;
        self.evidence_s = (self.evidence_s + evidence_s).clamp(0.0, pace.patience_s);
        if factor >= 1.0 && self.evidence_s < pace.patience_s {
            return 1.0;
        }
        // The floor begins to rise when the typical time is twice the best.
        let floor = ((typical - best - 1.0) / 2.0).clamp(FACTOR_MIN, BUSY_FACTOR_MIN);
        let allowed = (-pace.steepness * excess).exp2().max(floor);
        allowed.min(grown(if own.high < typical { NEEDED_DOUBLING_S } else { pace.doubling_s }))
    }
}
