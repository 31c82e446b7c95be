//! Turns the etcd member of a stopped server into a cluster of its own, after the fleet has lost its quorum for good.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use futures::future::join_all;

use super::config::{self, Backend, Config, Managed};
use super::options::QUOTA_BYTES;
use super::peers::{Peers, Probe};
use super::process::{self, Member};
use super::{Identity, removed, roster};
use crate::etcd::Etcd;
use crate::key::ClusterKey;

/// etcd replays its log first.
const START_LIMIT: Duration = Duration::from_secs(60);

pub struct Survivor<'a> {
    data_dir: &'a Path,
    identity: Identity,
    managed: Managed,
    /// The addresses of the servers that will be removed.
    pub others: Vec<String>,
}

impl<'a> Survivor<'a> {
    /// Checks that a recovery is possible and needed. The caller must hold the lock of the data directory.
    pub async fn inspect(data_dir: &'a Path) -> Result<Survivor<'a>> {
        ensure!(!removed::is_removed(data_dir), removed::message(data_dir));
        let config = Config::load(data_dir)?.filter(|_| ClusterKey::path(data_dir).exists());
        let config =
            config.with_context(|| format!("{} does not belong to a server that uses etcd", data_dir.display()))?;
        let Backend::Managed(managed) = config.backend else {
            bail!("this fleet uses an external etcd: restore that cluster's quorum with etcd's own tools");
        };
        let data = config::etcd_dir(data_dir);
        ensure!(data.join("member/wal").is_dir(), "etcd's data in {} is missing: restore a backup", data.display());
        let (others, peers) = (config::load_peers(data_dir)?, Peers::new(data_dir, &config.secret)?);
        let probes = join_all(others.iter().map(|address| peers.probe(address))).await;
        if let Some((address, _)) = others.iter().zip(probes).find(|(_, probe)| !matches!(probe, Probe::Unreachable(_)))
        {
            bail!(
                "the server at {address} is running. If more than half of the servers can run, start them and remove \
                 the others with `remuda servers rm`. Otherwise stop all servers first"
            );
        }
        let address: SocketAddr = config.address.parse().context("cluster/member.json has an invalid address")?;
        let advertise = address.ip();
        // No other member has to reach it meanwhile.
        let ip = if address.ip().is_loopback() { address.ip() } else { [127, 0, 0, 1].into() };
        let listen = SocketAddr::new(ip, address.port());
        let identity =
            Identity { name: config.name, advertise, listen, peer_port: managed.peer_port, quota_bytes: QUOTA_BYTES };
        process::wait_for_ports(&identity)?;
        Ok(Survivor { data_dir, identity, managed, others })
    }

    /// Removes all other members from etcd. If it is interrupted, it can be run again.
    pub async fn recover(self) -> Result<()> {
        let member = Member::start_alone(self.data_dir, &self.identity, &self.managed)?;
        let etcd = Etcd::connect(member.settings()).await?;
        let started = roster::wait_ready(&etcd, START_LIMIT).await;
        started.map_err(|error| anyhow!("etcd did not start: {error:#} ({})", member.last_output()))?;
        let count = roster::list(&etcd).await?.len();
        member.stop().await;
        ensure!(count == 1, "etcd still has {count} members: run the command again");
        Ok(())
    }
}
