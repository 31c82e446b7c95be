//! Gives a new container the anonymous volumes of its replica's previous one, as Docker Compose does.

use std::path::Path;

use bollard::models::{ContainerCreateBody, Mount, MountType};
use remuda_api::names::replica_name;
use remuda_api::swarm::GLOBAL_REPLICA;

use crate::docker::record::Record;
use crate::docker::shared::Job;
use crate::docker::trouble::Trouble;

impl Job {
    /// Mounts each volume of the replica at whose path Docker would otherwise create an empty one.
    pub(in crate::docker) async fn inherit_volumes(&self, body: &mut ContainerCreateBody) -> Result<(), Trouble> {
        let replica = replica_name(&self.spec.name);
        let mut volumes = self.shared.retention.ledger().current.clone();
        // The volumes of a global Swarm service were adopted before this host's replica had a number.
        let global = replica.rsplit_once('-').map(|(prefix, _)| format!("{prefix}-{GLOBAL_REPLICA}"));
        volumes.retain(|volume| volume.replica == replica || global.as_ref() == Some(&volume.replica));
        // A server that does not know the volumes lets two containers overlap. They must not share their files.
        let is_writer = |other: &Record| replica_name(&other.spec.name) == replica && other.is_running();
        if volumes.is_empty() || self.shared.table.all().iter().any(is_writer) {
            return Ok(());
        }
        let of_image = self.image_config().await?.volumes.unwrap_or_default();
        let mounts = body.host_config.get_or_insert_default().mounts.get_or_insert_default();
        for volume in volumes {
            let is_target = |path: &str| Path::new(path) == Path::new(&volume.target);
            let declared = mounts.iter_mut().find(|mount| mount.target.as_deref().is_some_and(is_target));
            match (self.spec.engine.mount_at(&volume.target), declared) {
                (Some(own), Some(mount)) if own.is_anonymous() => mount.source = Some(volume.name),
                (None, None) if of_image.iter().any(|path| is_target(path)) => {
                    let (source, target) = (Some(volume.name), Some(volume.target));
                    mounts.push(Mount { typ: Some(MountType::VOLUME), source, target, ..Mount::default() });
                }
                _ => {}
            }
        }
        Ok(())
    }
}
