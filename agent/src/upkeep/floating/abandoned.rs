//! Keeps the floating addresses of an agent that has exited from expiring while no standby can take them, so that they
//! outlive all agents. A standby is recognised by its probes, which it sends for as long as the holder's agent is silent.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::thread::sleep;
use std::time::Duration;

use super::lease::{Held, Leases};
use crate::kernel::floating::{NeighbourSocket, links};
use crate::kernel::netlink::Netlink;

/// In this time, a standby sends ten probes. Other machines send at most three (RFC 5227, RFC 4861).
const WINDOW: Duration = Duration::from_secs(4);
const PROBES_MIN: usize = 4;
/// Reads in each window, so that the packets of a busy link do not fill the socket.
const READS: u32 = 20;

/// Returns when the host holds no floating address.
pub(crate) fn watch() -> io::Result<()> {
    let (mut netlink, mut leases) = (Netlink::open()?, Leases::default());
    loop {
        let listen = |(ip, interface)| (ip, interface, open(ip, interface), Vec::new());
        let mut addresses: Vec<_> = netlink.floating_addresses()?.into_iter().map(listen).collect();
        if addresses.is_empty() {
            return Ok(());
        }
        for _ in 0..READS {
            sleep(WINDOW / READS);
            for (.., socket, probers) in &mut addresses {
                probers.extend(socket.iter().flat_map(|socket| socket.receive().probers));
            }
        }
        let held: Vec<_> = addresses
            .into_iter()
            .map(|(ip, interface, _, probers)| Held { ip, interface, has_standby: has_standby(&probers) })
            .collect();
        // The time is constant, so no lease is renewed. After an error, the next window tries again.
        let _ = leases.update(&mut netlink, &held, Duration::ZERO);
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
