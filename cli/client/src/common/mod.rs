//! Error reporting and value parsers that every other module uses.

pub mod compose_keys;
pub mod escape;
pub mod failure;
pub mod forwarded;
pub mod quantity;
pub mod terminal;
