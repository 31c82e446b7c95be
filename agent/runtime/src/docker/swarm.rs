//! The Swarm tasks on this engine, as `remuda swarm import` needs them. Their containers are only read.

mod forwarders;

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;

use bollard::models::ContainerSummary;
use bollard::query_parameters::{ListContainersOptions, ListImagesOptions};
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use nix::sys::statfs::{TMPFS_MAGIC, fstatfs};
use remuda_api::blob::CONTENT_MAX_BYTES;
use remuda_api::link::AnonymousVolume;
use remuda_api::swarm::{FORWARDER_IMAGE, FORWARDER_LABEL, Request, SwarmNode, SwarmPrepare, SwarmTask, SwarmVolume};

pub use self::forwarders::Forwarder;
use super::engine::{EngineError, LOOK_LIMIT};
use super::images::ImageRequest;
use super::retention::is_generated_name;
use super::shared::Shared;
use super::storage::Storage;

const TASK_LABEL: &str = "com.docker.swarm.task.id";
const SERVICE_LABEL: &str = "com.docker.swarm.service.id";

/// A handle to the Swarm tasks of one engine.
pub struct Swarm(pub(super) Arc<Shared>);

impl Swarm {
    /// Returns the answer that [`Request`] describes.
    pub async fn answer(&self, request: Request) -> Result<Vec<u8>, String> {
        let json = match request {
            Request::ReadSecret { task, path } => return self.read_secret(&task, path).await,
            Request::Inspect { tasks_only } => {
                serde_json::to_vec(&self.inspect(tasks_only).await.map_err(|error| error.to_string())?)
            }
            Request::Prepare(prepare) => serde_json::to_vec(&self.prepare(prepare).await?),
        };
        json.map_err(|error| error.to_string())
    }

    /// Docker lists the containers that are running, paused or restarting.
    async fn containers(&self, label: String) -> Result<Vec<ContainerSummary>, EngineError> {
        let filters = Some(HashMap::from([("label".to_owned(), vec![label])]));
        let options = Some(ListContainersOptions { filters, ..Default::default() });
        self.0.engine.ask(LOOK_LIMIT, |docker| async move { docker.list_containers(options).await }).await
    }

    async fn container(&self, task: &str) -> Result<ContainerSummary, String> {
        let mut found = self.containers(format!("{TASK_LABEL}={task}")).await.map_err(|error| error.to_string())?;
        found.pop().ok_or_else(|| format!("Swarm task {task} is not running on this host"))
    }

    async fn inspect(&self, tasks_only: bool) -> Result<SwarmNode, EngineError> {
        let mut node = SwarmNode::default();
        for container in self.containers(TASK_LABEL.to_owned()).await? {
            let label = |key: &str| container.labels.as_ref().and_then(|all| all.get(key)).cloned().unwrap_or_default();
            if !label(FORWARDER_LABEL).is_empty() {
                continue;
            }
            let volumes = if tasks_only { Vec::new() } else { self.volumes(&container).await? };
            node.tasks.push(SwarmTask { id: label(TASK_LABEL), service_id: label(SERVICE_LABEL), volumes });
        }
        if tasks_only {
            return Ok(node);
        }
        let engine = &self.0.engine;
        let info = engine.ask(LOOK_LIMIT, |docker| async move { docker.info().await }).await?;
        node.node_id = info.swarm.and_then(|swarm| swarm.node_id).unwrap_or_default();
        let images =
            engine.ask(LOOK_LIMIT, |docker| async move { docker.list_images(None::<ListImagesOptions>).await });
        node.images = images.await?.into_iter().flat_map(|image| image.repo_tags).collect();
        node.replica_volumes = engine.state().borrow().anonymous_volumes.iter().map(|one| one.name.clone()).collect();
        Ok(node)
    }

    async fn volumes(&self, container: &ContainerSummary) -> Result<Vec<SwarmVolume>, EngineError> {
        let mut volumes = Vec::new();
        for point in container.mounts.iter().flatten() {
            let name = point.name.clone().filter(|name| !name.is_empty());
            let (Some(name), Some(target)) = (name, point.destination.clone()) else { continue };
            let Some(info) = Storage(self.0.clone()).volume(&name).await? else { continue };
            let is_anonymous = info.is_plain && is_generated_name(&name);
            volumes.push(SwarmVolume { name, target, id: info.id, is_anonymous, is_shared: info.path.is_none() });
        }
        Ok(volumes)
    }

    async fn read_secret(&self, task: &str, path: String) -> Result<Vec<u8>, String> {
        let id = self.container(task).await?.id.unwrap_or_default();
        let found = self.0.engine.ask(LOOK_LIMIT, |docker| async move { docker.inspect_container(&id, None).await });
        let pid = found.await.map_err(|error| error.to_string())?.state.and_then(|state| state.pid).unwrap_or(0);
        let what = format!("cannot read {path} in Swarm task {task}");
        let read = tokio::task::spawn_blocking(move || read_below(&format!("/proc/{pid}/root"), &path)).await;
        read.map_err(io::Error::other).flatten().map_err(|error| format!("{what}: {error}"))
    }

    /// Returns the names of the anonymous volumes that now belong to replicas.
    async fn prepare(&self, SwarmPrepare { replicas, images }: SwarmPrepare) -> Result<Vec<String>, String> {
        for image in &images {
            match image.as_str() {
                FORWARDER_IMAGE => self.provide_forwarder_image().await.map_err(|error| error.to_string())?,
                _ => self.0.images.prefetch(ImageRequest { image, platform: "", pull: "" }).await?,
            }
        }
        let mut names = Vec::new();
        for (task, replica) in replicas {
            let volumes = self.volumes(&self.container(&task).await?).await.map_err(|error| error.to_string())?;
            for SwarmVolume { name, target, .. } in volumes.into_iter().filter(|volume| volume.is_anonymous) {
                let volume = AnonymousVolume { name: name.clone(), replica: replica.clone(), target, is_unused: false };
                self.0.adopt_anonymous(volume).await.map_err(|error| format!("protect volume {name}: {error}"))?;
                names.push(name);
            }
        }
        Ok(names)
    }
}

/// Reads a secret. Links resolve as if `root` were `/`, so a container cannot lead the agent to a file of the host.
fn read_below(root: &str, path: &str) -> io::Result<Vec<u8>> {
    let flags = OFlag::O_RDONLY | OFlag::O_CLOEXEC | OFlag::O_NONBLOCK | OFlag::O_NOCTTY;
    let how = OpenHow::new().flags(flags).resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let file = File::from(openat2(File::open(root)?, path, how)?);
    if !file.metadata()?.is_file() || fstatfs(&file)?.filesystem_type() != TMPFS_MAGIC {
        return Err(io::Error::other("it is not a secret that Swarm has mounted"));
    }
    let mut content = Vec::new();
    file.take(CONTENT_MAX_BYTES as u64 + 1).read_to_end(&mut content)?;
    match content.len() > CONTENT_MAX_BYTES {
        true => Err(io::Error::other(format!("it is larger than {CONTENT_MAX_BYTES} bytes"))),
        false => Ok(content),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_cannot_lead_out_of_the_container() -> io::Result<()> {
        let host = tempfile::tempdir_in("/dev/shm")?;
        let root = host.path().join("root");
        std::fs::create_dir_all(root.join("run"))?;
        std::fs::write(host.path().join("key"), "of the host")?;
        std::fs::write(root.join("run/secret"), "of the task")?;
        for (link, target) in
            [("inside", "/run/secret".into()), ("up", "../key".into()), ("out", host.path().join("key"))]
        {
            std::os::unix::fs::symlink(target, root.join(link))?;
        }
        let read = |path| read_below(&root.to_string_lossy(), path).ok();
        assert_eq!(read("/inside").as_deref(), Some(&b"of the task"[..]));
        assert_eq!(["/up", "/out", "/../key", "/run"].map(read), [None, None, None, None]);
        Ok(())
    }
}
