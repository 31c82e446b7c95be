//! Keepers: containers that never run and mount one volume each, because Docker prunes only volumes without a container.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use bollard::models::{ContainerCreateBody, HostConfig, Mount, MountType, MountVolumeOptions};
use bollard::query_parameters::ListContainersOptions;

use crate::docker::engine::{Engine, EngineError, LOOK_LIMIT};
use crate::docker::hold_image::HoldImage;
use crate::docker::leftovers::{self, Leftover};
use crate::docker::shared::Shared;

/// Its value is the agent's data directory, which outlasts the host's membership of a fleet.
const LABEL: &str = "io.remuda.keeper";
/// The volume's name follows.
const NAME_PREFIX: &str = "remuda-keep-";

/// Whether a container with these labels is a keeper.
pub(crate) fn is_keeper(labels: &HashMap<String, String>) -> bool {
    labels.contains_key(LABEL)
}

impl Shared {
    fn keeper_owner(&self) -> String {
        self.kept.path.parent().map(|data_dir| leftovers::label(data_dir).1).unwrap_or_default()
    }

    /// The volume must exist, or Docker creates it.
    pub(super) async fn add_keeper(&self, volume: &str) -> Result<(), EngineError> {
        let mount = Mount {
            typ: Some(MountType::VOLUME),
            source: Some(volume.to_owned()),
            target: Some("/volume".into()),
            read_only: Some(true),
            volume_options: Some(MountVolumeOptions { no_copy: Some(true), ..Default::default() }),
            ..Mount::default()
        };
        let body = ContainerCreateBody {
            labels: Some(HashMap::from([(LABEL.to_owned(), self.keeper_owner())])),
            host_config: Some(HostConfig { mounts: Some(vec![mount]), ..HostConfig::default() }),
            ..ContainerCreateBody::default()
        };
        match HoldImage::create_idle(&self.engine, &self.importing, &format!("{NAME_PREFIX}{volume}"), body).await {
            Err(error) if !error.is_conflict() => Err(error),
            _ => Ok(()),
        }
    }

    pub(super) async fn remove_keeper(&self, volume: &str) -> Result<(), EngineError> {
        remove_keeper(&self.engine, volume).await
    }

    /// The volumes that have a keeper of this agent.
    pub(super) async fn volumes_with_keeper(&self) -> Result<BTreeSet<String>, EngineError> {
        volumes_kept_by(&self.engine, &self.keeper_owner()).await
    }
}

/// The volumes with a keeper that belongs to `data_dir`, or to the data directory of one of `containers`.
pub async fn leftover_keepers(
    engine: &Engine,
    data_dir: &Path,
    containers: &[Leftover],
) -> Result<BTreeSet<String>, EngineError> {
    let (_, own) = leftovers::label(data_dir);
    let owners: BTreeSet<&str> = containers.iter().filter_map(Leftover::data_dir).chain([own.as_str()]).collect();
    let mut volumes = BTreeSet::new();
    for owner in owners {
        volumes.extend(volumes_kept_by(engine, owner).await?);
    }
    Ok(volumes)
}

/// The volume stays.
pub async fn remove_keeper(engine: &Engine, volume: &str) -> Result<(), EngineError> {
    HoldImage::remove_idle(engine, &format!("{NAME_PREFIX}{volume}")).await
}

async fn volumes_kept_by(engine: &Engine, owner: &str) -> Result<BTreeSet<String>, EngineError> {
    let filters = HashMap::from([("label".to_owned(), vec![format!("{LABEL}={owner}")])]);
    let options = Some(ListContainersOptions { all: true, filters: Some(filters), ..Default::default() });
    let listed = engine.ask(LOOK_LIMIT, |docker| async move { docker.list_containers(options).await }).await?;
    let names = listed.into_iter().flat_map(|container| container.names.unwrap_or_default());
    Ok(names.filter_map(|name| Some(name.trim_start_matches('/').strip_prefix(NAME_PREFIX)?.to_owned())).collect())
}
