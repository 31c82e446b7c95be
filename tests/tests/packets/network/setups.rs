//! Uplinks with VLANs, with br_netfilter, behind NAT, and those that carry only the tunnel.

use crate::{datapath::*, frame::*, world::*};
use remuda_abi::{
    addr::*,
    counter::{Counter, DropReason},
    host::HOST_TUNNEL_ADDRESS_CLOSED,
    names::program,
    route::{Node, Route, RouteKey, RouteKind},
    tunnel::*,
};
use remuda_ebpf::{pipeline, verdict::Verdict};

/// A test run cannot carry a VLAN tag beside the data, so this runs the library alone.
#[test]
fn a_frame_of_a_vlan_is_left_to_the_vlan_interface() {
    let model = model(&Interfaces::default());
    let bytes = tunnel(H2, H1, Kind::Overlay, udp(ON_H2, 1, C1, 2).ip()).bytes();
    let run = |is_tagged| {
        let mut frame = remuda_ebpf::host::Frame::new(&bytes, 64);
        frame.is_tagged = is_tagged;
        (pipeline::uplink_ingress(&mut frame, &model), frame.bytes())
    };
    assert!(matches!(run(false).0, Verdict::Endpoint { .. }));
    assert_eq!(run(true), (Verdict::Next, bytes.clone()));
}

#[test]
fn the_parent_of_a_vlan_passes_the_unmarked_tunnel_packets_of_generic_xdp() {
    let model = model(&Interfaces::default());
    let run = |is_tagged| {
        let mut frame = remuda_ebpf::host::Frame::new(&udp(H1, 50_000, H2, TUNNEL_PORT).bytes(), 64);
        frame.is_tagged = is_tagged;
        pipeline::uplink_egress(&mut frame, &model)
    };
    assert_eq!(run(false), Verdict::Drop(DropReason::UnmarkedTunnel));
    assert_eq!(run(true), Verdict::Next);
}

#[test]
fn a_reply_that_netfilter_translated_on_a_bridge_reaches_the_host() {
    let mut d = Datapath::load();
    let mut run = |mark, frame: Frame| {
        let entry = Entry { ifindex: d.at.uplink, mark };
        d.in_kernel(program::UPLINK_INGRESS, &frame.bytes(), entry).unwrap().code
    };
    assert_eq!(run(NAT_REPLY_MARK, tcp(OUTSIDE, 80, C1, 50_000)), NEXT);
    assert_eq!(run(NAT_REPLY_MARK, icmp(OUTSIDE, C1)), NEXT);
    assert_eq!(run(NAT_REPLY_MARK, tcp(OUTSIDE, 80, NO_VIP, 50_000)), DROPPED);
    assert_eq!(run(1, tcp(OUTSIDE, 80, C1, 50_000)), DROPPED);
}

#[test]
fn a_peer_is_known_by_its_node_id_at_either_of_its_addresses() {
    const H2_PRIVATE: Ip = [172, 31, 0, 2];
    let mut d = Datapath::load();
    d.model.nodes.insert(ip_be(H2_PRIVATE), Node { node_id: 2, pad: 0 });
    d.write_tables().unwrap();
    let overlay = tunnel(H2_PRIVATE, H1, Kind::Overlay, udp(ON_H2, 1, C1, 2).ip());
    d.arrives(overlay).counters([Counter::Popped, Counter::Delivered]);
    let client = tcp(OUTSIDE, 50_000, H2, AT_C1).flags(0x02).ip();
    let label = Label::new(Kind::Ingress, C1_ID);
    let handed = |ingress| Tunnel { ingress, label, ..tunnel(H2_PRIVATE, H1, Kind::Ingress, client.clone()) };
    d.arrives(handed(3)).dropped(DropReason::TunnelForeignIngress);
    let served = [Counter::Popped, Counter::PublishedLocal, Counter::FlowsCreated, Counter::Delivered];
    d.arrives(handed(2)).counters(served);
}

#[test]
fn the_private_address_of_a_host_in_another_network_is_published_only_in_the_tunnel() {
    const PRIVATE: Ip = [172, 31, 0, 2];
    let mut d = Datapath::load();
    let key = RouteKey { vni: VNI, ip_be: ip_be(PRIVATE) };
    d.model.routes.push((32, key, Route::new(RouteKind::HostAddress, 0, 0)));
    d.write_tables().unwrap();
    d.from(d.at.c2, udp(C2, 50_000, PRIVATE, AT_C1)).counters([Counter::SentToHost]);
    let (client, label) = (udp(OUTSIDE, 50_000, PRIVATE, AT_C1).ip(), Label::new(Kind::Ingress, C1_ID));
    let handed = Tunnel { ingress: 2, label, ..tunnel(H2, H1, Kind::Ingress, client) };
    d.arrives(handed).counters([Counter::Popped, Counter::PublishedLocal, Counter::FlowsCreated, Counter::Delivered]);
}

#[test]
fn a_closed_tunnel_address_carries_the_tunnel_but_serves_no_published_port() {
    let mut d = Datapath::load();
    d.model.host.flags |= HOST_TUNNEL_ADDRESS_CLOSED;
    d.write_tables().unwrap();
    d.arrives(udp(OUTSIDE, 50_000, H1, AT_C1)).passed();
    d.arrives(udp(OUTSIDE, 50_000, H1, AT_C1).options(1)).passed();
    d.arrives(udp(OUTSIDE, 50_000, EXTERNAL, AT_C1)).verdict(REDIRECTED);
    d.arrives(tunnel(H2, H1, Kind::Overlay, udp(ON_H2, 1, C1, 2).ip())).verdict(REDIRECTED);
}
