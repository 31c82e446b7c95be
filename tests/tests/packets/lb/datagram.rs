//! Where the socket hooks send connected UDP sockets, Docker's DNS address and ports that are bound to one address.

use super::socket::{TIMEOUT, at, attach, mapped, served_by};
use crate::{frame::Ip, scratch::ip_batch, world::*};
use remuda_abi::{
    addr::*,
    frontend::{FRONTEND_BOUND, FRONTEND_OFF_OVERLAY, FrontendKey},
    socket::SOCKET_HOST,
};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};

const LOOPBACK: Ip = [127, 0, 0, 1];
const DOCKER_DNS: Ip = [127, 0, 0, 11];

fn with_timeout(socket: UdpSocket) -> UdpSocket {
    socket.set_read_timeout(TIMEOUT).unwrap();
    socket
}

/// A server at an address that this namespace then owns.
fn server(ip: Ip, port: u16) -> UdpSocket {
    ip_batch(&format!("addr replace {}/32 dev lo\n", Ipv4Addr::from(ip))).unwrap();
    with_timeout(UdpSocket::bind(at(ip, port)).unwrap())
}

/// Connects a socket, and checks that its datagrams reach `server` and that the replies appear to come from `dialled`.
fn reaches(server: &UdpSocket, own: &str, dialled: SocketAddr) {
    let client = with_timeout(UdpSocket::bind(own).unwrap());
    client.connect(dialled).unwrap();
    assert_eq!(client.peer_addr().unwrap(), dialled);
    client.send(b"1").unwrap();
    client.send_to(b"2", dialled).unwrap();
    for _ in 0..2 {
        let (_, from) = server.recv_from(&mut [0]).unwrap();
        server.send_to(b"!", from).unwrap();
        assert_eq!(client.recv_from(&mut [0]).unwrap().1, dialled);
    }
}

#[test]
fn a_connected_udp_socket_sends_to_the_frontend_and_not_to_a_backend() {
    let _d = attach(0);
    let vip = server(VIP_C2, 53);
    // Unbound, the client would get the VIP as its source here, and the hooks would translate the server's replies.
    reaches(&vip, "10.42.1.2:0", at(VIP_C2, 53));
    reaches(&vip, "[::ffff:10.42.1.2]:0", mapped(VIP_C2, 53));
    reaches(&server(H1, AT_C1), "0.0.0.0:0", at(H1, AT_C1));
}

#[test]
fn the_hosts_connected_udp_socket_uses_the_relay_address_whatever_its_source() {
    let _d = attach(SOCKET_HOST);
    let relay = server(RELAY_OCTETS, AT_C1);
    reaches(&relay, "0.0.0.0:0", at(LOOPBACK, AT_C1));
    reaches(&relay, "192.168.77.1:0", at(LOOPBACK, AT_C1));
}

#[test]
fn the_hosts_udp_socket_is_connected_to_a_backend_if_the_frontend_has_one_outside_the_overlay() {
    let mut d = attach(SOCKET_HOST);
    d.model.frontends.values_mut().for_each(|frontend| frontend.flags |= FRONTEND_OFF_OVERLAY);
    d.write_tables().unwrap();
    reaches(&server(C1, 53), "0.0.0.0:0", at(LOOPBACK, AT_C1));
}

#[test]
fn udp_sockets_beyond_the_rate_limit_are_connected_to_a_backend() {
    let mut d = attach(0);
    d.model.host.endpoint_flow_cost_ns = u32::MAX;
    d.write_tables().unwrap();
    super::admission::stay_on_this_cpu();
    let (vip, backend) = (server(VIP_C2, 53), server(C2, 53));
    let clients = [(); 2].map(|()| UdpSocket::bind("0.0.0.0:0").unwrap());
    clients.iter().for_each(|client| client.connect(at(VIP_C2, 53)).unwrap());
    for (client, server) in clients.iter().zip([vip, backend]) {
        client.send(b"?").unwrap();
        assert_eq!(server.recv_from(&mut [0]).unwrap().1.port(), client.local_addr().unwrap().port());
    }
}

#[test]
fn dockers_dns_address_leads_containers_but_not_the_host_to_the_dns_server() {
    let d = attach(0);
    let dns = server(DNS_OCTETS, DNS_PORT);
    reaches(&dns, "0.0.0.0:0", at(DOCKER_DNS, DNS_PORT));
    served_by(DNS_OCTETS, DNS_PORT, at(DOCKER_DNS, DNS_PORT));
    served_by(DOCKER_DNS, 54, at(DOCKER_DNS, 54));
    assert!(d.traffic().unwrap().values().all(|traffic| traffic.flows == 0), "it belongs to no frontend");
    drop(d);
    let _d = attach(SOCKET_HOST);
    served_by(DOCKER_DNS, DNS_PORT, at(DOCKER_DNS, DNS_PORT));
}

#[test]
fn a_port_bound_to_loopback_leads_to_its_backend_from_that_address_only() {
    let mut d = attach(SOCKET_HOST);
    let frontend = d.model.frontends.get_mut(&FrontendKey::published(VNI, AT_C1.to_be(), PROTO_TCP)).unwrap();
    (frontend.flags, frontend.host_ip_be) = (FRONTEND_BOUND, ip_be(LOOPBACK));
    d.write_tables().unwrap();
    served_by(C1, 80, at(LOOPBACK, AT_C1));
    // A process of the host keeps the port at every other address.
    served_by(H1, AT_C1, at(H1, AT_C1));
    served_by([127, 0, 0, 2], AT_C1, at([127, 0, 0, 2], AT_C1));
}

/// Checks that a datagram for `dialled` reaches `server`, and that the reply appears to come from `dialled`.
fn round_trip(client: &UdpSocket, dialled: SocketAddr, server: &UdpSocket) {
    client.send_to(b"?", dialled).unwrap();
    let (_, from) = server.recv_from(&mut [0]).unwrap();
    server.send_to(b"!", from).unwrap();
    assert_eq!(client.recv_from(&mut [0]).unwrap().1, dialled);
}

#[test]
fn an_unconnected_udp_socket_keeps_each_backend_while_it_serves() {
    let mut d = attach(0);
    let servers = |ip| [53, 54].map(|port| server(ip, port));
    let (old, new) = (servers(C2), servers(C1));
    let clients: Vec<_> = (0..20).map(|_| with_timeout(UdpSocket::bind("0.0.0.0:0").unwrap())).collect();
    for (members, servers) in [(&[ON_C2][..], &old), (&[ON_C1, ON_C2], &old), (&[ON_C1], &new), (&[ON_C2, ON_C1], &new)]
    {
        let frontend = d.model.frontends.get_mut(&FrontendKey::vip(VNI, ip_be(VIP_C2))).unwrap();
        (frontend.list_base, frontend.list_count) = (d.model.lists.len() as u32, members.len() as u32);
        d.model.lists.extend(members);
        d.write_tables().unwrap();
        for client in &clients {
            round_trip(client, at(VIP_C2, 53), &servers[0]);
            round_trip(client, at(VIP_C2, 54), &servers[1]);
        }
    }
}

#[test]
fn replies_come_from_the_address_by_which_a_socket_last_reached_the_backend() {
    let _d = attach(0);
    let client = with_timeout(UdpSocket::bind("0.0.0.0:0").unwrap());
    for port in [53, 54] {
        let backend = server(C2, port);
        for ip in [VIP_C2, VIP_C2_TOO, VIP_C2, C2, VIP_C2_TOO, C2, VIP_C2] {
            round_trip(&client, at(ip, port), &backend);
        }
    }
}
