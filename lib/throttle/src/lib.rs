//! Rate limits and the delays between retries. The caller reads the clock and sleeps.

mod backoff;
mod rate;

pub use backoff::Backoff;
pub use rate::Rate;
