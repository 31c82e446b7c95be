//! Stores the chosen underlay addresses, which the next choice prefers.

use std::path::Path;

use remuda_agent_doctor::facts::{Uplinks, previous};

/// A failure is logged, because the agent works without the file.
pub(crate) fn store(data_dir: &Path, uplinks: &Uplinks) {
    // `remuda leave --force` uses this address. If it fails, the next agent must find the earlier choice.
    if uplinks.underlay_address().is_loopback() {
        return;
    }
    let Some(text) = previous::update(data_dir, uplinks) else { return };
    if let Err(error) = remuda_sys::durable::write(&data_dir.join(previous::FILE), text.as_bytes(), 0o600) {
        tracing::warn!(%error, "cannot store the underlay addresses; a restart may choose others");
    }
}
