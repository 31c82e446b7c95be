//! What a socket that dials an address is connected to. Decides only; the hooks in the binary read and
//! write the socket.

use crate::{
    lb::{
        self, guard,
        policy::{self, Dialler},
    },
    packet::{ipv6::V6, width::V4},
    tables::{Addresses, Tables},
};
use remuda_abi::{
    addr::{
        DNS_IP_BE, DNS_PORT, DOCKER_DNS_IP_BE, Ip6, METADATA_LISTEN_PORT, METADATA_PORT, PROTO_TCP, PROTO_UDP,
        RELAY_IP_BE,
    },
    admission::Budget,
    counter::DropReason,
    frontend::{
        Backend, FRONTEND_BOUND, FRONTEND_DEDICATED, FRONTEND_OFF_OVERLAY, FRONTEND_WAKES, Frontend, FrontendKey,
        Policy, backend_port_be,
    },
    host::HOST_RESCUES,
    load::COUNTED_ADAPTIVE,
    netpolicy::HOST_POLICY,
    route::{Route, RouteKind},
    socket::*,
};

/// Where to connect instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum To {
    /// Not ours: where the program asked.
    Leave,
    /// A VIP nobody has: refused at once.
    Refuse,
    /// A frontend without backend: likewise.
    Unserved {
        /// Its cell.
        traffic: u32,
    },
    Backend {
        ip_be: u32,
        port_be: u16,
        /// The cell of the frontend dialled.
        traffic: u32,
        /// The backend whose open connections this one is counted among; 0 = none's. It can have [`COUNTED_ADAPTIVE`].
        counted_id: u32,
        /// The frontend has [`FRONTEND_OFF_OVERLAY`].
        is_off_overlay: bool,
    },
}

/// A number for what the policy leaves open.
#[derive(Clone, Copy)]
pub enum Choice {
    /// A random one: the connection is made once.
    Free(u32),
    /// The socket's: the choice is made anew with each datagram, and must stay.
    Fixed(u32),
}

/// The address that a socket of a container is to be connected to by the one it dials: the VIP of the service, if that is a
/// member's that died lately; the same otherwise.
///
/// Health checks are the host's own sockets: they are to find out, and not to be helped. Nor is a container that dials
/// itself: it lives, whatever the host has heard of it.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn meant<T: Tables>(t: &T, e: &SocketEndpoint, ip_be: u32) -> u32 {
    let is_on = t.host().is_some_and(|host| host.flags & HOST_RESCUES != 0);
    if !is_on || e.flags & SOCKET_HOST != 0 {
        return ip_be;
    }
    match t.rescue(ip_be) {
        Some(rescue) if t.tick() < rescue.until_tick && rescue.endpoint_id != e.endpoint_id => rescue.vip_be,
        _ => ip_be,
    }
}

/// The address that a socket names.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Destination {
    /// The IPv4 address, the last word of one in the fleet's IPv6 prefix, or the ID of a host's IPv6 address.
    pub ip_be: u32,
    pub port_be: u16,
    /// The backend is reached over IPv6.
    pub is_v6: bool,
    /// The route of a host's IPv6 address, which the IPv4 maps do not have. Zero for any other address.
    route6: Route,
}

impl Destination {
    /// An IPv4 address, or with `is_v6` an address in the fleet's prefix.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn new(ip_be: u32, port_be: u16, is_v6: bool) -> Destination {
        Destination { ip_be, port_be, is_v6, route6: Route::default() }
    }

    /// An IPv6 address outside the fleet's prefix. `None` unless a host process dials a published port there.
    /// The packets of containers are translated one by one.
    ///
    /// In a fleet without IPv6, TCP to `::1` reaches the backend over IPv4, because `localhost` often resolves to that
    /// address first. The kernel cannot change the family of a datagram.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub fn of_host6<T: Tables>(t: &T, e: &SocketEndpoint, ip_be: Ip6, port_be: u16, proto: u8) -> Option<Destination> {
        if e.flags & SOCKET_HOST == 0 || !t.is_published(proto, u16::from_be(port_be)) {
            return None;
        }
        let is_loopback = ip_be.high == 0 && ip_be.low == 1_u64.to_be();
        let host = t.host().filter(|host| host.has_ipv6() | (is_loopback & (proto == PROTO_TCP)))?;
        let route6 = match is_loopback {
            true => Route::new(RouteKind::HostAddress, host.node_id, 0),
            false => Addresses::<V6>::route(t, e.vni, ip_be)?,
        };
        let ip_be = remuda_abi::frontend::address_id_be(ip_be);
        lb::is_host_address(Some(route6)).then_some(Destination { ip_be, port_be, is_v6: host.has_ipv6(), route6 })
    }

    #[cfg_attr(target_arch = "bpf", inline(always))]
    fn is_host6(&self) -> bool {
        self.route6.kind != 0
    }
}

/// [`resolve`] for an IPv4 address.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn dial<T: Tables>(t: &T, e: &SocketEndpoint, ip_be: u32, port_be: u16, proto: u8, choice: Choice) -> To {
    resolve(t, e, &Destination::new(ip_be, port_be, false), proto, choice)
}

/// [`resolve`] for an address in the fleet's IPv6 prefix, by its last word.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn dial6<T: Tables>(t: &T, e: &SocketEndpoint, ip_be: u32, port_be: u16, proto: u8, choice: Choice) -> To {
    resolve(t, e, &Destination::new(ip_be, port_be, true), proto, choice)
}

/// Where to connect a socket. Over IPv6, the backend has its address in the fleet's prefix.
///
/// The test for a VIP comes first: ordinary connections pay for it and for one bit of the published ports.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn resolve<T: Tables>(t: &T, e: &SocketEndpoint, to: &Destination, proto: u8, choice: Choice) -> To {
    let Destination { ip_be, port_be, is_v6, .. } = *to;
    let f = if ip_be & e.vip_mask_be == e.vip_net_be && !to.is_host6() {
        let Some(f) = lb::vip(t, e.vni, ip_be, port_be, proto) else {
            // In a Kubernetes cluster, the DNS server has an address in the VIP pool.
            let is_dns =
                Addresses::<V4>::route(t, e.vni, ip_be).is_some_and(|route| matches!(route.kind(), RouteKind::Dns));
            return if is_dns { To::Leave } else { To::Refuse };
        };
        f
    } else if is_v6 && !to.is_host6() {
        return To::Leave;
    } else if ip_be == DOCKER_DNS_IP_BE && port_be == DNS_PORT.to_be() && e.flags & SOCKET_HOST == 0 {
        return fixed(DNS_IP_BE, port_be);
    } else if ip_be == DNS_IP_BE && port_be == METADATA_PORT.to_be() && proto == PROTO_TCP {
        return fixed(ip_be, METADATA_LISTEN_PORT.to_be());
    } else {
        let Some(f) = published(t, e, to, proto) else { return To::Leave };
        let waits_at_vip = f.list_count == 0 && f.vip_be != 0;
        // The host's own stack, or the host that has the address, handles these as for an outside client. A UDP socket
        // would then miss the first backend.
        if is_v6 && ((f.list_count == 0 && proto != PROTO_UDP && !waits_at_vip) || f.flags & FRONTEND_OFF_OVERLAY != 0)
        {
            return To::Leave;
        }
        // The host's own stack would reject the SYN. At the VIP it waits for the service to start.
        if f.list_count == 0 && e.flags & SOCKET_HOST != 0 && proto == PROTO_TCP {
            if waits_at_vip {
                return fixed(f.vip_be, f.vip_port_be);
            }
            // Without a VIP, as before map ABI 19, it waits at the relay address, which leads to the shared entry.
            if f.flags & (FRONTEND_WAKES | FRONTEND_DEDICATED) == FRONTEND_WAKES {
                return fixed(RELAY_IP_BE, port_be);
            }
        }
        f
    };
    // VERIFIER: the choice is the costliest part of a hook, so all kinds of address share this call.
    let chosen = backend(t, e, &f, to, proto, choice);
    let To::Backend { ip_be, .. } = chosen else { return chosen };
    // Only endpoints have an address in the prefix.
    let is_endpoint = || Addresses::<V4>::route(t, e.vni, ip_be).is_some_and(|r| matches!(r.kind(), RouteKind::Block));
    if !is_v6 || is_endpoint() { chosen } else { To::Refuse }
}

/// The published port that a socket reaches without translation of its packets.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn published<T: Tables>(t: &T, e: &SocketEndpoint, to: &Destination, proto: u8) -> Option<Frontend> {
    let Destination { ip_be, port_be, .. } = *to;
    if !t.is_published(proto, u16::from_be(port_be)) {
        return None;
    }
    // Network policy must know that a container dialled a published port, so its packets are translated one by one.
    if e.flags & SOCKET_HOST == 0 && t.host().is_some_and(|host| host.flags & HOST_POLICY != 0) {
        return None;
    }
    let is_loopback = u32::from_be(ip_be) >> 24 == 127;
    // VERIFIER: never `None`, whose contents LLVM takes from registers that were never written. No entry has the kind 0.
    let route = Some(match to.is_host6() || is_loopback {
        true => to.route6,
        false => Addresses::<V4>::route(t, e.vni, ip_be).unwrap_or_default(),
    });
    // 127.0.0.0/8 is a host address for the host's own processes.
    let is_host_address = if is_loopback { e.flags & SOCKET_HOST != 0 } else { lb::is_host_address(route) };
    if !is_host_address {
        return None;
    }
    let key = lb::published_key(e.vni, proto, port_be, route);
    let f = lb::at_address::<V4, T>(t, key, ip_be).filter(|f| guard::answers_at::<V4>(f, ip_be))?;
    let is_served = f.flags & remuda_abi::frontend::FRONTEND_NEW_TO_HOST == 0
        && (is_loopback || t.host().is_some_and(|host| lb::is_meant(host, &f, route)));
    is_served.then_some(f)
}

/// How many members of a list [`member_at`] examines. It bounds the cost of a datagram and of verification.
const MEMBERS_SEARCHED_MAX: u32 = 512;

/// The port at which the backend with the address `backend_ip_be` still serves a UDP frontend that [`dial`] has accepted.
/// `find` calls [`member_at`].
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn kept_port_be<T: Tables>(
    t: &T,
    e: &SocketEndpoint,
    ip_be: u32,
    port_be: u16,
    backend_ip_be: u32,
    find: impl FnOnce(u32, u32, u32) -> u32,
) -> Option<u16> {
    let f = if ip_be & e.vip_mask_be == e.vip_net_be {
        lb::vip(t, e.vni, ip_be, port_be, PROTO_UDP)?
    } else {
        let key = lb::published_key(e.vni, PROTO_UDP, port_be, Addresses::<V4>::route(t, e.vni, ip_be));
        lb::at_address::<V4, T>(t, key, ip_be)?
    };
    let (_, backend) = policy::serving(t, find(f.list_base, f.list_count, backend_ip_be))?;
    Some(backend_port_be(&f, &backend, port_be))
}

/// The id of the backend with this address in a list, or 0.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn member_at<T: Tables>(t: &T, list_base: u32, list_count: u32, ip_be: u32) -> u32 {
    for index in 0..MEMBERS_SEARCHED_MAX {
        // VERIFIER: LLVM would merge both limits into one counter, whose range the kernel loses.
        if index >= core::hint::black_box(list_count) {
            break;
        }
        let Some(id) = t.list_member(list_base.wrapping_add(index)) else { break };
        // VERIFIER: only one path continues the loop. With two, Linux 6.18 follows every combination of them.
        let Some(backend) = t.backend(id) else { break };
        if backend.ip_be == ip_be {
            return id;
        }
    }
    0
}

/// Whether `peer_ip_be`, a result of [`per_packet_peer`], leads to the UDP port that a socket has dialled.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn leads_to_dialled<T: Tables>(t: &T, e: &SocketEndpoint, peer_ip_be: u32, ip_be: u32, port_be: u16) -> bool {
    // An entry with an address in its key is either bound to that address, or a port of a dedicated address.
    let own = || t.frontend(&FrontendKey::vip_port(e.vni, ip_be, port_be, PROTO_UDP));
    peer_ip_be != RELAY_IP_BE || own().is_none_or(|own| own.flags & FRONTEND_BOUND != 0)
}

/// The cell of a connection that belongs to no frontend. It is beyond the end of map TRAFFIC, so nothing is counted.
const NO_TRAFFIC_CELL: u32 = u32::MAX;

/// An address that is not the backend of a frontend.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn fixed(ip_be: u32, port_be: u16) -> To {
    To::Backend { ip_be, port_be, traffic: NO_TRAFFIC_CELL, counted_id: 0, is_off_overlay: false }
}

/// The address that a UDP socket is connected to instead of `backend_ip_be`, which [`dial`] chose for `ip_be`.
///
/// A connected socket keeps its peer for life, so it stays connected to the frontend and the `endpoint` program
/// translates each datagram. It then follows when the backend is replaced. Returns `None` if that program would not
/// carry the datagrams. `bound_ip_be` has no effect, because netfilter gives a host's bound socket the overlay address.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn datagram_peer<T: Tables>(
    t: &T,
    e: &SocketEndpoint,
    ip_be: u32,
    backend_ip_be: u32,
    bound_ip_be: u32,
) -> Option<u32> {
    let host = t.host()?;
    // Each such socket uses the endpoint's budget for new flows. Beyond half of that rate, sockets are connected to a
    // backend, so that none of their datagrams is dropped.
    let cost_ns = host.endpoint_flow_cost_ns.saturating_mul(2);
    if backend_ip_be == DNS_IP_BE || (cost_ns != 0 && !t.admits(Budget::Datagram, e.endpoint_id, cost_ns)) {
        return None;
    }
    // The program sends no packet of the host back to the host's stack.
    if e.flags & SOCKET_HOST != 0
        && !matches!(Addresses::<V4>::route(t, e.vni, backend_ip_be)?.kind(), RouteKind::Block)
    {
        return None;
    }
    per_packet_peer(t, e, ip_be, bound_ip_be)
}

/// The address at which the `endpoint` program translates a socket's datagrams for the frontend at `ip_be`, if there is one.
/// Over IPv6, it is the last word of an address in the fleet's prefix.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub fn per_packet_peer<T: Tables>(t: &T, e: &SocketEndpoint, ip_be: u32, _bound_ip_be: u32) -> Option<u32> {
    if e.flags & SOCKET_HOST == 0 {
        return Some(ip_be);
    }
    if ip_be & e.vip_mask_be == e.vip_net_be {
        return Some(ip_be);
    }
    // The relay address does not stand for the ports of a dedicated address.
    let is_dedicated = Addresses::<V4>::route(t, e.vni, ip_be).is_some_and(|route| route.frontend_address_be() != 0);
    if is_dedicated { None } else { Some(RELAY_IP_BE) }
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn backend<T: Tables>(t: &T, e: &SocketEndpoint, f: &Frontend, to: &Destination, proto: u8, choice: Choice) -> To {
    let port_be = to.port_be;
    let (any, is_counted) = match choice {
        Choice::Free(random) => (random, true),
        Choice::Fixed(of_socket) => (of_socket, false),
    };
    let is_adaptive = is_counted && f.policy == Policy::Adaptive as u8 && proto == PROTO_TCP;
    let any = if is_adaptive { t.adaptive_hash(f, port_be, to.is_v6, any) } else { any };
    let dialler = Dialler { any, endpoint_id: e.endpoint_id, port_be, proto, is_counted };
    let is_counted = is_counted && f.policy == Policy::Least as u8;
    match policy::inside(t, f, &dialler) {
        Ok(first) => {
            let (id, b) = lb::eject::around(t, f, &dialler, to.is_v6, first);
            at(f, &b, port_be, if is_adaptive { id | COUNTED_ADAPTIVE } else { id * u32::from(is_counted) })
        }
        // The `endpoint` program drops its packets.
        Err(DropReason::NoLocalBackend | DropReason::ServiceAsleep) => To::Leave,
        Err(_) => To::Unserved { traffic: f.traffic },
    }
}

#[cfg_attr(target_arch = "bpf", inline(always))]
fn at(f: &Frontend, b: &Backend, dialled_be: u16, counted_id: u32) -> To {
    let (port_be, is_off_overlay) = (backend_port_be(f, b, dialled_be), f.flags & FRONTEND_OFF_OVERLAY != 0);
    To::Backend { ip_be: b.ip_be, port_be, traffic: f.traffic, counted_id, is_off_overlay }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::userspace::model::Model;
    use remuda_abi::{addr::ip_be, host::Host, rescue::Rescue};

    const DEAD: u32 = ip_be([10, 42, 2, 9]);
    const VIP: u32 = ip_be([10, 43, 0, 7]);
    const CONTAINER: SocketEndpoint =
        SocketEndpoint { vni: 1, vip_net_be: 0, vip_mask_be: 0, flags: 0, endpoint_id: 2, pad: 0 };

    /// DEAD leads to VIP until tick 100.
    fn with_flags(flags: u16) -> Model {
        let host = Host { abi_version: 1, flags, ..Host::default() };
        let mut model = Model { host, tick: 99, ..Model::default() };
        model.rescues.insert(DEAD, Rescue { vip_be: VIP, endpoint_id: 9, until_tick: 100 });
        model
    }

    #[test]
    fn a_dead_members_address_means_its_service_for_a_while() {
        let mut model = with_flags(HOST_RESCUES);
        assert_eq!(meant(&model, &CONTAINER, DEAD), VIP);
        assert_eq!(meant(&model, &CONTAINER, DEAD + 1), DEAD + 1);
        model.tick = 100;
        assert_eq!(meant(&model, &CONTAINER, DEAD), DEAD, "its time is over");
        model.rescues.entry(DEAD).and_modify(|rescue| rescue.until_tick = 0);
        model.tick = 0;
        assert_eq!(meant(&model, &CONTAINER, DEAD), DEAD, "it lives");
    }

    #[test]
    fn the_hosts_own_sockets_and_fleets_without_the_dead_get_what_they_dial() {
        let host = SocketEndpoint { flags: SOCKET_HOST, ..CONTAINER };
        assert_eq!(meant(&with_flags(HOST_RESCUES), &host, DEAD), DEAD);
        assert_eq!(meant(&with_flags(0), &CONTAINER, DEAD), DEAD);
    }

    #[test]
    fn a_host_process_waits_for_a_sleeping_port_at_its_vip_or_else_at_the_relay_address() {
        let (port_be, vip_port_be) = (8080_u16.to_be(), 80_u16.to_be());
        let host = SocketEndpoint { flags: SOCKET_HOST, vip_net_be: VIP, vip_mask_be: u32::MAX, ..CONTAINER };
        let connect = |flags, vip_be| {
            let mut model = with_flags(0);
            let frontend = Frontend { flags, vip_be, vip_port_be, ..Frontend::default() };
            model.frontends.insert(FrontendKey::published(host.vni, port_be, PROTO_TCP), frontend);
            model.published.insert((PROTO_TCP, 8080));
            dial(&model, &host, ip_be([127, 0, 0, 1]), port_be, PROTO_TCP, Choice::Free(0))
        };
        assert_eq!(connect(FRONTEND_WAKES, VIP), fixed(VIP, vip_port_be));
        assert_eq!(connect(FRONTEND_WAKES, 0), fixed(RELAY_IP_BE, port_be));
        assert_eq!(connect(FRONTEND_WAKES | FRONTEND_DEDICATED, 0), To::Leave);
        assert_eq!(connect(0, 0), To::Unserved { traffic: 0 });
    }
}
