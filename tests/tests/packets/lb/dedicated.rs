//! Ports of a dedicated external address, backends with ports of their own, and frontends without a local backend.

use crate::{datapath::*, frame::*, world::*};
use remuda_abi::{addr::*, counter::DropReason, frontend::*, route::*, tunnel::*};

const SYN: u8 = 0x02;
const DEDICATED: Ip = [203, 0, 113, 20];

fn shared(port: u16) -> FrontendKey {
    FrontendKey::published(VNI, port.to_be(), PROTO_TCP)
}

fn syn(dialled: Ip, port: u16) -> Frame {
    tcp(OUTSIDE, 50_000, dialled, port).flags(SYN)
}

fn at_c1(port: u16) -> Frame {
    syn(C1, port).source_mac(GATEWAY_MAC).destination_mac(endpoint_mac(ip_be(C1)))
}

#[test]
fn a_dedicated_address_serves_its_own_ports_and_not_the_shared_ones() {
    let mut d = Datapath::load();
    let route = Route::new(RouteKind::External, 0, ip_be(DEDICATED));
    d.model.routes.push((32, RouteKey { vni: VNI, ip_be: ip_be(DEDICATED) }, route));
    let frontend = Frontend { target_port_be: 81_u16.to_be(), ..d.model.frontends[&shared(AT_C1)] };
    d.model.frontends.insert(FrontendKey::vip_port(VNI, ip_be(DEDICATED), AT_H2.to_be(), PROTO_TCP), frontend);
    d.write_tables().unwrap();

    d.meets_xdp(syn(DEDICATED, AT_H2)).verdict(XDP_PASSED).untouched();
    d.arrives(syn(DEDICATED, AT_H2)).packet(at_c1(81));
    let reply = tcp(C1, 81, OUTSIDE, 50_000).flags(0x12);
    d.from(d.at.c1, reply.clone()).packet(Frame { src: DEDICATED, ports: (AT_H2, 50_000), ..reply });
    d.arrives(syn(DEDICATED, AT_C1)).untouched();
    d.arrives(syn(H1, AT_C1)).packet(at_c1(80));
}

#[test]
fn a_tunnelled_client_may_have_dialled_an_unknown_address_only_where_hosts_have_such_addresses() {
    let handed = |dialled, port| {
        let label = Label::new(Kind::Ingress, C1_ID);
        Tunnel { ingress: 2, label, ..tunnel(H2, H1, Kind::Ingress, syn(dialled, port).ip()) }
    };
    let mut d = Datapath::load();
    d.arrives(handed(STRANGER, AT_C1)).dropped(DropReason::TunnelNoFrontend);
    d.model.host.flags |= remuda_abi::host::HOST_UNLISTED_ADDRESSES;
    d.write_tables().unwrap();
    d.arrives(handed(STRANGER, AT_C1)).packet(at_c1(80));
    for (dialled, port) in [(C2, AT_C1), (STRANGER, AT_DSR), (STRANGER, 22)] {
        d.arrives(handed(dialled, port)).dropped(DropReason::TunnelNoFrontend);
    }
}

#[test]
fn a_frontend_without_a_target_port_uses_the_port_of_the_backend_that_the_tunnel_names() {
    let mut d = Datapath::load();
    let frontend = d.model.frontends.get_mut(&shared(AT_C1)).unwrap();
    frontend.target_port_be = 0;
    d.model.locals.insert(LocalsKey { frontend_id: frontend.id, place: LOCALS_BY_ENDPOINT | C1_ID }, ON_C1);
    d.model.backends.get_mut(&ON_C1).unwrap().port_be = 7001_u16.to_be();
    d.write_tables().unwrap();

    let label = Label::new(Kind::Ingress, C1_ID);
    let handed = Tunnel { ingress: 2, label, ..tunnel(H2, H1, Kind::Ingress, syn(H2, AT_C1).ip()) };
    d.arrives(handed).packet(at_c1(7001));
}

#[test]
fn a_client_is_dropped_and_not_rejected_if_only_other_hosts_have_backends() {
    let mut d = Datapath::load();
    for key in [shared(AT_NOBODY), FrontendKey::vip(VNI, ip_be(VIP_EMPTY))] {
        d.model.frontends.get_mut(&key).unwrap().flags = FRONTEND_ELSEWHERE;
    }
    d.write_tables().unwrap();
    d.arrives(syn(H1, AT_NOBODY)).dropped(DropReason::NoLocalBackend);
    d.from(d.at.c1, tcp(C1, 50_000, VIP_EMPTY, 80).flags(SYN)).dropped(DropReason::NoLocalBackend);
}
