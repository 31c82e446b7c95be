//! A client, a server and the address between them, with the sockets that behaviours open there.

use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use remuda_lab::netns;
use socket2::{Domain, Socket, Type};

use super::system::{Family, PORT, Place, System};

/// The observation of a case in which a wait ran out.
pub const SILENCE: &str = "no response";
/// For an event that should happen. Docker takes three seconds to give up on an unused address.
pub const LONG_WAIT: Duration = Duration::from_secs(10);
/// For an expected silence. If the machine is too slow for it, the result is still the expected one.
pub const SHORT_WAIT: Duration = Duration::from_millis(200);

pub struct Route<'a> {
    pub system: &'a System,
    pub client: &'a str,
    pub server: &'a str,
    /// The address that the client dials. It leads to [`PORT`] of the server.
    pub to: SocketAddr,
    /// The port that the client binds, or 0 for any.
    pub source_port: u16,
    /// The limit of each blocking call.
    pub wait: Duration,
}

impl<'a> Route<'a> {
    pub fn new(system: &'a System, client: &'a Place, server: &'a Place, to: SocketAddr, wait: Duration) -> Self {
        Route { system, client: &client.netns, server: &server.netns, to, source_port: 0, wait }
    }

    pub fn family(&self) -> Family {
        Family::of(self.to.ip())
    }

    /// A socket in the namespace. Unless `port` is 0, it is bound to that port on all addresses.
    pub fn socket(&self, namespace: &str, kind: Type, port: u16) -> io::Result<Socket> {
        let domain = Domain::for_address(self.to);
        let socket = netns::inside(namespace, || Socket::new(domain, kind, None)).map_err(io::Error::other)??;
        socket.set_read_timeout(Some(self.wait))?;
        socket.set_write_timeout(Some(self.wait))?;
        if port != 0 {
            socket.set_reuse_address(true)?;
            socket.bind(&SocketAddr::new(self.family().unspecified(), port).into())?;
        }
        Ok(socket)
    }

    /// Its accepted sockets inherit the time limits.
    pub fn listen(&self) -> io::Result<TcpListener> {
        let socket = self.socket(self.server, Type::STREAM, PORT)?;
        socket.listen(16)?;
        Ok(socket.into())
    }

    pub fn connect_from(&self, port: u16) -> io::Result<TcpStream> {
        let socket = self.socket(self.client, Type::STREAM, port)?;
        socket.connect_timeout(&self.to.into(), self.wait)?;
        Ok(socket.into())
    }

    /// The client's and the server's end of a new connection.
    pub fn streams(&self) -> io::Result<(TcpStream, TcpStream)> {
        let listener = self.listen()?;
        Ok((self.connect_from(self.source_port)?, listener.accept()?.0))
    }

    pub fn datagram_client(&self) -> io::Result<UdpSocket> {
        Ok(self.socket(self.client, Type::DGRAM, self.source_port)?.into())
    }

    /// The client's and the server's socket. Neither is connected.
    pub fn datagram_sockets(&self) -> io::Result<(UdpSocket, UdpSocket)> {
        Ok((self.datagram_client()?, self.socket(self.server, Type::DGRAM, PORT)?.into()))
    }

    /// Compares an address that the client was given for its peer with the one that it dialled.
    pub fn describe_peer(&self, peer: SocketAddr) -> String {
        if (peer.ip(), peer.port()) == (self.to.ip(), self.to.port()) {
            "the dialled address".to_owned()
        } else {
            format!("{}:{}", self.system.describe(peer.ip()), peer.port())
        }
    }
}

/// Bytes in which a lost, repeated or misplaced part shows.
pub fn pattern(len_bytes: usize) -> Vec<u8> {
    let mut bytes = (0..251).collect::<Vec<u8>>().repeat(len_bytes / 251 + 1);
    bytes.truncate(len_bytes);
    bytes
}

pub fn verdict(is_intact: bool) -> String {
    if is_intact { "intact" } else { "corrupt" }.to_owned()
}

pub fn port_verdict(client: SocketAddr, seen: SocketAddr) -> String {
    if client.port() == seen.port() { "kept" } else { "changed" }.to_owned()
}
