//! The records of one environment, the declarations of their tables, and their form in a store.
//!
//! The rules that change them are in `remuda-decide`. This crate does no I/O and reads no clock.

pub mod persist;
pub mod state;
pub mod table;
pub mod text;
