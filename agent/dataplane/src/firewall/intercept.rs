//! Intercepts the TCP connections that arrive in another network namespace.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;

use super::command::run;
use crate::netlink::namespace::{inside, netns_cookie};

/// Any port will do, because the namespace has no other listener.
const PORT: u16 = 15_001;

/// Returns a listener that receives the IPv4 connections to every TCP port of the namespace at `netns`.
/// `SO_ORIGINAL_DST` has the port that a client dialled. Returns None while an earlier listener is open.
///
/// # Errors
///
/// If the namespace is the caller's own, or if it cannot be entered or configured.
pub fn intercept_tcp(netns: &Path) -> io::Result<Option<TcpListener>> {
    let own = netns_cookie()?;
    inside(netns, move || {
        if netns_cookie()? == own {
            return Err(io::Error::other("it uses the host's network"));
        }
        let listener = match TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Ok(None),
            bound => bound?,
        };
        // Docker's rules for the routing mesh come first, so a published port never leads here past network policy.
        let script = format!(
            "table ip remuda\nflush table ip remuda\ntable ip remuda {{\nchain intercept {{\n\
             type nat hook prerouting priority -90\nmeta l4proto tcp dnat to :{PORT}\n}}\n}}\n"
        );
        run("nft", &["-f", "-"], &script).map(|_| Some(listener))
    })
}
