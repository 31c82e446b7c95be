//! Moves the stores of a running server from redb to etcd.
//!
//! Changes wait while all stores are copied in one commit. Writing the cluster key to disk completes the migration:
//! after a crash before that, redb is still valid, and the next attempt starts again with a new key.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use remuda_cluster::election::Election;
use remuda_cluster::etcd::Etcd;
use remuda_cluster::key::ClusterKey;
use remuda_cluster::replica::Replica;
use remuda_cluster::term::Term;

use crate::audit;
use crate::data_dir::{self, AUDIT_FILE, ENVIRONMENTS_DIR};
use crate::environments::Environments;
use crate::environments::shared::store_name;
use crate::store::STORE_FILE;
use crate::store::etcd::{EtcdStore, Source};
use crate::vault::KEY_FILE;

/// In the cluster directory.
const RETIRED_DIR: &str = "before-migration";

/// Makes this server the leader of a new cluster on `etcd`, unless it is in one already. Agents stay connected.
pub async fn migrate(environments: &Arc<Environments>, etcd: Etcd) -> anyhow::Result<ClusterKey> {
    let migrated = environments.alone(|environments| async move {
        match environments.common().replication.key() {
            Some(key) => Ok(key),
            None => copy(&environments, etcd).await.context("cannot move the state to etcd; it stays on this server"),
        }
    });
    migrated.await
}

async fn copy(environments: &Environments, etcd: Etcd) -> anyhow::Result<ClusterKey> {
    let (common, key) = (environments.common(), ClusterKey::generate());
    let directory = common.data_dir.join(remuda_cluster::DIR);
    data_dir::create_private(&directory).with_context(|| format!("cannot create {}", directory.display()))?;
    let election = Election::new(Replica::open(etcd, key.clone(), &common.data_dir), common.address.clone());
    let term = election.create().await?;
    if let Err(error) = switch(environments, election, term.clone()).await {
        // A key file that could not be removed makes the next start use etcd.
        if !ClusterKey::path(&common.data_dir).exists() {
            term.discard().await;
        }
        return Err(error);
    }
    retire_files(&common.data_dir);
    tracing::info!("moved the state to etcd, below /remuda/{}/", key.id());
    Ok(key)
}

async fn switch(environments: &Environments, election: Election, term: Arc<Term>) -> anyhow::Result<()> {
    let common = environments.common();
    let fleets = environments.all();
    // An environment that could not be opened would be lost.
    let named = environments.default.state().environments.len();
    anyhow::ensure!(fleets.len() == named + 1, "an environment is not open: restart the server");
    let (mut pauses, mut stores, mut changes) = (Vec::new(), Vec::new(), Vec::new());
    for fleet in &fleets {
        pauses.push(fleet.pause().await);
        let store = EtcdStore::open(Source::Leader(term.clone()), &store_name(&fleet.state()));
        changes.extend(store.import(fleet.store().load().await?, &fleet.vault.key_file_text()));
        stores.push(store);
    }
    let mut audit_writer = environments.audit.writer.lock().await;
    let audit_store = EtcdStore::open(Source::Leader(term.clone()), audit::STORE_NAME);
    changes.extend(audit_store.import(audit_writer.store.load().await?, ""));
    term.commit(changes).await?;
    term.replica.save().await;
    if let Err(error) = term.replica.key().save(&common.data_dir) {
        // The file may exist although it could not be flushed.
        let path = ClusterKey::path(&common.data_dir);
        let _ = fs::remove_file(&path);
        return Err(error).with_context(|| format!("cannot write {}", path.display()));
    }
    for (fleet, store) in fleets.iter().zip(stores) {
        fleet.replace_store(Arc::new(store)).close().await;
    }
    std::mem::replace(&mut audit_writer.store, Arc::new(audit_store)).close().await;
    environments.share(term.clone());
    common.replication.set_term(Some(term));
    common.replication.enable(election);
    drop(pauses);
    Ok(())
}

/// Moves the outdated stores and their keys aside, so that an older version of Remuda cannot start from them.
pub(crate) fn retire_files(data_dir: &Path) {
    let others = fs::read_dir(data_dir.join(ENVIRONMENTS_DIR)).into_iter().flatten().flatten();
    for folder in others.map(|entry| entry.path()).chain([data_dir.to_owned()]) {
        let relative = folder.strip_prefix(data_dir).unwrap_or(Path::new(""));
        let target = data_dir.join(remuda_cluster::DIR).join(RETIRED_DIR).join(relative);
        for name in [STORE_FILE, KEY_FILE, AUDIT_FILE] {
            if let Err(error) = retire(&folder.join(name), &target.join(name)) {
                tracing::warn!("cannot move {}, which is no longer used: {error}", folder.join(name).display());
            }
        }
    }
}

fn retire(from: &Path, to: &Path) -> io::Result<()> {
    if from.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        return Ok(());
    }
    to.parent().map_or(Ok(()), data_dir::create_private)?;
    fs::rename(from, to)
}
