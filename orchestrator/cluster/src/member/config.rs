//! The files in which a server stores its membership, all in the directory `cluster` of its data directory.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Identity, certificates, roster};
use crate::etcd::{Etcd, Settings, Tls};

const CONFIG_FILE: &str = "member.json";
/// The API addresses of the other servers, for the time before the state can be read.
const PEERS_FILE: &str = "peers.json";
const ETCD_DIR: &str = "etcd";
const EXTERNAL_LIMIT: Duration = Duration::from_secs(10);

/// It contains secrets, so it does not implement `Debug`.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Config {
    pub name: String,
    /// `IP:PORT` of the API.
    pub address: String,
    /// Authenticates this server to the others.
    pub secret: String,
    pub backend: Backend,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Backend {
    Managed(Managed),
    External(External),
}

/// An etcd member that the server runs.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Managed {
    /// The CA of etcd. It is not the fleet's CA, so etcd rejects the certificates of hosts. During a rotation, a
    /// second certificate follows, which is only trusted.
    pub ca_pem: String,
    pub ca_key_pem: String,
    pub peer_port: u16,
    /// The ID that the cluster has assigned. 0 for the member that creates the cluster.
    pub member_id: u64,
    /// The members at the time of joining, in the syntax of etcd's `--initial-cluster`.
    pub initial_cluster: String,
}

/// An etcd cluster that the operator runs.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct External {
    pub endpoints: Vec<String>,
    pub ca_pem: Option<String>,
    /// A certificate and its key.
    pub identity: Option<(String, String)>,
}

impl External {
    /// Fails unless the cluster serves a read within a few seconds.
    pub(super) async fn wait_reachable(&self) -> Result<()> {
        let reached = roster::wait_ready(&Etcd::connect(self.settings()).await?, EXTERNAL_LIMIT).await;
        reached.with_context(|| format!("cannot reach etcd at {}", self.endpoints.join(", ")))
    }

    pub fn settings(&self) -> Settings {
        let tls = self.ca_pem.clone().map(|ca_pem| Tls { ca_pem, identity: self.identity.clone() });
        Settings { endpoints: self.endpoints.clone(), tls }
    }
}

impl Managed {
    /// The only member of a new cluster.
    pub fn first(identity: &Identity) -> Result<Managed> {
        let (ca_pem, ca_key_pem) = certificates::new_authority()?;
        let initial_cluster = format!("{}={}", identity.name, identity.peer_url());
        Ok(Managed { ca_pem, ca_key_pem, peer_port: identity.peer_port, member_id: 0, initial_cluster })
    }
}

impl Config {
    pub fn new(identity: &Identity, secret: String, backend: Backend) -> Config {
        Config { name: identity.name.clone(), address: identity.address(), secret, backend }
    }

    pub fn load(data_dir: &Path) -> Result<Option<Config>> {
        read(data_dir, CONFIG_FILE)
    }

    pub fn save(&self, data_dir: &Path) -> Result<()> {
        write(data_dir, CONFIG_FILE, self)
    }

    /// The identity under which the other servers know this one. Fails if the flags contradict it.
    pub fn identity(&self, flags: Identity, etcd_port: Option<u16>) -> Result<Identity> {
        let advice = "use the original value, or remove this server with `remuda servers rm` and join it again";
        let (stored, given) = (&self.address, flags.address());
        ensure!(
            *stored == given,
            "this server joined as {stored}, but --advertise and --listen give {given}: {advice}"
        );
        let Backend::Managed(Managed { peer_port, .. }) = self.backend else {
            ensure!(etcd_port.is_none(), "this fleet uses an external etcd: omit --etcd-port");
            return Ok(Identity { name: self.name.clone(), ..flags });
        };
        ensure!(etcd_port.is_none_or(|port| port == peer_port), "this server has --etcd-port {peer_port}: {advice}");
        Ok(Identity { name: self.name.clone(), peer_port, ..flags })
    }
}

pub fn new_secret() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}

/// Deletes the configuration and the etcd data of a membership that never took effect.
pub fn discard(data_dir: &Path) -> Result<()> {
    remove(&path(data_dir, CONFIG_FILE))?;
    remove(&etcd_dir(data_dir))
}

pub fn load_peers(data_dir: &Path) -> Result<Vec<String>> {
    Ok(read(data_dir, PEERS_FILE)?.unwrap_or_default())
}

pub fn save_peers(data_dir: &Path, addresses: &[String]) -> Result<()> {
    write(data_dir, PEERS_FILE, &addresses)
}

pub fn etcd_dir(data_dir: &Path) -> PathBuf {
    path(data_dir, ETCD_DIR)
}

pub fn path(data_dir: &Path, name: &str) -> PathBuf {
    data_dir.join(crate::DIR).join(name)
}

pub(super) fn read<T: DeserializeOwned>(data_dir: &Path, name: &str) -> Result<Option<T>> {
    let path = path(data_dir, name);
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        bytes => bytes.with_context(|| format!("cannot read {}", path.display()))?,
    };
    serde_json::from_slice(&bytes).with_context(|| format!("{} is damaged", path.display()))
}

pub(super) fn write(data_dir: &Path, name: &str, value: &impl Serialize) -> Result<()> {
    write_bytes(data_dir, name, &serde_json::to_vec_pretty(value)?).map(drop)
}

/// Replaces a file atomically, and returns its path. Only the owner can read it.
pub fn write_bytes(data_dir: &Path, name: &str, bytes: &[u8]) -> Result<PathBuf> {
    let path = path(data_dir, name);
    crate::files::write(data_dir, &path, bytes).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}

/// Deletes a file or a directory, if it exists.
pub fn remove(path: &Path) -> Result<()> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot delete {}", path.display()))
        }
        _ => Ok(()),
    }
}
