//! Statistics, the service map and the monitoring examples, on states that the tests build.

mod fixture;
mod map;
mod monitoring;
mod usage;
