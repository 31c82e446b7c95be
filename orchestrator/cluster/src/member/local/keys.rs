//! Applies the phases of a rotation of etcd's keys to a running server.

use anyhow::{Context, Result, ensure};
use remuda_api::rotation::EtcdPhase;

use super::Members;
use crate::key::ClusterKey;
use crate::member::config::Backend;
use crate::member::process::{self, Member};
use crate::member::protocol::KeyStatus;
use crate::member::rotation::{self, Delivery};

impl Members {
    /// Applies `phase` with the keys in `envelope`, unless `key` has reached `step`. Restarts the etcd member, so the
    /// future must not be dropped.
    pub async fn rotate(&self, key: &ClusterKey, step: u64, phase: EtcdPhase, envelope: &[u8]) -> Result<()> {
        let is_stopped = self.is_stopped.lock().await;
        ensure!(!*is_stopped && !*self.is_retired.borrow(), "the server is stopping");
        if key.step() >= step {
            return Ok(());
        }
        let outcome = self.apply_phase(key, step, phase, envelope).await;
        let keys = &mut self.inner().keys;
        (keys.step, keys.error) = (key.step(), outcome.as_ref().err().map(|error| format!("{error:#}")));
        outcome
    }

    /// The key file records the step and is written last, so a server that is killed repeats the phase.
    async fn apply_phase(&self, key: &ClusterKey, step: u64, phase: EtcdPhase, envelope: &[u8]) -> Result<()> {
        let delivery = Delivery::decrypt(&self.data_dir, envelope)?;
        let (running, etcd) = self.inner().cluster.clone().context("this server has no etcd")?;
        let (config, identity) = (delivery.apply(phase, running.clone()), self.identity());
        config.save(&self.data_dir)?;
        if let Backend::Managed(managed) = &config.backend
            && config.backend != running.backend
        {
            let member = self.inner().member.take();
            if let Some(member) = member {
                member.stop().await;
            }
            let (data_dir, managed) = (self.data_dir.clone(), managed.clone());
            let start = move || {
                process::wait_for_ports(&identity)?;
                Member::start(&data_dir, &identity, &managed)
            };
            let member = tokio::task::spawn_blocking(start).await??;
            let settings = member.settings();
            self.inner().member = Some(member);
            etcd.reconfigure(settings).await?;
        }
        {
            let mut inner = self.inner();
            (inner.cluster, inner.peers) = (Some((config, etcd)), None);
        }
        key.advance(&self.data_dir, step, phase, &delivery.keys.cluster_key).context("cannot save the cluster key")
    }

    /// The status when the server starts, or creates its cluster.
    pub(super) fn read_key_status(&self) -> KeyStatus {
        let step = ClusterKey::load(&self.data_dir).ok().flatten().map_or(0, |key| key.step());
        match rotation::public_key(&self.data_dir) {
            Ok(public_key) => KeyStatus { public_key, step, error: None },
            Err(error) => KeyStatus { public_key: String::new(), step, error: Some(format!("{error:#}")) },
        }
    }
}
