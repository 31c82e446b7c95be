//! Configures the kernel's WireGuard through generic netlink.

use std::io;
use std::net::IpAddr;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use nl_wireguard::{WireguardIpAddress, WireguardParsed, WireguardParsedPeerFlags, WireguardPeerParsed};

use super::config::{Change, Config, Key, Peer};

pub(super) async fn read(name: &str) -> io::Result<Config> {
    let (connection, mut handle, _) = nl_wireguard::new_connection()?;
    let device = drive(connection, handle.get_by_name(name)).await?.map_err(|error| io::Error::other(error.msg))?;
    Ok(Config {
        private_key: device.private_key.as_deref().and_then(decode),
        port: device.listen_port.unwrap_or(0),
        peers: device.peers.iter().flatten().filter_map(peer_of).collect(),
    })
}

pub(super) async fn write(name: &str, change: &Change) -> io::Result<()> {
    let removed = change.remove.iter().map(|key| WireguardPeerParsed::remove(&BASE64_STANDARD.encode(key)));
    let mut device = WireguardParsed::default();
    device.iface_name = Some(name.to_owned());
    device.private_key = change.private_key.map(|key| BASE64_STANDARD.encode(key));
    device.listen_port = change.port;
    device.peers = Some(removed.chain(change.put.iter().map(entry_of)).collect());
    let (connection, mut handle, _) = nl_wireguard::new_connection()?;
    drive(connection, handle.set(device)).await?.map_err(|error| io::Error::other(error.msg))
}

/// Runs the connection until the request has its answer.
async fn drive<T>(connection: impl Future<Output = ()>, request: impl Future<Output = T>) -> io::Result<T> {
    tokio::select! {
        answer = request => Ok(answer),
        () = connection => Err(io::Error::other("the netlink connection closed")),
    }
}

fn decode(text: &str) -> Option<Key> {
    BASE64_STANDARD.decode(text).ok()?.try_into().ok()
}

fn peer_of(entry: &WireguardPeerParsed) -> Option<Peer> {
    let address = match entry.allowed_ips.as_deref() {
        Some([WireguardIpAddress { ip_addr: IpAddr::V4(ip), prefix_length: 32, .. }]) => Some(*ip),
        _ => None,
    };
    Some(Peer {
        public_key: decode(entry.public_key.as_deref()?)?,
        endpoint: entry.endpoint,
        address,
        last_handshake_ms: entry.last_handshake.map_or(0, |since| since.as_millis() as u64),
        is_passive: entry.persistent_keepalive.unwrap_or(0) == 0,
    })
}

fn entry_of(peer: &Peer) -> WireguardPeerParsed {
    let allowed = peer.address.map(|ip| WireguardIpAddress { ip_addr: ip.into(), prefix_length: 32, flags: None });
    let mut entry = WireguardPeerParsed::default();
    entry.public_key = Some(BASE64_STANDARD.encode(peer.public_key));
    entry.endpoint = peer.endpoint;
    entry.persistent_keepalive = Some(peer.keepalive_s());
    entry.allowed_ips = allowed.map(|allowed| vec![allowed]);
    entry.flags = peer.address.map(|_| vec![WireguardParsedPeerFlags::ReplaceAllowedIps]);
    entry
}
