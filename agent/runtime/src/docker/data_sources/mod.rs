//! Finds out which bind sources and anonymous volumes hold data. The agent reports that to the server.

mod inspect;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use remuda_api::link::{DataSource, WatchedSources};
use remuda_api::names::replica_name;

use super::files::where_the_engine_is;
use super::shared::Shared;

/// How soon the first write to an empty source of a container is noticed.
const PAUSE: Duration = Duration::from_secs(2);
/// The additional time between two rounds while no container has an empty source.
const IDLE_PAUSE: Duration = Duration::from_secs(8);
/// After this time, a round continues without a file system that does not respond.
const ROUND_LIMIT: Duration = Duration::from_secs(3);
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The sources that a thread is inspecting. Later rounds skip them, so a hung mount blocks only one thread per source.
type Busy = Arc<Mutex<BTreeSet<String>>>;

/// Keeps the data sources in the engine's state up to date, for as long as the agent runs.
pub(super) async fn watch(shared: Arc<Shared>) {
    let (mut containers, mut watched) = (shared.table.changes(), shared.watched_sources.subscribe());
    let (mut known, busy) = (BTreeMap::<String, DataSource>::new(), Busy::default());
    loop {
        containers.mark_unchanged();
        let WatchedSources { paths, recorded, .. } = watched.borrow_and_update().clone();
        let (mounted, idle) = own_sources(&shared);
        let all: BTreeSet<&String> = mounted.iter().chain(&idle).chain(&paths).chain(&recorded).collect();
        known.retain(|name, _| all.contains(name));
        for mut found in inspect_all(&shared, &all, &busy).await {
            // A queue that is in use is often empty. Reporting each change would make the server write every time.
            let is_in_use = mounted.contains(&found.name) || found.id == DataSource::NETWORK_ID;
            found.has_data |= is_in_use && known.get(&found.name).is_some_and(|old| old.has_data && old.id == found.id);
            known.insert(found.name.clone(), found);
        }
        let reported = known.values().filter(|source| !source.id.is_empty() || recorded.contains(&source.name));
        shared.engine.set_data_sources(DataSource::normalized(reported.cloned().collect()));
        if !all.is_empty() {
            tokio::time::sleep(PAUSE).await;
        }
        if mounted.iter().all(|name| known.get(name).is_some_and(|source| source.has_data)) {
            tokio::select! {
                _ = containers.changed() => {}
                _ = watched.changed() => {}
                () = tokio::time::sleep(IDLE_PAUSE) => {}
            }
        }
        if all.is_empty() {
            // Changes of containers come in bursts.
            tokio::time::sleep(PAUSE / 10).await;
        }
    }
}

/// The sources that this host's containers write to, and the anonymous volumes of replicas without a container.
fn own_sources(shared: &Shared) -> (BTreeSet<String>, Vec<String>) {
    let records = shared.table.all();
    let mounts = records.iter().flat_map(|record| &record.spec.engine.mounts);
    let binds = mounts.filter(|mount| DataSource::is_tracked(mount)).map(|mount| mount.source.clone());
    let (mut mounted, mut idle): (BTreeSet<String>, _) = (binds.collect(), Vec::new());
    let replicas: BTreeSet<&str> = records.iter().map(|record| replica_name(&record.spec.name)).collect();
    for volume in &shared.engine.state().borrow().anonymous_volumes {
        if replicas.contains(volume.replica.as_str()) {
            mounted.insert(volume.name.clone());
        } else {
            idle.push(volume.name.clone());
        }
    }
    (mounted, idle)
}

/// Omits the sources that could not be inspected in time, so that their earlier results stay.
async fn inspect_all(shared: &Shared, names: &BTreeSet<&String>, busy: &Busy) -> Vec<DataSource> {
    if names.is_empty() || !shared.engine.state().borrow().is_there() {
        return Vec::new();
    }
    let root = shared.engine.root_dir();
    let path = |name: &String| match name.starts_with('/') {
        true => Some(PathBuf::from(name)),
        false => Some(root.as_ref()?.join("volumes").join(name).join("_data")),
    };
    let sources: Vec<(String, PathBuf)> =
        names.iter().filter_map(|name| Some(((*name).clone(), path(name)?))).collect();
    let (busy, (send, results)) = (busy.clone(), std::sync::mpsc::channel());
    let boot_id = std::fs::read_to_string(BOOT_ID);
    let work = move || {
        let (boot_id, busy) = (boot_id?, || busy.lock().unwrap_or_else(PoisonError::into_inner));
        for (name, path) in sources.into_iter().filter(|(name, _)| busy().insert(name.clone())) {
            let found = inspect::inspect(&path, boot_id.trim());
            busy().remove(&name);
            match found {
                Ok((id, has_data)) => drop(send.send(DataSource::new(name, id, has_data))),
                Err(error) => tracing::debug!("cannot inspect {}: {error}", path.display()),
            }
        }
        Ok(())
    };
    if let Ok(Err(error)) = tokio::time::timeout(ROUND_LIMIT, where_the_engine_is(&shared.engine, work)).await {
        tracing::debug!("cannot inspect the bind sources and anonymous volumes: {error}");
    }
    results.try_iter().collect()
}
