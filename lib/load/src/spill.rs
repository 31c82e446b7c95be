//! Decides how much traffic leaves a zone whose backends are overloaded.

use crate::Pool;

/// A zone is overloaded if all its backends take twice as long as those outside. Binary logarithm.
const OVERLOADED: f64 = 1.0;
/// The spill rises from none to full in this time, and falls in the second. It falls slowly, because a zone that is
/// relieved looks as if it had spare capacity.
const RISE_S: f64 = 2.0;
const FALL_S: f64 = 30.0;

/// From 0, where only probes leave the zone, to 1, where zones are ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Spill(pub(crate) f64);

impl Spill {
    pub const NONE: Spill = Spill(0.0);

    /// Call it after [`Pool::advance`].
    pub fn advance(&mut self, pool: &Pool, seconds: f64, is_far: impl Fn(u32) -> bool) {
        let is_overloaded = pool.zone_excess(is_far).is_some_and(|excess| excess > OVERLOADED);
        self.0 = (self.0 + if is_overloaded { seconds / RISE_S } else { -seconds / FALL_S }).clamp(0.0, 1.0);
    }
}
