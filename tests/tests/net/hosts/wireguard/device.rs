//! The agent's WireGuard devices on their own, without eBPF programs or an agent.

use std::net::Ipv4Addr;

use anyhow::{Context, Result, ensure};
use remuda_agent::kernel::wireguard::{Change, Config, Device, Key, Peer};
use remuda_lab::{netns, wait_for};
use remuda_tests::talk::ask_tcp;

use super::super::site::{Site, limit, reach};
use super::has_kernel_wireguard;

/// The private and public keys of RFC 7748, section 6.1. The private keys are clamped, as a device returns them.
const KEYS: [[&str; 2]; 2] = [
    [
        "70076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c6a",
        "8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a",
    ],
    [
        "58ab087e624a8a4b79e17f8b83800ee66f3bb1292618b6fd1c2f8b27ff88e06b",
        "de9edb7d7b7dc1b4d35b61c2ece435373f8343c85b78674dadfc7e146f882b4f",
    ],
];
/// More than one netlink message holds, in either direction.
const MANY_PEERS: u16 = 1_000;

fn key(hex: &str) -> Key {
    std::array::from_fn(|at| u8::from_str_radix(&hex[2 * at..2 * at + 2], 16).expect("the keys are hex"))
}

/// Opens the device of `slot` on a host, applies the change if there is one, and reads the result.
fn apply(site: &Site, host: &str, slot: usize, change: Option<Change>) -> Result<(Device, Config)> {
    let work = async {
        let device = Device::open(slot).await?;
        if let Some(change) = &change {
            device.write(change).await?;
        }
        let config = device.read().await?;
        anyhow::Ok((device, config))
    };
    let run = || tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work);
    let (device, config) = netns::inside(&site.ns(host), run)?.with_context(|| format!("slot {slot} of {host}"))?;
    let (link, peers) = (&device.link, &config.peers);
    println!("{host}: {link:?}, port {}, {} peers, first {:?}", config.port, peers.len(), peers.first());
    Ok((device, config))
}

/// Connects `a` and `b` through the devices of `slot`. Only `a` knows where its peer is.
fn connect(site: &Site, slot: usize, port: u16) -> Result<Peer> {
    let peer_of = |own: usize| Peer {
        public_key: key(KEYS[1 - own][1]),
        endpoint: (own == 0).then(|| (Ipv4Addr::new(192, 168, 1, 2), port).into()),
        address: Some(Ipv4Addr::new(100, 64, slot as u8, 2 - own as u8)),
        last_handshake_ms: 0,
        is_passive: true,
    };
    let expected = if has_kernel_wireguard(site) { "kernel" } else { "wireguard-go" };
    for (own, host) in [(1, "b"), (0, "a")] {
        let private_key = Some(key(KEYS[own][0]));
        let change = Change { private_key, port: Some(port), remove: Vec::new(), put: vec![peer_of(own)] };
        let (device, config) = apply(site, host, slot, Some(change))?;
        assert_eq!((device.implementation(), config.private_key, config.port), (expected, private_key, port));
        site.sh(host, &format!("ip addr add 100.64.{slot}.{}/24 dev {}", own + 1, device.link.name))?;
    }
    let waiting = apply(site, "a", slot, None)?.1.peers;
    assert_eq!(waiting, [peer_of(0)], "a passive peer has no handshake");
    let put = vec![Peer { endpoint: None, address: None, is_passive: false, ..peer_of(0) }];
    let active = apply(site, "a", slot, Some(Change { put, ..Change::default() }))?.1.peers.remove(0);
    assert_eq!((active.is_passive, active.endpoint, active.address), (false, waiting[0].endpoint, waiting[0].address));
    wait_for("the keepalive starts a handshake", limit(), || {
        Ok((apply(site, "a", slot, None)?.1.peers[0].last_handshake_ms > 0).then_some(()))
    })?;
    reach(&site.ns("a"), &format!("100.64.{slot}.2:80"), "b")?;
    let learned = apply(site, "b", slot, None)?.1.peers.remove(0);
    assert_eq!(learned.endpoint, Some((Ipv4Addr::new(192, 168, 1, 1), port).into()));
    assert_eq!((learned.public_key, learned.address), (peer_of(1).public_key, peer_of(1).address));
    ensure!(learned.last_handshake_ms > 0, "no handshake was read");
    Ok(peer_of(0))
}

#[test]
fn devices_connect_and_their_peers_are_read_changed_and_removed() -> Result<()> {
    let mut site = Site::new("wg-device", "r a b")?;
    site.cable("a up0 192.168.1.1/24", "b up0 192.168.1.2/24")?;
    site.serve(&site.ns("b"), "b")?;
    // Before anything else has loaded the kernel's module.
    let (first, empty) = apply(&site, "a", 0, None)?;
    assert_eq!((empty.private_key, empty.peers.len()), (None, 0));
    let peer = connect(&site, 0, 8446)?;
    connect(&site, 1, 8447)?;
    let change = |remove, put| apply(&site, "a", 0, Some(Change { remove, put, ..Change::default() }));

    let moved = Peer { address: Some(Ipv4Addr::new(240, 0, 0, 9)), ..peer.clone() };
    assert_eq!(change(Vec::new(), vec![moved.clone()])?.1.peers[0].address, moved.address);
    change(vec![peer.public_key], vec![peer.clone()])?;
    reach(&site.ns("a"), "100.64.0.2:80", "b")?;

    let other = |n: u16| {
        let (mut public_key, [high, low]) = ([9; 32], n.to_be_bytes());
        public_key[1..3].copy_from_slice(&[high, low]);
        Peer { public_key, address: Some(Ipv4Addr::new(240, 0, high, low)), ..Peer::default() }
    };
    let many: Vec<Peer> = (0..MANY_PEERS).map(other).collect();
    let read = change(Vec::new(), many.clone())?.1.peers;
    assert_eq!(read.len(), many.len() + 1);
    assert!(many.iter().all(|peer| read.contains(peer)), "a peer was read back differently");
    let (same, emptied) = change(read.iter().map(|peer| peer.public_key).collect(), Vec::new())?;
    assert_eq!((same.link.index, emptied.peers.len()), (first.link.index, 0));
    ensure!(ask_tcp(&site.ns("a"), "100.64.0.2:80").is_err(), "a removed peer is still reached");

    site.sh("a", &format!("ip link del {}", first.link.name))?;
    let is_free = || netns::inside(&site.ns("a"), || std::net::UdpSocket::bind("0.0.0.0:8446").ok().map(drop));
    wait_for("the deleted device releases its port", limit(), is_free)?;
    reach(&site.ns("a"), "100.64.1.2:80", "b").map(drop)
}
