//! Finds and removes the containers and the secrets of drills.

use std::path::PathBuf;

use bollard::query_parameters::{ListContainersOptions, RemoveContainerOptions};

use crate::docker::engine::{CHANGE_LIMIT, Engine, EngineError, LOOK_LIMIT};
use crate::docker::files;
use crate::docker::labels::Owner;

/// The label of a drill's container. Its value is `FLEET/NODE_ID`.
pub(super) const OWNER: &str = "io.remuda.drill";

pub(super) fn owner_label(owner: &Owner) -> String {
    format!("{}/{}", owner.fleet, owner.node_id)
}

/// Drills have their own directory of secrets, because the units' directory is swept of everything that is no unit's.
pub(super) fn files_owner(owner: &Owner) -> Owner {
    Owner { fleet: format!("drill-{}", owner.fleet.replace('/', "-")), node_id: owner.node_id }
}

pub(super) fn files_folder(owner: &Owner) -> PathBuf {
    files::folder(&files_owner(owner))
}

/// Removes the containers and the secrets of the drills whose names are selected.
pub(super) async fn remove_where(
    engine: &Engine,
    owner: &Owner,
    is_selected: impl Fn(&str) -> bool + Send + Sync + 'static,
) -> Result<(), EngineError> {
    let filters = Some([("label".to_owned(), vec![format!("{OWNER}={}", owner_label(owner))])].into());
    let options = Some(ListContainersOptions { all: true, filters, ..Default::default() });
    for found in engine.ask(LOOK_LIMIT, |docker| async move { docker.list_containers(options).await }).await? {
        let names = found.names.unwrap_or_default();
        // An image that was committed from a drill's container passes the label on.
        let name = names.first().map(|name| name.trim_start_matches('/')).unwrap_or_default();
        if !name.starts_with("remuda-drill-") || !is_selected(name) {
            continue;
        }
        let (id, options) =
            (found.id.unwrap_or_default(), RemoveContainerOptions { v: true, force: true, link: false });
        let remove = |docker: bollard::Docker| async move { docker.remove_container(&id, Some(options)).await };
        engine.ask(CHANGE_LIMIT, remove).await.or_else(|error| if error.is_missing() { Ok(()) } else { Err(error) })?;
    }
    let folder = files_folder(owner);
    let remove = move || {
        let mut selected = files::names(&folder)?.into_iter().filter(|name| is_selected(name));
        selected.try_for_each(|name| files::remove(&folder.join(name)))
    };
    let removed = files::where_the_engine_is(engine, remove).await;
    removed.map_err(|error| EngineError::Silent(format!("remove secrets and configs from memory: {error}")))
}

/// Removes all drills of an identity that this host gives up.
pub async fn remove_all(engine: &Engine, owner: &Owner) {
    if let Err(error) = remove_where(engine, owner, |_| true).await {
        tracing::warn!("cannot remove the leftovers of restore drills: {error}");
    }
}
