//! The private network that this host has joined. It is stored, so that a restart changes no tunnel address.

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

/// In the data directory. It holds the local address and the number of the network.
pub(crate) const FILE: &str = "private-network";

/// The network that was found from `local_ip`; 0 if there is none.
pub(crate) fn load(data_dir: &Path, local_ip: Ipv4Addr) -> u32 {
    let text = std::fs::read_to_string(data_dir.join(FILE)).unwrap_or_default();
    text.strip_prefix(&format!("{local_ip} ")).and_then(|number| number.trim().parse().ok()).unwrap_or(0)
}

pub(crate) fn store(data_dir: &Path, local_ip: Ipv4Addr, network: u32) -> io::Result<()> {
    remuda_sys::durable::write(&data_dir.join(FILE), format!("{local_ip} {network}\n").as_bytes(), 0o600)
}
