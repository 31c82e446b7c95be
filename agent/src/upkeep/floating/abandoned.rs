//! Gives up the floating addresses of an agent that stays down, because its host forwards to outdated backends.
//!
//! The DNS keeper runs this after its agent has exited. A standby probes the address for as long as the holder's agent
//! is silent, and takes it when the probes go unanswered. Without such probes the address stays, so it outlives all agents.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::thread::sleep;
use std::time::Duration;

use crate::kernel::floating::{NeighbourSocket, links};
use crate::kernel::netlink::Netlink;

/// A restart or an upgrade of the agent ends sooner, and moves nothing.
const PATIENCE: Duration = Duration::from_secs(30);
/// In this time, a standby sends ten probes. A client that has its answer sends no more.
const WINDOW: Duration = Duration::from_secs(4);
const PROBES_MIN: usize = 6;
/// Reads in each window, so that the packets of a busy link do not fill the socket.
const READS: u32 = 20;

/// Returns when the host holds no floating address.
pub(crate) fn release() -> io::Result<()> {
    let (mut netlink, mut waited) = (Netlink::open()?, Duration::ZERO);
    loop {
        let held = netlink.floating_addresses()?;
        if held.is_empty() {
            return Ok(());
        }
        // An interface that is down now may have a standby later.
        let listen = |(ip, index): (&IpAddr, &u32)| Some((*ip, *index, open(*ip, *index)?, Vec::new()));
        let mut addresses: Vec<_> = held.iter().filter_map(listen).collect();
        for _ in 0..READS {
            sleep(WINDOW / READS);
            addresses.iter_mut().for_each(|(.., socket, probers)| probers.extend(socket.receive().probers));
        }
        waited += WINDOW;
        for (ip, index, _, probers) in addresses {
            if waited >= PATIENCE && has_standby(&probers) {
                // The next window tries again.
                let _ = netlink.delete_floating_address(index, ip);
            }
        }
    }
}

fn open(ip: IpAddr, index: u32) -> Option<NeighbourSocket> {
    let name = nix::net::if_::if_indextoname(index).ok()?.into_string().ok()?;
    NeighbourSocket::open(links(&[name].into()).ok()?.first()?, ip).ok()
}

fn has_standby(probers: &[[u8; 6]]) -> bool {
    let mut counts: BTreeMap<_, usize> = BTreeMap::new();
    probers.iter().for_each(|mac| *counts.entry(mac).or_default() += 1);
    counts.values().any(|count| *count >= PROBES_MIN)
}

#[test]
fn many_clients_are_no_standby() {
    let clients: Vec<[u8; 6]> = (0..100).map(|number| [number / 3; 6]).collect();
    assert!(!has_standby(&clients));
    assert!(has_standby(&[clients, vec![[255; 6]; PROBES_MIN]].concat()));
}
