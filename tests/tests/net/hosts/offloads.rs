//! Bulk traffic on every path of a fleet whose uplinks are virtio cards, with each offload on and off.

use std::io::{self, IoSlice, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::thread;

use anyhow::{Context, Result, ensure};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::socket::{ControlMessage, MsgFlags, SockaddrStorage, sendmsg};
use remuda_lab::virtio::Card;
use remuda_lab::{netns, skip, wait_for};
use serde_json::json;

use super::site::{Container, Site, limit};

const PORT: u16 = 7;
const STREAM_BYTES: usize = 1 << 20;
/// A burst of datagrams is sent with one system call, as QUIC servers do.
const DATAGRAM_BYTES: u16 = 1200;
const BURST_DATAGRAMS: usize = 8;
const BTF: &str = "/sys/kernel/btf/vmlinux";
const TUNNEL_OFFLOADS: &str = "tx-udp_tnl-segmentation tx-udp_tnl-csum-segmentation";

/// `h1` and `h2` are guests on the bridge of the hypervisor `r`, and `c` is outside. The agent of `h2` sees no BTF, so it
/// works as on a kernel that cannot clear the tunnel GSO type.
struct Guests {
    site: Site,
    cards: Vec<Card>,
    containers: Vec<Container>,
}

impl Guests {
    fn start(test: &str, [h1, h2]: [&str; 2]) -> Result<Guests> {
        let mut site = Site::new(test, "r c h1 h2")?;
        site.behind("r", "c", "198.51.100")?;
        site.sh("c", "ip addr add 2001:db8:c::2/64 dev eth0 nodad; ip -6 route add default via 2001:db8:c::1")?;
        // The client verifies the checksums that its router has completed.
        site.sh(
            "r",
            "ethtool -K c tx off; ip addr add 2001:db8:c::1/64 dev c nodad
             echo 1 > /proc/sys/net/ipv6/conf/all/forwarding; ip link add br0 up type bridge mcast_snooping 0
             ip addr add 192.168.1.1/24 dev br0; ip addr add 2001:db8:1::1/64 dev br0 nodad",
        )?;
        let mut cards = Vec::new();
        for (host, last) in [("h1", 2), ("h2", 3)] {
            cards.push(Card::new([(&site.ns(host), "eth0"), (&site.ns("r"), host)])?);
            site.sh("r", &format!("ip link set dev {host} master br0 up"))?;
            let script = format!(
                "ip link set eth0 up; ip addr add 192.168.1.{last}/24 dev eth0; ip route add default via 192.168.1.1
                 ip addr add 2001:db8:1::{last}/64 dev eth0 nodad; ip -6 route add default via 2001:db8:1::1"
            );
            site.sh(host, &script)?;
        }
        site.server(&format!("--advertise {h1} --ipv6-prefix auto"))?;
        let server = SocketAddr::new(h1.parse()?, 8443).to_string();
        without_btf(|| site.agent("h2", &server, &format!("--advertise {h2}")))?;
        let containers = site.deploy_with(|n| format!(", '700{n}:{PORT}', '700{n}:{PORT}/udp'"))?;
        containers.iter().map(|container| container.ns.clone()).chain([site.ns("c")]).try_for_each(|ns| serve(&ns))?;
        Ok(Guests { site, cards, containers })
    }

    /// The namespace of a client, and the address that it dials.
    fn paths(&self) -> Result<Vec<(String, SocketAddr)>> {
        let mut paths = Vec::new();
        for (own, other, host) in [(0, 1, "h1"), (1, 0, "h2")] {
            let (own, other) = (&self.containers[own], &self.containers[other]);
            let listing = netns::output(&other.ns, &["ip", "-6", "-br", "addr", "show", "eth0", "scope", "global"])?;
            let ip6 = listing.split_whitespace().find_map(|word| word.split_once('/')).context("no IPv6 address")?.0;
            for ip in [&other.ip, ip6, "198.51.100.2", "2001:db8:c::2"] {
                paths.push((own.ns.clone(), SocketAddr::new(ip.parse()?, PORT)));
            }
            paths.push((self.site.ns(host), SocketAddr::new(other.ip.parse()?, PORT)));
        }
        for ip in ["192.168.1.2", "192.168.1.3", "2001:db8:1::2", "2001:db8:1::3"] {
            for port in [7001, 7002] {
                paths.push((self.site.ns("c"), SocketAddr::new(ip.parse()?, port)));
            }
        }
        Ok(paths)
    }

    fn check(&self, setting: &str) -> Result<()> {
        for (from, to) in self.paths()? {
            let what = || format!("from {from} to {to} with {setting}");
            let connect = || TcpStream::connect_timeout(&to, limit() / 90);
            let stream = wait_for(&what(), limit(), || Ok(Some(netns::inside(&from, connect)??)))?;
            let result = echo_stream(&stream).context("TCP").and_then(|()| echo_burst(&from, to).context("UDP"));
            let rejected: Vec<usize> = self.cards.iter().map(Card::rejected).collect();
            ensure!(rejected == [0, 0], "the cards rejected {rejected:?} packets {}", what());
            result.with_context(what)?;
        }
        Ok(())
    }

    /// Checks all paths with the offloads on, and with each off on the guests or on the hypervisor.
    fn check_each_offload(&self) -> Result<()> {
        self.check("all offloads")?;
        ensure!(self.cards.iter().all(|card| card.merged() > 0), "no packet used an offload");
        let (guests, hypervisor) = ([("h1", "eth0"), ("h2", "eth0")], [("r", "h1"), ("r", "h2")]);
        let offloads = ["tx", "sg", "tso", TUNNEL_OFFLOADS];
        for (ends, offload) in [guests, hypervisor].into_iter().flat_map(|ends| offloads.map(|one| (ends, one))) {
            // An agent may keep these off, and old kernels lack them.
            let is_on = |(on, device): &(&str, &str)| self.has_tunnel_offload(on, device).unwrap_or(true);
            let switched: Vec<_> = ends.into_iter().filter(|end| offload != TUNNEL_OFFLOADS || is_on(end)).collect();
            let switch = |state: &str| {
                let settings: String = offload.split(' ').map(|name| format!(" {name} {state}")).collect();
                let set = |(on, device): &(&str, &str)| self.site.sh(on, &format!("ethtool -K {device}{settings}"));
                switched.iter().try_for_each(|end| set(end).map(drop))
            };
            switch("off")?;
            self.check(&format!("{offload} off on {}", ends[0].0))?;
            switch("on")?;
        }
        Ok(())
    }

    fn wait_for_native_routing(&self) -> Result<()> {
        let is_native = |host| anyhow::Ok(self.site.host(host)?["path"]["peers"] == json!({"native": 1, "tunnel": 0}));
        wait_for("both hosts route natively", limit(), || Ok((is_native("h1")? && is_native("h2")?).then_some(())))
    }

    fn has_tunnel_offload(&self, on: &str, device: &str) -> Result<bool> {
        Ok(self.site.sh(on, &format!("ethtool -k {device}"))?.contains("tx-udp_tnl-segmentation: on"))
    }
}

/// The verdicts of `doctor --fleet` on one kind of bulk transfer.
fn verdicts(site: &Site, kind: &str) -> Result<Vec<String>> {
    let report: serde_json::Value = serde_json::from_slice(&site.run("h1", "doctor --fleet -o json")?.stdout)?;
    let rows = report["rows"].as_array().context("no rows")?;
    let checks = rows.iter().filter_map(|row| row["checks"].as_array()).flatten();
    let transfers = checks.filter(|check| check["check"] == kind).inspect(|check| println!("{check}"));
    Ok(transfers.filter_map(|check| Some(check["verdict"].as_str()?.to_owned())).collect())
}

/// Programs that `start` starts find the kernel's BTF empty.
fn without_btf(start: impl FnOnce() -> Result<()> + Send) -> Result<()> {
    let hidden = || {
        unshare(CloneFlags::CLONE_NEWNS)?;
        mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_SLAVE, None::<&str>)?;
        mount(Some("/dev/null"), BTF, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
        start()
    };
    thread::scope(|scope| scope.spawn(hidden).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Echoes TCP, and answers each complete burst of datagrams with another.
fn serve(namespace: &str) -> Result<()> {
    let bind = || io::Result::Ok((TcpListener::bind(("::", PORT))?, UdpSocket::bind(("::", PORT))?));
    let (tcp, udp) = netns::inside(namespace, bind)??;
    thread::spawn(move || {
        tcp.incoming().flatten().for_each(|stream| drop(thread::spawn(move || io::copy(&mut &stream, &mut &stream))));
    });
    thread::spawn(move || {
        let (mut datagram, mut next) = ([0; 2048], 0);
        while let Ok((_, from)) = udp.recv_from(&mut datagram) {
            next = if usize::from(datagram[0]) == next { next + 1 } else { usize::from(datagram[0] == 0) };
            if next == BURST_DATAGRAMS {
                let _ = send_burst(&udp, from);
            }
        }
    });
    Ok(())
}

fn echo_stream(mut stream: &TcpStream) -> Result<()> {
    let sent: Vec<u8> = (0..=250).collect::<Vec<u8>>().repeat(STREAM_BYTES / 251);
    let mut echoed = vec![0; sent.len()];
    stream.set_read_timeout(Some(limit()))?;
    stream.set_write_timeout(Some(limit()))?;
    thread::scope(|scope| {
        let (mut writer, sent) = (stream, &sent);
        scope.spawn(move || writer.write_all(sent));
        stream.read_exact(&mut echoed)
    })?;
    ensure!(echoed == sent, "the data was changed");
    Ok(())
}

/// Datagram number N is filled with N.
fn send_burst(socket: &UdpSocket, to: SocketAddr) -> nix::Result<usize> {
    let burst: Vec<u8> = (0..BURST_DATAGRAMS as u8).flat_map(|n| [n; DATAGRAM_BYTES as usize]).collect();
    let (size, to) = ([ControlMessage::UdpGsoSegments(&DATAGRAM_BYTES)], SockaddrStorage::from(to));
    sendmsg(socket.as_raw_fd(), &[IoSlice::new(&burst)], &size, MsgFlags::empty(), Some(&to))
}

fn echo_burst(from: &str, to: SocketAddr) -> Result<()> {
    wait_for("a whole burst returns", limit() / 9, || {
        let socket = netns::inside(from, || UdpSocket::bind(if to.is_ipv6() { "[::]:0" } else { "0.0.0.0:0" }))??;
        socket.set_read_timeout(Some(limit() / 90))?;
        send_burst(&socket, to)?;
        let mut datagram = [0; 2048];
        for n in 0..BURST_DATAGRAMS as u8 {
            let len = socket.recv(&mut datagram)?;
            ensure!(datagram[..len] == [n; DATAGRAM_BYTES as usize], "datagram {n} has {len} bytes or other contents");
        }
        Ok(Some(()))
    })
}

#[test]
fn virtio_cards_accept_bulk_traffic_on_every_path_and_doctor_notices_a_faulty_one() -> Result<()> {
    let mut guests = Guests::start("virtio", ["192.168.1.2", "192.168.1.3"])?;
    let is_offered = guests.has_tunnel_offload("r", "h2")?;
    ensure!(!guests.has_tunnel_offload("h2", "eth0")?, "the agent of h2 has left tunnel segmentation on");
    guests.check_each_offload()?;
    wait_for("both hosts pass the transfer", limit(), || {
        Ok((verdicts(&guests.site, "transfer")? == ["ok"; 2]).then_some(()))
    })?;

    if guests.has_tunnel_offload("h1", "eth0")? {
        guests.cards[0].set_faulty(true);
        let fails = |verdicts: Vec<String>| !verdicts.is_empty() && verdicts.iter().all(|verdict| verdict == "fail");
        wait_for("the transfer fails", limit(), || Ok(fails(verdicts(&guests.site, "transfer")?).then_some(())))?;
        guests.cards[0].set_faulty(false);
    }
    if is_offered {
        guests.site.sh("h2", "ethtool -K eth0 tx-udp_tnl-segmentation on")?;
        wait_for("the agent turns it off", limit(), || Ok((!guests.has_tunnel_offload("h2", "eth0")?).then_some(())))?;
    }

    guests.site.remuda("env set routing=native")?;
    guests.wait_for_native_routing()?;
    guests.check("native routing")?;

    guests.site.leave()?;
    assert_eq!(guests.has_tunnel_offload("h2", "eth0")?, is_offered);
    Ok(())
}

/// The agent of `h2` sees only a veth, and the virtio card behind it rejects what has a wrong tunnel GSO type.
///
/// A tc filter leads to the card, because some kernels clear that type when a packet crosses a veth.
#[test]
fn doctor_notices_a_card_that_loses_forwarded_replies() -> Result<()> {
    let mut site = Site::new("replies", "h1 h2")?;
    let card = Card::new([(&site.ns("h1"), "eth0"), (&site.ns("h2"), "card")])?;
    if !site.sh("h2", "ethtool -k card")?.contains("tx-udp_tnl-segmentation: on") {
        skip("the tap devices of this kernel have no tunnel segmentation");
        return Ok(());
    }
    site.cable("h2 eth0 192.168.1.3/24", "h2 peer")?;
    site.sh("h2", "ip link set dev card up")?;
    for (from, hook, to) in [("eth0", "egress", "card"), ("card", "ingress", "peer")] {
        let redirect = format!("protocol all u32 match u32 0 0 action mirred egress redirect dev {to}");
        site.sh("h2", &format!("tc qdisc add dev {from} clsact && tc filter add dev {from} {hook} {redirect}"))?;
    }
    site.sh("h1", "ip link set eth0 up; ip addr add 192.168.1.2/24 dev eth0")?;
    for host in ["h1", "h2"] {
        site.sh(host, "ip route add default via 192.168.1.1")?;
    }
    site.server("--advertise 192.168.1.2")?;
    without_btf(|| site.agent("h2", "192.168.1.2:8443", "--advertise 192.168.1.3"))?;
    let wait_for_verdict = |verdict: &str| {
        wait_for(verdict, limit(), || Ok((verdicts(&site, "reply-transfer")? == [verdict]).then_some(())))
    };
    wait_for_verdict("fail")?;
    ensure!(card.rejected() > 0, "the card has rejected no packet");
    site.sh("h2", "ethtool -K card tx-udp_tnl-segmentation off tx-udp_tnl-csum-segmentation off")?;
    wait_for_verdict("ok")?;
    site.leave()
}

#[test]
fn doctor_warns_if_a_firewall_or_ipv6_prevents_the_reply_transfer() -> Result<()> {
    for (test, h1, h2, server) in [
        ("closed4", "192.168.1.2", "192.168.1.3", "192.168.1.2:8443"),
        ("closed6", "2001:db8:1::2", "2001:db8:1::3", "[2001:db8:1::2]:8443"),
    ] {
        let mut site = Site::new(test, "h1 h2")?;
        site.cable("h1 eth0", "h2 eth0")?;
        let (prefix, gateway) = if h1.contains(':') { ("64 nodad", "2001:db8:1::1") } else { ("24", "192.168.1.1") };
        for (host, ip) in [("h1", h1), ("h2", h2)] {
            site.sh(host, &format!("ip addr add dev eth0 {ip}/{prefix}; ip route add default via {gateway}"))?;
        }
        let closed = "type filter hook input priority 0; iifname eth0 tcp dport 8449 drop";
        for host in ["h1", "h2"] {
            site.sh(host, &format!("nft 'table inet wall {{ chain closed {{ {closed}; }}; }}'"))?;
        }
        site.server(&format!("--advertise {h1}"))?;
        without_btf(|| site.agent("h2", server, &format!("--advertise {h2}")))?;
        let warns = |verdicts: Vec<String>| !verdicts.is_empty() && verdicts.iter().all(|verdict| verdict == "warn");
        wait_for("the doctor warns", limit(), || Ok(warns(verdicts(&site, "reply-transfer")?).then_some(())))?;
        site.leave()?;
    }
    Ok(())
}

#[test]
#[ignore = "needs --full"]
fn virtio_cards_accept_bulk_traffic_over_ipv6() -> Result<()> {
    let mut guests = Guests::start("virtio6", ["2001:db8:1::2", "2001:db8:1::3"])?;
    guests.check_each_offload()?;
    guests.site.leave()
}

#[test]
#[ignore = "needs --full"]
fn virtio_cards_accept_native_and_encrypted_bulk_traffic_with_each_offload_off() -> Result<()> {
    let mut guests = Guests::start("virtiow", ["192.168.1.2", "192.168.1.3"])?;
    guests.site.remuda("env set routing=native")?;
    guests.wait_for_native_routing()?;
    guests.check_each_offload()?;
    guests.site.remuda("env set routing=vxlan encryption=wireguard")?;
    guests.check_each_offload()?;
    guests.site.leave()
}
