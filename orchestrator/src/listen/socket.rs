//! The listening socket of the API.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use nix::errno::Errno;
use nix::sys::socket::{setsockopt, sockopt};
use tokio::net::{TcpListener, TcpSocket};

/// Room for the hosts of a large fleet, which all reconnect after a restart.
const BACKLOG: u32 = 1_024;

/// Every address of both families.
pub fn any(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv6Addr::UNSPECIFIED, port))
}

/// `listen`, or [`any`] if that is `0.0.0.0` and the server advertises an IPv6 address. Other servers stay closed to IPv6
/// unless `--listen` includes it, because their firewall may have rules only for IPv4.
pub fn covering(listen: SocketAddr, advertise: IpAddr) -> SocketAddr {
    if advertise.is_ipv6() && listen.ip().is_unspecified() { any(listen.port()) } else { listen }
}

/// Listens on `address`. [`any`] includes IPv4 whatever `net.ipv6.bindv6only` is, and works on a kernel without IPv6.
pub async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    if address != any(address.port()) {
        return listen(if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? }, address);
    }
    let socket = match TcpSocket::new_v6() {
        Err(error) if error.raw_os_error() == Some(Errno::EAFNOSUPPORT as i32) => {
            return listen(TcpSocket::new_v4()?, (Ipv4Addr::UNSPECIFIED, address.port()).into());
        }
        socket => socket?,
    };
    setsockopt(&socket, sockopt::Ipv6V6Only, &false)?;
    listen(socket, address)
}

fn listen(socket: TcpSocket, address: SocketAddr) -> io::Result<TcpListener> {
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[test]
    fn the_default_address_includes_ipv6_only_if_the_server_advertises_it() {
        let default = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 8443));
        assert_eq!(covering(default, Ipv4Addr::LOCALHOST.into()), default);
        assert_eq!(covering(default, Ipv6Addr::LOCALHOST.into()), any(8443));
    }

    #[tokio::test]
    async fn the_ipv6_wildcard_accepts_ipv4_clients() {
        let listener = bind(any(0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let _client = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap();
        assert_eq!(listener.accept().await.unwrap().1.ip().to_canonical(), Ipv4Addr::LOCALHOST);
    }
}
