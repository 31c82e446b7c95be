//! The access to Docker's volumes that copying and replacing their data needs.

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bollard::models::{ContainerInspectResponse, VolumeCreateRequest};
use bollard::query_parameters::ListContainersOptions;
use remuda_api::volume::STORE_VOLUME;
use tokio::sync::watch;

use super::engine::{CHANGE_LIMIT, EngineError, EngineState, LOOK_LIMIT};
use super::retention::is_keeper;
use super::shared::Shared;
use super::{files, labels, volume_inventory};

/// Docker does not prune a volume that has options, and with these a container that mounts the store sees nothing.
const STORE_OPTIONS: [(&str, &str); 3] = [("type", "tmpfs"), ("device", "tmpfs"), ("o", "ro,size=4k")];

/// A handle to the volumes of one engine.
#[derive(Clone)]
pub struct Storage(pub(super) Arc<Shared>);

/// A Docker volume.
#[derive(Clone, Debug)]
pub struct VolumeInfo {
    pub id: String,
    /// Empty if it has no stack label.
    pub stack: String,
    /// The directory with its data, in Docker's mount namespace. None if the data is not in a directory of the host.
    pub path: Option<PathBuf>,
    /// It has the driver `local` and no options, so that its directory belongs to Docker.
    pub is_plain: bool,
}

/// A container of any owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerInfo {
    pub name: String,
    /// Its first process, if it is running.
    pub pid: Option<u32>,
    /// A user has paused it through Docker.
    pub is_paused: bool,
    /// The time of its last start, as Docker prints it.
    pub started_at: String,
    /// The volumes that it mounts for writing.
    pub writes: Vec<String>,
    /// This agent runs it.
    pub is_own: bool,
}

impl Storage {
    /// The host's name in the fleet.
    pub fn host(&self) -> &str {
        &self.0.host
    }

    pub fn state(&self) -> watch::Receiver<EngineState> {
        self.0.engine.state()
    }

    /// The directory of Docker's volumes, in its mount namespace.
    pub fn directory(&self) -> Option<PathBuf> {
        self.0.engine.root_dir().map(|root| root.join("volumes"))
    }

    /// Runs `work` on a new thread in Docker's mount namespace.
    pub async fn in_namespace<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        files::where_the_engine_is(&self.0.engine, move || Ok(work())).await
    }

    /// The names and IDs of the volumes that this fleet created or uses.
    pub fn fleet_volumes(&self) -> Vec<(String, String)> {
        let listed = self.0.engine.state().borrow().volumes.clone().unwrap_or_default().volumes;
        let used = listed.into_iter().filter(|volume| volume.creator_node_id != 0 || self.0.is_kept(&volume.name));
        used.map(|volume| (volume.name, volume.id)).collect()
    }

    pub async fn volume(&self, name: &str) -> Result<Option<VolumeInfo>, EngineError> {
        let found = match self.0.engine.ask(LOOK_LIMIT, |docker| async move { docker.inspect_volume(name).await }).await
        {
            Err(error) if error.is_missing() => return Ok(None),
            found => found?,
        };
        let is_local = found.driver == "local";
        let is_plain = is_local && found.options.is_empty();
        let flags = found.options.get("o").map(String::as_str).unwrap_or_default();
        let is_bind = is_local && flags.split(',').any(|flag| matches!(flag, "bind" | "rbind"));
        let path = if is_plain { Some(&found.mountpoint) } else { found.options.get("device").filter(|_| is_bind) };
        let (id, stack) = (labels::volume_id(&found.labels), labels::stack(&found.labels));
        Ok(Some(VolumeInfo { id, stack, path: path.map(PathBuf::from), is_plain }))
    }

    /// Returns the directory of the store's volume, which contains its `_data`. None if it has not been created.
    pub async fn find_store(&self) -> Result<Option<PathBuf>, EngineError> {
        let inspect = |docker: bollard::Docker| async move { docker.inspect_volume(STORE_VOLUME).await };
        match self.0.engine.ask(LOOK_LIMIT, inspect).await {
            Err(error) if error.is_missing() => Ok(None),
            found => Ok(PathBuf::from(found?.mountpoint).parent().map(PathBuf::from)),
        }
    }

    pub async fn create_store(&self) -> Result<(), EngineError> {
        let options = STORE_OPTIONS.map(|(key, value)| (key.to_owned(), value.to_owned()));
        self.create(STORE_VOLUME, HashMap::new(), options.into()).await?;
        self.0.engine.volumes_changed().notify_one();
        Ok(())
    }

    /// Creates a protected volume, and lists it in the inventory. If the volume exists, it keeps its ID.
    pub async fn create_volume(&self, name: &str, id: &str, stack: &str) -> Result<(), EngineError> {
        self.create(name, labels::of_stack_volume(stack, &self.0.owner, id), HashMap::new()).await?;
        self.0.protect_new_volume(name).await?;
        volume_inventory::refresh(&self.0).await
    }

    async fn create(
        &self,
        name: &str,
        labels: HashMap<String, String>,
        options: HashMap<String, String>,
    ) -> Result<(), EngineError> {
        let request = VolumeCreateRequest {
            name: Some(name.to_owned()),
            driver: Some("local".into()),
            driver_opts: Some(options),
            labels: Some(labels),
            ..VolumeCreateRequest::default()
        };
        self.0.engine.ask(CHANGE_LIMIT, |docker| async move { docker.create_volume(request).await }).await.map(drop)
    }

    /// Removes a volume with its keeper, and from the inventory.
    pub async fn remove_volume(&self, name: &str) -> Result<(), EngineError> {
        self.0.remove_kept_volume(name).await?;
        volume_inventory::refresh(&self.0).await
    }

    /// The containers that mount a volume, running or not, without its keeper.
    pub async fn users(&self, volume: &str) -> Result<Vec<ContainerInfo>, EngineError> {
        let filters = Some(HashMap::from([("volume".to_owned(), vec![volume.to_owned()])]));
        let options = Some(ListContainersOptions { all: true, filters, ..Default::default() });
        let listed = self.0.engine.ask(LOOK_LIMIT, |docker| async move { docker.list_containers(options).await });
        let mut users = Vec::new();
        for container in listed.await?.into_iter().filter(|found| !found.labels.as_ref().is_some_and(is_keeper)) {
            users.extend(self.container(&container.id.unwrap_or_default()).await?);
        }
        Ok(users)
    }

    pub async fn container(&self, name: &str) -> Result<Option<ContainerInfo>, EngineError> {
        match self.0.engine.ask(LOOK_LIMIT, |docker| async move { docker.inspect_container(name, None).await }).await {
            Err(error) if error.is_missing() => Ok(None),
            found => Ok(Some(self.describe(found?))),
        }
    }

    fn describe(&self, found: ContainerInspectResponse) -> ContainerInfo {
        let name = found.name.unwrap_or_default().trim_start_matches('/').to_owned();
        let all_labels = found.config.and_then(|config| config.labels).unwrap_or_default();
        let state = found.state.unwrap_or_default();
        let writable = found.mounts.into_iter().flatten().filter(|mount| mount.rw != Some(false));
        ContainerInfo {
            is_own: labels::read(&name, &all_labels, &self.0.owner).is_some(),
            name,
            pid: state.pid.and_then(|pid| u32::try_from(pid).ok()).filter(|pid| *pid != 0),
            is_paused: state.paused == Some(true),
            started_at: state.started_at.unwrap_or_default(),
            writes: writable.filter_map(|mount| mount.name).collect(),
        }
    }

    /// Records that a container is frozen in this period of Unix milliseconds, so that its health does not suffer.
    /// Another call with the same start corrects the end.
    pub fn record_pause(&self, container: &str, start_ms: u64, end_ms: u64) {
        self.0.pauses.record(container, start_ms, end_ms);
    }
}
