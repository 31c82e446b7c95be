//! DNS clients in a container: glibc's `getent`, and raw queries.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::process::Command;

use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RecordType};
use remuda_lab::netns;

use super::route::LONG_WAIT;
use super::system::Container;

/// Standard output of `getent`, which uses the container's own files. It is empty if no name is found.
pub fn getent(container: &Container, database: &str, names: &[&str]) -> io::Result<String> {
    let mut command = Command::new("nsenter");
    command.args(["--target", &container.pid.to_string(), "--net", "--mount", "--uts", "/usr/bin/getent", database]);
    let output = command.args(names).output()?;
    match output.status.code() {
        Some(0 | 2) => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        _ => Err(io::Error::other(String::from_utf8_lossy(&output.stderr))),
    }
}

pub fn read_file(container: &Container, path: &str) -> io::Result<String> {
    std::fs::read_to_string(format!("/proc/{}/root{path}", container.pid))
}

/// The first server of the container's `/etc/resolv.conf`.
pub fn server(container: &Container) -> io::Result<IpAddr> {
    let file = read_file(container, "/etc/resolv.conf")?;
    let address = file.lines().find_map(|line| line.strip_prefix("nameserver ")?.trim().parse().ok());
    address.ok_or_else(|| io::Error::other(format!("no server in {file:?}")))
}

pub fn query(name: &str, kind: RecordType) -> Message {
    let mut message = Message::query();
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).expect("a valid name"), kind));
    message
}

pub fn udp_socket(container: &Container, server: IpAddr) -> io::Result<UdpSocket> {
    let socket = netns::inside(&container.place.netns, || UdpSocket::bind("0.0.0.0:0")).map_err(io::Error::other)??;
    socket.set_read_timeout(Some(LONG_WAIT))?;
    socket.connect((server, 53))?;
    Ok(socket)
}

pub fn send(socket: &UdpSocket, query: &Message) -> io::Result<()> {
    socket.send(&query.to_vec().map_err(io::Error::other)?).map(drop)
}

pub fn receive(socket: &UdpSocket) -> io::Result<Message> {
    let mut buffer = [0; 4096];
    let len_bytes = socket.recv(&mut buffer)?;
    Message::from_vec(&buffer[..len_bytes]).map_err(io::Error::other)
}

pub fn over_udp(container: &Container, server: IpAddr, query: &Message) -> io::Result<Message> {
    let socket = udp_socket(container, server)?;
    send(&socket, query)?;
    receive(&socket)
}

pub fn over_tcp(container: &Container, server: IpAddr, query: &Message) -> io::Result<Message> {
    let connect = || TcpStream::connect_timeout(&SocketAddr::new(server, 53), LONG_WAIT);
    let stream = netns::inside(&container.place.netns, connect).map_err(io::Error::other)??;
    stream.set_read_timeout(Some(LONG_WAIT))?;
    write_framed(&stream, query)?;
    read_framed(&stream)
}

/// Writes a message after its length (RFC 1035, 4.2.2).
pub fn write_framed(mut stream: &TcpStream, message: &Message) -> io::Result<()> {
    let bytes = message.to_vec().map_err(io::Error::other)?;
    stream.write_all(&[&(bytes.len() as u16).to_be_bytes()[..], &bytes].concat())
}

pub fn read_framed(mut stream: &TcpStream) -> io::Result<Message> {
    let mut len_be = [0; 2];
    stream.read_exact(&mut len_be)?;
    let mut bytes = vec![0; u16::from_be_bytes(len_be).into()];
    stream.read_exact(&mut bytes)?;
    Message::from_vec(&bytes).map_err(io::Error::other)
}
