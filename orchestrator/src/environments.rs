//! The fleets of one server. Each environment is a [`Fleet`] with a store and a key for secrets of its own, so nothing that works on
//! one can see another, whatever it forgets to check. They share port and CA.
//!
//! The default environment lives in the data directory itself, and its state says which others there are; these live in
//! `environments/ID/`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use remuda_decide::state::{FleetRecord, State};

use crate::fleet::Fleet;
use crate::images::store::{ImageStore, collect_periodically};
use crate::passwords;
use crate::pki::{self, Ca};
use crate::prefix6::{self, Ipv6Prefix};
use crate::store::STORE_FILE;
use crate::store::redb::RedbStore;
use crate::vault::{KEY_FILE, Vault};

/// In the data directory.
const FOLDER: &str = "environments";

pub struct Environments {
    pub default: Arc<Fleet>,
    /// By id.
    others: Mutex<BTreeMap<u32, Arc<Fleet>>>,
    /// See [`Environments::alone`].
    turn: tokio::sync::Mutex<()>,
    common: Common,
}

/// What is the same for all.
pub struct Common {
    pub data_dir: PathBuf,
    pub ca: Arc<Ca>,
    /// `ADDR:PORT` that new hosts dial.
    pub address: String,
    pub control_lost_timeout: Duration,
}

impl Environments {
    /// All of a data directory; where there is none yet, the default one begins as `first`.
    pub async fn open(common: Common, first: FleetRecord, prefix6: Option<Ipv6Prefix>) -> anyhow::Result<Arc<Self>> {
        let default = common.open(&common.data_dir, first, prefix6).await?;
        let all = Environments { default, others: Mutex::default(), turn: tokio::sync::Mutex::new(()), common };
        all.follow().await?;
        Ok(Arc::new(all))
    }

    /// The default one first.
    pub fn all(&self) -> Vec<Arc<Fleet>> {
        std::iter::once(&self.default).chain(self.others().values()).cloned().collect()
    }

    /// The first of whose state this is so.
    pub fn find(&self, is_it: impl Fn(&State) -> bool) -> Option<Arc<Fleet>> {
        self.all().into_iter().find(|fleet| is_it(&fleet.state()))
    }

    pub fn named(&self, name: &str) -> Option<Arc<Fleet>> {
        self.find(|state| state.fleet.environment == name)
    }

    /// Does what looks at several environments while nothing else of that kind is done: a host joins, an environment comes or
    /// goes. Runs to its end even if the caller goes away.
    pub async fn alone<W>(self: &Arc<Self>, work: impl FnOnce(Arc<Self>) -> W) -> W::Output
    where
        W: Future<Output: Send> + Send + 'static,
    {
        let (all, work) = (self.clone(), work(self.clone()));
        let task = tokio::spawn(async move {
            let _turn = all.turn.lock().await;
            work.await
        });
        match task.await.map_err(tokio::task::JoinError::try_into_panic) {
            Ok(done) => done,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // The runtime ends, and the caller with it.
            Err(Err(_)) => std::future::pending().await,
        }
    }

    /// Opens those that the default one names, and removes those that it named until now.
    pub async fn follow(&self) -> anyhow::Result<()> {
        let state = self.default.state();
        let is_gone = |id: &u32, _: &mut Arc<Fleet>| state.environments.values().all(|named| named.id != *id);
        let gone: Vec<_> = self.others().extract_if(.., is_gone).collect();
        for (id, fleet) in gone {
            fleet.close().await;
            let folder = self.folder(id);
            fs::remove_dir_all(&folder)
                .with_context(|| format!("cannot delete {}: remove it manually", folder.display()))?;
        }
        for named in state.environments.values() {
            if self.others().contains_key(&named.id) {
                continue;
            }
            let folder = self.folder(named.id);
            let first = FleetRecord { tunnel_port: state.fleet.tunnel_port, ..named.fleet() };
            let opened = self.common.open(&folder, first, state.fleet.prefix6.map(Ipv6Prefix::Given)).await;
            let fleet = opened.with_context(|| format!("environment {}", named.name))?;
            self.others().insert(named.id, fleet);
        }
        Ok(())
    }

    /// Before the default environment names it: one that is named and has no folder has lost it.
    pub fn make_folder(&self, id: u32) -> anyhow::Result<()> {
        let folder = self.folder(id);
        let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(&folder);
        let flush = |folder: &Path| fs::File::open(folder)?.sync_all();
        let kept = made.and_then(|()| folder.ancestors().take(3).try_for_each(flush));
        kept.with_context(|| format!("cannot create {}", folder.display()))
    }

    /// Where another environment than the default one is kept.
    pub fn folder(&self, id: u32) -> PathBuf {
        self.common.data_dir.join(FOLDER).join(id.to_string())
    }

    /// Lets changes in progress finish and closes every store.
    pub async fn close(&self) {
        let _turn = self.turn.lock().await;
        for fleet in self.all() {
            fleet.close().await;
        }
    }

    fn others(&self) -> MutexGuard<'_, BTreeMap<u32, Arc<Fleet>>> {
        self.others.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Common {
    /// The fleet that is kept in `folder`; one that begins as `first` where there is none.
    async fn open(&self, folder: &Path, first: FleetRecord, prefix6: Option<Ipv6Prefix>) -> anyhow::Result<Arc<Fleet>> {
        // Made anew, it would tell all of its hosts that they were removed.
        ensure!(
            folder.is_dir(),
            "{} is missing: restore it from a backup, or create it empty to reset the environment",
            folder.display()
        );
        let vault = Vault::open(folder).map_err(|why| anyhow!("{why}: restore this file from a backup"))?;
        let store = Arc::new(RedbStore::open(&folder.join(STORE_FILE))?);
        if let Err(error) = passwords::migrate(&vault, &store).await {
            tracing::error!(%error, "cannot encrypt the stored registry passwords; the next start tries again");
        }
        let images = Arc::new(ImageStore::open(folder)?);
        let fleet = Fleet::open(store, self.ca.clone(), vault, self.address.clone(), self.control_lost_timeout).await?;
        tokio::spawn(collect_periodically(Arc::downgrade(fleet.images.get_or_init(|| images)), fleet.watch()));
        let mut closed = fleet.vault.closed(&fleet.state());
        let registries = passwords::unreadable(&fleet.vault, &fleet.state()).join(", ");
        closed.extend((!registries.is_empty()).then(|| format!("the credentials for {registries}")));
        if !closed.is_empty() {
            tracing::error!(
                "{} cannot decrypt {}: containers that use them will not start; restore the file from a backup, or \
                 create them again",
                folder.join(KEY_FILE).display(),
                closed.join(", ")
            );
        }
        let prefix6 = prefix6::settle(prefix6, fleet.state().fleet.prefix6).map_err(|why| anyhow!(why))?;
        let begun = fleet.change(move |state, _| {
            let record = Arc::make_mut(&mut state.fleet);
            if record.overlay_pools.is_empty() {
                *record = FleetRecord { hash_seed: rand::random(), ..first };
            }
            // A store of a version without gossip has none either.
            if record.gossip_key.is_empty() {
                record.gossip_key = pki::hex(&rand::random::<[u8; 32]>());
            }
            record.prefix6 = prefix6;
            Ok::<(), Infallible>(())
        });
        begun.await?;
        Ok(fleet)
    }
}
