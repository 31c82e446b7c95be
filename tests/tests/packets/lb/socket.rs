//! The socket hooks with real sockets: attached at the cgroup v2 root, they act only on the namespace
//! this test registers.

use crate::{
    datapath::{Datapath, Raw},
    frame::Ip,
    frame6::inside,
    traffic::more,
    world::*,
};
use aya::{
    maps::HashMap,
    programs::{BtfTracePoint, CgroupAttachMode, CgroupSock, CgroupSockAddr, SockOps},
};
use remuda_abi::{
    addr::ip_be,
    frontend::{BACKEND_DRAINING, FrontendKey, Policy},
    host::HOST_RESCUES,
    names::{map, program},
    outcome::{HOST_EJECTS, Outcomes, WATCH_EJECT, WATCH_SOCKETS},
    rescue::Rescue,
    socket::*,
    traffic::Failure,
};
use std::{
    fs::File,
    io::{ErrorKind, Read, Write},
    net::{Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    os::fd::AsRawFd,
    time::Duration,
};

pub(super) const TIMEOUT: Option<Duration> = Some(Duration::from_secs(3));

/// Hooks attached; this thread's namespace holds C2 and H1 on its loopback and is an endpoint (or the host).
pub(super) fn attach(flags: u32) -> Datapath {
    let mut d = Datapath::load();
    let script = "link set lo up\naddr add 10.42.1.3/32 dev lo\naddr add 10.42.1.2/32 dev lo\n";
    crate::scratch::ip_batch(script).unwrap();
    d.load_sockets();
    let cgroup = File::open(cgroup2_root()).expect("a cgroup v2 root");
    for name in program::SOCKET {
        let p: &mut CgroupSockAddr = d.ebpf.program_mut(name).unwrap().try_into().unwrap();
        p.attach(&cgroup, CgroupAttachMode::Single).unwrap();
    }
    let p: &mut CgroupSock = d.ebpf.program_mut(program::SOCK_RELEASE).unwrap().try_into().unwrap();
    p.attach(&cgroup, CgroupAttachMode::Single).unwrap();
    let p: &mut BtfTracePoint = d.ebpf.program_mut(program::SOCK_RESET).unwrap().try_into().unwrap();
    p.attach().unwrap();
    let me = SocketEndpoint {
        vni: VNI,
        vip_net_be: ip_be([10, 43, 0, 0]),
        vip_mask_be: ip_be([255, 255, 0, 0]),
        flags,
        endpoint_id: C1_ID,
        pad: 0,
    };
    let mut netns: HashMap<_, u64, Raw<SocketEndpoint>> = d.ebpf.map_mut("NETNS").unwrap().try_into().unwrap();
    netns.insert(netns_cookie(), Raw(me), 0).unwrap();
    d
}

/// Wherever it is mounted.
fn cgroup2_root() -> String {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
    let mut fields = mounts.lines().map(|l| l.split(' ').collect::<Vec<_>>());
    fields.find(|f| f[2] == "cgroup2").map(|f| f[1].to_string()).expect("cgroup v2 is mounted somewhere")
}

fn netns_cookie() -> u64 {
    const SO_NETNS_COOKIE: i32 = 71;
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    let (mut cookie, mut len) = (0u64, 8u32);
    // SAFETY: both out-pointers live across the call and have the sizes given.
    let code = unsafe {
        let (value, len) = ((&raw mut cookie).cast(), &raw mut len);
        libc::getsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, SO_NETNS_COOKIE, value, len)
    };
    assert_eq!(code, 0);
    cookie
}

pub(super) fn at(ip: Ip, port: u16) -> SocketAddr {
    (ip, port).into()
}
pub(super) fn mapped(ip: Ip, port: u16) -> SocketAddr {
    (std::net::Ipv4Addr::from(ip).to_ipv6_mapped(), port).into()
}
pub(super) fn served_by(backend: Ip, port: u16, dialled: SocketAddr) {
    let listener = TcpListener::bind(at(backend, port)).unwrap();
    let mut client = TcpStream::connect_timeout(&dialled, TIMEOUT.unwrap()).unwrap();
    let (mut server, _) = listener.accept().unwrap();
    server.write_all(b"pong").unwrap();
    client.set_read_timeout(TIMEOUT).unwrap();
    let mut answer = [0; 4];
    client.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, b"pong");
    assert_eq!(client.peer_addr().unwrap(), dialled, "getpeername shows what was dialled");
}

#[test]
fn tcp_to_a_vip_meets_the_backend_and_believes_in_the_vip() {
    let _d = attach(0);
    served_by(C2, 80, at(VIP_C2, 80));
    served_by(C2, 5432, at(VIP_C2, 5432));
    served_by(C2, 80, mapped(VIP_C2, 80));
}

#[test]
fn each_port_of_a_balancers_vip_meets_its_own_target() {
    let _d = attach(0);
    served_by(C2, 8000, at(VIP_LB, 80));
    served_by(C2, 8000, mapped(VIP_LB, 80));
    let (server, client) = (UdpSocket::bind(at(C1, 5300)).unwrap(), UdpSocket::bind("0.0.0.0:0").unwrap());
    for socket in [&server, &client] {
        socket.set_read_timeout(TIMEOUT).unwrap();
    }
    client.send_to(b"?", at(VIP_LB, 53)).unwrap();
    let mut byte = [0; 1];
    let (_, from) = server.recv_from(&mut byte).unwrap();
    server.send_to(b"!", from).unwrap();
    assert_eq!(client.recv_from(&mut byte).unwrap().1, at(VIP_LB, 53));
    let refused = TcpStream::connect_timeout(&at(VIP_LB, 81), TIMEOUT.unwrap());
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::ConnectionRefused, "no rule for this port");
}

#[test]
fn a_published_port_is_dialled_at_any_hosts_address() {
    let _d = attach(0);
    served_by(C1, 80, at(H1, AT_C1));
    served_by(C1, 80, at(H2, AT_C1));
}

#[test]
fn localhost_is_a_host_address_for_the_hosts_processes_only() {
    let d = attach(SOCKET_HOST);
    served_by(C1, 80, at([127, 0, 0, 1], AT_C1));
    drop(d);
    let _d = attach(0);
    let refused = TcpStream::connect_timeout(&at([127, 0, 0, 1], AT_C1), TIMEOUT.unwrap());
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::ConnectionRefused);
}

#[test]
fn without_a_backend_or_a_service_the_program_hears_at_once() {
    let _d = attach(0);
    for dialled in [at(VIP_EMPTY, 80), at(NO_VIP, 80), at(H2, AT_NOBODY), mapped(VIP_EMPTY, 80)] {
        let refused = TcpStream::connect_timeout(&dialled, TIMEOUT.unwrap());
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::ConnectionRefused, "{dialled}");
        let udp = UdpSocket::bind(if dialled.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).unwrap();
        if dialled.port() == 80 {
            assert_eq!(udp.send_to(b"x", dialled).unwrap_err().kind(), ErrorKind::ConnectionRefused, "{dialled}");
        }
    }
}

#[test]
fn unconnected_udp_sees_the_vip_also_with_several_frontends() {
    let _d = attach(0);
    let server = UdpSocket::bind(at(C2, 53)).unwrap();
    server.set_read_timeout(TIMEOUT).unwrap();
    let echo = |client: &UdpSocket| {
        let mut b = [0; 16];
        let (n, from) = server.recv_from(&mut b).unwrap();
        server.send_to(&b[..n], from).unwrap();
        client.recv_from(&mut b).unwrap().1
    };
    let client = UdpSocket::bind("0.0.0.0:0").unwrap();
    client.set_read_timeout(TIMEOUT).unwrap();
    client.send_to(b"1", at(VIP_C2, 53)).unwrap();
    assert_eq!(echo(&client), at(VIP_C2, 53));
    let mapped_client = UdpSocket::bind("[::]:0").unwrap();
    mapped_client.set_read_timeout(TIMEOUT).unwrap();
    mapped_client.send_to(b"3", mapped(VIP_C2, 53)).unwrap();
    assert_eq!(echo(&mapped_client), mapped(VIP_C2, 53));
    // A second frontend from the same socket, with another backend.
    let other = UdpSocket::bind(at(C1, 53)).unwrap();
    client.send_to(b"4", at(VIP_C1, 53)).unwrap();
    let mut b = [0; 16];
    let (_, from) = other.recv_from(&mut b).unwrap();
    other.send_to(b"5", from).unwrap();
    assert_eq!(client.recv_from(&mut b).unwrap().1, at(VIP_C1, 53));
}

#[test]
fn other_addresses_and_other_namespaces_are_left_alone() {
    let mut d = attach(0);
    served_by(C2, 80, at(C2, 80));
    let mut netns: HashMap<_, u64, Raw<SocketEndpoint>> = d.ebpf.map_mut("NETNS").unwrap().try_into().unwrap();
    netns.remove(&netns_cookie()).unwrap();
    let unreachable = TcpStream::connect_timeout(&at(VIP_C2, 80), Duration::from_millis(200));
    assert_ne!(unreachable.unwrap_err().kind(), ErrorKind::ConnectionRefused);
}

/// Some member that is no more.
const DEAD_ID: u32 = 77;

/// VACANT was this member's of `vip`; clients are led to others until this tick.
fn with_dead_member(d: &mut Datapath, vip: Ip, endpoint_id: u32, until_tick: u32) {
    d.model.host.flags |= HOST_RESCUES;
    let rescue = Rescue { vip_be: ip_be(vip), endpoint_id, until_tick };
    d.model.rescues.insert(ip_be(VACANT), rescue);
    d.write_tables().unwrap();
}

#[test]
fn who_dials_a_dead_member_meets_another_and_believes_in_the_dead_one() {
    let mut d = attach(0);
    with_dead_member(&mut d, VIP_C2, DEAD_ID, u32::MAX);
    served_by(C2, 5432, at(VACANT, 5432));
    served_by(C2, 5432, mapped(VACANT, 5432));
    served_by(C2, 5432, at(C2, 5432));
    // A connected socket sends to the VIP, which the `endpoint` program would translate.
    crate::scratch::ip_batch("addr add 10.43.0.10/32 dev lo\n").unwrap();
    for (is_connected, own, dialled) in [
        (false, "0.0.0.0:0", at(VACANT, 53)),
        (true, "10.42.1.2:0", at(VACANT, 53)),
        (false, "[::]:0", mapped(VACANT, 53)),
    ] {
        let server = UdpSocket::bind(at(if is_connected { VIP_C2 } else { C2 }, 53)).unwrap();
        server.set_read_timeout(TIMEOUT).unwrap();
        let client = UdpSocket::bind(own).unwrap();
        client.set_read_timeout(TIMEOUT).unwrap();
        if is_connected {
            client.connect(dialled).unwrap();
            client.send(b"?").unwrap();
        } else {
            client.send_to(b"?", dialled).unwrap();
        }
        let mut byte = [0; 1];
        let (_, from) = server.recv_from(&mut byte).unwrap();
        server.send_to(b"!", from).unwrap();
        assert_eq!(client.recv_from(&mut byte).unwrap().1, dialled);
    }
    with_dead_member(&mut d, VIP_EMPTY, DEAD_ID, u32::MAX);
    let refused = TcpStream::connect_timeout(&at(VACANT, 80), TIMEOUT.unwrap());
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::ConnectionRefused, "nobody is left");
}

#[test]
fn nobody_is_led_to_others_for_ever_nor_from_a_living_member_nor_from_itself_nor_the_host() {
    let never = u32::MAX;
    for (flags, id, until_tick) in [(0, DEAD_ID, 0), (0, DEAD_ID, 1), (0, C1_ID, never), (SOCKET_HOST, DEAD_ID, never)]
    {
        let mut d = attach(flags);
        with_dead_member(&mut d, VIP_C2, id, until_tick);
        let _listener = TcpListener::bind(at(C2, 80)).unwrap();
        let alone = TcpStream::connect_timeout(&at(VACANT, 80), Duration::from_millis(200));
        assert!(alone.is_err(), "{flags} {id} {until_tick}");
    }
}

/// VIP_C2 with a second member, C1, and this policy.
fn with_two(d: &mut Datapath, policy: Policy, affinity_s: u16) {
    let base = d.model.lists.len() as u32;
    d.model.lists.extend([ON_C2, ON_C1]);
    d.model.frontends.entry(FrontendKey::vip(VNI, ip_be(VIP_C2))).and_modify(|f| {
        (f.list_base, f.list_count, f.policy, f.affinity_s) = (base, 2, policy as u8, affinity_s);
    });
    d.write_tables().unwrap();
}

/// How many of so many connections each of C2 and C1 gets, and the connections.
fn spread(count: usize) -> ([usize; 2], Vec<TcpStream>) {
    let listeners = [C2, C1].map(|ip| TcpListener::bind(at(ip, 80)).unwrap());
    listeners.iter().for_each(|l| l.set_nonblocking(true).unwrap());
    let connect = |_| TcpStream::connect_timeout(&at(VIP_C2, 80), TIMEOUT.unwrap()).unwrap();
    let clients = (0..count).map(connect).collect();
    let got = listeners.map(|l| std::iter::from_fn(|| l.accept().ok()).count());
    (got, clients)
}

#[test]
fn failures_over_ipv6_eject_a_backend_for_ipv6_clients_only() {
    let mut d = attach(0);
    let [c1, c2, vip] = [C1, C2, VIP_C2].map(|ip| Ipv6Addr::from(inside(ip)));
    crate::scratch::ip_batch(&format!("addr add {c1} dev lo nodad\naddr add {c2} dev lo nodad\n")).unwrap();
    let p: &mut SockOps = d.ebpf.program_mut(program::SOCK_HANDSHAKE).unwrap().try_into().unwrap();
    p.attach(File::open(cgroup2_root()).unwrap(), CgroupAttachMode::Single).unwrap();
    d.model.host.flags |= HOST_EJECTS;
    with_two(&mut d, Policy::Random, 0);
    let first = Outcomes { endpoint_id: C2_ID, flags: WATCH_SOCKETS | WATCH_EJECT, ..Outcomes::default() };
    let mut watched: HashMap<_, u32, Raw<Outcomes>> = d.ebpf.map_mut(map::WATCHED).unwrap().try_into().unwrap();
    watched.insert(ip_be(C2), Raw(first), 0).unwrap();

    // C2 does not listen on IPv6. Three failures eject it, and a slow machine adds a few trials.
    let _listener = TcpListener::bind((c1, 80)).unwrap();
    let dialled = SocketAddr::from((vip, 80));
    let failed = (0..80).filter(|_| TcpStream::connect_timeout(&dialled, TIMEOUT.unwrap()).is_err()).count();
    assert!((3..8).contains(&failed), "{failed} connections over IPv6 failed");
    let (got, _clients) = spread(40);
    assert!(!got.contains(&0), "both backends get connections over IPv4: {got:?}");
}

fn open_flows(d: &Datapath) -> [i64; 2] {
    let m: HashMap<_, u32, i64> = d.ebpf.map(map::OPEN_FLOWS).unwrap().try_into().unwrap();
    [ON_C2, ON_C1].map(|id| m.get(&id, 0).unwrap_or(0))
}

#[test]
fn least_spreads_evenly_and_a_closed_connection_counts_no_more() {
    let mut d = attach(0);
    with_two(&mut d, Policy::Least, 0);
    let (got, clients) = spread(60);
    assert_eq!(open_flows(&d).map(|n| n as usize), got, "what is counted is what is open");
    // Equal picks are common, but every pick of both goes to the lesser: far off is out of the question.
    assert!(got[0].abs_diff(got[1]) <= 16, "{got:?}");
    drop(clients);
    assert_eq!(open_flows(&d), [0, 0]);
    // The `endpoint` program chooses the backend of a connected UDP socket, so no UDP socket is counted.
    let server = UdpSocket::bind(at(C2, 53)).unwrap();
    let udp = UdpSocket::bind("0.0.0.0:0").unwrap();
    (0..5).for_each(|_| udp.connect(at(VIP_C2, 53)).unwrap());
    assert_eq!(open_flows(&d).iter().sum::<i64>(), 0);
    drop(udp);
    UdpSocket::bind("0.0.0.0:0").unwrap().send_to(b"?", at(VIP_C2, 53)).unwrap();
    assert_eq!(open_flows(&d), [0, 0]);
    drop(server);
}

#[test]
fn least_prefers_whoever_has_fewer() {
    let mut d = attach(0);
    with_two(&mut d, Policy::Least, 0);
    let mut m: HashMap<_, u32, i64> = d.ebpf.map_mut(map::OPEN_FLOWS).unwrap().try_into().unwrap();
    m.insert(ON_C2, 1_000, 0).unwrap();
    let (got, _clients) = spread(60);
    // Only a pick of C2 twice goes there: one in four.
    assert!(got[1] > 30, "{got:?}");
}

#[test]
fn source_and_maglev_keep_a_client_with_one_backend_and_random_does_not() {
    let mut d = attach(0);
    for (policy, affinity_s) in [(Policy::Maglev, 0), (Policy::Source, 0), (Policy::Source, 60)] {
        with_two(&mut d, policy, affinity_s);
        let (got, _clients) = spread(12);
        assert!(got.contains(&12), "{policy:?}: {got:?}");
    }
    with_two(&mut d, Policy::Random, 0);
    let (got, _clients) = spread(40);
    assert!(!got.contains(&40), "{got:?}");
}

#[test]
fn source_a_client_inside_keeps_its_backend_when_others_are_added_until_it_drains() {
    let mut d = attach(0);
    with_two(&mut d, Policy::Source, 60);
    let kept = if spread(1).0[0] == 1 { ON_C2 } else { ON_C1 };
    // From here on the hash alone would lead to the other.
    let other = if kept == ON_C2 { ON_C1 } else { ON_C2 };
    let base = d.model.lists.len() as u32;
    d.model.lists.push(other);
    d.model
        .frontends
        .entry(FrontendKey::vip(VNI, ip_be(VIP_C2)))
        .and_modify(|f| (f.list_base, f.list_count) = (base, 1));
    d.write_tables().unwrap();
    let of = |id| usize::from(id == ON_C1);
    assert_eq!(spread(3).0[of(kept)], 3);
    d.model.backends.entry(kept).and_modify(|b| b.flags |= BACKEND_DRAINING);
    d.write_tables().unwrap();
    assert_eq!(spread(3).0[of(other)], 3);
}

/// What `work` adds to what is counted of this VIP: connections begun, and those that failed.
fn counted<R>(d: &Datapath, vip: Ip, work: impl FnOnce() -> R) -> (u64, Vec<(Failure, u64)>) {
    let cell = d.model.frontends[&FrontendKey::vip(VNI, ip_be(vip))].traffic;
    let (traffic, failures) = (d.traffic().unwrap(), d.failures().unwrap());
    work();
    let begun = d.traffic().unwrap()[&cell].flows - traffic[&cell].flows;
    let failed = more(d.failures().unwrap(), &failures);
    assert!(failed.keys().all(|(of, _)| *of == cell), "{failed:?}");
    (begun, failed.into_iter().map(|((_, why), count)| (why, count)).collect())
}

fn connect(vip: Ip) -> std::io::Result<TcpStream> {
    TcpStream::connect_timeout(&at(vip, 80), Duration::from_millis(200))
}

#[test]
fn a_connection_that_is_refused_unanswered_or_unserved_has_failed_and_is_counted_by_why() {
    let d = attach(0);
    let refused = counted(&d, VIP_C2, || assert_eq!(connect(VIP_C2).unwrap_err().kind(), ErrorKind::ConnectionRefused));
    assert_eq!(refused, (1, vec![(Failure::Refused, 1)]));
    let silent = counted(&d, VIP_H2, || assert_eq!(connect(VIP_H2).unwrap_err().kind(), ErrorKind::TimedOut));
    assert_eq!(silent, (1, vec![(Failure::Unanswered, 1)]));
    let alone = counted(&d, VIP_EMPTY, || connect(VIP_EMPTY).unwrap_err());
    assert_eq!(alone, (1, vec![(Failure::NoBackend, 1)]));
}

#[test]
fn an_open_connection_fails_by_a_reset_and_by_no_ordinary_end() {
    let d = attach(0);
    let listener = TcpListener::bind(at(C2, 80)).unwrap();
    let pair = || (connect(VIP_C2).unwrap(), listener.accept().unwrap().0);
    let broken = counted(&d, VIP_C2, || {
        let (mut client, server) = pair();
        // Closed with a reset.
        let linger = libc::linger { l_onoff: 1, l_linger: 0 };
        // SAFETY: the option's value lives across the call and has the size given.
        let code = unsafe {
            let (value, len) = ((&raw const linger).cast(), size_of::<libc::linger>() as u32);
            libc::setsockopt(server.as_raw_fd(), libc::SOL_SOCKET, libc::SO_LINGER, value, len)
        };
        assert_eq!(code, 0);
        drop(server);
        assert_eq!(client.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
    });
    assert_eq!(broken, (1, vec![(Failure::Broken, 1)]));
    let ended = counted(&d, VIP_C2, || {
        let (mut client, server) = pair();
        drop(server);
        assert_eq!(client.read(&mut [0]).unwrap(), 0);
        // Answered with a reset: what many say at the end.
        client.write_all(b"bye").unwrap();
        drop(client);
        let (client, mut server) = pair();
        drop(client);
        assert_eq!(server.read(&mut [0]).unwrap(), 0);
    });
    assert_eq!(ended, (2, vec![]));
}
