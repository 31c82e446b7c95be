//! The endpoints that were in service when the host began to shut down.
//!
//! A shutdown takes them out of the stored assignment. If the host then boots while no server answers, this list lets
//! them serve its own clients again, as they would after a power cut.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use remuda_api::assignment::Assignment;
use remuda_sys::durable;

use crate::told::Told;

/// In the data directory, until the server's next full assignment.
pub(super) const FILE: &str = "serving.json";

pub(crate) fn save(data_dir: &Path, assignment: &Told) -> io::Result<()> {
    let own = assignment.rest().containers.iter().map(|container| container.endpoint_id);
    let serving: Vec<u32> = own.filter(|id| assignment.is_serving(*id)).collect();
    durable::write(&data_dir.join(FILE), &serde_json::to_vec(&serving)?, 0o600)
}

/// Puts the saved endpoints back into service, unless the server has told their containers to stop.
pub(super) fn apply(data_dir: &Path, stored: &mut Assignment) {
    let Ok(bytes) = std::fs::read(data_dir.join(FILE)) else { return };
    let mut ids: BTreeSet<u32> = serde_json::from_slice(&bytes).unwrap_or_default();
    ids.retain(|id| stored.containers.iter().any(|container| container.endpoint_id == *id && !container.stop));
    for endpoint in stored.endpoints.iter_mut().filter(|endpoint| ids.contains(&endpoint.id)) {
        (endpoint.serving, endpoint.draining) = (true, false);
    }
    // The host computes its own Maglev table in place of one that leads nowhere.
    stored.rings.retain(|ring| ring.members.iter().any(|member| member.weight != 0));
}

pub(super) fn forget(data_dir: &Path) {
    // It rarely exists.
    let _ = std::fs::remove_file(data_dir.join(FILE));
}
