//! Works out a starting server's membership from its flags and its files, and joins if it has to.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::config::{self, Backend, Config};
use super::join::{self, Joining};
use super::process::Member;
use super::protocol::Admission;
use super::{Identity, Options, removed};
use crate::key::ClusterKey;

pub(super) const CA_FILE: &str = "ca.pem";
const CA_KEY_FILE: &str = "ca.key";
const ADMIN_KEY_FILE: &str = "admin.key";
const STORE_FILE: &str = "state.redb";
const API_KEY_PREFIX: &str = "remuda_key_";

/// The configuration of a server on etcd, with its member if it runs one.
pub(super) type Started = Option<(Config, Option<Member>)>;

pub(super) fn has_fleet(data_dir: &Path) -> bool {
    data_dir.join(STORE_FILE).exists() || data_dir.join(CA_KEY_FILE).exists() || ClusterKey::path(data_dir).exists()
}

/// Redeems the token of `options`, so that the next start of the server completes the join without one.
pub async fn admit(data_dir: &Path, options: &Options, identity: &Identity) -> Result<()> {
    if join::is_pending(data_dir) && Config::load(data_dir)?.is_some() && ClusterKey::path(data_dir).exists() {
        return Ok(());
    }
    let joining = begin_join(data_dir, options, identity)?;
    let admission = joining.admit().await?;
    install(data_dir, &admission, joining.admin_key())
}

pub(super) async fn start(data_dir: &Path, options: &Options, flags: &Identity) -> Result<Started> {
    let has_key = ClusterKey::path(data_dir).exists();
    let stored = Config::load(data_dir)?;
    let is_admitted = join::is_pending(data_dir) && stored.is_some();
    ensure!(!removed::is_noted(data_dir), removed::message(data_dir));
    if !has_key && (is_admitted || options.join.is_some()) {
        return complete_join(data_dir, options, flags).await;
    }
    ensure!(!removed::is_removed(data_dir), removed::message(data_dir));
    join::finish(data_dir)?;
    if has_key {
        let advice = "remove this server with `remuda servers rm`, move its data directory away and join it again";
        let stored = stored.with_context(|| format!("this server's cluster/member.json is missing: {advice}"))?;
        return resume(data_dir, options, flags, stored, advice).map(Some);
    }
    // A move to etcd that was interrupted before it saved the cluster key has had no effect.
    config::discard(data_dir)?;
    let Some(external) = options.external()? else { return Ok(None) };
    // Once the stores are open, hosts that cannot connect meanwhile would be declared dead.
    external.wait_reachable().await?;
    let config = Config::new(flags, config::new_secret(), Backend::External(external));
    config.save(data_dir)?;
    Ok(Some((config, None)))
}

fn resume(
    data_dir: &Path,
    options: &Options,
    flags: &Identity,
    mut config: Config,
    advice: &str,
) -> Result<(Config, Option<Member>)> {
    let identity = config.identity(flags.clone(), options.etcd_port)?;
    if let Some(token) = options.join.as_ref().and_then(|join| join.token.as_ref()) {
        let is_same_fleet = super::peers::is_trusted(data_dir, &token.ca_digest);
        let origin = if is_same_fleet { "" } else { ", which is from another fleet or an earlier CA" };
        tracing::warn!("this server has already joined a fleet, so it does not use the token{origin}");
    }
    match (&config.backend, options.external()?) {
        (Backend::Managed(_), Some(_)) => bail!(
            "the servers of this fleet run their own etcd: omit --etcd, or restore a backup and start with --etcd"
        ),
        (Backend::Managed(managed), None) => {
            // With an empty directory, the member would forget its votes, or create a second cluster.
            let data = config::etcd_dir(data_dir);
            ensure!(data.join("member/wal").is_dir(), "etcd's data in {} is missing: {advice}", data.display());
            super::process::wait_for_ports(&identity)?;
            let member = Member::start(data_dir, &identity, managed)?;
            Ok((config, Some(member)))
        }
        (Backend::External(_), Some(external)) => {
            config.backend = Backend::External(external);
            config.save(data_dir)?;
            Ok((config, None))
        }
        (Backend::External(_), None) => {
            ensure!(options.etcd_quota_bytes.is_none(), "this fleet uses an external etcd: omit --etcd-quota");
            Ok((config, None))
        }
    }
}

fn begin_join<'a>(data_dir: &'a Path, options: &Options, identity: &'a Identity) -> Result<Joining<'a>> {
    ensure!(
        join::is_pending(data_dir) && Config::load(data_dir)?.is_some() || !has_fleet(data_dir),
        "{} already holds a fleet, and nothing was changed: start that server without --join, or join with another \
         --data-dir",
        data_dir.display()
    );
    let admin_key = format!("{API_KEY_PREFIX}{}", URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>()));
    Joining::begin(data_dir, identity, options, admin_key)
}

async fn complete_join(data_dir: &Path, options: &Options, identity: &Identity) -> Result<Started> {
    let joining = begin_join(data_dir, options, identity)?;
    let (admission, config, member) = joining.complete().await?;
    install(data_dir, &admission, joining.admin_key())?;
    let key = ClusterKey::parse(&admission.cluster_key).context("the leader sent an invalid cluster key")?;
    key.save(data_dir).context("cannot save the cluster key")?;
    join::finish(data_dir)?;
    tracing::info!("joined the fleet as server {}", config.name);
    Ok(Some((config, member)))
}

fn install(data_dir: &Path, admission: &Admission, admin_key: &str) -> Result<()> {
    let admin_key = format!("{admin_key}\n");
    let files = [
        (CA_KEY_FILE, &admission.ca_key_pem, 0o600),
        (CA_FILE, &admission.ca_pem, 0o644),
        (ADMIN_KEY_FILE, &admin_key, 0o600),
    ];
    for (name, content, mode) in files {
        let path = data_dir.join(name);
        remuda_sys::durable::write(&path, content.as_bytes(), mode)
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    config::remove(&removed::mark_path(data_dir))
}
