//! `remuda backup`, and the parts that it shares with `remuda restore`.

pub mod create;
pub mod passphrase;
pub mod summary;
