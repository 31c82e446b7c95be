//! Keeps volumes while no container mounts them.
//!
//! Containers are removed without their volumes. The [`ledger`] lists which replica an anonymous volume belongs to, so that
//! the next container can [`inherit`] it, and [`keepers`] protect volumes from `docker volume prune`. Only the server
//! retires a volume, which ends that protection after a while. No anonymous volume is ever deleted.

mod inherit;
mod keepers;
mod ledger;
pub(super) mod state;

use std::collections::{BTreeSet, HashMap};
use std::io;

use bollard::models::{MountPoint, Volume};
use bollard::query_parameters::ListContainersOptions;
use remuda_agent_model::action::UnitSpec;
use remuda_api::link::{AnonymousVolume, KeptVolumes};
use remuda_api::volume::STORE_VOLUME;
use remuda_sys::clock::now_ms;
use remuda_sys::durable;

pub(super) use self::keepers::is_keeper;
pub use self::keepers::{leftover_keepers, remove_keeper};
pub(super) use self::ledger::is_generated_name;
use self::ledger::{Ledger, Mounted};
use self::state::{Retention, Round, lock};
use super::engine::{EngineError, LOOK_LIMIT};
use super::labels::{self, Role};
use super::shared::Shared;
use super::volumes;

/// The subject of problems with this work.
const PROBLEM: &str = "keep volumes";

/// The volumes of the `local` driver among a container's mounts.
fn mounted(points: Option<Vec<MountPoint>>) -> Vec<Mounted> {
    let local = points.into_iter().flatten().filter(|point| point.driver.as_deref() == Some("local"));
    local.filter_map(|point| Some(Mounted { name: point.name?, target: point.destination? })).collect()
}

impl Shared {
    /// Changes the ledger, reports it and saves it. A failed write is repeated at the next call.
    fn edit_ledger(&self, edit: impl FnOnce(&mut Ledger)) {
        let Retention { path, saved, .. } = &self.retention;
        let (mut ledger, mut saved) = (self.retention.ledger(), lock(saved));
        edit(&mut ledger);
        self.engine.set_anonymous_volumes(AnonymousVolume::normalized(ledger.current.clone()));
        if *ledger == *saved {
            return;
        }
        let json = serde_json::to_vec(&*ledger).map_err(io::Error::other);
        match json.and_then(|json| durable::write(path, &json, 0o600)) {
            Ok(()) => saved.clone_from(&ledger),
            Err(error) => tracing::warn!("save the list of anonymous volumes to {}: {error}", path.display()),
        }
    }

    /// Applies the server's decisions. It returns before any container of the same assignment is created.
    pub(super) fn keep_volumes(&self, kept: Option<&KeptVolumes>) {
        if let Some(kept) = kept.filter(|kept| !kept.retired.is_empty()) {
            self.edit_ledger(|ledger| ledger.retire(|volume| kept.retired.contains(&volume.name), now_ms()));
        }
        let named = kept.map(|kept| kept.named.clone());
        if std::mem::replace(&mut *lock(&self.retention.named), named.clone()) != named {
            self.engine.volumes_changed().notify_one();
        }
    }

    /// Whether the server has listed this named volume as one of this host's.
    pub(super) fn is_kept(&self, name: &str) -> bool {
        lock(&self.retention.named).iter().flatten().any(|kept| kept == name)
    }

    /// Protects a volume that the server does not list yet, until it sends its next list.
    pub(super) async fn protect_new_volume(&self, name: &str) -> Result<(), EngineError> {
        let _round = self.retention.has_left.lock().await;
        if let Some(named) = lock(&self.retention.named).as_mut().filter(|named| !named.iter().any(|kept| kept == name))
        {
            named.push(name.to_owned());
        }
        self.add_keeper(name).await
    }

    /// Gives the anonymous volume of a Swarm task to a replica. The keeper stops Swarm from deleting it with the task.
    pub(super) async fn adopt_anonymous(&self, volume: AnonymousVolume) -> Result<(), EngineError> {
        let _round = self.retention.has_left.lock().await;
        self.add_keeper(&volume.name).await?;
        self.edit_ledger(|ledger| {
            ledger.remove(&volume.name);
            ledger.retire(|other| other.replica == volume.replica && other.target == volume.target, now_ms());
            ledger.current.push(volume);
        });
        Ok(())
    }

    /// The spec of a unit's own container. None for a holder, and for a container that is not ours.
    fn unit_spec(&self, name: Option<&str>, all: Option<&HashMap<String, String>>) -> Option<UnitSpec> {
        labels::read(name?, all?, &self.owner).filter(|(role, _)| *role == Role::Unit).map(|(_, spec)| spec)
    }

    async fn volumes_of(&self, id: &str) -> Result<Option<(UnitSpec, Vec<Mounted>)>, EngineError> {
        match self.engine.ask(LOOK_LIMIT, |docker| async move { docker.inspect_container(id, None).await }).await {
            Ok(found) => {
                let spec =
                    self.unit_spec(found.name.as_deref(), found.config.and_then(|config| config.labels).as_ref());
                Ok(spec.map(|spec| (spec, mounted(found.mounts))))
            }
            Err(error) if error.is_missing() => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn record_new_container(&self, id: &str) -> Result<(), EngineError> {
        if let Some((spec, mounted)) = self.volumes_of(id).await? {
            self.edit_ledger(|ledger| ledger.record_newest(&spec, &mounted, now_ms()));
        }
        Ok(())
    }

    /// Records and protects the volumes of a container that is about to be removed.
    pub(super) async fn preserve_volumes(&self, id: &str) -> Result<(), EngineError> {
        let Some((spec, mounted)) = self.volumes_of(id).await? else { return Ok(()) };
        self.edit_ledger(|ledger| ledger.record(&spec, &mounted, now_ms()));
        // Docker does not prune a volume that has options.
        let has_options =
            |name: &str| spec.engine.mounts.iter().any(|one| one.source == name && !one.driver_options.is_empty());
        for volume in mounted.iter().filter(|volume| !has_options(&volume.name)) {
            // On a full disk, the removal matters more. The next round tries again.
            if let Err(error) = self.add_keeper(&volume.name).await {
                tracing::warn!("protect volume {} from pruning: {error}", volume.name);
            }
        }
        Ok(())
    }

    /// Records the volumes of all containers, releases expired volumes, and adds and removes keepers.
    pub(super) async fn maintain_volumes(&self, round: Round<'_>, listed: &[Volume]) {
        if *round.has_left {
            return;
        }
        for name in round.known.iter().filter(|name| listed.iter().all(|volume| volume.name != **name)) {
            tracing::warn!("the anonymous volume {name} was deleted outside Remuda");
            self.edit_ledger(|ledger| ledger.remove(name));
        }
        match self.maintain_listed(listed).await {
            Err(error @ EngineError::Refused { .. }) => self.problems.set(PROBLEM, error.to_string()),
            // An engine that does not respond is reported elsewhere.
            _ => self.problems.clear(PROBLEM),
        }
    }

    async fn maintain_listed(&self, listed: &[Volume]) -> Result<(), EngineError> {
        if listed.is_empty() {
            return Ok(());
        }
        // Listed before the ledger is read, because an anonymous volume is recorded before it gets its keeper.
        let protected = self.volumes_with_keeper().await?;
        let in_use = self.record_all_containers().await?;
        let expired: Vec<String> = self.retention.ledger().expired(now_ms()).cloned().collect();
        for name in expired {
            self.remove_keeper(&name).await?;
            tracing::info!("the retired anonymous volume {name} is no longer protected from `docker volume prune`");
            self.edit_ledger(|ledger| ledger.remove(&name));
        }
        let named = lock(&self.retention.named).clone();
        let mut wanted: BTreeSet<String> =
            self.retention.ledger().names().chain(named.iter().flatten()).cloned().collect();
        wanted.retain(|name| listed.iter().any(|volume| volume.name == *name && volume.options.is_empty()));
        wanted.extend(listed.iter().map(|volume| &volume.name).find(|name| *name == STORE_VOLUME).cloned());
        for name in wanted.iter().filter(|name| !protected.contains(*name) && !in_use.contains(*name)) {
            self.add_keeper(name).await?;
        }
        let is_listed = |name: &&String| listed.iter().any(|volume| volume.name == **name);
        for name in protected.difference(&wanted).filter(is_listed).filter(|_| named.is_some()) {
            self.remove_keeper(name).await?;
        }
        Ok(())
    }

    /// Also finds the volumes of containers that an earlier release created. Returns the names of all mounted volumes.
    async fn record_all_containers(&self) -> Result<BTreeSet<String>, EngineError> {
        let options =
            Some(ListContainersOptions { all: true, filters: Some(labels::filter(&self.owner)), ..Default::default() });
        let mut listed =
            self.engine.ask(LOOK_LIMIT, |docker| async move { docker.list_containers(options).await }).await?;
        listed.sort_by_key(|container| container.created);
        let mut in_use = BTreeSet::new();
        self.edit_ledger(|ledger| {
            for container in listed {
                let name = container.names.iter().flatten().next().map(String::as_str);
                let Some(spec) = self.unit_spec(name, container.labels.as_ref()) else { continue };
                let mounted = mounted(container.mounts);
                ledger.record(&spec, &mounted, now_ms());
                in_use.extend(mounted.into_iter().map(|volume| volume.name));
            }
        });
        Ok(in_use)
    }

    /// Deletes a volume with its keeper.
    pub(super) async fn remove_kept_volume(&self, name: &str) -> Result<(), EngineError> {
        let _round = self.retention.has_left.lock().await;
        self.remove_keeper(name).await?;
        volumes::remove(&self.engine, name).await
    }

    /// Leaves all volumes to the host's operator when the host leaves the fleet.
    pub(super) async fn release_volumes(&self, has_engine: bool) -> Result<(), EngineError> {
        let mut has_left = self.retention.has_left.lock().await;
        *has_left = true;
        if has_engine {
            for name in self.volumes_with_keeper().await? {
                self.remove_keeper(&name).await?;
            }
        }
        self.edit_ledger(|ledger| *ledger = Ledger::default());
        let _ = std::fs::remove_file(&self.retention.path);
        Ok(())
    }
}
