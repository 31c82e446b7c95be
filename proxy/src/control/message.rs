//! The messages of the control socket. An agent may be older or newer than its proxy, so new fields need defaults.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use remuda_routes::Update;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use crate::blocks::BlockUpdate;

/// About 100,000 routes with their certificates.
const LINE_MAX_BYTES: u64 = 512 << 20;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Request {
    Update(Box<Update>),
    Status,
    Stats,
    TakeResponses,
    ExchangeLoad(Vec<(u32, u32)>),
    Drain,
    Blocks(BlockUpdate),
    ExchangeBlockHits(BTreeMap<String, u64>),
}

/// The reply to an update, which is live by then.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Applied {
    /// Every route, certificate and port of the configuration that is not served, with the reason.
    pub problems: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    pub pid: u32,
    pub version: String,
    pub routes: usize,
    pub connections: usize,
    /// The address that each public port is bound to.
    pub listeners: BTreeMap<u16, SocketAddr>,
    pub problems: Vec<String>,
}

/// Returns `UnexpectedEof` if the connection has ended.
pub(super) async fn read_line(stream: &mut BufReader<UnixStream>) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    stream.take(LINE_MAX_BYTES).read_until(b'\n', &mut line).await?;
    if line.ends_with(b"\n") { Ok(line) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

pub(super) async fn write_line(stream: &mut BufReader<UnixStream>, mut json: Vec<u8>) -> io::Result<()> {
    json.push(b'\n');
    stream.write_all(&json).await
}
