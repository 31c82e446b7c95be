//! Named volumes: made before they are used, removed when somebody asks.

use std::collections::HashMap;

use bollard::models::VolumeCreateRequest;
use bollard::query_parameters::RemoveVolumeOptions;
use remuda_api::engine::Mount;

use super::engine::{CHANGE_LIMIT, Engine, EngineError, LOOK_LIMIT};
use super::labels;
use super::shared::Job;
use super::trouble::Trouble;

/// Each read returns a new random UUID; see random(4).
const RANDOM_UUID: &str = "/proc/sys/kernel/random/uuid";

impl Job {
    /// Every named volume is there afterwards; an external one, or one with an ID, must be there already.
    pub(super) async fn make_volumes(&self) -> Result<(), Trouble> {
        let named = self.spec.engine.mounts.iter().filter(|m| m.kind == "volume" && !m.source.is_empty());
        for mount in named {
            match mount.is_external {
                _ if !mount.volume_id.is_empty() => self.verify_volume(mount).await?,
                true => self.find_volume(&mount.source).await?,
                false => self.make_volume(mount).await?,
            }
        }
        Ok(())
    }

    /// Docker creates the missing source of a bind mount that it relabels, even if that has to exist.
    pub(super) async fn require_bind_sources(&self) -> Result<(), Trouble> {
        for mount in self.spec.engine.mounts.iter().filter(|mount| mount.must_exist && !mount.relabel.is_empty()) {
            let (path, source) = (mount.source.clone(), &mount.source);
            let exists = super::files::where_the_engine_is(&self.shared.engine, move || std::fs::exists(path)).await;
            if !exists.map_err(|error| Trouble::new(format!("inspect the bind source {source}: {error}")))? {
                return Err(Trouble::new(format!(
                    "bind source path does not exist: {source}; create the path on this host, or mount a different one"
                )));
            }
        }
        Ok(())
    }

    /// Docker would create a missing volume, and the container would start without its data.
    async fn verify_volume(&self, mount: &Mount) -> Result<(), Trouble> {
        let (name, host) = (mount.source.as_str(), &self.shared.host);
        let look = |docker: bollard::Docker| async move { docker.inspect_volume(name).await };
        let problem = match self.shared.engine.ask(LOOK_LIMIT, look).await {
            Ok(found) if labels::volume_id(&found.labels) == mount.volume_id => return Ok(()),
            Ok(_) => format!(
                "volume {name} on host {host} is not the one that held the data (its ID differs). To use its present \
                 contents instead, run `remuda volume adopt {name} {host}`"
            ),
            Err(error) if error.is_missing() => format!(
                "volume {name} is missing on host {host}. Restore it on any host and run `remuda volume adopt {name} \
                 HOST`. To abandon the data and start with an empty volume, run `remuda volume rm --force-move {name}`"
            ),
            Err(error) => return Err(Trouble::of(format!("inspect volume {name}"))(error)),
        };
        self.shared.engine.volumes_changed().notify_one();
        Err(Trouble::new(problem))
    }

    async fn find_volume(&self, name: &str) -> Result<(), Trouble> {
        let look = |docker: bollard::Docker| async move { docker.inspect_volume(name).await };
        match self.shared.engine.ask(LOOK_LIMIT, look).await {
            Ok(_) => Ok(()),
            Err(error) if error.is_missing() => Err(Trouble::new(format!(
                "the external volume {name} does not exist on host {}: restore it there, or create an empty one \
                 with `docker volume create {name}`",
                self.shared.host
            ))),
            Err(error) => Err(Trouble::of(format!("inspect volume {name}"))(error)),
        }
    }

    /// One that exists is as it is: the engine keeps it, and refuses another driver.
    async fn make_volume(&self, mount: &Mount) -> Result<(), Trouble> {
        let id = std::fs::read_to_string(RANDOM_UUID).map_err(|error| {
            Trouble::new(format!("create an ID for volume {}: {RANDOM_UUID}: {error}", mount.source))
        })?;
        let request = request(mount, labels::of_volume(&self.spec, &self.shared.owner, id.trim()));
        let made = self.shared.change(|docker| async move { docker.create_volume(request).await }).await;
        self.shared.engine.volumes_changed().notify_one();
        made.map(drop).map_err(Trouble::of(format!("create volume {}", mount.source)))
    }
}

fn request(mount: &Mount, labels: HashMap<String, String>) -> VolumeCreateRequest {
    let option = |text: &String| {
        let (key, value) = text.split_once('=').unwrap_or((text, ""));
        (key.to_owned(), value.to_owned())
    };
    VolumeCreateRequest {
        name: Some(mount.source.clone()),
        driver: Some(if mount.driver.is_empty() { "local".into() } else { mount.driver.clone() }),
        driver_opts: Some(mount.driver_options.iter().map(option).collect()),
        labels: Some(labels),
        ..VolumeCreateRequest::default()
    }
}

/// Removes a volume with its data; one that is not there is removed already. Errors with the engine's words while a
/// container uses it.
pub(super) async fn remove(engine: &Engine, name: &str) -> Result<(), EngineError> {
    let remove = |docker: bollard::Docker| async move { docker.remove_volume(name, None::<RemoveVolumeOptions>).await };
    let removed = engine.ask(CHANGE_LIMIT, remove).await;
    engine.volumes_changed().notify_one();
    match removed {
        Err(error) if !error.is_missing() => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_is_made_with_its_driver_and_what_that_wants() {
        let mount = Mount {
            source: "shop_db".into(),
            driver_options: vec!["type=nfs".into(), "o=addr=10.0.0.1,rw".into()],
            ..Mount::default()
        };
        let request = request(&mount, HashMap::new());
        assert_eq!(request.driver.as_deref(), Some("local"));
        let options = request.driver_opts.expect("options");
        assert_eq!((options["type"].as_str(), options["o"].as_str()), ("nfs", "addr=10.0.0.1,rw"));
    }
}
