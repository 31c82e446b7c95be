//! Repairs that root on the server's host runs with `remuda recover`. They work on the data directory and may block.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use remuda_cluster::key::ClusterKey;
use remuda_records::persist;
use remuda_records::state::State;

use crate::clock::now_ms;
use crate::data_dir::lock::Lock;
use crate::data_dir::replace::{self, Staging};
use crate::data_dir::{self, PENDING_KEY_FILE};
use crate::store::redb::RedbStore;
use crate::store::{STORE_FILE, Store};
use crate::vault::{KEY_FILE, Vault, check};
use remuda_pki::token;

/// A running server looks for a requested key every second.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(15);
const ACCEPT_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// When a new administrator key is in `admin.key` and works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyValid {
    Now,
    AtNextStart,
}

/// Writes a new administrator key to the file from which the server takes it.
pub fn request_admin_key(data_dir: &Path) -> anyhow::Result<()> {
    let owner = fs::metadata(ClusterKey::path(data_dir)).or_else(|_| store_metadata(data_dir))?;
    let pending = data_dir.join(PENDING_KEY_FILE);
    // The server may be storing an earlier request at this moment, so that one is never replaced.
    if !pending.exists() {
        let written = remuda_sys::durable::write(&pending, format!("{}\n", token::new_key().0).as_bytes(), 0o600);
        written.with_context(|| format!("cannot write {}", pending.display()))?;
        // The server may run as another user than root. This fails if the server has already taken the file.
        let _ = std::os::unix::fs::chown(&pending, Some(owner.uid()), None);
    }
    Ok(())
}

/// Creates an administrator key, whether the server is running or not. Existing keys stay valid.
pub fn admin_key(data_dir: &Path) -> anyhow::Result<KeyValid> {
    request_admin_key(data_dir)?;
    let started = Instant::now();
    while data_dir.join(PENDING_KEY_FILE).exists() {
        if Lock::try_acquire(data_dir)?.is_some() {
            return Ok(KeyValid::AtNextStart);
        }
        ensure!(
            started.elapsed() < ACCEPT_TIMEOUT,
            "the running server has not accepted the new key: see its log, and restart it with `systemctl restart \
             remuda-server`, which also activates the key; with several servers, a majority of them must be running"
        );
        std::thread::sleep(ACCEPT_POLL_INTERVAL);
    }
    Ok(KeyValid::Now)
}

/// An environment whose secrets key is lost.
#[derive(Debug)]
pub struct LostKey {
    pub environment: String,
    /// The secrets, configs, registry passwords and catalog data that cannot be decrypted without it.
    pub unreadable: Option<String>,
}

/// Lets the server start although `secrets.key` is missing, damaged or wrong, in every such environment.
///
/// `confirm` sees the consequences before anything is changed. No encrypted data is deleted, so the original key still
/// works if it is put back.
pub async fn secrets_key(
    data_dir: &Path,
    confirm: impl FnOnce(&[LostKey]) -> anyhow::Result<()>,
) -> anyhow::Result<Vec<LostKey>> {
    ensure!(
        !ClusterKey::path(data_dir).exists(),
        "this server keeps its secrets keys in etcd, so it has no secrets.key to replace; if it has lost {}, remove the \
         server from the fleet and join it again",
        ClusterKey::path(data_dir).display()
    );
    store_metadata(data_dir)?;
    let lock = Lock::acquire(data_dir)?;
    replace::finish(data_dir, &lock)?;
    let (mut folders, mut lost, mut repairs) = (vec![data_dir.to_owned()], Vec::new(), Vec::new());
    while let Some(folder) = folders.pop() {
        store_metadata(&folder)?;
        let store = RedbStore::open(&folder.join(STORE_FILE))?;
        let state = persist::read(store.load().await?)?;
        let others = state.environments.values().map(|named| data_dir::environment(data_dir, named.id));
        folders.extend(others.filter(|folder| folder.join(STORE_FILE).exists()));
        let found = read_key(&folder.join(KEY_FILE))?;
        if found.as_ref().is_none_or(|vault| check::is_wrong_key(vault, &state)) {
            let is_new = found.is_none();
            let vault = found.unwrap_or_else(|| Vault::of(&rand::random()));
            let environment = state.fleet.environment.clone();
            lost.push(LostKey { environment, unreadable: check::unreadable(&vault, &state) });
            repairs.push((is_new.then(|| folder.join(KEY_FILE)), vault, store, state));
        }
    }
    if !lost.is_empty() {
        confirm(&lost)?;
    }
    for (new_file, vault, store, state) in repairs {
        let mut next = State::clone(&state);
        Arc::make_mut(&mut next.fleet).accepted_secrets_key = Some(vault.fingerprint());
        store.commit(state.revision, persist::writes(&state, &next)?).await?;
        new_file.map_or(Ok(()), |path| write_key(&path, &vault))?;
    }
    Ok(lost)
}

/// Moves all of the server's files aside, so that its next start creates a new fleet. Returns their new directory.
pub fn new_fleet(data_dir: &Path) -> anyhow::Result<Option<PathBuf>> {
    let lock = Lock::acquire(data_dir)?;
    Staging::create(data_dir, &lock)?.commit()
}

fn store_metadata(folder: &Path) -> anyhow::Result<fs::Metadata> {
    let path = folder.join(STORE_FILE);
    let advice = "run this command as root on the server's host and check --data-dir, or restore a backup";
    let found =
        fs::metadata(&path).map_err(|error| anyhow::anyhow!("cannot read {}: {error}: {advice}", path.display()))?;
    ensure!(found.len() > 0, "{} is empty: restore a backup with `remuda restore FILE`", path.display());
    Ok(found)
}

/// `None` if the file is missing or contains no key.
fn read_key(path: &Path) -> anyhow::Result<Option<Vault>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Vault::parse(&String::from_utf8_lossy(&bytes))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// A damaged file is kept, because it may hold most of the original key.
fn write_key(path: &Path, vault: &Vault) -> anyhow::Result<()> {
    if path.exists() {
        let kept = path.with_extension(format!("key.damaged-{}", data_dir::timestamp(now_ms())));
        fs::rename(path, kept).with_context(|| format!("cannot rename {}", path.display()))?;
    }
    let written = remuda_sys::durable::write(path, vault.key_file_text().as_bytes(), 0o600);
    written.with_context(|| format!("cannot write {}", path.display()))
}
