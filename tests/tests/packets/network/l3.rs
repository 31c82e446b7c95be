//! An uplink without an Ethernet header. A test run always has one, so the programs are attached to a tun device.

use crate::{datapath::*, frame::*, scratch::ip_batch, world::*};
use aya::programs::{SchedClassifier, TcAttachType, tc};
use nix::poll::{PollFd, PollFlags, poll};
use remuda_abi::{addr::*, counter::DropReason, frontend::FrontendKey, names::program, tunnel::*};
use std::{
    fs::File,
    io::{Read, Write},
    net::{SocketAddr, UdpSocket},
    os::fd::{AsFd, AsRawFd},
    time::Duration,
};

const LIMIT_MS: u16 = 30_000;

/// The far end of the device `vpn`, which leads to OUTSIDE and H2.
struct Vpn(File);

impl Vpn {
    fn attach(d: &mut Datapath) -> Option<Vpn> {
        let Ok(file) = File::options().read(true).write(true).open("/dev/net/tun") else {
            remuda_lab::skip("this kernel has no tun devices");
            return None;
        };
        // `struct ifreq`: the name, then the flags.
        let mut request = [0_u8; 40];
        request[..3].copy_from_slice(b"vpn");
        request[16..18].copy_from_slice(&((libc::IFF_TUN | libc::IFF_NO_PI) as u16).to_ne_bytes());
        // SAFETY: the request lives across the call and has the size of `struct ifreq`.
        assert_eq!(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, request.as_mut_ptr()) }, 0);
        std::fs::write("/proc/sys/net/ipv6/conf/vpn/disable_ipv6", "1").unwrap();
        ip_batch("link set lo up\nlink set vpn up\nroute add 198.51.100.7 dev vpn\nroute add 192.168.77.2 dev vpn\n")
            .unwrap();
        tc::qdisc_add_clsact("vpn").unwrap();
        let hooks =
            [(program::UPLINK_INGRESS_L3, TcAttachType::Ingress), (program::UPLINK_EGRESS_L3, TcAttachType::Egress)];
        for (name, side) in hooks {
            let program: &mut SchedClassifier = d.ebpf.program_mut(name).unwrap().try_into().unwrap();
            let id = program.attach("vpn", side).unwrap();
            // The hook ends with the device.
            std::mem::forget(program.take_link(id).unwrap());
        }
        Some(Vpn(file))
    }

    fn send(&mut self, ip: &[u8]) {
        self.0.write_all(ip).unwrap();
    }

    fn receive(&mut self) -> Vec<u8> {
        assert_eq!(poll(&mut [PollFd::new(self.0.as_fd(), PollFlags::POLLIN)], LIMIT_MS), Ok(1), "a packet leaves");
        let mut packet = vec![0; 2048];
        let len = self.0.read(&mut packet).unwrap();
        packet.truncate(len);
        packet
    }
}

fn bound(ip: Ip, port: u16) -> UdpSocket {
    let socket = UdpSocket::bind(SocketAddr::from((ip, port))).unwrap();
    socket.set_read_timeout(Some(Duration::from_millis(LIMIT_MS.into()))).unwrap();
    socket
}

/// The addresses, ports and payload of a UDP packet.
fn addressed(ip: &[u8]) -> Vec<u8> {
    assert_eq!(ip[0], 0x45, "it starts with the IP header: {}", hex(ip));
    [&ip[12..24], &ip[28..]].concat()
}

#[test]
fn an_uplink_without_an_ethernet_header_carries_the_tunnel_and_published_ports() {
    let mut d = Datapath::load();
    let Some(mut vpn) = Vpn::attach(&mut d) else { return };

    let client = tcp(OUTSIDE, 50_000, H1, AT_H2).flags(0x02).ip();
    vpn.send(&client);
    let (label, source_port) = (Label::new(Kind::Ingress, ON_H2_ID), source_port(OUTSIDE, 50_000, H1, AT_H2));
    let tunnelled = Tunnel { ingress: 1, label, source_port, ..tunnel(H1, H2, Kind::Ingress, client) };
    assert_eq!(hex(&vpn.receive()), hex(&tunnelled.bytes()[14..]));

    let reply = tcp(H1, AT_H2, OUTSIDE, 50_000).flags(0x12).payload(vec![7; 1410]).ip();
    vpn.send(&tunnel(H2, H1, Kind::Reply, reply.clone()).bytes()[14..]);
    assert_eq!(hex(&vpn.receive()), hex(&reply), "a full-size reply leaves without the tunnel header");

    vpn.send(&tcp(OUTSIDE, 50_000, H1, AT_NOBODY).flags(0x02).ip());
    let reset = vpn.receive();
    assert_eq!((reset[0], &reset[16..20], reset[33]), (0x45, &OUTSIDE[..], 0x14));
}

#[test]
fn an_uplink_without_an_ethernet_header_serves_the_host_and_its_backends() {
    let mut d = Datapath::load();
    let frontend = d.model.frontends[&FrontendKey::published(VNI, AT_HOST.to_be(), PROTO_TCP)];
    d.model.frontends.insert(FrontendKey::published(VNI, AT_HOST.to_be(), PROTO_UDP), frontend);
    d.model.published.insert((PROTO_UDP, AT_HOST));
    d.write_tables().unwrap();
    let Some(mut vpn) = Vpn::attach(&mut d) else { return };

    bound(H1, 50_000).send_to(b"forged", SocketAddr::from((H2, TUNNEL_PORT))).unwrap();
    assert_eq!(d.counters().unwrap()[DropReason::UnmarkedTunnel.name()], 1);

    // A port of the host itself, then a published one whose backend listens on port 9000.
    for (dialled, listening) in [(7000, 7000), (AT_HOST, 9000)] {
        let server = bound(H1, listening);
        vpn.send(&udp(OUTSIDE, 50_000, H1, dialled).ip());
        let (_, from) = server.recv_from(&mut [0; 16]).unwrap();
        assert_eq!(from, SocketAddr::from((OUTSIDE, 50_000)));
        server.send_to(b"ping", from).unwrap();
        assert_eq!(addressed(&vpn.receive()), addressed(&udp(H1, dialled, OUTSIDE, 50_000).ip()));
    }
}
