//! Compares the backends of one service, and decides how much of an even share each should get.
//!
//! Times are binary logarithms, as in [`crate::history`].

use std::collections::BTreeMap;

use crate::backend::{Backend, Standard};
use crate::history::time_ns;
use crate::{Assessment, Pace, Samples, Verdict};

/// No response time is known more exactly than this, however equal the samples are.
const DEVIATION_MIN: f64 = 0.3;
/// The deviation that is assumed while it is unknown.
const DEVIATION_UNKNOWN: f64 = 1.5;
/// A backend that is this much faster than any trusted one may be returning errors.
const IMPLAUSIBLE: f64 = 1.0;
/// While replacements warm up, the service keeps this much of the capacity that it had.
const CAPACITY_KEPT: f64 = 0.75;
/// The best and the trusted time follow a lasting slowdown at this rate.
const DRIFT_PER_S: f64 = 1.0 / 60.0;
const RECENT_DRIFT_PER_S: f64 = 0.2;
/// A backend is failing if this much more of its connections fail than of the best backend's.
const FAILING: f64 = 0.2;
/// A backend is silent if it answers less than the first part of its connections, and most others more than the second.
const SILENT: f64 = 0.2;
const ANSWERING: f64 = 0.6;
/// The backends that must have samples before any is judged, unless fewer are a majority.
const QUORUM: usize = 5;
/// A smaller service sheds traffic as quickly as one with this many backends.
const SHED_BACKENDS_MIN: f64 = 6.0;

#[derive(Clone, Debug, Default)]
pub struct Pool {
    backends: BTreeMap<u32, Backend>,
    warmup_s: f64,
    /// The shortest time that most backends have had.
    best: Option<f64>,
    /// The same, but it follows a slowdown within seconds, because the cause may be another mix of requests.
    recent_best: Option<f64>,
    /// The shortest time of the original backends. It keeps a host that has always been faster from being doubted.
    trusted: Option<f64>,
    /// The highest sum of warm-up factors that this many backends have had.
    capacity: f64,
    typical: Option<f64>,
    deviation: f64,
}

impl Pool {
    /// Sets the backends, each with its ID and whether it serves. Those that serve in the first call are warm.
    pub fn set_backends(&mut self, backends: impl IntoIterator<Item = (u32, bool)>, warmup_ms: u64) {
        let mut before = std::mem::take(&mut self.backends);
        let is_first = before.is_empty();
        self.warmup_s = warmup_ms as f64 / 1000.0;
        for (id, is_serving) in backends {
            let known = before.remove(&id).filter(|known| is_serving && known.is_serving());
            let serving_s = is_serving.then_some(if is_first { f64::INFINITY } else { 0.0 });
            self.backends.insert(id, known.unwrap_or_else(|| Backend::new(serving_s, self.best.is_none())));
        }
        self.warm_up(0.0);
    }

    /// Ignores a backend that does not serve.
    pub fn add(&mut self, id: u32, samples: &Samples) {
        if let Some(backend) = self.backends.get_mut(&id).filter(|backend| backend.is_serving()) {
            backend.history.add(samples);
        }
    }

    /// Updates the assessments. `seconds` have passed since the last call.
    pub fn advance(&mut self, seconds: f64, pace: Pace) {
        let variances = self.serving().filter_map(|backend| backend.history.long.variance());
        self.deviation = medians(variances).map_or(DEVIATION_UNKNOWN, |(lower, _)| lower.sqrt().max(DEVIATION_MIN));
        for backend in self.backends.values_mut() {
            backend.history.follow_change(self.deviation);
            self.trusted = lower(self.trusted, backend.take_first_time());
        }
        let measured = self.serving().filter(|backend| backend.history.long.mean().is_some());
        let failing = measured.map(Backend::failures).fold(1.0, f64::min) + FAILING;
        self.find_silent();
        self.find_typical(failing, seconds);
        self.move_shares(seconds, pace);
        let begun: f64 = self.serving().map(|backend| backend.history.long.begun).sum();
        let is_implausible = self.implausibility();
        for backend in self.backends.values_mut() {
            let window = backend.history.long;
            backend.assessment.verdict = match () {
                () if backend.assessment.load_factor < 1.0 => Verdict::Slow,
                () if backend.failures() > failing => Verdict::Failing,
                () if is_implausible(backend) => Verdict::Implausible,
                () => Verdict::Normal,
            };
            backend.assessment.response_ns = window.mean().filter(|_| !backend.is_silent).map(time_ns);
            backend.assessment.share = (begun >= 1.0).then(|| window.begun / begun);
            backend.history.age(seconds);
        }
        self.warm_up(seconds);
    }

    pub fn assessment(&self, id: u32) -> Option<Assessment> {
        self.backends.get(&id).map(|backend| backend.assessment)
    }

    pub fn is_serving(&self, id: u32) -> bool {
        self.backends.get(&id).is_some_and(Backend::is_serving)
    }

    pub fn assessments(&self) -> impl Iterator<Item = (u32, Assessment)> {
        self.backends.iter().map(|(id, backend)| (*id, backend.assessment))
    }

    /// The response time with which the backends are compared.
    pub fn typical_ns(&self) -> Option<u64> {
        self.typical.map(time_ns)
    }

    /// Whether [`Pool::advance`] would change no assessment.
    pub fn is_idle(&self) -> bool {
        self.serving().all(|backend| backend.assessment == Assessment::EVEN && backend.history.long.is_empty())
    }

    /// By how much the fastest backend in a zone is certainly slower than the median outside. `None` if that is unknown.
    pub(crate) fn zone_excess(&self, is_far: impl Fn(u32) -> bool) -> Option<f64> {
        let estimates = |far: bool| {
            let is_far = &is_far;
            let sound = self.backends.iter().filter(|(_, backend)| backend.assessment.verdict != Verdict::Failing);
            let own = sound.filter(move |(id, _)| is_far(**id) == far);
            own.filter_map(|(_, backend)| backend.history.long.estimate(self.deviation))
        };
        let (_, far) = medians(estimates(true).map(|estimate| estimate.high))?;
        estimates(false).map(|estimate| estimate.low - far).reduce(f64::min)
    }

    fn serving(&self) -> impl Iterator<Item = &Backend> {
        self.backends.values().filter(|backend| backend.is_serving())
    }

    /// In a rolling update, the last old backends must not get all the traffic, so the new ones then warm up faster.
    fn warm_up(&mut self, seconds: f64) {
        // A backend stays warm if the setting is raised.
        let later = |serving_s: f64| Some(serving_s + seconds).filter(|s| *s < self.warmup_s).unwrap_or(f64::INFINITY);
        self.backends.values_mut().for_each(|backend| backend.serving_s = backend.serving_s.map(later));
        let warmths: Vec<f64> = self.serving().map(|backend| backend.warmth(self.warmup_s)).collect();
        let (all, warm) = (warmths.len() as f64, warmths.iter().filter(|warmth| **warmth >= 1.0).count() as f64);
        self.capacity = self.capacity.max(warmths.iter().sum()).min(all);
        let least = (CAPACITY_KEPT * self.capacity - warm) / (all - warm).max(1.0);
        for backend in self.backends.values_mut() {
            backend.assessment.warmup_factor = backend.warmth(self.warmup_s).max(least);
        }
    }

    /// Returns the test for a backend that responds so quickly that its responses may be errors.
    fn implausibility(&self) -> impl Fn(&Backend) -> bool + use<> {
        let (least, deviation) = (lower(self.best, self.trusted), self.deviation);
        move |backend| {
            let compared = backend.history.long.estimate(deviation).zip(least);
            compared.is_some_and(|(own, least)| own.high < least - IMPLAUSIBLE)
        }
    }

    fn find_silent(&mut self) {
        let answered = |backend: &Backend, index: usize| backend.history.windows()[index].answered();
        let usual = [0, 1].map(|index| medians(self.serving().filter_map(|backend| answered(backend, index))));
        for backend in self.backends.values_mut() {
            let is_silent = |index: usize| {
                usual[index]
                    .zip(answered(backend, index))
                    .is_some_and(|((_, usual), own)| usual > ANSWERING && own < SILENT)
            };
            backend.is_silent = is_silent(0) || is_silent(1);
        }
    }

    /// The typical time is a median, so at most half of the backends can be slow.
    fn find_typical(&mut self, failing: f64, seconds: f64) {
        let times = |pool: &Pool, is_left_out: &dyn Fn(&Backend) -> bool| -> Vec<f64> {
            let answering = pool.serving().filter(|backend| !backend.is_silent);
            let sound = answering.filter(|backend| backend.failures() <= failing && !is_left_out(backend));
            sound.filter_map(|backend| backend.history.long.mean()).collect()
        };
        let all = times(self, &|_| false);
        let silent = self.serving().filter(|one| one.is_silent).count();
        if all.len() + silent >= QUORUM.min(self.serving().count() / 2 + 1).max(2) {
            self.best = lower(self.best, medians(all.into_iter()).map(|(_, upper)| upper));
        }
        let plausible = times(self, &self.implausibility());
        self.typical = self.best.and(medians(plausible.iter().copied())).map(|(lower, _)| lower);
        let drifted = |time: f64, to: Option<f64>| to.unwrap_or(time).clamp(time, time + DRIFT_PER_S * seconds);
        let recent =
            |typical: f64| self.recent_best.map_or(typical, |best| typical.min(best + RECENT_DRIFT_PER_S * seconds));
        self.recent_best = self.typical.map(recent);
        self.best = self.best.map(|best| drifted(best, self.typical));
        self.trusted = self.trusted.map(|trusted| drifted(trusted, plausible.into_iter().reduce(f64::min)));
    }

    /// The others must take what slow backends shed, so all of them together lose their shares at a limited rate.
    fn move_shares(&mut self, seconds: f64, pace: Pace) {
        let deviation = self.deviation;
        let standard = self.typical.zip(self.recent_best).map(|(typical, best)| Standard { typical, best, deviation });
        let total: f64 = self.serving().map(|backend| backend.assessment.load_factor).sum();
        let fall = |one: &mut Backend| one.assessment.load_factor - one.next_factor(standard, seconds, pace);
        let falls: Vec<f64> = self.backends.values_mut().map(fall).collect();
        let (shed, limit) = (falls.iter().map(|fall| fall.max(0.0)).sum::<f64>(), pace.shed_per_s * seconds);
        let part = (limit * total.max(SHED_BACKENDS_MIN) / shed).min(1.0);
        for (backend, fall) in self.backends.values_mut().zip(falls) {
            let factor = backend.assessment.load_factor - if fall > 0.0 { fall * part } else { fall };
            // Rounding must not leave a backend just below its full share.
            backend.assessment.load_factor = if factor > 0.999 { 1.0 } else { factor };
        }
    }
}

/// The two middle values, which are the same for an odd number.
fn medians(values: impl Iterator<Item = f64>) -> Option<(f64, f64)> {
    let mut values: Vec<f64> = values.collect();
    values.sort_unstable_by(f64::total_cmp);
    Some((values[values.len().checked_sub(1)? / 2], values[values.len() / 2]))
}

fn lower(one: Option<f64>, other: Option<f64>) -> Option<f64> {
    one.into_iter().chain(other).reduce(f64::min)
}

#[test]
fn replacements_warm_up_faster_than_additions() {
    let factors = |before: [u32; 4], after: &[u32]| {
        let mut pool = Pool::default();
        pool.set_backends(before.map(|id| (id, true)), 60_000);
        pool.set_backends(after.iter().map(|id| (*id, true)), 60_000);
        pool.assessments().map(|(_, assessment)| (100.0 * assessment.factor()) as u32).collect::<Vec<_>>()
    };
    assert_eq!(factors([1, 2, 3, 4], &[1, 2, 3, 4, 5, 6]), [100, 100, 100, 100, 10, 10]);
    assert_eq!(factors([1, 2, 3, 4], &[4, 5, 6, 7]), [100, 66, 66, 66]);
}

#[test]
fn a_backend_that_never_answers_is_slow_unless_all_hold_their_connections() {
    for (silent, expected) in [(1, [true, false, false]), (3, [false; 3])] {
        let mut pool = Pool::default();
        pool.set_backends([0, 1, 2].map(|id| (id, true)), 0);
        for (second, id) in (0..20).flat_map(|second| (0..3).map(move |id| (second, id))) {
            pool.add(id, &[10, 0, 0, 0, 0].into());
            (0..10).filter(|_| second < 5 || id >= silent).for_each(|_| pool.add(id, &Samples::of_wait(20_000_000)));
            pool.advance(1.0 / 3.0, Pace::FLEET);
        }
        assert_eq!([0, 1, 2].map(|id| pool.assessment(id).unwrap().load_factor < 0.1), expected);
    }
}

#[test]
fn one_of_two_backends_is_slow_if_it_has_never_answered() {
    let mut pool = Pool::default();
    pool.set_backends([0, 1].map(|id| (id, true)), 0);
    for _ in 0..30 {
        [0, 1].into_iter().for_each(|id| pool.add(id, &[10, 0, 0, 0, 0].into()));
        (0..10).for_each(|_| pool.add(1, &Samples::of_wait(20_000_000)));
        pool.advance(1.0 / 3.0, Pace::FLEET);
    }
    assert_eq!([0, 1].map(|id| pool.assessment(id).unwrap().load_factor < 0.1), [true, false]);
}

#[test]
fn the_few_quick_answers_of_a_silent_backend_do_not_make_the_other_one_slow() {
    let mut pool = Pool::default();
    pool.set_backends([(1, true), (2, true)], 0);
    for _ in 0..60 {
        for (id, answered, wait_ms) in [(1, 5, 10), (2, 50, 80)] {
            pool.add(id, &[50, 0, 0, 0, 0].into());
            (0..answered).for_each(|_| pool.add(id, &Samples::of_wait(wait_ms * 1_000_000)));
        }
        pool.advance(1.0, Pace::HOST);
    }
    let verdicts: Vec<Verdict> = pool.assessments().map(|(_, assessment)| assessment.verdict).collect();
    assert_eq!(verdicts, [Verdict::Slow, Verdict::Normal]);
}
