//! Verifies a backup and installs it in a data directory. All functions block.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, ensure};
use remuda_api::image::is_digest;
use remuda_backup::{Contents, Entry, Manifest};
use remuda_decide::persist;
use remuda_decide::restore::{REVISION_STEP, mark, revocations};
use remuda_decide::state::State;

use super::records;
use crate::audit;
use crate::clock::now_ms;
use crate::data_dir::lock::Lock;
use crate::data_dir::replace::Staging;
use crate::data_dir::{self, ADMIN_KEY_FILE, AUDIT_FILE, IMAGE_CATALOG_FILE, IMAGE_FILES_DIR};
use crate::images::catalog::Catalog;
use crate::pki::{CA_FILE, CA_KEY_FILE, Ca, token};
use crate::server::admin_key;
use crate::store::{self, STORE_FILE};
use crate::vault::{KEY_FILE, Vault};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// A backup that this version can restore.
pub struct Verified {
    contents: Contents,
    /// The default environment is the first.
    environments: Vec<(State, Catalog)>,
}

/// The result of a restore.
#[derive(Debug, Default)]
pub struct Restored {
    /// The directory that holds the files that were replaced.
    pub previous: Option<PathBuf>,
    /// The name of the administrator key that was created because the backup had no valid `admin.key`.
    pub new_admin_key: Option<String>,
    /// The pushed images whose layers were neither in the backup nor in the data directory.
    pub missing_images: Vec<String>,
}

/// Reads the whole backup and checks its checksum, versions, keys and records. Writes nothing.
pub fn verify(input: impl Read, passphrase: Option<&str>) -> anyhow::Result<Verified> {
    let contents = remuda_backup::verify(input, passphrase)?;
    let manifest = &contents.manifest;
    ensure!(
        manifest.store_format <= store::FORMAT && release(&manifest.version) <= release(VERSION),
        "the backup was written by a newer version of Remuda ({}, store format {}) than this one ({VERSION}, store \
         format {}): upgrade Remuda first",
        manifest.version,
        manifest.store_format,
        store::FORMAT
    );
    let mut verified = Verified { contents, environments: Vec::new() };
    let (certificate, key) = (verified.text(&Entry::CaCertificate), verified.text(&Entry::CaKey));
    Ca::parse(Path::new(""), certificate, key).context("the backup's CA is invalid")?;
    audit::from_lines(verified.text(&Entry::AuditLog)).context("the backup's audit log is invalid")?;
    let listed = verified.contents.manifest.environments.iter();
    let read = listed.map(|listed| verified.read(listed).with_context(|| format!("environment {}", listed.name)));
    verified.environments = read.collect::<anyhow::Result<_>>()?;
    let states: Vec<&State> = verified.states().collect();
    let is_consistent = states.split_first().is_some_and(|(default, others)| {
        let named: BTreeSet<u32> = default.environments.values().map(|environment| environment.id).collect();
        let found: BTreeSet<u32> = others.iter().map(|state| state.fleet.environment_id).collect();
        default.fleet.is_default() && others.iter().all(|state| !state.fleet.is_default()) && named == found
    });
    ensure!(is_consistent, "the backup's environments do not match its manifest");
    Ok(verified)
}

/// The numbers of a version, without a suffix such as `-rc1`.
fn release(version: &str) -> Vec<u64> {
    version.split(['.', '-', '+']).take(3).map(|number| number.parse().unwrap_or(0)).collect()
}

impl Verified {
    pub fn manifest(&self) -> &Manifest {
        &self.contents.manifest
    }

    pub fn ca_pem(&self) -> &str {
        self.text(&Entry::CaCertificate)
    }

    /// The state of each environment at the time of the backup, beginning with the default one.
    pub fn states(&self) -> impl Iterator<Item = &State> {
        self.environments.iter().map(|(state, _)| state)
    }

    /// Replaces the server's files in `data_dir`. `input` is the same backup again, from which image layers are copied.
    ///
    /// Fails if a server is running there. After a crash, the directory has either all old or all new files.
    pub fn install(&self, input: impl Read, passphrase: Option<&str>, data_dir: &Path) -> anyhow::Result<Restored> {
        data_dir::create_private(data_dir).with_context(|| format!("cannot create {}", data_dir.display()))?;
        let lock = Lock::acquire(data_dir)?;
        let staging = Staging::create(data_dir, &lock)?;
        let (root, mut restored) = (staging.path.as_path(), Restored::default());
        if !self.contents.image_files.is_empty() {
            let image_file = |id, hex: &str| create(&self.folder(root, id).join(IMAGE_FILES_DIR).join(hex), 0o600);
            let again = remuda_backup::extract(input, passphrase, image_file)?;
            ensure!(again.manifest == *self.manifest(), "the backup changed while it was restored");
        }
        write(&root.join(CA_FILE), self.ca_pem(), 0o644)?;
        write(&root.join(CA_KEY_FILE), self.text(&Entry::CaKey), 0o600)?;
        let snapshot = data_dir::snapshots(data_dir).last().and_then(|path| verify(File::open(path).ok()?, None).ok());
        for (backup, catalog) in &self.environments {
            let (id, mut state) = (backup.fleet.environment_id, backup.clone());
            let folder = self.folder(root, id);
            // With several servers, the key is in etcd, and only a snapshot has it on this disk.
            let in_snapshot = || Vault::parse(snapshot.as_ref()?.text(&Entry::SecretsKey(id)));
            self.install_secrets_key(id, Vault::load(&self.folder(data_dir, id)).ok().or_else(in_snapshot), &folder)?;
            let missing = install_images(catalog, &self.folder(data_dir, id), &folder)?;
            let label = |name| format!("{name} (environment {})", state.fleet.environment);
            restored.missing_images.extend(missing.into_iter().map(label));
            state.forget_servers();
            // A session may have been revoked after the backup was made.
            std::sync::Arc::make_mut(&mut state.logins).sessions.clear();
            state.revision = state.revision.saturating_add(REVISION_STEP);
            mark(&mut state, self.manifest().created_ms, now_ms());
            let replaced = read_replaced(&self.folder(data_dir, id), &folder);
            let snapshots = snapshot.iter().flat_map(Verified::states).map(|newer| (newer, false));
            for (newer, is_store) in replaced.iter().map(|newer| (newer, true)).chain(snapshots) {
                revocations::take_from(&mut state, backup, newer, is_store, now_ms());
            }
            if state.fleet.is_default() {
                restored.new_admin_key = self.install_admin_key(&mut state, root)?;
            }
            store::redb::create(&folder.join(STORE_FILE), &records::of(&state)?)?;
        }
        self.install_audit_log(data_dir, root)?;
        restored.previous = staging.commit()?;
        Ok(restored)
    }

    fn read(&self, listed: &remuda_backup::Environment) -> anyhow::Result<(State, Catalog)> {
        let file = |entry: Entry| self.contents.files.get(&entry).map(Vec::as_slice);
        let state = records::decode(file(Entry::Records(listed.id)).unwrap_or_default(), listed.revision)?;
        let is_listed = state.fleet.environment_id == listed.id && !state.fleet.overlay_pools.is_empty();
        ensure!(is_listed, "its records do not match the manifest");
        Vault::parse(self.text(&Entry::SecretsKey(listed.id))).ok_or_else(|| anyhow!("its secrets key is invalid"))?;
        let catalog = file(Entry::ImageCatalog(listed.id)).map(serde_json::from_slice::<Catalog>).transpose();
        let catalog = catalog.context("its image catalog is invalid")?.unwrap_or_default();
        ensure!(catalog.digests().iter().all(|digest| is_digest(digest)), "its image catalog has an invalid digest");
        Ok((state, catalog))
    }

    /// If `previous` is a successor of the backup's key, that one stays current, because hosts' copies of the state need it.
    fn install_secrets_key(&self, id: u32, previous: Option<Vault>, folder: &Path) -> anyhow::Result<()> {
        let text = self.text(&Entry::SecretsKey(id));
        let merged = Vault::parse(text).and_then(|vault| vault.merged_with(&previous?));
        write(&folder.join(KEY_FILE), merged.map(|vault| vault.key_file_text()).as_deref().unwrap_or(text), 0o600)
    }

    /// If `data_dir` belongs to the same fleet, its own log stays, because that also has the entries since the backup.
    fn install_audit_log(&self, data_dir: &Path, root: &Path) -> anyhow::Result<()> {
        let (restored, path) = (Vault::load(root)?, root.join(AUDIT_FILE));
        let is_kept = Vault::load(data_dir).is_ok_and(|previous| previous.is_related(&restored))
            && fs::copy(data_dir.join(AUDIT_FILE), &path).is_ok_and(|bytes| bytes > 0)
            && store::redb::RedbStore::open(&path).is_ok();
        if !is_kept {
            store::redb::create(&path, &audit::from_lines(self.text(&Entry::AuditLog))?)?;
        }
        Ok(())
    }

    /// Returns the name of the key if it had to be created.
    fn install_admin_key(&self, state: &mut State, root: &Path) -> anyhow::Result<Option<String>> {
        let (mut key, mut name) = (self.text(&Entry::AdminKey).trim().to_owned(), None);
        if !state.keys.get(&token::digest_of(&key)).is_some_and(|stored| stored.host_access) {
            key = token::new_key().0;
            name = Some(admin_key::add(state, &key, now_ms()));
        }
        write(&root.join(ADMIN_KEY_FILE), &format!("{key}\n"), 0o600)?;
        Ok(name)
    }

    /// The folder of an environment in a data directory.
    fn folder(&self, data_dir: &Path, id: u32) -> PathBuf {
        let is_default = self.manifest().environments.first().is_some_and(|default| default.id == id);
        if is_default { data_dir.to_owned() } else { data_dir::environment(data_dir, id) }
    }

    /// Empty if the file is absent or is not text.
    fn text(&self, entry: &Entry) -> &str {
        self.contents.files.get(entry).and_then(|bytes| std::str::from_utf8(bytes).ok()).unwrap_or_default()
    }
}

/// The state in the folder `previous`, if its store is intact. It reads a copy, because opening a store can change it.
fn read_replaced(previous: &Path, folder: &Path) -> Option<State> {
    let copy = folder.join("replaced.redb");
    let loaded = fs::copy(previous.join(STORE_FILE), &copy).ok().and_then(|_| store::redb::read(&copy).ok());
    let _ = fs::remove_file(&copy);
    persist::read(loaded?).ok()
}

/// Writes the catalog to `folder`, without the images that lack a file, and returns their names.
///
/// Files that the backup does not have are linked from `previous`, so restoring a snapshot in place keeps the images.
fn install_images(catalog: &Catalog, previous: &Path, folder: &Path) -> anyhow::Result<Vec<String>> {
    if catalog.manifests.is_empty() {
        return Ok(Vec::new());
    }
    let (old_dir, new_dir) = (previous.join(IMAGE_FILES_DIR), folder.join(IMAGE_FILES_DIR));
    data_dir::create_private(&new_dir).with_context(|| format!("cannot create {}", new_dir.display()))?;
    let mut absent = BTreeSet::new();
    for digest in catalog.digests() {
        let hex = digest.trim_start_matches("sha256:");
        let (old, new) = (old_dir.join(hex), new_dir.join(hex));
        if !new.exists() && old.is_file() {
            let linked = fs::hard_link(&old, &new).or_else(|_| fs::copy(&old, &new).map(drop));
            linked.with_context(|| format!("cannot copy {}", old.display()))?;
        } else if !new.exists() {
            absent.insert(digest);
        }
    }
    let mut catalog = catalog.clone();
    catalog.manifests.retain(|_, manifest| manifest.blobs().all(|blob| !absent.contains(&blob.digest)));
    let missing = catalog.tags.extract_if(.., |_, tag| !catalog.manifests.contains_key(&tag.id));
    let missing = missing.map(|(name, _)| name).collect();
    write(&folder.join(IMAGE_CATALOG_FILE), &serde_json::to_string(&catalog)?, 0o600)?;
    Ok(missing)
}

fn create(path: &Path, mode: u32) -> io::Result<File> {
    path.parent().map_or(Ok(()), data_dir::create_private)?;
    OpenOptions::new().write(true).create_new(true).mode(mode).open(path)
}

fn write(path: &Path, text: &str, mode: u32) -> anyhow::Result<()> {
    let written = create(path, mode).and_then(|mut file| file.write_all(text.as_bytes()));
    written.with_context(|| format!("cannot write {}", path.display()))
}
