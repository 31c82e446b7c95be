//! The agent's side of the control socket.

use std::collections::BTreeMap;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net;
use std::time::Duration;

use remuda_routes::{Config, Touched, Update};
use serde::de::DeserializeOwned;
use tokio::io::BufReader;
use tokio::net::UnixStream;

use super::message::{Applied, Request, Status, read_line, write_line};
use crate::blocks::{BlockHits, BlockUpdate};
use crate::metrics::Stats;

const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Connects when it is first used, and again if the proxy has restarted. Every method is safe to cancel.
/// A proxy can have many clients, but only one of them should call [`Client::apply`].
pub struct Client {
    connect: Box<dyn Fn() -> io::Result<net::UnixStream> + Send + Sync>,
    session: Option<Session>,
}

struct Session {
    stream: BufReader<UnixStream>,
    /// What the proxy has acknowledged on this connection.
    config: Option<Config>,
}

enum Call<'a> {
    Apply(&'a Config, Option<&'a Touched>),
    Status,
    Stats,
    TakeResponses,
    ExchangeLoad(&'a [(u32, u32)]),
    Drain,
    Blocks(&'a BlockUpdate),
    ExchangeBlockHits(&'a BTreeMap<String, u64>),
}

/// Connects to the control socket of that name in the calling thread's network namespace.
pub fn connect(name: &str) -> io::Result<net::UnixStream> {
    net::UnixStream::connect_addr(&net::SocketAddr::from_abstract_name(name)?)
}

impl Client {
    /// `connect` enters the proxy's network namespace, if it has one, and calls [`connect`].
    pub fn new(connect: impl Fn() -> io::Result<net::UnixStream> + Send + Sync + 'static) -> Client {
        Client { connect: Box::new(connect), session: None }
    }

    /// Makes `config` the proxy's configuration, and returns when it is live. Only the difference is sent.
    pub async fn apply(&mut self, config: &Config) -> io::Result<Applied> {
        self.call(&Call::Apply(config, None)).await
    }

    /// Like [`Client::apply`], but compares only the keys in `touched`, which must include all that changed since the
    /// last call that succeeded.
    pub async fn apply_touched(&mut self, config: &Config, touched: &Touched) -> io::Result<Applied> {
        self.call(&Call::Apply(config, Some(touched))).await
    }

    pub async fn status(&mut self) -> io::Result<Status> {
        self.call(&Call::Status).await
    }

    pub async fn stats(&mut self) -> io::Result<Stats> {
        self.call(&Call::Stats).await
    }

    /// Each backend's address, responses and 5xx responses since the last call of any client. An address can repeat.
    pub async fn take_responses(&mut self) -> io::Result<Vec<(std::net::IpAddr, u64, u64)>> {
        self.call(&Call::TakeResponses).await
    }

    /// Replaces the weights of adaptive backends for some seconds, and returns their samples since the last call. Both
    /// are by backend ID.
    pub async fn exchange_load(&mut self, weights: &[(u32, u32)]) -> io::Result<Vec<(u32, [u64; 5])>> {
        self.call(&Call::ExchangeLoad(weights)).await
    }

    /// From now on, the proxy closes each connection as soon as that loses no request. It still accepts new ones.
    pub async fn drain(&mut self) -> io::Result<()> {
        self.call(&Call::Drain).await
    }

    /// Changes the blocked networks. Returns false, and changes nothing, if the update must be complete because the
    /// last complete one did not come over this connection.
    pub async fn change_blocks(&mut self, update: &BlockUpdate) -> io::Result<bool> {
        self.call(&Call::Blocks(update)).await
    }

    /// Raises the total hits of these block sets to at least the given numbers, adds the hits since the last call of
    /// any client, and returns the result. The proxy ignores a set that it does not have.
    pub async fn exchange_block_hits(&mut self, totals: &BTreeMap<String, u64>) -> io::Result<BlockHits> {
        self.call(&Call::ExchangeBlockHits(totals)).await
    }

    async fn call<T: DeserializeOwned>(&mut self, call: &Call<'_>) -> io::Result<T> {
        let attempts = async {
            // The session is out of `self` during a call, so a cancelled call leaves no half-written request behind.
            if let Some(mut session) = self.session.take()
                && let Ok(reply) = session.call(call).await
            {
                return Ok((session, reply));
            }
            let stream = (self.connect)()?;
            stream.set_nonblocking(true)?;
            let mut session = Session { stream: BufReader::new(UnixStream::from_std(stream)?), config: None };
            session.call(call).await.map(|reply| (session, reply))
        };
        let (session, reply) = tokio::time::timeout(CALL_TIMEOUT, attempts).await??;
        self.session = Some(session);
        Ok(reply)
    }
}

impl Session {
    async fn call<T: DeserializeOwned>(&mut self, call: &Call<'_>) -> io::Result<T> {
        let request = match call {
            Call::Apply(config, touched) => Request::Update(Box::new(match (&self.config, touched) {
                (Some(old), Some(touched)) => Update::at(touched, old, config),
                (old, _) => Update::between(old.as_ref(), config),
            })),
            Call::Status => Request::Status,
            Call::Stats => Request::Stats,
            Call::TakeResponses => Request::TakeResponses,
            Call::ExchangeLoad(weights) => Request::ExchangeLoad(weights.to_vec()),
            Call::Drain => Request::Drain,
            Call::Blocks(update) => Request::Blocks((*update).clone()),
            Call::ExchangeBlockHits(totals) => Request::ExchangeBlockHits((*totals).clone()),
        };
        write_line(&mut self.stream, serde_json::to_vec(&request)?).await?;
        let reply: Result<T, String> = serde_json::from_slice(&read_line(&mut self.stream).await?)?;
        let reply = reply.map_err(io::Error::other)?;
        if let Request::Update(update) = request {
            self.config.get_or_insert_default().apply(*update);
        }
        Ok(reply)
    }
}
