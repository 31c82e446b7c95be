//! The fleets of one server. Each environment is a [`Fleet`] with a store and a key for secrets of its own, so nothing that works on
//! one can see another, whatever it forgets to check. They share port and CA.
//!
//! The default environment lives in the data directory itself, and its state says which others there are; these live in
//! `environments/ID/`. With several servers, their stores and keys are in etcd instead (`shared`).

pub(crate) mod shared;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use remuda_api::event::EventKind;
use remuda_decide::state::{FleetRecord, State};
use remuda_sys::supervise;

use crate::audit::Audit;
use crate::backup::status::Status;
use crate::data_dir::{self, first_start};
use crate::fleet::Fleet;
use crate::images::store::{ImageStore, collect_periodically};
use crate::members::Members;
use crate::passwords;
use crate::pki::{self, Ca};
use crate::prefix6::{self, Ipv6Prefix};
use crate::replicated::replication::Replication;
use crate::store::etcd::{EtcdStore, Source};
use crate::store::redb::RedbStore;
use crate::store::{STORE_FILE, StoreError};
use crate::vault::{KEY_FILE, Vault, check};

pub struct Environments {
    pub default: Arc<Fleet>,
    pub backups: Status,
    pub audit: Arc<Audit>,
    pub limits: Arc<remuda_login::limits::Limits>,
    /// By login provider: why its last round of checks was incomplete.
    pub(crate) user_check_errors: Mutex<BTreeMap<String, String>>,
    /// By id.
    others: Mutex<BTreeMap<u32, Arc<Fleet>>>,
    /// See [`Environments::alone`].
    turn: tokio::sync::Mutex<()>,
    common: Common,
    /// Unset while the stores are redb files.
    source: OnceLock<Source>,
}

/// What is the same for all.
#[derive(Clone)]
pub struct Common {
    pub data_dir: PathBuf,
    pub ca: Arc<Ca>,
    /// `ADDR:PORT` that new hosts dial.
    pub address: String,
    pub control_lost_timeout: Duration,
    /// The server's command-line flags, which backups record.
    pub arguments: Vec<String>,
    pub replication: Arc<Replication>,
    pub members: Arc<Members>,
}

impl Environments {
    /// All of a data directory; where there is none yet, the default one begins as `first`.
    pub async fn open(common: Common, first: FleetRecord, prefix6: Option<Ipv6Prefix>) -> anyhow::Result<Arc<Self>> {
        let default = common.open(&common.data_dir, first, prefix6).await?;
        let audit = Audit::open_file(&common.data_dir).await?;
        let all = Environments::of(common, default, audit, None);
        all.follow().await?;
        Ok(Arc::new(all))
    }

    fn of(common: Common, default: Arc<Fleet>, audit: Arc<Audit>, source: Option<Source>) -> Environments {
        let (backups, turn) = (Status::default(), tokio::sync::Mutex::new(()));
        let source = source.map_or_else(OnceLock::new, OnceLock::from);
        let (limits, user_check_errors, others) = Default::default();
        Environments { default, backups, audit, limits, user_check_errors, others, turn, common, source }
    }

    pub fn common(&self) -> &Common {
        &self.common
    }

    /// The default one first.
    pub fn all(&self) -> Vec<Arc<Fleet>> {
        std::iter::once(&self.default).chain(self.others().values()).cloned().collect()
    }

    /// The current state of each environment.
    pub fn states(&self) -> Vec<Arc<State>> {
        self.all().iter().map(|fleet| fleet.state()).collect()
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
        let (all, work) = (self.clone(), remuda_access::trail::carry(work(self.clone())));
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
        let removed = self.remove_unnamed().await;
        self.purge().await?;
        removed?;
        let state = self.default.state();
        for named in state.environments.values() {
            if self.others().contains_key(&named.id) {
                continue;
            }
            let folder = self.folder(named.id);
            let mut first = FleetRecord { tunnel_port: state.fleet.tunnel_port, ..named.fleet() };
            first.settings.encryption = state.fleet.settings.encryption;
            let prefix6 = state.fleet.prefix6.map(Ipv6Prefix::Given);
            let opened = match self.source.get().map(|source| EtcdStore::open(source.clone(), &named.id.to_string())) {
                Some(store) => self.common.open_shared(store, &folder, first, prefix6).await,
                None => self.common.open(&folder, first, prefix6).await,
            };
            let fleet = opened.with_context(|| format!("environment {}", named.name))?;
            self.others().insert(named.id, fleet);
        }
        Ok(())
    }

    async fn remove_unnamed(&self) -> anyhow::Result<()> {
        let state = self.default.state();
        let is_gone = |id: &u32, _: &mut Arc<Fleet>| state.environments.values().all(|named| named.id != *id);
        let gone: Vec<_> = self.others().extract_if(.., is_gone).collect();
        for (id, fleet) in gone {
            fleet.close().await;
            let folder = self.folder(id);
            fs::remove_dir_all(&folder)
                .with_context(|| format!("cannot delete {}: remove it manually", folder.display()))?;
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
        data_dir::environment(&self.common.data_dir, id)
    }

    /// Lets changes in progress finish and closes every store.
    pub async fn close(&self) {
        let _turn = self.turn.lock().await;
        for fleet in self.all() {
            fleet.close().await;
        }
        self.audit.close().await;
    }

    fn others(&self) -> MutexGuard<'_, BTreeMap<u32, Arc<Fleet>>> {
        self.others.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Common {
    /// The fleet that is kept in `folder`; one that begins as `first` where there is none.
    async fn open(&self, folder: &Path, first: FleetRecord, prefix6: Option<Ipv6Prefix>) -> anyhow::Result<Arc<Fleet>> {
        // Made anew, it would tell all of its hosts that they were removed.
        ensure!(folder.is_dir(), "{} is missing: {}", folder.display(), data_dir::store_advice(&self.data_dir, folder));
        let is_new = first_start::begin(&self.data_dir, folder)?;
        let (store, vault) = self.open_files(folder, is_new).await?;
        if let Err(error) = passwords::migrate(&vault, &store).await {
            tracing::error!(%error, "cannot encrypt the stored passwords and tokens; the next start tries again");
        }
        let images = Arc::new(ImageStore::open(folder)?);
        let fleet = Fleet::open(store, self.ca.clone(), vault, self.address.clone(), self.control_lost_timeout).await?;
        begin(&fleet, images, folder, first, prefix6).await?;
        if is_new {
            first_start::finish(folder)?;
        }
        Ok(fleet)
    }

    /// Opens the store and its secrets key, and checks that they belong together. Only a new folder gets new files.
    async fn open_files(&self, folder: &Path, is_new: bool) -> anyhow::Result<(Arc<RedbStore>, Vault)> {
        let (path, store_advice) = (folder.join(STORE_FILE), || data_dir::store_advice(&self.data_dir, folder));
        let store = RedbStore::open(&path).map_err(|error| match error {
            StoreError::Damaged { .. } => anyhow!("{error}: {}", store_advice()),
            other => other.into(),
        })?;
        let stored = check::load(&store).await?;
        ensure!(is_new || stored.revision > 0, "{} contains no fleet: {}", path.display(), store_advice());
        let key_advice = || {
            format!(
                "put the original file back, or {}, or give up the stored secrets, configs, certificate keys and \
                 credentials with {}",
                data_dir::restore_advice(&self.data_dir),
                data_dir::command(&self.data_dir, "recover secrets-key")
            )
        };
        let vault = if is_new { Vault::open(folder) } else { Vault::load(folder) };
        let vault = vault.map_err(|why| if is_new { anyhow!(why) } else { anyhow!("{why}: {}", key_advice()) })?;
        ensure!(
            !check::is_wrong_key(&vault, &stored),
            "{} is not the key of this store: {}",
            folder.join(KEY_FILE).display(),
            key_advice()
        );
        Ok((Arc::new(store), vault))
    }
}

/// Completes the opening of a fleet that can be changed. An empty one begins as `first`.
async fn begin(
    fleet: &Arc<Fleet>,
    images: Arc<ImageStore>,
    folder: &Path,
    first: FleetRecord,
    prefix6: Option<Ipv6Prefix>,
) -> anyhow::Result<()> {
    let images = Arc::downgrade(fleet.images.get_or_init(|| images));
    tokio::spawn(supervise::task("image collection", collect_periodically(images, fleet.watch())));
    fleet.catalogs.get_or_init(|| remuda_catalog::library::Library::open(folder));
    report_unreadable(fleet, folder).await?;
    let prefix6 = prefix6::settle(prefix6, fleet.state().fleet.prefix6).map_err(|why| anyhow!(why))?;
    let fingerprint = fleet.vault.fingerprint();
    let begun = fleet.change(move |state, _| {
        let record = Arc::make_mut(&mut state.fleet);
        if record.overlay_pools.is_empty() {
            *record = FleetRecord { hash_seed: rand::random(), ..first };
            // An environment from before the metadata API has it off until its owner opts in.
            record.settings.metadata = true;
        }
        // A store of a version without gossip has none either.
        if record.gossip_key.is_empty() {
            record.gossip_key = pki::hex(&rand::random::<[u8; 32]>());
        }
        record.prefix6 = prefix6;
        record.accepted_secrets_key = Some(fingerprint);
        Ok::<(), Infallible>(())
    });
    begun.await?;
    Ok(())
}

/// Raises an alarm if the key, which the server has accepted, cannot decrypt all stored data.
async fn report_unreadable(fleet: &Arc<Fleet>, folder: &Path) -> anyhow::Result<()> {
    let Some(names) = check::unreadable(&fleet.vault, &fleet.state()) else { return Ok(()) };
    let message =
        format!("cannot decrypt {names}: create them again; containers that need one cannot start until then");
    tracing::error!("{} {message}", folder.join(KEY_FILE).display());
    let recorded = fleet.change(move |state, now_ms| {
        state.record(now_ms, EventKind::SecretsUnreadable, KEY_FILE, message);
        Ok::<(), Infallible>(())
    });
    recorded.await?;
    Ok(())
}
