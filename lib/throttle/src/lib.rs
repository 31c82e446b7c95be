//! Rate limits. The caller reads the clock and sleeps.

mod rate;

pub use rate::Rate;
