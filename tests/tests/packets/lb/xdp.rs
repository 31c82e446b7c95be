//! XDP on the uplink: what it pushes is what tc would have pushed, and all else it leaves to tc, untouched.

use crate::{datapath::*, differential::*, frame::*, world::*};
use remuda_abi::{
    addr::*,
    counter::Counter,
    frontend::*,
    host::*,
    names::{global, program},
    next_hop::*,
    policy::RangeKey,
    tunnel::*,
};

const CLIENT_PORT: u16 = 50_000;
/// One of the fleet's external addresses.
const EXTERNAL: Ip = [203, 0, 113, 80];

fn client(dialled: Ip, port: u16) -> Frame {
    tcp(OUTSIDE, CLIENT_PORT, dialled, port).flags(2)
}

/// The client's packet on its way to H2, by the next hop of `world`.
fn pushed(sent: &Frame) -> Tunnel {
    Tunnel {
        ingress: 1,
        label: Label::new(Kind::Ingress, ON_H2_ID),
        source_port: source_port(sent.src, sent.ports.0, sent.dst, sent.ports.1),
        outer_dst_mac: [2, 0, 0, 0, 1, 2],
        outer_src_mac: GATEWAY_MAC.bytes(),
        ..tunnel(H1, H2, Kind::Ingress, sent.ip())
    }
}

const COUNTED: [Counter; 1] = [Counter::XdpPushed];

trait XdpCase {
    fn ignored(self);
    fn left_to_tc(self);
}

impl XdpCase for Case {
    /// Left to tc, and nothing counted: it is none of ours.
    #[track_caller]
    fn ignored(self) {
        self.verdict(XDP_PASSED).untouched().counters([]);
    }
    /// Left to tc, although it is for a published port.
    #[track_caller]
    fn left_to_tc(self) {
        self.verdict(XDP_PASSED).untouched().counters([Counter::XdpPassed]);
    }
}

trait ChangeFrontend {
    fn change_frontend(&mut self, port: u16, change: impl Fn(&mut Frontend));
}

impl ChangeFrontend for Datapath {
    fn change_frontend(&mut self, port: u16, change: impl Fn(&mut Frontend)) {
        let key = FrontendKey::published(VNI, port.to_be(), PROTO_TCP);
        self.change(|m| change(m.frontends.get_mut(&key).expect("a frontend")));
    }
}

#[test]
fn a_clients_packet_leaves_for_its_backends_host_with_the_next_machines_address_on_it() {
    let mut d = Datapath::load();
    let sent = client(H1, AT_H2);
    d.meets_xdp(sent.clone()).verdict(XDP_TRANSMITTED).packet(pushed(&sent).bytes()).counters(COUNTED);
}

#[test]
fn previous_owners_of_the_slot_are_named_as_tc_names_them() {
    let mut d = Datapath::load();
    d.change(|m| m.rings.iter_mut().for_each(|slot| *slot = RingSlot::new(slot.backend_id(), [3, 900, 4])));
    let sent = client(H1, AT_H2);
    d.meets_xdp(sent.clone()).packet(Tunnel { previous: [3, 900, 4], ..pushed(&sent) }.bytes()).counters(COUNTED);
}

#[test]
fn another_interface_is_used_only_where_xdp_may_put_frames_out_there() {
    let mut d = Datapath::load();
    let uplink = d.at.uplink;
    let sent = client(H1, AT_H2);
    let by = |ifindex, flags| {
        move |m: &mut remuda_ebpf::model::Model| {
            let way = m.next_hops.get_mut(&next_hop_slot(2)).expect("a way");
            (way.ifindex, way.flags) = (ifindex, flags);
        }
    };
    d.change(by(uplink, NEXT_HOP_REDIRECT));
    d.meets_xdp(sent.clone()).verdict(XDP_REDIRECTED).packet(pushed(&sent).bytes()).counters(COUNTED);
    d.change(by(uplink, 0));
    d.meets_xdp(sent).verdict(XDP_PASSED).untouched().counters([Counter::XdpNoWay, Counter::XdpPassed]);
}

#[test]
fn where_transmitting_is_no_good_a_frame_is_redirected_to_where_it_came_from() {
    let mut d = Datapath::load();
    let sent = client(H1, AT_H2);
    d.change(|m| m.host.flags |= HOST_XDP_REDIRECTS);
    d.meets_xdp(sent.clone()).verdict(XDP_REDIRECTED).packet(pushed(&sent).bytes()).counters(COUNTED);
}

#[test]
fn a_way_that_nobody_renews_is_asked_of_the_kernel_and_left_to_tc_when_that_has_none_for_xdp() {
    let mut d = Datapath::load();
    let now = d.model.lease_tick;
    for lease_until_tick in [now, now - 40, 0] {
        d.change(|m| m.next_hops.get_mut(&next_hop_slot(2)).expect("a way").lease_until_tick = lease_until_tick);
        let case = d.meets_xdp(client(H1, AT_H2));
        case.verdict(XDP_PASSED).untouched().counters([Counter::XdpNoWay, Counter::XdpPassed]);
    }
    // Another node's, in the same slot.
    d.change(|m| {
        let way = m.next_hops.get_mut(&next_hop_slot(2)).expect("a way");
        (way.node_id, way.lease_until_tick) = (2 + NEXT_HOPS as u16, u32::MAX / 4);
    });
    d.meets_xdp(client(H1, AT_H2)).verdict(XDP_PASSED).untouched().counters([Counter::XdpNoWay, Counter::XdpPassed]);
}

#[test]
fn an_external_address_is_served_like_the_hosts_own() {
    let mut d = Datapath::load();
    let sent = client(EXTERNAL, AT_H2);
    d.meets_xdp(sent.clone()).ignored();
    // Of two that end alike only one is near.
    let alike = [198, 51, 100, EXTERNAL[3]];
    d.change(|m| m.own_addresses.extend([ip_be(EXTERNAL), ip_be(alike)]));
    for sent in [sent, client(alike, AT_H2)] {
        d.meets_xdp(sent.clone()).verdict(XDP_TRANSMITTED).packet(pushed(&sent).bytes()).counters(COUNTED);
    }
    for nobodys in [[198, 51, 101, EXTERNAL[3]], [0; 4], [255; 4]] {
        d.meets_xdp(client(nobodys, AT_H2)).ignored();
    }
}

#[test]
fn what_is_not_for_a_published_port_of_this_host_is_none_of_ours() {
    let mut d = Datapath::load();
    for packet in [
        client(H1, 22),
        client(H2, AT_H2),
        client(OUTSIDE, AT_H2),
        udp(OUTSIDE, CLIENT_PORT, H1, AT_H2),
        icmp(OUTSIDE, H1),
        client(H1, AT_H2).fragment(0x2000),
        client(H1, AT_H2).fragment(7),
        client(H1, AT_H2).options(1),
        Frame { ether_type: 0x86dd, ..client(H1, AT_H2) },
        Frame { ether_type: 0x8100, ..client(H1, AT_H2) },
        Frame { src: C1, ..client(H1, AT_H2) },
        Frame { src: VIP_C2, ..client(H1, AT_H2) },
        Frame { src: [127, 0, 0, 1], ..client(H1, AT_H2) },
    ] {
        d.meets_xdp(packet).ignored();
    }
    let mut dying = client(H1, AT_H2).bytes();
    dying[22] = 1;
    d.meets_xdp(dying).ignored();
    // The tunnel's port is the tunnel's, whatever is published.
    d.change(|m| {
        m.published.insert((PROTO_UDP, TUNNEL_PORT));
        let of_h2 = m.frontends[&FrontendKey::published(VNI, AT_H2.to_be(), PROTO_TCP)];
        m.frontends.insert(FrontendKey::published(VNI, TUNNEL_PORT.to_be(), PROTO_UDP), of_h2);
    });
    d.meets_xdp(udp(OUTSIDE, CLIENT_PORT, H1, TUNNEL_PORT)).ignored();
    // More pools than the list holds: only tc knows them all.
    d.change(|m| m.host.flags |= HOST_MORE_POOLS);
    d.meets_xdp(client(H1, AT_H2)).ignored();
}

#[test]
fn what_is_served_here_or_refused_is_left_to_tc() {
    let mut d = Datapath::load();
    for port in [AT_C1, AT_NOBODY, AT_HOST, AT_BROKEN] {
        d.meets_xdp(client(H1, port)).left_to_tc();
    }
    for policy in [Policy::Source, Policy::Maglev, Policy::Random, Policy::Least, Policy::Local, Policy::PreferLocal] {
        d.change_frontend(AT_H2, |f| f.policy = policy as u8);
        d.meets_xdp(client(H1, AT_H2)).verdict(XDP_TRANSMITTED).counters(COUNTED);
    }
    d.change_frontend(AT_H2, |f| f.flags = FRONTEND_RANGES);
    d.meets_xdp(client(H1, AT_H2)).left_to_tc();
    d.change_frontend(AT_H2, |f| f.flags = FRONTEND_DSR);
    d.meets_xdp(client(H1, AT_H2)).verdict(XDP_TRANSMITTED).counters(COUNTED);
}

#[test]
fn a_client_in_range_is_served_and_any_other_left_to_be_refused() {
    let mut d = Datapath::load();
    let range = RangeKey { frontend_id: 77, client_ip_be: ip_be(OUTSIDE) };
    d.change(|m| m.ranges.push((32, range)));
    d.change_frontend(AT_H2, |f| (f.id, f.flags) = (77, FRONTEND_RANGES));
    let sent = client(H1, AT_H2);
    d.meets_xdp(sent.clone()).verdict(XDP_TRANSMITTED).packet(pushed(&sent).bytes()).counters(COUNTED);
    d.meets_xdp(Frame { src: STRANGER, ..sent }).left_to_tc();
}

#[test]
fn of_more_ranges_than_its_rules_hold_each_lets_its_clients_in() {
    let mut d = Datapath::load();
    let range = |nth| (16 + u32::from(nth), RangeKey { frontend_id: 77, client_ip_be: ip_be([20, nth, 0, 0]) });
    d.change(|m| m.ranges.extend((0..12).map(range)));
    d.change_frontend(AT_H2, |f| (f.id, f.flags) = (77, FRONTEND_RANGES));
    for nth in 0..12 {
        d.meets_xdp(Frame { src: [20, nth, 0, 1], ..client(H1, AT_H2) }).verdict(XDP_TRANSMITTED).counters(COUNTED);
        d.meets_xdp(Frame { src: [21, nth, 0, 1], ..client(H1, AT_H2) }).left_to_tc();
    }
}

#[test]
fn by_source_xdp_remembers_and_keeps_a_client_and_tc_goes_by_that() {
    let mut d = Datapath::load();
    d.change_frontend(AT_H2, |f| (f.policy, f.affinity_s) = (Policy::Source as u8, 60));
    let sent = client(H1, AT_H2);
    d.meets_xdp(sent.clone()).verdict(XDP_TRANSMITTED).packet(pushed(&sent).bytes()).counters(COUNTED);
    d.change(|m| m.rings.fill(RingSlot::new(ON_C2, [3, 0, 0])));
    let kept = Tunnel { previous: [1, 3, 0], ..pushed(&sent) }.bytes();
    // Each packet begins the 60 s anew.
    for _ in 0..2 {
        d.age_clients(40).unwrap();
        d.meets_xdp(sent.clone()).packet(kept.clone()).counters([Counter::XdpPushed, Counter::AffinityKept]);
    }
    d.arrives(sent.clone()).counters([Counter::AffinityKept, Counter::Pushed, Counter::PublishedPushed]);
    d.age_clients(63).unwrap();
    // The slot's owner is here, and tc's to note.
    d.meets_xdp(sent.clone()).left_to_tc();
    d.meets_xdp(sent.flags(0x10)).verdict(XDP_TRANSMITTED).counters(COUNTED);
}

#[test]
fn what_would_not_fit_with_the_tunnel_header_on_it_is_left_to_tc() {
    let mut d = Datapath::load();
    // 20 of IP, 20 of TCP, 50 of the tunnel.
    let of = |bytes: usize| client(H1, AT_H2).payload(vec![0; bytes - 90]);
    d.meets_xdp(of(1500)).verdict(XDP_TRANSMITTED).counters(COUNTED);
    d.meets_xdp(of(1501)).left_to_tc();
}

#[test]
fn a_frame_cut_anywhere_is_passed_as_it_is() {
    let mut d = Datapath::load();
    let whole = client(H1, AT_H2).bytes();
    for bytes in 14..whole.len() {
        d.meets_xdp(&whole[..bytes]).ignored();
    }
    // Padding behind the packet, as short frames have on a wire, is no cut.
    let padded = [whole, vec![0; 20]].concat();
    d.meets_xdp(padded).verdict(XDP_TRANSMITTED).counters(COUNTED);
}

#[test]
fn a_host_that_is_not_set_up_leaves_everything() {
    let mut d = Datapath::load();
    d.change(|m| m.host = Host::default());
    d.meets_xdp(client(H1, AT_H2)).ignored();
}

#[test]
fn where_hosts_encrypt_what_they_send_each_other_xdp_leaves_all_of_it_to_tc() {
    let mut d = Datapath::load_told(&[(global::XDP_LOCAL_ONLY, 1)]);
    d.model.is_xdp_local_only = true;
    d.meets_xdp(client(H1, AT_H2)).ignored();
    d.meets_xdp(client(H1, AT_C1)).ignored();
    // Which serves it as ever.
    d.arrives(client(H1, AT_H2)).verdict(REDIRECTED).counters([Counter::PublishedPushed, Counter::Pushed]);
}

#[test]
fn xdp_before_tc_changes_nothing_that_leaves_the_host() {
    const PACKETS: u32 = 4_000;
    let (mut both, mut tc) = (Datapath::load(), Datapath::load());
    // However long this takes, no client's time runs out.
    for d in [&mut both, &mut tc] {
        d.change_frontend(AT_SOURCE, |f| f.affinity_s = u16::MAX);
    }
    let mut r = Random(0x5eed_0005);
    let (mut same, mut by_xdp) = (0, 0);
    for i in 0..PACKETS {
        let p = from_client(&mut r);
        let entry = Entry { ifindex: both.at.uplink, mark: 0 };
        let Ok(alone) = tc.in_kernel(program::UPLINK_INGRESS, &p, entry) else { continue };
        let xdp = both.in_kernel(program::UPLINK_XDP, &p, entry).expect("the kernel takes this packet");
        let library = both.in_library(program::UPLINK_XDP, &p, Entry { ifindex: XDP_IFINDEX, mark: 0 });
        assert_eq!((xdp.code, hex(&xdp.bytes), &xdp.counters), (library.code, hex(&library.bytes), &library.counters));
        assert_eq!(xdp.traffic, library.traffic);
        let mut seen = both_counts(&xdp);
        let (code, bytes, traffic) = match xdp.code {
            XDP_PASSED => {
                assert_eq!(hex(&xdp.bytes), hex(&p), "packet {i}: what is passed is untouched");
                let after = both.in_kernel(program::UPLINK_INGRESS, &xdp.bytes, entry).expect("it took it before");
                seen.extend(after.counters);
                (after.code, after.bytes, after.traffic)
            }
            _ => {
                by_xdp += 1;
                // The next machine's MAC, which tc lets the kernel fill in later.
                (REDIRECTED, [&p[..12], &xdp.bytes[12..]].concat(), xdp.traffic)
            }
        };
        assert_eq!((code, hex(&bytes)), (alone.code, hex(&alone.bytes)), "packet {i}: {}", hex(&p));
        assert_eq!(traffic, alone.traffic, "packet {i}: {}", hex(&p));
        assert_eq!(seen, alone.counters, "packet {i}: {}", hex(&p));
        same += 1;
    }
    println!("{same} of {PACKETS} packets, {by_xdp} of them by XDP: no difference");
    assert!(by_xdp > PACKETS / 20 && by_xdp < same);
}

/// What was counted as its readers have it, without what only XDP counts.
fn both_counts(xdp: &Outcome) -> std::collections::BTreeMap<&'static str, u64> {
    let own = [Counter::XdpPushed, Counter::XdpPassed, Counter::XdpNoWay].map(Counter::name);
    let mut counts: std::collections::BTreeMap<_, _> =
        xdp.counters.iter().filter(|(name, _)| !own.contains(name)).map(|(name, n)| (*name, *n)).collect();
    if let Some(n) = xdp.counters.get(Counter::XdpPushed.name()) {
        let included = Counter::ALL.iter().filter(|counter| counter.includes_xdp());
        counts.extend(included.map(|counter| (counter.name(), *n)));
    }
    counts
}

/// Mostly a good client's packet, sometimes anything.
pub fn from_client(r: &mut Random) -> Vec<u8> {
    const PORTS: [u16; 11] =
        [AT_H2, AT_H2, AT_H2, AT_H2, AT_C1, AT_NOBODY, AT_HOST, AT_SOURCE, AT_RANGED, 22, TUNNEL_PORT];
    let src = r.pick(&[OUTSIDE, OUTSIDE, OUTSIDE, OUTSIDE, C1, VIP_C2, H2, STRANGER]);
    let mut p = packet(r, src);
    p.dst = if r.below(8) == 0 { p.dst } else { H1 };
    p.ports = (r.below(65_536) as u16, r.pick(&PORTS));
    let p = p.bytes();
    if r.below(3) == 0 { mutate(r, p) } else { p }
}

#[test]
fn a_frame_for_another_mac_address_is_left_to_tc() {
    let mut d = Datapath::load();
    d.meets_xdp(client(H1, AT_H2).destination_mac(Mac::new([2, 0, 0, 0, 9, 9]))).left_to_tc();
}
