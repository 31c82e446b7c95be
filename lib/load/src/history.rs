//! The recent response times of one backend. Times are binary logarithms, so a difference of 1 is a factor of two.

use remuda_abi::load::{LEVELS_PER_DOUBLING, WAIT_MAX_NS, level, wait_ns};

use crate::Samples;

/// Samples lose their weight with these time constants. The short window finds changes, and the long one small differences.
const SHORT_S: f64 = 1.0;
const LONG_S: f64 = 10.0;
/// The width of a confidence interval, in standard errors.
const CONFIDENCE: f64 = 2.5;
/// The smallest change that makes older samples void.
const CHANGE_MIN: f64 = 0.5;
/// With fewer connections, chance explains that all are long polls.
const BEGUN_MIN: f64 = 5.0;
/// A window with less weight has no estimate. One sample falls below it after 2.3 time constants.
const COUNT_MIN: f64 = 0.1;

/// Exponentially weighted sums.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Window {
    pub(crate) begun: f64,
    /// The connections that were timed or failed. Unlike `count`, it covers the same time as `begun`.
    ended: f64,
    pub(crate) count: f64,
    pub(crate) failed: f64,
    sum: f64,
    squares: f64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Estimate {
    pub(crate) low: f64,
    pub(crate) high: f64,
}

impl Estimate {
    /// About a minute.
    pub(crate) const ENDLESS: Estimate = Estimate { low: 36.0, high: 36.0 };
}

impl Window {
    fn add(&mut self, samples: &Samples) {
        let unit = f64::from(LEVELS_PER_DOUBLING);
        self.begun += samples.begun as f64;
        self.ended += samples.timed.max(samples.failed) as f64;
        self.count += samples.timed as f64;
        self.failed += samples.failed as f64;
        self.sum += samples.levels as f64 / unit;
        self.squares += samples.squares as f64 / (unit * unit);
    }

    fn decay(&mut self, by: f64) {
        [&mut self.begun, &mut self.ended, &mut self.count, &mut self.failed, &mut self.sum, &mut self.squares]
            .into_iter()
            .for_each(|sum| *sum *= by);
    }

    /// A correction that arrives after its sample has lost weight can push the mean beyond any real time.
    pub(crate) fn mean(&self) -> Option<f64> {
        let [least, most] = [0, WAIT_MAX_NS].map(|ns| f64::from(level(ns)) / f64::from(LEVELS_PER_DOUBLING));
        (self.count >= COUNT_MIN).then(|| (self.sum / self.count).clamp(least, most))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.begun.max(self.count).max(self.failed) < COUNT_MIN
    }

    /// The part of the connections that had a response or failed. `None` if there were too few.
    pub(crate) fn answered(&self) -> Option<f64> {
        (self.begun >= BEGUN_MIN).then(|| self.ended / self.begun)
    }

    pub(crate) fn variance(&self) -> Option<f64> {
        (self.count >= 3.0).then(|| (self.squares / self.count - (self.sum / self.count).powi(2)).max(0.0))
    }

    /// `deviation` is the standard deviation of one sample.
    pub(crate) fn estimate(&self, deviation: f64) -> Option<Estimate> {
        let margin = CONFIDENCE * deviation / self.count.sqrt();
        self.mean().map(|mean| Estimate { low: mean - margin, high: mean + margin })
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    pub(crate) short: Window,
    pub(crate) long: Window,
}

impl History {
    pub(crate) fn windows(&self) -> [&Window; 2] {
        [&self.short, &self.long]
    }

    pub(crate) fn add(&mut self, samples: &Samples) {
        self.short.add(samples);
        self.long.add(samples);
    }

    pub(crate) fn age(&mut self, seconds: f64) {
        self.short.decay((-seconds / SHORT_S).exp());
        self.long.decay((-seconds / LONG_S).exp());
    }

    /// Forgets the older samples if the newer ones clearly differ from them.
    pub(crate) fn follow_change(&mut self, deviation: f64) {
        if let Some((recent, earlier)) = self.short.estimate(deviation).zip(self.long.mean())
            && (recent.high < earlier - CHANGE_MIN || recent.low > earlier + CHANGE_MIN)
        {
            self.long = Window { begun: self.long.begun, ended: self.long.ended, ..self.short };
        }
    }
}

pub(crate) fn time_ns(logarithm: f64) -> u64 {
    wait_ns((logarithm * f64::from(LEVELS_PER_DOUBLING)).round() as u32)
}
