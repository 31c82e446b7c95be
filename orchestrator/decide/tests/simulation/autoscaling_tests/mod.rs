//! Simulations of `autoscale`, `idle` and `schedule`, with the real reconciliation and store format.

mod cron;
mod idle;
mod load;
mod replicas;
mod world;
