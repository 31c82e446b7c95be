//! Removes the containers and the dataplane that this host had before its data directory was lost.
//!
//! They cannot be adopted: a host that joins again gets a new node id and new addresses. Volumes are never touched.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail};

use crate::kernel::inside;
use crate::kernel::leftovers::{Dataplanes, restore_settings};
use crate::kernel::netlink::Netlink;
use crate::problems::Problems;
use crate::runtime::docker::leftovers as containers;
use crate::runtime::process::leftovers as processes;
use crate::runtime::{Attachment, Engine, docker};
use crate::{keeper, preflight};

/// The subject of the problem that is reported while Docker fails to remove containers.
const PROBLEM: &str = "leftover containers";
/// The pause between attempts to remove them.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// What is needed to tell this host's leftovers from the state of other agents on the machine.
struct Search {
    data_dir: PathBuf,
    /// The agent's fleet and node id. None if the host is leaving, so that nothing is kept.
    current: Option<(String, u16)>,
    dataplanes: Dataplanes,
}

impl Search {
    fn new(data_dir: &Path, current: Option<(String, u16)>) -> anyhow::Result<Search> {
        let dataplanes = Dataplanes::find(current.as_ref().map(|(_, node_id)| *node_id))?;
        Ok(Search { data_dir: data_dir.to_owned(), current, dataplanes })
    }

    fn attachment(&self, netns: &Path) -> Attachment {
        let interface = inside(netns, || Netlink::open()?.device("eth0"));
        Attachment { node_ids: self.dataplanes.connected_to(netns), has_interface: matches!(interface, Ok(Some(_))) }
    }

    /// Removes the Docker containers. Returns whether there were any.
    async fn remove_containers(&self, engine: &Engine) -> anyhow::Result<bool> {
        let current = self.current.as_ref().map(|(fleet, node_id)| (fleet.as_str(), *node_id));
        let found = containers::find(engine, &self.data_dir, current, &|netns| self.attachment(netns)).await?;
        // An agent that joins again takes over the keepers, so its volumes stay protected.
        let kept_volumes = match self.current {
            Some(_) => BTreeSet::new(),
            None => docker::leftover_keepers(engine, &self.data_dir, &found).await?,
        };
        if found.is_empty() && kept_volumes.is_empty() {
            return Ok(false);
        }
        self.ensure_unused()?;
        // Keepers go first, because a second attempt needs the other containers to recognise them.
        for volume in &kept_volumes {
            docker::remove_keeper(engine, volume).await?;
        }
        containers::remove(engine, &found).await?;
        Ok(true)
    }

    /// Removes the containers of the process runtime, and then the dataplane. Returns whether there was anything.
    async fn remove_rest(&self) -> anyhow::Result<bool> {
        let keeps_reachable = self.current.is_some();
        let mut orphans = processes::holders(&self.data_dir, keeps_reachable, &|netns| self.attachment(netns));
        if orphans.is_empty() && self.dataplanes.stale().is_empty() {
            return Ok(false);
        }
        self.ensure_unused()?;
        if !keeps_reachable || !self.data_dir.join(keeper::SOCKET).exists() {
            orphans.extend(processes::keepers());
        }
        processes::stop(orphans).await?;
        self.dataplanes.remove_stale()?;
        Ok(true)
    }

    fn ensure_unused(&self) -> anyhow::Result<()> {
        if let Some(pid) = self.dataplanes.user() {
            bail!(
                "another agent (process {pid}) is running on this host, with a different or deleted data directory: \
                 stop it first (`systemctl stop remuda-agent` or `kill {pid}`)"
            );
        }
        Ok(())
    }
}

/// Removes the leftovers before the agent opens its dataplane. If Docker is down or fails, its containers are removed
/// in the background later.
pub(crate) async fn remove_at_start(
    data_dir: &Path,
    engine: Option<&Engine>,
    current: (String, u16),
    problems: &Problems,
) -> anyhow::Result<()> {
    let search = Search::new(data_dir, Some(current))?;
    let mut unfinished = engine.cloned();
    if let Some(engine) = engine.filter(|engine| engine.state().borrow().is_there())
        && search.remove_containers(engine).await.is_ok()
    {
        unfinished = None;
    }
    search.remove_rest().await?;
    if let Some(engine) = unfinished {
        tokio::spawn(remove_containers_later(search, engine, problems.clone()));
    }
    Ok(())
}

async fn remove_containers_later(search: Search, engine: Engine, problems: Problems) {
    let mut state = engine.state();
    while state.wait_for(|state| state.is_there()).await.is_ok() {
        match search.remove_containers(&engine).await {
            Ok(_) => return problems.clear(PROBLEM),
            Err(error) => problems.set(PROBLEM, format!("{error:#}")),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Removes everything that Remuda runs on a host whose identity is lost. Returns whether there was anything.
///
/// Errors if an agent is still running, or if Docker is installed at `docker_socket` and does not respond.
pub async fn remove_all(data_dir: &Path, docker_socket: Option<&Path>) -> anyhow::Result<bool> {
    preflight::machine()?;
    let _lock = data_dir.exists().then(|| preflight::data_dir(data_dir)).transpose()?;
    let search = Search::new(data_dir, None)?;
    let mut had_containers = false;
    if let Some(engine) = docker::engine(data_dir, docker_socket.filter(|socket| socket.exists())).await {
        had_containers = search.remove_containers(&engine).await.context("remove the Docker containers")?;
        if had_containers {
            containers::remove_holder_image(&engine).await.context("remove the holder image")?;
        }
    }
    let had_rest = search.remove_rest().await?;
    restore_settings(data_dir)?;
    Ok(had_containers || had_rest)
}
