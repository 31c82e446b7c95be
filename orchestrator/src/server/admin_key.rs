//! Adds the administrator key that root on the server's host requests with `remuda recover admin-key`.
//!
//! The command cannot open the store of a running server, so it writes the key to a file in the data directory. The
//! server stores the key and then renames that file to `admin.key`. Both steps can be repeated after a crash.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use remuda_api::event::EventKind;
use remuda_decide::state::{ApiKey, State};

use crate::data_dir::{self, ADMIN_KEY_FILE, PENDING_KEY_FILE};
use crate::fleet::Fleet;
use crate::pki::token;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Stores `key` as an administrator key unless it is stored already, and returns its name.
pub(crate) fn add(state: &mut State, key: &str, now_ms: u64) -> String {
    let digest = token::digest_of(key);
    if let Some(stored) = state.keys.get(&digest) {
        return stored.name.clone();
    }
    let (mut name, mut number) = ("admin".to_owned(), 1);
    while state.keys.values().any(|stored| stored.name == name) {
        number += 1;
        name = format!("admin-{number}");
    }
    state.keys.insert(digest, Arc::new(ApiKey { name: name.clone(), created_ms: now_ms, host_access: true }));
    state.record(now_ms, EventKind::KeyCreated, name.clone(), "with host access, by root on the server's host");
    name
}

/// Accepts requested keys until the future is dropped. A repeated error is logged once.
pub(super) async fn watch(fleet: Arc<Fleet>, data_dir: PathBuf) {
    let mut last_error = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let error = accept(&fleet, &data_dir).await.err().map(|error| format!("{error:#}"));
        if let Some(error) = error.as_ref().filter(|_| error != last_error) {
            tracing::error!("cannot add the requested administrator key: {error}");
        }
        last_error = error;
    }
}

/// Accepts the requested key, if there is one.
pub(super) async fn accept(fleet: &Arc<Fleet>, data_dir: &Path) -> anyhow::Result<()> {
    let pending = data_dir.join(PENDING_KEY_FILE);
    let key = match std::fs::read_to_string(&pending) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        read => read.with_context(|| format!("cannot read {}", pending.display()))?.trim().to_owned(),
    };
    ensure!(token::is_key(&key), "{} does not contain a key: delete it", pending.display());
    let (name, _) = fleet.change(move |state, now_ms| Ok::<_, Infallible>(add(state, &key, now_ms))).await?;
    let path = data_dir.join(ADMIN_KEY_FILE);
    let renamed = std::fs::rename(&pending, &path).and_then(|()| data_dir::sync(data_dir));
    renamed.with_context(|| format!("cannot write {}", path.display()))?;
    tracing::info!("added the administrator key `{name}`; it is in {}", path.display());
    Ok(())
}
