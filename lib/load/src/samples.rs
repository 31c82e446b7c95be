//! The measurements of one backend.

use remuda_abi::load::{Load, Progress, WAIT_MAX_NS, level};

/// Sums over some time. The fields are those of [`Load`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Samples {
    pub begun: u64,
    pub timed: u64,
    pub levels: u64,
    pub squares: u64,
    pub failed: u64,
}

impl Samples {
    /// One response.
    pub fn of_wait(wait_ns: u64) -> Samples {
        let level = u64::from(level(wait_ns));
        if wait_ns > WAIT_MAX_NS { Samples::default() } else { [0, 1, level, level * level, 0].into() }
    }

    pub fn add(&mut self, more: &Samples) {
        *self = self.combine(more, u64::saturating_add);
    }

    /// What was counted after `earlier`.
    pub fn since(&self, earlier: &Samples) -> Samples {
        self.combine(earlier, u64::saturating_sub)
    }

    fn combine(&self, other: &Samples, how: fn(u64, u64) -> u64) -> Samples {
        let (own, other) = (<[u64; 5]>::from(*self), <[u64; 5]>::from(*other));
        std::array::from_fn(|index| how(own[index], other[index])).into()
    }
}

impl From<&Load> for Samples {
    fn from(load: &Load) -> Samples {
        [load.begun, load.timed, load.levels, load.squares, load.failed].into()
    }
}

impl From<Progress> for Samples {
    fn from(progress: Progress) -> Samples {
        let (old, new) = (u64::from(progress.old_level), u64::from(progress.new_level));
        [0, u64::from(old == 0 && new != 0), new - old, new * new - old * old, progress.has_failed.into()].into()
    }
}

/// Messages carry the fields in the order of their declaration.
impl From<[u64; 5]> for Samples {
    fn from([begun, timed, levels, squares, failed]: [u64; 5]) -> Samples {
        Samples { begun, timed, levels, squares, failed }
    }
}

impl From<Samples> for [u64; 5] {
    fn from(Samples { begun, timed, levels, squares, failed }: Samples) -> [u64; 5] {
        [begun, timed, levels, squares, failed]
    }
}
