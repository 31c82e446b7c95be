//! Accepts transfers while at least one task expects them, and hands each to the task of its copy.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use anyhow::{Context, Result};
use remuda_api::volume::TRANSFER_PORT;
use remuda_api::volume::task::Grant;
use rustls::ServerConfig;
use tokio::io::BufReader;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio_rustls::{LazyConfigAcceptor, TlsStream};

use super::tls;
use crate::locks::lock;

/// Containers can reach the port too, so one address cannot occupy all places.
const HANDSHAKES_MAX: usize = 128;
const HANDSHAKES_PER_ADDRESS_MAX: usize = 8;
pub(super) const HANDSHAKE_LIMIT: Duration = Duration::from_secs(5);
/// The pause after a failure to accept, for example for lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const READ_BUFFER_BYTES: usize = 128 << 10;

pub(super) type Connection = TlsStream<BufReader<TcpStream>>;
/// By the ID of the copy.
type Grants = Arc<Mutex<BTreeMap<String, (Arc<ServerConfig>, mpsc::Sender<Connection>)>>>;

/// The host's listener, if it has one.
#[derive(Default)]
pub(crate) struct Listeners(tokio::sync::Mutex<Weak<Listener>>);

struct Listener {
    grants: Grants,
    task: AbortHandle,
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The authenticated connections for one copy. The port closes when the last of these is dropped.
pub(super) struct Incoming {
    pub connections: mpsc::Receiver<Connection>,
    listener: Arc<Listener>,
}

impl Drop for Incoming {
    fn drop(&mut self) {
        self.connections.close();
        lock(&self.listener.grants).retain(|_, (_, sender)| !sender.is_closed());
    }
}

impl Listeners {
    pub(super) async fn expect(&self, address: Ipv4Addr, copy: &str, grant: &Grant) -> Result<Incoming> {
        let config = tls::server(grant)?;
        let mut current = self.0.lock().await;
        let listener = match current.upgrade() {
            Some(listener) => listener,
            None => {
                let bound = TcpListener::bind((address, TRANSFER_PORT)).await;
                let socket = bound.with_context(|| format!("listen on {address}:{TRANSFER_PORT}"))?;
                let grants = Grants::default();
                Arc::new(Listener { task: tokio::spawn(accept(socket, grants.clone())).abort_handle(), grants })
            }
        };
        *current = Arc::downgrade(&listener);
        let (sender, connections) = mpsc::channel(1);
        lock(&listener.grants).insert(copy.to_owned(), (config, sender));
        Ok(Incoming { connections, listener })
    }
}

/// rustls alone would read 4 KiB with each system call.
pub(super) fn buffered(stream: TcpStream) -> std::io::Result<BufReader<TcpStream>> {
    stream.set_nodelay(true)?;
    Ok(BufReader::with_capacity(READ_BUFFER_BYTES, stream))
}

async fn accept(socket: TcpListener, grants: Grants) {
    let (mut handshakes, mut peers) = (JoinSet::new(), Vec::<(IpAddr, AbortHandle)>::new());
    loop {
        let Ok((stream, peer)) = socket.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        while handshakes.try_join_next().is_some() {}
        peers.retain(|(_, handshake)| !handshake.is_finished());
        let of_peer = peers.iter().filter(|(address, _)| *address == peer.ip()).count();
        if peers.len() < HANDSHAKES_MAX && of_peer < HANDSHAKES_PER_ADDRESS_MAX {
            let handshake = tokio::time::timeout(HANDSHAKE_LIMIT, authenticate(stream, grants.clone()));
            peers.push((peer.ip(), handshakes.spawn(handshake)));
        }
    }
}

async fn authenticate(stream: TcpStream, grants: Grants) -> Option<()> {
    let stream = buffered(stream).ok()?;
    let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await.ok()?;
    let (config, sender) = lock(&grants).get(tls::copy_of(start.client_hello().server_name()?)?)?.clone();
    sender.send(start.into_stream(config).await.ok()?.into()).await.ok()
}
