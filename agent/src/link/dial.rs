//! Connects to a server whose name may have addresses of both families (RFC 8305).

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use tokio::net::{TcpStream, lookup_host};

/// The head start of each attempt over the next (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Returns the first connection that succeeds. An address that drops packets does not hold up the others.
pub(super) async fn connect(server: &str) -> io::Result<TcpStream> {
    race(alternating(lookup_host(server).await?.collect()), TcpStream::connect).await
}

/// Keeps the resolver's order within each family, and its first address.
fn alternating(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let starts_with_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (preferred, other): (Vec<_>, Vec<_>) = addresses.into_iter().partition(|it| it.is_ipv6() == starts_with_ipv6);
    let turns = 0..preferred.len().max(other.len());
    turns.flat_map(|turn| [preferred.get(turn), other.get(turn)]).flatten().copied().collect()
}

async fn race<T, F: Future<Output = io::Result<T>>>(
    addresses: Vec<SocketAddr>,
    attempt: impl Fn(SocketAddr) -> F,
) -> io::Result<T> {
    let (mut waiting, mut running, mut errors) = (addresses.into_iter(), FuturesUnordered::new(), Vec::new());
    loop {
        if let Some(address) = waiting.next() {
            running.push(attempt(address));
        }
        tokio::select! {
            ended = running.next() => match ended {
                Some(Ok(stream)) => return Ok(stream),
                Some(Err(error)) => errors.push(error),
                None => break,
            },
            () = tokio::time::sleep(ATTEMPT_DELAY), if waiting.len() > 0 => {}
        }
    }
    // The error of a family that this host lacks says the least.
    let lacks_family =
        |error: &io::Error| matches!(error.kind(), io::ErrorKind::NetworkUnreachable | io::ErrorKind::AddrNotAvailable);
    Err(errors.into_iter().min_by_key(lacks_family).unwrap_or_else(|| io::Error::other("the name has no address")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn the_families_take_turns() {
        let resolved = addresses(&["[::1]:1", "[::1]:2", "[::1]:3", "127.0.0.1:4"]);
        assert_eq!(alternating(resolved).iter().map(SocketAddr::port).collect::<Vec<_>>(), [1, 4, 2, 3]);
    }

    #[tokio::test]
    async fn a_silent_address_is_overtaken_and_the_most_useful_error_is_returned() {
        let attempt = |address: SocketAddr| async move {
            match address.port() {
                1 => std::future::pending().await,
                2 => Err(io::Error::from(io::ErrorKind::NetworkUnreachable)),
                3 => Err(io::Error::from(io::ErrorKind::ConnectionRefused)),
                port => Ok(port),
            }
        };
        assert_eq!(race(addresses(&["[::1]:1", "[::1]:2", "127.0.0.1:4"]), attempt).await.unwrap(), 4);
        let error = race(addresses(&["[::1]:2", "127.0.0.1:3", "[::1]:2"]), attempt).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }

    #[tokio::test]
    async fn an_address_in_brackets_is_a_valid_server() {
        let Ok(listener) = tokio::net::TcpListener::bind("[::1]:0").await else {
            return eprintln!("skipped: this machine has no IPv6 loopback address");
        };
        let server = listener.local_addr().unwrap().to_string();
        assert!(super::super::connection::endpoint(&server).is_ok());
        assert_eq!(super::super::servers::distinct([server.as_str()].into_iter()), [server.as_str()]);
        assert_eq!(connect(&server).await.unwrap().peer_addr().unwrap().to_string(), server);
    }
}
