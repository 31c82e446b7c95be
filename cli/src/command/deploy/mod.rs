//! Commands that create, change and remove stacks and services.

mod attach;
pub mod cron;
pub mod down;
pub mod export;
mod impact;
pub mod rebalance;
pub mod rollout;
pub mod run;
pub mod scale;
mod selection;
pub mod source;
pub mod start;
mod undo_stack;
pub mod up;
mod upgraded;
pub mod wait;
