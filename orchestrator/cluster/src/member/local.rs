//! The membership of a running server: its etcd, and what it knows about the other servers.

mod keys;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use futures::future::join_all;
use remuda_api::inspection::Disk;
use remuda_sys::supervise;
use tokio::sync::watch;

use super::config::{self, Backend, Config, Managed};
use super::peers::{Peers, Probe};
use super::process::Member;
use super::protocol::{KeyStatus, Status};
use super::space::{self, Step};
use super::start::{self, CA_FILE};
use super::{Identity, Options, removed, roster};
use crate::etcd::{Etcd, Settings};

const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// After a defragmentation. Each attempt that fails doubles the pause, up to the limit.
const MAINTENANCE_PAUSE: Duration = Duration::from_secs(5);
const MAINTENANCE_PAUSE_MAX: Duration = Duration::from_secs(300);
/// While an alarm lasts, a member is defragmented again after a deletion, or after this long if it has free pages.
const RECLAIM_AGAIN: Duration = Duration::from_secs(60);
/// For a new cluster to elect its only member, on a busy machine.
const FIRST_START_LIMIT: Duration = Duration::from_secs(20);

pub struct Members {
    data_dir: PathBuf,
    flags: Identity,
    inner: Mutex<Inner>,
    is_clustered: watch::Sender<bool>,
    is_retired: watch::Sender<bool>,
    /// Held by the leader while it changes the list of servers.
    pub changing: tokio::sync::Mutex<()>,
    /// See [`Status::missing_layers`].
    pub missing_layers: AtomicUsize,
    is_defragmenting: AtomicBool,
    /// Held while the member is restarted with new keys. True once the server has stopped it for good.
    is_stopped: tokio::sync::Mutex<bool>,
}

#[derive(Default)]
struct Inner {
    cluster: Option<(Config, Etcd)>,
    member: Option<Member>,
    /// With the content of `ca.pem` for which it was built.
    peers: Option<(Vec<u8>, Peers)>,
    addresses: Vec<String>,
    /// By address, including this server's.
    probes: BTreeMap<String, Probe>,
    keys: KeyStatus,
}

impl Members {
    /// Joins a fleet if the options ask for it, and starts the local etcd member if there is one. The caller must
    /// hold the lock of the data directory.
    pub async fn prepare(
        data_dir: &Path,
        options: &Options,
        advertise: impl Into<IpAddr>,
        listen: SocketAddr,
    ) -> Result<Arc<Members>> {
        let flags = Identity::with_address(options, advertise.into(), listen);
        let started = start::start(data_dir, options, &flags).await?;
        let members = Arc::new(Members {
            data_dir: data_dir.to_owned(),
            flags,
            inner: Mutex::default(),
            is_clustered: watch::Sender::new(false),
            is_retired: watch::Sender::new(false),
            changing: tokio::sync::Mutex::new(()),
            missing_layers: AtomicUsize::new(0),
            is_defragmenting: AtomicBool::new(false),
            is_stopped: tokio::sync::Mutex::new(false),
        });
        if let Some((config, member)) = started {
            let settings = match (&config.backend, &member) {
                (Backend::External(external), _) => external.settings(),
                (Backend::Managed(_), member) => member.as_ref().map(Member::settings).unwrap_or_default(),
            };
            members.inner().addresses = config::load_peers(data_dir)?;
            members.enter(config, Etcd::connect(settings).await?, member);
        }
        Ok(members)
    }

    /// `None` while the server keeps its state in redb.
    pub fn etcd(&self) -> Option<Etcd> {
        self.inner().cluster.as_ref().map(|(_, etcd)| etcd.clone())
    }

    pub fn config(&self) -> Option<Config> {
        self.inner().cluster.as_ref().map(|(config, _)| config.clone())
    }

    pub fn identity(&self) -> Identity {
        let stored = self.config().and_then(|config| config.identity(self.flags.clone(), None).ok());
        stored.unwrap_or_else(|| self.flags.clone())
    }

    /// Starts a new cluster with this server as its only member, unless it has an etcd. Hold [`Members::changing`].
    pub async fn create_cluster(self: &Arc<Self>) -> Result<Etcd> {
        if let Some(etcd) = self.etcd() {
            return Ok(etcd);
        }
        self.flags.check_etcd()?;
        config::discard(&self.data_dir)?;
        let managed = Managed::first(&self.flags)?;
        let config = Config::new(&self.flags, config::new_secret(), Backend::Managed(managed.clone()));
        config.save(&self.data_dir)?;
        let member = Member::start(&self.data_dir, &self.flags, &managed)?;
        let etcd = Etcd::connect(member.settings()).await?;
        let started = roster::wait_ready(&etcd, FIRST_START_LIMIT).await;
        started.map_err(|error| anyhow!("etcd did not start: {error:#} ({})", member.last_output()))?;
        self.enter(config, etcd.clone(), Some(member));
        Ok(etcd)
    }

    fn enter(self: &Arc<Self>, config: Config, etcd: Etcd, member: Option<Member>) {
        if member.is_some() {
            tokio::spawn(supervise::task("etcd maintenance", maintain_periodically(Arc::downgrade(self))));
        }
        let keys = self.read_key_status();
        let mut inner = self.inner();
        inner.keys = keys;
        (inner.cluster, inner.member) = (Some((config, etcd)), member);
        self.is_clustered.send_replace(true);
        tokio::spawn(supervise::task("server probes", probe_periodically(Arc::downgrade(self))));
    }

    /// Resolves when this server has an etcd.
    pub async fn clustered(&self) {
        let _ = self.is_clustered.subscribe().wait_for(|is_so| *is_so).await;
    }

    /// Resolves when this server has learnt that it was removed. It must then stop.
    pub async fn retired(&self) {
        let _ = self.is_retired.subscribe().wait_for(|is_so| *is_so).await;
    }

    /// Stops the local etcd member.
    pub async fn stop(&self) {
        *self.is_stopped.lock().await = true;
        let member = self.inner().member.take();
        if let Some(member) = member {
            member.stop().await;
        }
    }

    /// Sets the addresses of the other servers. They are stored, because a removed server cannot read the state.
    pub fn set_peers(&self, addresses: Vec<String>) -> Result<()> {
        if self.inner().addresses != addresses {
            config::save_peers(&self.data_dir, &addresses)?;
            self.inner().addresses = addresses;
        }
        Ok(())
    }

    /// A client for the other servers. It follows a rotation of the CA.
    pub fn peers(&self) -> Result<Peers> {
        let path = self.data_dir.join(CA_FILE);
        let trusted = std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let mut inner = self.inner();
        if let Some((_, peers)) = inner.peers.as_ref().filter(|(built_for, _)| *built_for == trusted) {
            return Ok(peers.clone());
        }
        let (config, _) = inner.cluster.as_ref().context("this is the only server")?;
        let peers = Peers::new(&self.data_dir, &config.secret)?;
        inner.peers = Some((trusted, peers.clone()));
        Ok(peers)
    }

    /// This server's current status.
    pub async fn status(&self) -> Status {
        let keys = Some(Box::new(self.inner().keys.clone()));
        let mut status = Status {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            missing_layers: self.missing_layers.load(Ordering::Relaxed),
            disk: Some(Box::new(self.disk())),
            is_defragmenting: self.is_defragmenting.load(Ordering::SeqCst),
            keys,
            ..Status::default()
        };
        if let Some(etcd) = self.etcd() {
            let quota_bytes = self.inner().member.as_ref().map(|_| self.flags.quota_bytes);
            let (checked, member) = tokio::join!(roster::check(&etcd), space::read(&etcd, quota_bytes));
            (status.store_problem, status.etcd) = (checked.err().map(|error| format!("{error:#}")), member);
        }
        status
    }

    /// The disk of this server's data directory.
    pub fn disk(&self) -> Disk {
        Disk::new("server", &self.data_dir.to_string_lossy(), remuda_sys::machine::disk_space(&self.data_dir), false)
    }

    /// Asks these servers for their status now. The list may include this server.
    pub async fn probe(&self, addresses: Vec<String>) -> BTreeMap<String, Probe> {
        let (own, peers) = (&self.flags.address(), &self.peers());
        let one = |address: String| async move {
            let probe = match peers {
                _ if address == *own => Probe::Responded(self.status().await),
                Ok(peers) => peers.probe(&address).await,
                Err(error) => Probe::Unreachable(format!("{error:#}")),
            };
            (address, probe)
        };
        let probes: BTreeMap<String, Probe> = join_all(addresses.into_iter().map(one)).await.into_iter().collect();
        self.inner().probes.extend(probes.clone());
        if probes.values().any(|probe| *probe == Probe::CallerRemoved) {
            self.retire().await;
        }
        probes
    }

    /// The last result for each server, a few seconds old at most.
    pub fn last_probes(&self) -> BTreeMap<String, Probe> {
        self.inner().probes.clone()
    }

    /// Asks the other servers for their status, and thereby learns whether this one has been removed.
    pub async fn probe_all(&self) {
        let mut addresses = self.inner().addresses.clone();
        addresses.push(self.flags.address());
        self.inner().probes.retain(|address, _| addresses.contains(address));
        self.probe(addresses).await;
    }

    /// The step that `probes` call for. A server that has not been probed counts as down.
    fn next_step(&self, probes: &BTreeMap<String, Probe>) -> Step {
        let Some(Probe::Responded(own)) = probes.get(&self.flags.address()) else { return Step::Wait };
        let probe = |address| probes.get(address).cloned().unwrap_or(Probe::Unreachable(String::new()));
        space::plan(own, &self.inner().addresses.iter().map(probe).collect::<Vec<_>>())
    }

    /// Returns whether it has done something. `reclaimed` is the revision and the time of the last [`Step::Reclaim`].
    async fn maintain(&self, etcd: &Etcd, reclaimed: &mut Option<(i64, Instant)>) -> Result<bool> {
        let (step, mut revision) = (self.next_step(&self.last_probes()), None);
        match step {
            Step::Wait => return Ok(false),
            Step::Disarm => {
                space::disarm(etcd).await?;
                tracing::warn!("etcd has room again, and its space alarm is cleared");
                return Ok(true);
            }
            Step::Reclaim => revision = Some(space::revision(etcd).await?),
            Step::Defragment => {}
        }
        if let Some((_, at)) = reclaimed.filter(|(last, _)| Some(*last) == revision)
            && (at.elapsed() < RECLAIM_AGAIN || !space::is_fragmented(&self.status().await))
        {
            return Ok(false);
        }
        // Each server sets its flag before it reads those of the others, so two cannot both go ahead.
        self.is_defragmenting.store(true, Ordering::SeqCst);
        let addresses = self.inner().addresses.iter().cloned().chain([self.flags.address()]).collect();
        if self.next_step(&self.probe(addresses).await) != step {
            return Ok(false);
        }
        if let Some(revision) = revision {
            space::compact(etcd, revision).await?;
            if !space::has_room(&self.status().await) {
                tracing::warn!("cannot defragment the etcd member: the disk has no room for a copy of its data");
                return Ok(true);
            }
        }
        tracing::info!("defragmenting the etcd member");
        space::defragment(etcd).await?;
        *reclaimed = revision.map(|revision| (revision, Instant::now()));
        Ok(true)
    }

    async fn retire(&self) {
        if *self.is_retired.borrow() {
            return;
        }
        tracing::warn!("this server has been removed from the fleet");
        if let Err(error) = removed::note(&self.data_dir) {
            tracing::error!("{error:#}");
        }
        self.is_retired.send_replace(true);
        if let Some(etcd) = self.etcd() {
            let _ = etcd.reconfigure(Settings::default()).await;
        }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn probe_periodically(members: Weak<Members>) {
    while let Some(members) = members.upgrade() {
        members.probe_all().await;
        drop(members);
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

async fn maintain_periodically(members: Weak<Members>) {
    let (mut reclaimed, mut pause) = (None, PROBE_INTERVAL);
    loop {
        // Servers that backed off from each other must not collide again.
        tokio::time::sleep(pause.mul_f64(1.0 + rand::random::<f64>())).await;
        let Some(members) = members.upgrade() else { return };
        let Some(etcd) = members.etcd() else { continue };
        let outcome = members.maintain(&etcd, &mut reclaimed).await;
        members.is_defragmenting.store(false, Ordering::SeqCst);
        pause = match outcome {
            Ok(false) => PROBE_INTERVAL,
            Ok(true) => MAINTENANCE_PAUSE,
            Err(error) => {
                tracing::warn!("cannot maintain the etcd member: {error:#}");
                (pause * 2).min(MAINTENANCE_PAUSE_MAX)
            }
        };
    }
}
