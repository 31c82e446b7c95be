//! Table rows for the API types that one command lists.

pub mod backends;
pub mod blocks;
pub mod dns;
pub mod drops;
pub mod flows;
pub mod images;
pub mod rebalance;
pub mod resync;
pub mod stats;
pub mod top;
pub mod why;
