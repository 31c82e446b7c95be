//! Finds and removes the containers that this host ran under an earlier identity. Their volumes stay.
//!
//! Several agents may share an engine, so another fleet or node id in the labels proves nothing by itself.

use std::collections::HashMap;
use std::path::Path;

use bollard::query_parameters::{
    InspectContainerOptions, ListContainersOptions, RemoveContainerOptions, StopContainerOptions,
};
use futures::future::join_all;

use super::engine::{CHANGE_LIMIT, Engine, EngineError, LOOK_LIMIT};
use super::files;
use super::hold_image::HoldImage;
use super::labels::{self, Owner, Role};
use crate::ownership::{Attachment, Probe, resolve};

/// The label that names the data directory of the agent that created a container.
const DATA_DIR: &str = "io.remuda.data-dir";
/// Longer grace periods are cut short, because the agent's start waits for them.
const GRACE_MAX_S: u64 = 30;

/// A container with Remuda's labels and another identity than the agent's.
#[derive(Clone, Debug)]
pub struct Leftover {
    id: String,
    name: String,
    owner: Owner,
    role: Role,
    /// It is in a network namespace that Remuda connects, and not in the host's.
    is_managed: bool,
    grace_s: u64,
    data_dir: Option<String>,
    has_our_directory: bool,
    attachment: Attachment,
}

impl Leftover {
    /// The data directory of the agent that created it, if its labels name one.
    pub(super) fn data_dir(&self) -> Option<&str> {
        self.data_dir.as_deref()
    }
}

/// The label by which a later agent with this data directory recognises a container.
pub(super) fn label(data_dir: &Path) -> (String, String) {
    (DATA_DIR.to_owned(), resolve(data_dir).to_string_lossy().into_owned())
}

/// The containers of this host's earlier identities. `current` is the agent's fleet and node id.
pub async fn find(
    engine: &Engine,
    data_dir: &Path,
    current: Option<(&str, u16)>,
    probe: Probe<'_>,
) -> Result<Vec<Leftover>, EngineError> {
    let options = ListContainersOptions { all: true, filters: Some(labels::any_owner()), ..Default::default() };
    let listed = engine.ask(LOOK_LIMIT, |docker| async move { docker.list_containers(Some(options)).await }).await?;
    let (_, directory) = label(data_dir);
    let mut candidates = Vec::new();
    for summary in listed {
        let (id, all_labels): (_, HashMap<_, _>) = (summary.id.unwrap_or_default(), summary.labels.unwrap_or_default());
        let is_other = |owner: &Owner| current != Some((owner.fleet.as_str(), owner.node_id));
        let Some(owner) = labels::owner_of(&all_labels).filter(is_other) else { continue };
        let mut names = summary.names.iter().flatten();
        let Some((role, spec)) = names.find_map(|name| labels::read(name, &all_labels, &owner)) else { continue };
        let pid = process_of(engine, &id).await?;
        candidates.push(Leftover {
            id,
            name: role.container_name(&spec.name),
            owner,
            role,
            is_managed: spec.network_mode == "managed",
            grace_s: spec.stop_grace_ms.div_ceil(1000).min(GRACE_MAX_S),
            data_dir: all_labels.get(DATA_DIR).cloned(),
            has_our_directory: all_labels.get(DATA_DIR) == Some(&directory),
            attachment: pid.map(|pid| probe(format!("/proc/{pid}/ns/net").as_ref())).unwrap_or_default(),
        });
    }
    Ok(of_this_host(&candidates))
}

/// Selects all containers of an identity or none.
fn of_this_host(candidates: &[Leftover]) -> Vec<Leftover> {
    let is_ours = |owner: &Owner| {
        let all = || candidates.iter().filter(|other| other.owner == *owner);
        let is_connected_here = all().any(|found| found.attachment.node_ids.contains(&owner.node_id));
        let is_connected = all().any(|found| found.is_managed && found.attachment.has_interface);
        is_connected_here || (!is_connected && all().any(|found| found.has_our_directory))
    };
    candidates.iter().filter(|found| is_ours(&found.owner)).cloned().collect()
}

/// None if the container is not running.
async fn process_of(engine: &Engine, id: &str) -> Result<Option<i64>, EngineError> {
    let inspect =
        |docker: bollard::Docker| async move { docker.inspect_container(id, None::<InspectContainerOptions>).await };
    match engine.ask(LOOK_LIMIT, inspect).await {
        Ok(found) => Ok(found.state.and_then(|state| state.pid).filter(|pid| *pid != 0)),
        Err(error) if error.is_missing() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Stops and removes the containers, and deletes their secrets from memory.
///
/// The holders go last, because they are the evidence that a second attempt needs.
pub async fn remove(engine: &Engine, leftovers: &[Leftover]) -> Result<(), EngineError> {
    let with_role = |role| leftovers.iter().filter(move |found| found.role == role);
    let stopped = join_all(with_role(Role::Unit).map(|found| stop(engine, found))).await;
    stopped.into_iter().collect::<Result<(), _>>()?;
    let mut owners: Vec<&Owner> = leftovers.iter().map(|found| &found.owner).collect();
    owners.dedup();
    for owner in owners {
        super::pre_start::remove_all(engine, owner).await?;
        super::drill::cleanup::remove_all(engine, owner).await;
        // Secrets that stay in memory are no reason to keep the containers.
        if let Err(error) = files::remove_all(engine, owner).await {
            tracing::warn!("cannot remove the secrets and configs of leftover containers from memory: {error}");
        }
    }
    for role in [Role::Unit, Role::Holder] {
        let removed = join_all(with_role(role).map(|found| delete(engine, found))).await;
        removed.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(())
}

/// Removes the image of holders, unless a container still uses it.
pub async fn remove_holder_image(engine: &Engine) -> Result<(), EngineError> {
    HoldImage::remove(engine).await
}

async fn stop(engine: &Engine, container: &Leftover) -> Result<(), EngineError> {
    let options = Some(StopContainerOptions { signal: None, t: i32::try_from(container.grace_s).ok() });
    let stopped = engine.ask(CHANGE_LIMIT, |docker| async move { docker.stop_container(&container.id, options).await });
    ignore_missing(stopped.await.map(drop))
}

async fn delete(engine: &Engine, container: &Leftover) -> Result<(), EngineError> {
    // Anonymous volumes stay too.
    let options = Some(RemoveContainerOptions { v: false, force: true, link: false });
    let removed =
        engine.ask(CHANGE_LIMIT, |docker| async move { docker.remove_container(&container.id, options).await });
    ignore_missing(removed.await)?;
    tracing::info!("removed the leftover container {} of node {}", container.name, container.owner.node_id);
    Ok(())
}

fn ignore_missing(result: Result<(), EngineError>) -> Result<(), EngineError> {
    result.or_else(|error| if error.is_missing() { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A holder of node 7 and its stopped container.
    fn selected(has_our_directory: bool, node_ids: &[u16], has_interface: bool) -> usize {
        let holder = Leftover {
            id: String::new(),
            name: String::new(),
            owner: super::super::tests::owner(),
            role: Role::Holder,
            is_managed: true,
            grace_s: 0,
            data_dir: None,
            has_our_directory,
            attachment: Attachment { node_ids: node_ids.to_vec(), has_interface },
        };
        let unit = Leftover { role: Role::Unit, attachment: Attachment::default(), ..holder.clone() };
        let owner = Owner { node_id: 9, ..holder.owner.clone() };
        let unrelated = Leftover { owner, has_our_directory: false, ..unit.clone() };
        of_this_host(&[holder, unit, unrelated]).len()
    }

    #[test]
    fn containers_are_recognised_by_their_dataplane_or_after_a_reboot_by_their_directory() {
        assert_eq!(selected(false, &[7], true), 2);
        assert_eq!(selected(true, &[], false), 2);
    }

    #[test]
    fn containers_of_another_agent_on_the_same_engine_are_left_alone() {
        assert_eq!(selected(false, &[], false), 0);
        assert_eq!(selected(false, &[8], true), 0);
        assert_eq!(selected(true, &[], true), 0, "the same path in another mount namespace");
    }
}
