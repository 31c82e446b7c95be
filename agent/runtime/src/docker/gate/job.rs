//! The steps that create and start a unit behind a gate.

use std::time::{Duration, Instant};

use bollard::models::ContainerCreateBody;
use remuda_throttle::Backoff;

use super::{files, process, suits_unit, wrap};
use crate::docker::container::Container;
use crate::docker::files::folder;
use crate::docker::labels::Role;
use crate::docker::shared::Job;
use crate::docker::trouble::Trouble;

/// A gate reacts within a millisecond, unless its container is paused or has very little CPU.
const RELEASE_LIMIT: Duration = Duration::from_secs(30);
const POLL: Backoff = Backoff::from_millis(1, 100);

impl Job {
    /// Whether the unit starts behind a gate. A unit that has a container keeps its kind.
    pub(in crate::docker) fn uses_gate(&self) -> bool {
        match self.record().map(|record| (record.unit, record.holder)).unwrap_or_default() {
            (Some(unit), _) if unit.stays() => unit.has_gate,
            (_, Some(_)) => false,
            _ => suits_unit(&self.spec) && self.shared.engine.allows_gate(),
        }
    }

    /// Puts the gate before the container's entrypoint. The image is pulled if the engine lacks it.
    pub(in crate::docker) async fn add_gate(&self, body: &mut ContainerCreateBody) -> Result<(), Trouble> {
        let config = self.image_config().await?;
        let folder = folder(&self.shared.owner).join(&self.spec.name);
        // Only where it is needed, because an older agent cannot write the file again after a reboot.
        if self.shared.engine.omits_hostname_file() {
            let binds = body.host_config.get_or_insert_default().binds.get_or_insert_default();
            binds.extend(files::hostname_bind(&self.spec, &folder));
        }
        wrap(body, &self.spec, config, &folder).map_err(Trouble::new)
    }

    /// A sidekick that was added to a running primary finds no holder, and joins the primary's own container.
    pub(in crate::docker) fn join_gated_primary(&self, body: &mut ContainerCreateBody) {
        let primary = self.shared.table.get(&self.spec.beside).and_then(|record| record.unit);
        if self.spec.network_mode == "shared" && primary.is_some_and(|primary| primary.has_gate) {
            let (host, name) = (body.host_config.get_or_insert_default(), &self.spec.beside);
            host.network_mode = Some(format!("container:{}", Role::Unit.container_name(name)));
            host.binds.get_or_insert_default().extend(files::binds(&self.spec, &folder(&self.shared.owner).join(name)));
        }
    }

    /// Writes the gate and the network's files. Like Docker, it resets those at every start.
    pub(in crate::docker) async fn place_gate(&self, container_id: String) -> Result<(), Trouble> {
        let spec = self.spec.clone();
        let placed =
            self.shared.in_folder(&self.spec.name, move |folder| files::write(&spec, &container_id, folder)).await;
        placed.map_err(|error| Trouble::new(format!("write the container's network files to memory: {error}")))
    }

    /// Lets a waiting gate execute the application, and returns when it has.
    pub(in crate::docker) async fn open_gate(&self, unit: &Container) -> Result<(), Trouble> {
        let (deadline, mut backoff) = (Instant::now() + RELEASE_LIMIT, POLL);
        while unit.lives() && process::release(unit.pid) {
            if Instant::now() > deadline {
                return Err(Trouble::new("start: the container's first process does not respond: is it paused?"));
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
        self.shared.table.update(&self.spec.name, |record| {
            record.unit.iter_mut().filter(|now| now.pid == unit.pid).for_each(|now| now.is_waiting = false);
        });
        Ok(())
    }
}
