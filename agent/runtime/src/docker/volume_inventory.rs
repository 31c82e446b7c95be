//! Lists Docker's volumes with their IDs, which the agent reports to the server.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bollard::models::Volume;
use bollard::query_parameters::ListVolumesOptions;
use remuda_api::link::{HostVolume, VolumeInventory};
use remuda_api::volume::STORE_VOLUME;

use super::engine::{EngineError, LOOK_LIMIT};
use super::labels;
use super::retention::is_generated_name;
use super::shared::Shared;

/// How soon a volume is noticed that was created or removed without the agent.
const LIST_EVERY: Duration = Duration::from_secs(10);
/// The pause after a listing, so that a burst of new volumes causes few reports.
const PAUSE: Duration = Duration::from_millis(200);

/// Keeps the volumes in the engine's state up to date, for as long as the agent runs.
pub(super) async fn watch(shared: Arc<Shared>) {
    loop {
        let is_there = shared.engine.state().borrow().is_there();
        if is_there {
            let round = shared.retention.begin_round().await;
            match list(&shared).await {
                Ok(listed) => {
                    shared.engine.set_volumes(inventory(&shared, &listed));
                    shared.maintain_volumes(round, &listed).await;
                }
                Err(error) => tracing::debug!("cannot list Docker's volumes: {error}"),
            }
        }
        tokio::time::sleep(PAUSE).await;
        tokio::select! {
            () = shared.engine.volumes_changed().notified() => {}
            () = tokio::time::sleep(LIST_EVERY) => {}
        }
    }
}

/// Updates the volumes in the engine's state now.
pub(super) async fn refresh(shared: &Shared) -> Result<(), EngineError> {
    // An older listing must not replace this one.
    let _round = shared.retention.begin_round().await;
    shared.engine.set_volumes(inventory(shared, &list(shared).await?));
    Ok(())
}

async fn list(shared: &Shared) -> Result<Vec<Volume>, EngineError> {
    let filters = Some(HashMap::from([("driver".to_owned(), vec!["local".to_owned()])]));
    let list = |docker: bollard::Docker| async move { docker.list_volumes(Some(ListVolumesOptions { filters })).await };
    Ok(shared.engine.ask(LOOK_LIMIT, list).await?.volumes.unwrap_or_default())
}

fn inventory(shared: &Shared, listed: &[Volume]) -> VolumeInventory {
    let volumes = listed.iter().filter(|volume| volume.name != STORE_VOLUME).filter_map(|volume| {
        let creator_node_id = labels::volume_creator(&volume.labels, &shared.owner);
        let is_anonymous = is_generated_name(&volume.name) && creator_node_id == 0;
        let id = labels::volume_id(&volume.labels);
        (!is_anonymous).then_some(HostVolume { name: volume.name.clone(), id, creator_node_id })
    });
    VolumeInventory { volumes: volumes.collect(), is_partial: false }.normalized()
}
