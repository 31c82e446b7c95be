//! TCP behaviours. Each returns what a program would observe.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use remuda_lab::wait_for;
use socket2::SockRef;

use super::route::{Route, pattern, port_verdict, verdict};

/// Enough for full-size segments and several windows.
const BULK_BYTES: usize = 1 << 20;

fn transfer(mut sender: &TcpStream, mut receiver: &TcpStream, len_bytes: usize) -> io::Result<bool> {
    let (sent, mut received) = (pattern(len_bytes), vec![0; len_bytes]);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| sender.write_all(&sent));
        receiver.read_exact(&mut received).and(writer.join().expect("no panic"))
    })?;
    Ok(sent == received)
}

fn exchange(client: &TcpStream, server: &TcpStream, len_bytes: usize) -> io::Result<String> {
    Ok(verdict(transfer(client, server, len_bytes)? && transfer(server, client, len_bytes)?))
}

fn read_to_end(mut stream: &TcpStream) -> io::Result<String> {
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    Ok(format!("{text:?} and end of file"))
}

/// Closes with a reset, which leaves no socket in TIME_WAIT.
fn abort(stream: TcpStream) -> io::Result<()> {
    SockRef::from(&stream).set_linger(Some(Duration::ZERO))
}

pub fn echo(route: &Route) -> io::Result<String> {
    let (client, server) = route.streams()?;
    exchange(&client, &server, 16)
}

pub fn bulk(route: &Route) -> io::Result<String> {
    let (client, server) = route.streams()?;
    exchange(&client, &server, BULK_BYTES)
}

/// The server replies after the client has closed its direction.
pub fn half_close(route: &Route) -> io::Result<String> {
    let (mut client, mut server) = route.streams()?;
    client.write_all(b"request")?;
    client.shutdown(Shutdown::Write)?;
    let request = read_to_end(&server)?;
    server.write_all(b"reply")?;
    drop(server);
    Ok(format!("{request}, then {}", read_to_end(&client)?))
}

pub fn reset_by_server(route: &Route) -> io::Result<String> {
    let (client, server) = route.streams()?;
    exchange(&client, &server, 1)?;
    abort(server)?;
    read_to_end(&client)
}

pub fn reset_by_client(route: &Route) -> io::Result<String> {
    let (client, server) = route.streams()?;
    exchange(&client, &server, 1)?;
    abort(client)?;
    read_to_end(&server)
}

/// Connects while nothing listens.
pub fn closed_port(route: &Route) -> io::Result<String> {
    read_to_end(&route.connect_from(0)?)
}

/// Three connections from one port. The server closes first, so each meets the previous one in TIME_WAIT.
pub fn port_reuse(route: &Route) -> io::Result<String> {
    let listener = route.listen()?;
    let free = route.socket(route.client, socket2::Type::STREAM, 0)?;
    free.bind(&std::net::SocketAddr::new(route.family().unspecified(), 0).into())?;
    let port = free.local_addr()?.as_socket().expect("an IP address").port();
    drop(free);
    let mut results = Vec::new();
    for _ in 0..3 {
        // The client's previous socket exists until its FIN is acknowledged.
        let connect = || match route.connect_from(port) {
            Err(error) if matches!(error.kind(), ErrorKind::AddrNotAvailable | ErrorKind::AddrInUse) => {
                Err(error.into())
            }
            result => Ok(Some(result)),
        };
        let client = wait_for("the port is free", route.wait, connect).map_err(io::Error::other)??;
        results.push(exchange(&client, &listener.accept()?.0, 16)?);
        read_to_end(&client)?;
    }
    Ok(results.join(", "))
}

pub fn peer_name(route: &Route) -> io::Result<String> {
    let (client, _server) = route.streams()?;
    Ok(route.describe_peer(client.peer_addr()?))
}

pub fn client_address(route: &Route) -> io::Result<String> {
    let (_client, server) = route.streams()?;
    Ok(route.system.describe(server.peer_addr()?.ip()))
}

pub fn source_port(route: &Route) -> io::Result<String> {
    let (client, server) = route.streams()?;
    exchange(&client, &server, 16)?;
    let result = port_verdict(client.local_addr()?, server.peer_addr()?);
    abort(client).map(|()| result)
}
