//! The authoritative DNS listener for clients outside the overlay (`remuda agent --dns-listen`), built on hickory-server.
//!
//! It answers from the view of the host's [`Server`], with the same naming rules and address order. It never recurses.

mod handler;
mod tcp;

use std::io;
use std::net::{IpAddr, SocketAddr};

use ipnetwork::IpNetwork;
use tokio::net::{TcpListener, UdpSocket};
use tokio::task::JoinSet;

use self::handler::Handler;
pub use self::handler::Zone;
pub use self::tcp::{CONNECTIONS_MAX, CONNECTIONS_PER_CLIENT_MAX};
#[cfg(doc)]
use crate::server::Server;
use crate::server::sockets::{StartError, failed};

/// Serves a [`Zone`] over UDP and TCP until it is dropped.
pub struct Listener {
    addresses: Vec<SocketAddr>,
    tasks: JoinSet<()>,
}

impl Listener {
    /// Listens on every address in `listen`. Clients outside `allowed` get REFUSED. If `allowed` is empty, only this
    /// host may query: the loopback ranges and the listening addresses.
    ///
    /// Use specific addresses. A wildcard socket would conflict with the host's [`Server`] on port 53, and its UDP
    /// responses could have a source address other than the one that the client queried.
    pub async fn bind(listen: &[SocketAddr], allowed: &[IpNetwork], zone: &Zone) -> Result<Listener, StartError> {
        let allowed = if allowed.is_empty() { this_host(listen) } else { allowed.to_vec() };
        let (mut addresses, mut tasks) = (Vec::new(), JoinSet::new());
        let limit = tcp::limit();
        for wanted in listen {
            let (udp, tcp, address) = sockets(*wanted).await?;
            let handler = Handler::new(zone.clone(), allowed.clone(), address.ip());
            tasks.spawn(tcp::serve(tcp, handler.clone(), limit.clone()));
            let mut server = hickory_server::Server::new(handler);
            server.register_socket(udp);
            tasks.spawn(async move {
                if let Err(error) = server.block_until_done().await {
                    tracing::error!("the DNS listener on {address} (udp) stopped: {error}");
                }
            });
            addresses.push(address);
        }
        Ok(Listener { addresses, tasks })
    }

    /// Serves until one of the sockets is no longer served, which only a fault causes.
    pub async fn stopped(mut self) {
        self.tasks.join_next().await;
    }

    /// The listening addresses, with port 0 resolved.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }
}

/// With port 0, the kernel chooses a free UDP port, which may be in use for TCP.
const FREE_PORT_RETRIES: usize = 16;

async fn sockets(wanted: SocketAddr) -> Result<(UdpSocket, TcpListener, SocketAddr), StartError> {
    let mut retries = if wanted.port() == 0 { FREE_PORT_RETRIES } else { 0 };
    loop {
        let udp = UdpSocket::bind(wanted).await.map_err(failed(wanted, "udp"))?;
        let address = udp.local_addr().map_err(failed(wanted, "udp"))?;
        match TcpListener::bind(address).await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && retries > 0 => retries -= 1,
            tcp => return Ok((udp, tcp.map_err(failed(address, "tcp"))?, address)),
        }
    }
}

fn this_host(listen: &[SocketAddr]) -> Vec<IpNetwork> {
    let loopback = ["127.0.0.0/8", "::1/128"].map(|range| range.parse().expect("a valid range"));
    listen.iter().map(SocketAddr::ip).map(<IpNetwork as From<IpAddr>>::from).chain(loopback).collect()
}
