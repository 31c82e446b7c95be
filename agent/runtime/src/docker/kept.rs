//! What the engine told last, on disk: an agent that starts while its engine is down (or being upgraded) still knows
//! the containers that run, and that there is an engine.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use remuda_sys::durable;
use serde::{Deserialize, Serialize};

use super::container::Container;
use super::labels::{self, Role};
use super::record::{Record, Suspended};
use super::shared::Shared;
use super::state::Kept;

/// In the data directory.
const FILE: &str = "docker.json";
/// Changes come in bursts; one writing is enough for each.
const BURST: Duration = Duration::from_millis(200);

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Content {
    /// What the engine said it is; empty = it never answered.
    pub(super) engine: String,
    /// [`KeptUnit`]s, as an agent of any version wrote them.
    units: Vec<serde_json::Value>,
}

#[derive(Deserialize, Serialize)]
struct KeptUnit {
    spec: serde_json::Value,
    holder: Option<Container>,
    unit: Option<Container>,
    restarts: u32,
    /// See [`Suspended::run_ms`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    suspended_run_ms: Option<u64>,
}

impl Kept {
    pub(super) fn at(data_dir: &Path) -> Kept {
        Kept { path: data_dir.join(FILE), has_left: Mutex::default() }
    }

    /// Nothing if there is none, or it cannot be read: the engine tells again.
    pub(super) fn load(&self) -> Content {
        let read = std::fs::read(&self.path).and_then(|bytes| serde_json::from_slice(&bytes).map_err(io::Error::other));
        read.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!("{}: {error}; the container list will be reloaded from Docker", self.path.display());
            }
            Content::default()
        })
    }

    pub(super) fn forget(&self) {
        let mut has_left = self.has_left();
        *has_left = true;
        let _ = std::fs::remove_file(&self.path);
    }

    fn has_left(&self) -> MutexGuard<'_, bool> {
        self.has_left.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Content {
    pub(super) fn records(self) -> Vec<Record> {
        let record = |kept: serde_json::Value| {
            // The engine tells of one that cannot be read.
            let KeptUnit { spec, holder, mut unit, restarts, suspended_run_ms } = serde_json::from_value(kept).ok()?;
            // The last agent may have opened a gate after it wrote the file.
            for unit in unit.iter_mut().filter(|unit| unit.is_waiting) {
                unit.is_waiting = super::gate::process::is_waiting(unit.pid);
            }
            let suspended = suspended_run_ms.map(|run_ms| Suspended { run_ms, is_copying: false });
            Some(Record { holder, unit, restarts, suspended, ..Record::new(Arc::new(labels::spec_of(spec)?)) })
        };
        self.units.into_iter().filter_map(record).collect()
    }
}

/// Keeps what is known, for as long as the agent runs.
pub(super) async fn keep(shared: Arc<Shared>) {
    let mut changes = shared.table.changes();
    let mut state = shared.engine.state();
    let mut held = Vec::new();
    loop {
        if let Err(error) = store(&shared, &mut held) {
            tracing::warn!("save the list of Docker containers to {}: {error}", shared.kept.path.display());
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            _ = state.changed() => {}
        }
        tokio::time::sleep(BURST).await;
    }
}

/// Writes the file before it returns.
pub(super) fn store_now(shared: &Shared) -> io::Result<()> {
    store(shared, &mut Vec::new())
}

/// Writes the file, unless its content equals `last`. The content is read under the lock, so no write undoes a later one.
fn store(shared: &Shared, last: &mut Vec<u8>) -> io::Result<()> {
    let has_left = shared.kept.has_left();
    let content = content(shared);
    if *has_left || content == *last {
        return Ok(());
    }
    *last = content;
    // Commands may hold secrets.
    durable::write(&shared.kept.path, last, 0o600)
}

fn content(shared: &Shared) -> Vec<u8> {
    let engine = shared.engine.state().borrow().version.clone();
    let unit = |record: Record| {
        let Record { spec, holder, unit, restarts, suspended, .. } = record;
        let suspended_run_ms = suspended.map(|mark| mark.run_ms);
        let spec = serde_json::to_value(labels::remembered(&spec, Role::Unit)).unwrap_or_default();
        serde_json::to_value(KeptUnit { spec, holder, unit, restarts, suspended_run_ms }).unwrap_or_default()
    };
    let units = shared.table.all().into_iter().map(unit).collect();
    serde_json::to_vec(&Content { engine, units }).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use remuda_compat::Release;

    use super::*;

    #[test]
    fn released_containers_since_e108c77f_are_read_whole() {
        for (release, count) in [(Release::E108C77F, 1), (Release::AB5E4D23, 2)] {
            let files = release.unpack();
            files.assert_whole::<Content>("agent/docker.json");
            assert_eq!(Kept::at(&files.path("agent")).load().records().len(), count);
        }
    }

    #[test]
    fn released_containers_are_read_whole() {
        let dir = tempfile::tempdir().expect("a folder");
        remuda_compat::agent::rebuild(dir.path());
        let content = Kept::at(dir.path()).load();
        let engine = content.engine.clone();
        let unit = |Record { spec, holder, unit, restarts, .. }| {
            serde_json::json!(KeptUnit {
                spec: serde_json::json!(*spec),
                holder,
                unit,
                restarts,
                suspended_run_ms: None
            })
        };
        let read = Content { engine, units: content.records().into_iter().map(unit).collect() };
        assert!(!read.units.is_empty());
        remuda_compat::agent::assert_whole("docker.json", &remuda_compat::agent::json("docker.json"), &read);
    }
}
