//! The proxy's side of the control socket. It has a thread of its own, so building a table delays no request.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use remuda_routes::Update;
use serde::Serialize;
use tokio::io::BufReader;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Mutex;

use super::message::{Applied, Request, Status, read_line, write_line};
use crate::blocks::{BlockSets, BlockUpdate};
use crate::builder::Builder;
use crate::listener::Listeners;
use crate::metrics::Stats;
use crate::names::Resolver;
use crate::shared::Shared;

/// After a request of this size, the memory that parsing used is returned to the system.
const LARGE_REQUEST_BYTES: usize = 256 << 10;
/// An update waits this long for its new DNS names, so that their first requests already have backends.
const FIRST_LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);
const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct Controller {
    shared: Arc<Shared>,
    resolver: Arc<Resolver>,
    state: Mutex<State>,
    /// With the connection that sent the last complete update of them.
    blocks: Mutex<(BlockSets, Option<u64>)>,
}

struct State {
    builder: Builder,
    listeners: Listeners,
    problems: Vec<String>,
    /// The connection that sent the last complete update. Differences from any other would have the wrong base.
    author: Option<u64>,
    is_stopping: bool,
}

impl Controller {
    pub(crate) fn new(shared: Arc<Shared>, listeners: Listeners) -> Controller {
        let state =
            State { builder: Builder::default(), listeners, problems: Vec::new(), author: None, is_stopping: false };
        Controller { shared, resolver: Arc::default(), state: Mutex::new(state), blocks: Mutex::default() }
    }

    pub(crate) async fn serve(self: Arc<Self>, socket: UnixListener) {
        let own_uid = nix::unistd::geteuid().as_raw();
        for id in 0..=u64::MAX {
            match socket.accept().await {
                Ok((stream, _)) if stream.peer_cred().is_ok_and(|peer| [0, own_uid].contains(&peer.uid())) => {
                    tokio::spawn(self.clone().answer(BufReader::new(stream), id));
                }
                Ok(_) => {}
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    }

    /// Follows the addresses of the backends that are known by name.
    pub(crate) async fn refresh_names(self: Arc<Self>) {
        loop {
            tokio::time::sleep(LOOKUP_INTERVAL).await;
            let names = self.state.lock().await.builder.names();
            self.resolver.retain(&names);
            let answers = self.resolver.look_up(names, LOOKUP_TIMEOUT).await;
            let mut state = self.state.lock().await;
            if let Some(table) = state.builder.refresh(&self.shared.table(), answers) {
                self.shared.replace_table(Arc::new(table));
            }
        }
    }

    pub(crate) async fn close_listeners(&self) {
        let mut state = self.state.lock().await;
        state.is_stopping = true;
        state.listeners.set(&BTreeMap::new()).await;
    }

    async fn answer(self: Arc<Self>, mut stream: BufReader<UnixStream>, id: u64) -> io::Result<()> {
        let mut has_read_hits = false;
        loop {
            let line = read_line(&mut stream).await?;
            let (request, is_large) = (serde_json::from_slice(&line), line.len() > LARGE_REQUEST_BYTES);
            drop(line);
            let reply = match request {
                Ok(Request::Update(update)) => encode(self.apply(*update, id).await),
                Ok(Request::Blocks(update)) => encode(Ok(self.change_blocks(update, id).await)),
                Ok(Request::ExchangeBlockHits(totals)) => {
                    let is_first = !std::mem::replace(&mut has_read_hits, true);
                    encode(Ok(self.blocks.lock().await.0.exchange_hits(&totals, is_first)))
                }
                Ok(Request::Status) => encode(Ok(self.status().await)),
                Ok(Request::Drain) => {
                    self.shared.is_draining.store(true, Relaxed);
                    encode(Ok(()))
                }
                Ok(Request::Stats) => encode(Ok(self.stats())),
                Ok(Request::TakeResponses) => encode(Ok(self.state.lock().await.builder.take_responses())),
                Ok(Request::ExchangeLoad(weights)) => {
                    encode(Ok(self.state.lock().await.builder.meters.exchange(weights)))
                }
                // The parser's message can quote the request, which may contain a key.
                Err(error) => encode::<()>(Err(format!(
                    "version {} cannot read the request at byte {}; restart the proxy to upgrade it",
                    env!("CARGO_PKG_VERSION"),
                    error.column()
                ))),
            };
            if is_large {
                release_memory();
            }
            write_line(&mut stream, reply?).await?;
        }
    }

    async fn apply(&self, update: Update, id: u64) -> Result<Applied, String> {
        let mut state = self.state.lock().await;
        if !update.is_complete && state.author != Some(id) {
            return Err("another client has replaced the configuration; send a complete update".into());
        }
        state.author = Some(id);
        let mut wanted = update.settings.listeners.clone();
        wanted.extend(self.shared.health_port.map(|port| (port, (Ipv6Addr::UNSPECIFIED, port).into())));
        // A stopping proxy still follows its backends, but opens no port again.
        wanted.retain(|_, _| !state.is_stopping);
        let answers = self.resolver.look_up(state.builder.new_names(&update), FIRST_LOOKUP_TIMEOUT).await;
        state.builder.add_answers(answers);
        let invalid = update.settings.validate().err().map(|problem| format!("settings: {problem}"));
        if let Some(table) = state.builder.apply(&self.shared.table(), update) {
            self.shared.replace_table(Arc::new(table));
        }
        // Ports open last, so that the first client already finds its route and certificate.
        let mut problems = state.listeners.set(&wanted).await;
        problems.extend(invalid.into_iter().chain(state.builder.problems()));
        state.problems.clone_from(&problems);
        Ok(Applied { problems })
    }

    async fn change_blocks(&self, update: BlockUpdate, id: u64) -> bool {
        let (sets, author) = &mut *self.blocks.lock().await;
        if !update.is_complete && *author != Some(id) {
            return false;
        }
        *author = Some(id);
        let current = self.shared.blocks.borrow().clone();
        if let Some(next) = sets.apply(&current, update) {
            self.shared.blocks.send_replace(next);
        }
        true
    }

    async fn status(&self) -> Status {
        let state = self.state.lock().await;
        Status {
            pid: std::process::id(),
            version: env!("CARGO_PKG_VERSION").into(),
            routes: state.builder.route_count(),
            connections: self.shared.connections(),
            listeners: state.listeners.addresses(),
            problems: state.problems.clone(),
        }
    }

    fn stats(&self) -> Stats {
        let table = self.shared.table();
        let routes =
            table.routes().filter_map(|route| route.counters.read().map(|stats| (route.rule.name.to_string(), stats)));
        Stats {
            routes: routes.collect(),
            errors: self.shared.log.error_counts(),
            connections: self.shared.connections() as u64,
            log_drops: self.shared.log.drops(),
        }
    }
}

fn encode<T: Serialize>(reply: Result<T, String>) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(&reply)
}

fn release_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: malloc_trim has no preconditions.
    unsafe {
        libc::malloc_trim(0);
    }
}
