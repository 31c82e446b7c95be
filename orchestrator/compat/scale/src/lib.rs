//! The released paths of `remuda-scale`. New code imports `remuda-decide`.

pub use remuda_decide::jobs::cron;
pub use remuda_decide::scaling::*;
