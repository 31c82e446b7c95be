//! The proxy's part of adaptive balancing: it counts and times the requests of each backend, and the agent sends weights.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use remuda_load::Samples;
use remuda_load::kernel::{counts, epoch, open_requests};
use remuda_sys::clock::boot_ns;

/// Weights expire after this long, unless the agent sends them again.
const WEIGHTS_LAST_NS: u64 = 10_000_000_000;

/// All upstreams that lead to one container share its meter.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    /// 0 if the backend has its resting weight.
    weight: AtomicU32,
    weight_until_ns: AtomicU64,
    /// As in the kernel's map.
    open: [AtomicU64; 2],
    /// The fields of [`Samples`], since the agent last read them.
    samples: [AtomicU64; 5],
}

impl Meter {
    pub(crate) fn weight(&self, now_ns: u64) -> Option<u32> {
        Some(self.weight.load(Relaxed)).filter(|weight| *weight != 0 && now_ns < self.weight_until_ns.load(Relaxed))
    }

    pub(crate) fn open(&self, now_ns: u64) -> u32 {
        open_requests(self.open.each_ref().map(|word| word.load(Relaxed)), now_ns)
    }

    /// Counts a request as open until the result is dropped.
    pub(crate) fn open_request(&self) -> OpenRequest<'_> {
        let began_ns = boot_ns();
        let epoch = epoch(began_ns);
        let more = |word| Some(if counts(word, epoch) { word + 1 } else { u64::from(epoch) << 32 | 1 });
        let _ = self.open[epoch as usize & 1].try_update(Relaxed, Relaxed, more);
        self.add([1, 0, 0, 0, 0].into());
        OpenRequest { meter: self, began_ns }
    }

    /// Also times the request until the result is dropped.
    pub(crate) fn begin(&self, uploaded_ns: Option<Arc<AtomicU64>>) -> Timer<'_> {
        Timer { request: self.open_request(), uploaded_ns, has_failed: Some(false) }
    }

    pub(crate) fn add(&self, samples: Samples) {
        for (sum, more) in self.samples.iter().zip(<[u64; 5]>::from(samples)).filter(|(_, more)| *more != 0) {
            sum.fetch_add(more, Relaxed);
        }
    }

    fn set_weight(&self, weight: Option<&u32>, until_ns: u64) {
        self.weight.store(weight.copied().unwrap_or(0), Relaxed);
        self.weight_until_ns.store(until_ns, Relaxed);
    }
}

pub(crate) struct OpenRequest<'a> {
    pub(crate) meter: &'a Meter,
    pub(crate) began_ns: u64,
}

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        let epoch = epoch(self.began_ns);
        let fewer = |word| counts(word, epoch).then(|| word - 1);
        let _ = self.meter.open[epoch as usize & 1].try_update(Relaxed, Relaxed, fewer);
    }
}

/// One HTTP request, from the end of its body. If it is dropped, the client has left, and the backend took at least this long.
pub(crate) struct Timer<'a> {
    request: OpenRequest<'a>,
    uploaded_ns: Option<Arc<AtomicU64>>,
    /// `None` if it gives no sample.
    has_failed: Option<bool>,
}

impl Timer<'_> {
    pub(crate) fn end(mut self, has_failed: bool) {
        self.has_failed = Some(has_failed);
    }

    pub(crate) fn cancel(mut self) {
        self.has_failed = None;
    }
}

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        let Some(has_failed) = self.has_failed else { return };
        let began_ns = self.uploaded_ns.as_ref().map_or(0, |time_ns| time_ns.load(Relaxed)).max(self.request.began_ns);
        let mut samples = Samples::of_wait(boot_ns().saturating_sub(began_ns));
        // A failure after a wait that is too long to be timed counts as no answer.
        samples.failed = u64::from(has_failed) * samples.timed;
        self.request.meter.add(samples);
    }
}

/// By backend ID.
#[derive(Default)]
pub(crate) struct Meters {
    meters: HashMap<u32, Arc<Meter>>,
    /// The last weights, which can precede the update that adds their backends.
    weights: HashMap<u32, u32>,
    until_ns: u64,
}

impl Meters {
    pub(crate) fn get(&mut self, backend_id: u32) -> Arc<Meter> {
        let meter = self.meters.entry(backend_id).or_default();
        meter.set_weight(self.weights.get(&backend_id), self.until_ns);
        meter.clone()
    }

    /// Replaces the weights, and returns the samples since the last call.
    pub(crate) fn exchange(&mut self, weights: Vec<(u32, u32)>) -> Vec<(u32, [u64; 5])> {
        (self.weights, self.until_ns) = (weights.into_iter().collect(), boot_ns() + WEIGHTS_LAST_NS);
        self.meters.retain(|_, meter| Arc::strong_count(meter) > 1);
        let take = |(id, meter): (&u32, &Arc<Meter>)| {
            meter.set_weight(self.weights.get(id), self.until_ns);
            Some((*id, meter.samples.each_ref().map(|sum| sum.swap(0, Relaxed)))).filter(|(_, sums)| *sums != [0; 5])
        };
        self.meters.iter().filter_map(take).collect()
    }
}

#[cfg(test)]
mod proxy_meter {
    use remuda_load::kernel::wait_ns;

    use super::*;

    #[test]
    fn a_request_is_open_until_it_ends_and_is_timed_from_the_end_of_its_body() {
        let mut meters = Meters::default();
        let meter = meters.get(7);
        let [uploaded, cancelled] = [Some(Arc::new(AtomicU64::new(u64::MAX))), None].map(|end| meter.begin(end));
        assert_eq!(meter.open(boot_ns()), 2);
        uploaded.end(true);
        cancelled.cancel();
        let [(7, [2, 1, level, _, 1])] = meters.exchange(vec![(7, 5), (8, 6)])[..] else { panic!("other samples") };
        assert_eq!((wait_ns(level as u32), meter.open(boot_ns())), (0, 0));
        assert_eq!([&meter, &meters.get(8)].map(|meter| meter.weight(boot_ns())), [Some(5), Some(6)]);
        assert_eq!(meter.weight(boot_ns() + WEIGHTS_LAST_NS), None);
    }
}
