//! The environments of a server whose state is in etcd: writable on the leader, and a read-only view on a follower.
//!
//! The folders of such environments hold only pushed images.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, anyhow, ensure};
use remuda_cluster::replica::Replica;
use remuda_cluster::term::Term;
use remuda_decide::state::{FleetRecord, State};

use super::{Common, Environments};
use crate::audit::{self, Audit};
use crate::data_dir;
use crate::fleet::Fleet;
use crate::images::store::ImageStore;
use crate::prefix6::Ipv6Prefix;
use crate::store::etcd::{EtcdStore, Source};
use crate::vault::{KEY_FILE, Vault};

/// The name of the default environment's store. The others are named by their IDs.
const DEFAULT_STORE: &str = "default";

pub(crate) fn store_name(state: &State) -> String {
    if state.fleet.is_default() { DEFAULT_STORE.to_owned() } else { state.fleet.environment_id.to_string() }
}

impl Environments {
    /// The environments of a server that has just been elected. `prefix6` applies if the fleet has no prefix yet.
    pub(crate) async fn lead(
        common: Common,
        term: Arc<Term>,
        prefix6: Option<Ipv6Prefix>,
    ) -> anyhow::Result<Arc<Self>> {
        let source = Source::Leader(term);
        let store = EtcdStore::open(source.clone(), DEFAULT_STORE);
        ensure!(store.revision() > 0, "{}", remuda_cluster::Error::Empty);
        let default = common.open_shared(store, &common.data_dir, FleetRecord::default(), prefix6).await?;
        let audit = Audit::open(Arc::new(EtcdStore::open(source.clone(), audit::STORE_NAME))).await?;
        let all = Environments::of(common, default, audit, Some(source));
        all.follow().await?;
        Ok(Arc::new(all))
    }

    /// A follower's view. It is `None` until the replica has the fleet.
    pub(crate) async fn view(common: Common, replica: Arc<Replica>) -> anyhow::Result<Option<Arc<Self>>> {
        let source = Source::Follower(replica);
        let store = EtcdStore::open(source.clone(), DEFAULT_STORE);
        let Some(default) = common.open_view(store, &common.data_dir).await? else { return Ok(None) };
        let audit = Audit::of_follower(Arc::new(EtcdStore::open(source.clone(), audit::STORE_NAME)));
        let all = Environments::of(common, default, audit, Some(source));
        all.refresh().await?;
        Ok(Some(Arc::new(all)))
    }

    /// Brings a follower's view up to date with its replica.
    pub(crate) async fn refresh(&self) -> anyhow::Result<()> {
        let Some(source) = self.source.get() else { return Ok(()) };
        if EtcdStore::open(source.clone(), DEFAULT_STORE).revision() != self.default.state().revision {
            self.default.refresh().await?;
        }
        self.remove_unnamed().await?;
        for named in self.default.state().environments.values() {
            let store = EtcdStore::open(source.clone(), &named.id.to_string());
            // An environment with an unrelated key is a new one that has reused the ID.
            let is_same = |fleet: &Arc<Fleet>| {
                store.secrets_key() == Some(fleet.vault.key_file_text())
                    || vault(&store).is_ok_and(|stored| stored.is_related(&fleet.vault))
            };
            let known = self.others().get(&named.id).cloned().filter(is_same);
            match known {
                Some(fleet) if fleet.state().revision == store.revision() => {}
                Some(fleet) => fleet.refresh().await?,
                None => {
                    let opened = self.common.open_view(store, &self.folder(named.id)).await?;
                    self.others().extend(opened.map(|fleet| (named.id, fleet)));
                }
            }
        }
        Ok(())
    }

    /// Durably replaces an environment's secrets key. It must run [alone](Environments::alone), as a migration does.
    pub(crate) async fn store_secrets_key(&self, fleet: &Fleet, text: &str) -> anyhow::Result<()> {
        let state = fleet.state();
        if let Some(source) = self.source.get() {
            return Ok(EtcdStore::open(source.clone(), &store_name(&state)).set_secrets_key(text).await?);
        }
        let folder = match state.fleet.is_default() {
            true => self.common.data_dir.clone(),
            false => self.folder(state.fleet.environment_id),
        };
        let (path, text) = (folder.join(KEY_FILE), text.to_owned());
        let write = move || {
            let written = remuda_sys::durable::write(&path, text.as_bytes(), 0o600);
            written.with_context(|| format!("cannot write {}", path.display()))
        };
        tokio::task::spawn_blocking(write).await?
    }

    /// False on a follower, where every change fails.
    pub fn is_leading(&self) -> bool {
        !matches!(self.source.get(), Some(Source::Follower(_)))
    }

    /// From now on, new environments are created in etcd. The existing ones must have been moved there.
    pub(crate) fn share(&self, term: Arc<Term>) {
        self.source.get_or_init(|| Source::Leader(term));
    }

    /// Deletes the stores of removed environments, also if the previous leader stopped before it could.
    pub(super) async fn purge(&self) -> anyhow::Result<()> {
        let Some(source) = self.source.get() else { return Ok(()) };
        let state = self.default.state();
        let others = state.environments.values().map(|named| named.id.to_string());
        let kept: Vec<String> = others.chain([DEFAULT_STORE, audit::STORE_NAME].map(str::to_owned)).collect();
        Ok(source.retain(&kept).await?)
    }
}

impl Common {
    /// The leader's fleet in `store`. It begins as `first` if the store is empty.
    pub(super) async fn open_shared(
        &self,
        store: EtcdStore,
        folder: &Path,
        first: FleetRecord,
        prefix6: Option<Ipv6Prefix>,
    ) -> anyhow::Result<Arc<Fleet>> {
        if store.revision() == 0 {
            store.set_secrets_key(&Vault::of(&rand::random()).key_file_text()).await?;
        }
        let (vault, images) = (vault(&store)?, images(folder)?);
        let (ca, address) = (self.ca.clone(), self.address.clone());
        let fleet = Fleet::open(Arc::new(store), ca, vault, address, self.control_lost_timeout).await?;
        let prefix6 = prefix6.filter(|_| fleet.state().fleet.prefix6.is_none());
        super::begin(&fleet, images, folder, first, prefix6).await?;
        crate::servers::images::adopt(&fleet);
        Ok(fleet)
    }

    async fn open_view(&self, store: EtcdStore, folder: &Path) -> anyhow::Result<Option<Arc<Fleet>>> {
        if store.revision() == 0 {
            return Ok(None);
        }
        let (vault, images) = (vault(&store)?, images(folder)?);
        let fleet = Fleet::view(Arc::new(store), self.ca.clone(), vault, self.address.clone()).await?;
        fleet.images.get_or_init(|| images);
        fleet.catalogs.get_or_init(|| remuda_catalog::library::Library::open(folder));
        crate::servers::images::adopt(&fleet);
        Ok(Some(fleet))
    }
}

fn vault(store: &EtcdStore) -> anyhow::Result<Vault> {
    let vault = store.secrets_key().and_then(|text| Vault::parse(&text));
    vault.ok_or_else(|| anyhow!("etcd has no secrets key for this environment: restore a backup"))
}

fn images(folder: &Path) -> anyhow::Result<Arc<ImageStore>> {
    data_dir::create_private(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    Ok(Arc::new(ImageStore::open(folder)?))
}
