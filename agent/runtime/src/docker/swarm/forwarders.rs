//! The Swarm tasks on this engine that stand in for imported services.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use bollard::query_parameters::{EventsOptions, TagImageOptions};
use futures::StreamExt;
use remuda_api::swarm::{FORWARDER_IMAGE, FORWARDER_LABEL};

use super::Swarm;
use crate::docker::engine::{CHANGE_LIMIT, EngineError, LOOK_LIMIT};
use crate::docker::hold_image::HoldImage;
use crate::docker::labels;

/// The running container of a forwarder.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Forwarder {
    /// `STACK/SERVICE` of the service in the fleet.
    pub service: String,
    pub namespace: PathBuf,
}

impl Swarm {
    /// The IDs of the running containers that have a forwarder's label. [`Swarm::forwarder`] confirms each.
    pub async fn forwarder_ids(&self) -> Result<Vec<String>, EngineError> {
        let containers = self.containers(FORWARDER_LABEL.to_owned()).await?;
        Ok(containers.into_iter().filter_map(|container| container.id).collect())
    }

    /// None unless the container is a forwarder. A user of the fleet can set any label, and must not get a path to
    /// another service that way.
    pub async fn forwarder(&self, id: &str) -> Result<Option<Forwarder>, EngineError> {
        let inspect = |docker: bollard::Docker| async move { docker.inspect_container(id, None).await };
        let found = self.0.engine.ask(LOOK_LIMIT, inspect).await?;
        let (config, pid) = (found.config.unwrap_or_default(), found.state.and_then(|state| state.pid).unwrap_or(0));
        let all = config.labels.unwrap_or_default();
        let is_forwarder = pid > 0 && config.image.as_deref() == Some(FORWARDER_IMAGE) && labels::unit(&all).is_none();
        let service = all.get(FORWARDER_LABEL).filter(|_| is_forwarder).cloned();
        Ok(service.map(|service| Forwarder { service, namespace: format!("/proc/{pid}/ns/net").into() }))
    }

    /// Waits until a forwarder has started after `since`. Returns false if the engine is lost first.
    pub async fn forwarder_started(&self, since: SystemTime) -> bool {
        let filters = [("type", "container"), ("event", "start"), ("label", FORWARDER_LABEL)];
        let filters = HashMap::from(filters.map(|(key, value)| (key.to_owned(), vec![value.to_owned()])));
        let since = since.duration_since(UNIX_EPOCH).unwrap_or_default();
        let since = Some(format!("{}.{:09}", since.as_secs(), since.subsec_nanos()));
        let Ok(docker) = self.0.engine.client(LOOK_LIMIT) else { return false };
        let mut events = docker.events(Some(EventsOptions { since, until: None, filters: Some(filters) }));
        matches!(events.next().await, Some(Ok(_)))
    }

    /// A forwarder runs the program of a holder, under a name that is the same for all releases and architectures.
    pub(super) async fn provide_forwarder_image(&self) -> Result<(), EngineError> {
        let _alone = self.0.importing.lock().await;
        HoldImage::import(&self.0.engine).await?;
        let (repo, tag) = FORWARDER_IMAGE.rsplit_once(':').unwrap_or_default();
        let options = Some(TagImageOptions { repo: Some(repo.to_owned()), tag: Some(tag.to_owned()) });
        let tag = |docker: bollard::Docker| async move { docker.tag_image(HoldImage::name(), options).await };
        self.0.engine.ask(CHANGE_LIMIT, tag).await
    }
}
