//! The commit that the running program was built from.
//!
//! The binary sets it at start-up. As a constant of a library, it would rebuild every crate after each commit.

use std::sync::OnceLock;

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Only the first call has an effect. An empty text means that the commit is unknown.
pub fn set(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

pub fn get() -> Option<String> {
    COMMIT.get().filter(|commit| !commit.is_empty()).map(|commit| (*commit).to_owned())
}
