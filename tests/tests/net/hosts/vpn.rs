//! A tunnel over interfaces without an Ethernet header, as those of WireGuard and Tailscale are.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;

use anyhow::Result;
use remuda_lab::{netns, skip};
use remuda_tests::talk::ask_tcp;

use super::site::{Site, check_all_paths, mtu, reach};

const TUN: &str = "/dev/net/tun";

/// Creates the tun device `wg0` in a namespace.
fn tun(namespace: &str) -> Result<File> {
    Ok(netns::inside(namespace, || {
        let file = File::options().read(true).write(true).open(TUN)?;
        // `struct ifreq`: the name, then the flags.
        let mut request = [0_u8; size_of::<libc::ifreq>()];
        request[..3].copy_from_slice(b"wg0");
        request[16..18].copy_from_slice(&((libc::IFF_TUN | libc::IFF_NO_PI) as u16).to_ne_bytes());
        // SAFETY: TUNSETIFF reads and writes one ifreq, and the buffer has that size.
        let result = unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, request.as_mut_ptr()) };
        if result == 0 { Ok(file) } else { Err(io::Error::last_os_error()) }
    })??)
}

/// Copies packets until the device is deleted.
fn relay(mut from: File, mut to: File) {
    std::thread::spawn(move || {
        let mut packet = vec![0; 1 << 16];
        while let Ok(len) = from.read(&mut packet) {
            // The other side may be down.
            let _ = to.write(&packet[..len]);
        }
    });
}

#[test]
fn a_vpn_carries_the_tunnel_on_another_port_and_publishes_ports_only_if_it_is_an_uplink() -> Result<()> {
    if File::open(TUN).is_err() {
        skip("this kernel has no tun devices");
        return Ok(());
    }
    let mut site = Site::new("vpn", "r c h1 h2")?;
    for (host, net) in [("c", "198.51.100"), ("h1", "192.168.1"), ("h2", "192.168.2")] {
        site.behind("r", host, net)?;
    }
    let (one, other) = (tun(&site.ns("h1"))?, tun(&site.ns("h2"))?);
    relay(one.try_clone()?, other.try_clone()?);
    relay(other, one);
    for n in [1, 2] {
        site.sh(&format!("h{n}"), &format!("ip addr add 100.64.0.{n}/24 dev wg0; ip link set wg0 up mtu 1420"))?;
    }
    // Another overlay has the default port.
    site.sh("h2", "ip link add other up type vxlan id 9 dstport 4789")?;
    site.server("--advertise 100.64.0.1 --tunnel-port 4790")?;
    site.agent("h2", "100.64.0.1", "--advertise 100.64.0.2 --uplink eth0 --mtu 1380")?;
    let containers = site.deploy()?;
    check_all_paths(&mut site, &containers, &["192.168.1.2", "192.168.2.2"])?;
    assert_eq!((mtu(&containers[0])?, mtu(&containers[1])?), (1330, 1330));

    // The client becomes a member of the VPN, through the host at the other end.
    site.sh("c", "ip addr add 100.64.1.9/32 dev eth0; ip route add 100.64.0.0/24 via 198.51.100.1 src 100.64.1.9")?;
    let route_through = |via: &str, gateway: &str, to: &str| {
        site.sh("r", &format!("ip route replace 100.64.1.9 dev c; ip route replace 100.64.0.0/24 via {gateway}"))?;
        site.sh(via, "ip route flush 100.64.1.9")?;
        site.sh(to, "ip route add 100.64.1.9 dev wg0")
    };
    route_through("h2", "192.168.2.2", "h1")?;
    reach(&site.ns("c"), "100.64.0.1:8082", "w2")?;
    route_through("h1", "192.168.1.2", "h2")?;
    let error = ask_tcp(&site.ns("c"), "100.64.0.2:8082").expect_err("wg0 is not an uplink of h2");
    assert!(format!("{error:#}").contains("refused"), "{error:#}");
    site.leave()
}
