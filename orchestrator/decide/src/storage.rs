//! State transactions, and their conversion to and from the records of the store.

pub mod change;
pub mod resume;
