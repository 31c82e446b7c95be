//! The state that all threads of a proxy share.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use tokio::sync::watch;

use crate::blocks::Blocks;
use crate::lock::lock;
use crate::log::Log;
use crate::options::{Limits, Options};
use crate::subscriber::subscriber;
use crate::table::Table;

pub(crate) struct Shared {
    pub limits: Limits,
    pub health_port: Option<u16>,
    pub log: Log,
    /// Clients are asked to close their connections.
    pub is_draining: AtomicBool,
    /// The open client connections of each worker.
    pub loads: Box<[AtomicUsize]>,
    pub blocks: watch::Sender<Blocks>,
    clients: Mutex<HashMap<IpAddr, usize>>,
    table: RwLock<Arc<Table>>,
}

/// One open client connection, counted against the limits until this is dropped.
pub(crate) struct Admission {
    pub shared: Arc<Shared>,
    pub peer: IpAddr,
    pub worker: usize,
    /// `peer` comes from a PROXY protocol header.
    pub is_named: bool,
}

impl Shared {
    pub(crate) fn new(options: &Options) -> Shared {
        let loads = (0..options.workers.max(1)).map(|_| AtomicUsize::new(0)).collect();
        let (log, is_draining, blocks, clients, table) = Default::default();
        let Options { limits, health_port, .. } = *options;
        Shared { limits, health_port, log, is_draining, loads, blocks, clients, table }
    }

    pub(crate) fn table(&self) -> Arc<Table> {
        self.table.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The limits that the process started with, except for those that its configuration sets.
    pub(crate) fn current_limits(&self) -> Limits {
        let (table, limits) = (self.table(), self.limits);
        let idle_timeout = table.settings.idle_timeout_ms.filter(|ms| *ms > 0).map(Duration::from_millis);
        let drain_timeout = table.settings.drain_timeout_ms.map_or(limits.drain_timeout, Duration::from_millis);
        Limits { idle_timeout: idle_timeout.unwrap_or(limits.idle_timeout), drain_timeout, ..limits }
    }

    /// Returns the previous table, so that it is freed outside the lock.
    pub(crate) fn replace_table(&self, table: Arc<Table>) -> Arc<Table> {
        std::mem::replace(&mut self.table.write().unwrap_or_else(PoisonError::into_inner), table)
    }

    pub(crate) fn connections(&self) -> usize {
        self.loads.iter().map(|load| load.load(Relaxed)).sum()
    }

    /// Assigns a new connection to the worker with the fewest, or returns the limit that it exceeds.
    pub(crate) fn admit(self: &Arc<Shared>, peer: IpAddr) -> Result<Admission, &'static str> {
        if self.connections() >= self.limits.connections {
            return Err("the proxy is at its connection limit");
        }
        self.count_client(peer)?;
        let worker = (0..self.loads.len()).min_by_key(|worker| self.loads[*worker].load(Relaxed)).unwrap_or(0);
        self.loads[worker].fetch_add(1, Relaxed);
        Ok(Admission { shared: self.clone(), peer, worker, is_named: false })
    }

    fn count_client(&self, peer: IpAddr) -> Result<(), &'static str> {
        let is_balancer = |table: Arc<Table>| table.trusts(peer) || table.accepts_proxy_protocol(peer);
        let mut clients = lock(&self.clients);
        let open = clients.entry(subscriber(peer)).or_default();
        if *open >= self.limits.connections_per_client && !is_balancer(self.table()) {
            return Err("the client is at its connection limit");
        }
        *open += 1;
        Ok(())
    }

    fn release_client(&self, peer: IpAddr) {
        let (mut clients, client) = (lock(&self.clients), subscriber(peer));
        match clients.get_mut(&client) {
            Some(open) if *open > 1 => *open -= 1,
            _ => _ = clients.remove(&client),
        }
    }
}

impl Admission {
    /// Counts the connection for the client that a load balancer has named, or returns the limit that this exceeds.
    pub(crate) fn transfer(&mut self, client: IpAddr) -> Result<(), &'static str> {
        self.shared.count_client(client)?;
        self.shared.release_client(std::mem::replace(&mut self.peer, client));
        self.is_named = true;
        Ok(())
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.shared.loads[self.worker].fetch_sub(1, Relaxed);
        self.shared.release_client(self.peer);
    }
}
