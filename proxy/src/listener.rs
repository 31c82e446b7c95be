//! Listening sockets. The first worker accepts connections and hands each to the worker with the fewest.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use remuda_sys::supervise;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::connection::{self, Tls};
use crate::metrics::Reason;
use crate::shared::Shared;

const BACKLOG: u32 = 4096;
const KEEPALIVE_SECONDS: u32 = 30;
/// After a failed accept, which usually means that the process has no free descriptor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct Dispatcher {
    pub shared: Arc<Shared>,
    pub tls: Arc<Tls>,
    pub workers: Vec<Handle>,
}

pub(crate) struct Listeners {
    dispatcher: Arc<Dispatcher>,
    open: BTreeMap<u16, Listener>,
}

struct Listener {
    wanted: SocketAddr,
    bound: SocketAddr,
    /// Dropping it closes the socket.
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Listeners {
    pub(crate) fn new(dispatcher: Dispatcher) -> Listeners {
        Listeners { dispatcher: Arc::new(dispatcher), open: BTreeMap::new() }
    }

    /// Opens and closes sockets, and returns the problems. A port that failed is tried again by the next call.
    pub(crate) async fn set(&mut self, wanted: &BTreeMap<u16, SocketAddr>) -> Vec<String> {
        for (port, listener) in std::mem::take(&mut self.open) {
            if wanted.get(&port) == Some(&listener.wanted) {
                self.open.insert(port, listener);
            } else {
                drop(listener.stop);
                // Its address must be free before another port binds it.
                let _ = listener.task.await;
            }
        }
        let mut problems = Vec::new();
        for (&port, &address) in wanted {
            if !self.open.contains_key(&port) {
                match self.listen(port, address) {
                    Ok(listener) => drop(self.open.insert(port, listener)),
                    Err(error) => problems.push(format!("port {port}: cannot listen on {address}: {error}")),
                }
            }
        }
        problems
    }

    pub(crate) fn addresses(&self) -> BTreeMap<u16, SocketAddr> {
        self.open.iter().map(|(port, listener)| (*port, listener.bound)).collect()
    }

    fn listen(&self, port: u16, wanted: SocketAddr) -> io::Result<Listener> {
        let _first_worker = self.dispatcher.workers[0].enter();
        let lacks_ipv6 =
            |error: &io::Error| matches!(error.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL));
        let socket = match bind(wanted) {
            Err(error) if wanted.ip().is_unspecified() && lacks_ipv6(&error) => {
                bind((Ipv4Addr::UNSPECIFIED, wanted.port()).into())?
            }
            result => result?,
        };
        let (bound, (stop, stopped)) = (socket.local_addr()?, oneshot::channel());
        let task = tokio::spawn(supervise::task("listener", self.dispatcher.clone().accept(socket, port, stopped)));
        Ok(Listener { wanted, bound, stop, task })
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if address.is_ipv6() {
        setsockopt(&socket, sockopt::Ipv6V6Only, &false)?;
    }
    socket.set_reuseaddr(true)?;
    crate::backend::tune(&socket, KEEPALIVE_SECONDS)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

impl Dispatcher {
    async fn accept(self: Arc<Self>, socket: TcpListener, port: u16, mut stopped: oneshot::Receiver<()>) {
        loop {
            let accepted = tokio::select! {
                accepted = socket.accept() => accepted,
                _ = &mut stopped => break,
            };
            match accepted {
                Ok((stream, peer)) => self.dispatch(stream, peer, port),
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    let detail = format!("cannot accept on port {port}: {error}");
                    self.shared.log.error(Reason::TooManyConnections, Ipv4Addr::UNSPECIFIED.into(), &detail);
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
        // Closing would reset the connections that the kernel has already established.
        let Ok(socket) = socket.into_std() else { return };
        for (stream, peer) in std::iter::from_fn(|| socket.accept().ok()).take(BACKLOG as usize) {
            if let Ok(stream) = stream.set_nonblocking(true).and_then(|()| TcpStream::from_std(stream)) {
                self.dispatch(stream, peer, port);
            }
        }
    }

    fn dispatch(&self, stream: TcpStream, peer: SocketAddr, port: u16) {
        let peer = peer.ip().to_canonical();
        let admission = match self.shared.admit(peer) {
            Ok(admission) => admission,
            Err(limit) => return self.shared.log.error(Reason::TooManyConnections, peer, limit),
        };
        let (worker, tls) = (&self.workers[admission.worker], self.tls.clone());
        let moved = if admission.worker == 0 {
            Ok(stream)
        } else {
            let _worker = worker.enter();
            stream.into_std().and_then(TcpStream::from_std)
        };
        match moved {
            Ok(stream) => drop(worker.spawn(connection::run(stream, admission, port, tls))),
            Err(error) => self.shared.log.error(Reason::TooManyConnections, peer, &error.to_string()),
        }
    }
}
