//! This host's own part: its endpoint `remuda0`, the device that owns the tunnel port, hooks on the uplinks,
//! settings, and what every program must know.

pub(crate) mod cgroup;
mod early_sockets;
mod egress;
pub(crate) mod endpoint;
mod forwarding;
pub(crate) mod full_mtu;
mod gateway;
mod host6;
mod mss;
pub(crate) mod namespaces;
pub(crate) mod offloads;
mod protection;
mod routes;
mod sources;
pub(crate) mod state;
mod tunnel_port;
mod uplinks;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use ipnetwork::{IpNetwork, Ipv4Network};
use netlink_packet_route::link::{InfoData, InfoVeth};
use remuda_abi::addr::{GATEWAY_MAC, GATEWAY_OCTETS, RELAY_OCTETS, endpoint_mac};
use remuda_abi::admission::cost_ns;
use remuda_abi::endpoint::{ENDPOINT_HOST, Endpoint, Local, LocalKey};
use remuda_abi::host::{
    ANSWERS_PER_TICK, HOST_MORE_POOLS, HOST_TUNNEL_ADDRESS_CLOSED, HOST_UNLISTED_ADDRESSES, HOST_XDP_REDIRECTS, Host,
    POOLS, Pool,
};
use remuda_abi::names::program;
use remuda_abi::socket::{SOCKET_HOST, SocketEndpoint};
use remuda_abi::tunnel::TUNNEL_BYTES;
use remuda_abi::tunnel6::HOST_TUNNEL6;
use remuda_agent_model::action::HostConfig;
use remuda_agent_model::devices::HOST_DEVICE;
use rtnetlink::{LinkUnspec, LinkVeth};

use self::state::HostState;
use self::tunnel_port::claim_tunnel_port;
use self::uplinks::Hooks;
use crate::bpf::entries::be;
use crate::bpf::maps::Raw;
use crate::error::{Attempt, KernelError};
use crate::firewall::{iptables, tables};
use crate::lb::clients;
use crate::netlink::namespace::netns_cookie;
use crate::netlink::{Device, Netlink, NextHop, existing};
use crate::overlay::xdp;
use crate::settings;

/// Its other end, where the hook is.
pub(crate) const HOST_PEER: &str = "remuda0p";
/// Never carries a packet: its socket on the tunnel port makes GRO merge tunnel packets before our hook.
pub(crate) const GRO_DEVICE: &str = "remuda-gro";
pub(crate) const GATEWAY: Ipv4Addr =
    Ipv4Addr::new(GATEWAY_OCTETS[0], GATEWAY_OCTETS[1], GATEWAY_OCTETS[2], GATEWAY_OCTETS[3]);
const IP_FORWARD: &str = "net/ipv4/ip_forward";

/// Makes the host what `config` says; running it again repairs whatever is missing.
pub(crate) fn apply(kernel: &mut HostState, config: &HostConfig) -> Result<(), KernelError> {
    let previous_ports = kernel.record.host.take().map(|previous| previous.udp_host_ports);
    kernel.record.tracked_host_ports.get_or_insert(previous_ports.unwrap_or_default());
    kernel.record.set(IP_FORWARD, "1")?;
    let hooks = uplinks::current(kernel, config)?;
    host6::forward(kernel, config, hooks.names())?;
    reserve(kernel, config)?;
    let (device, peer) = wire(kernel.netlink, config)?;
    put_maps(kernel, config, &hooks, &device, &peer)?;
    kernel.programs.attach(program::ENDPOINT, &peer)?;
    claim_tunnel_port(kernel, config)?;
    forwarding::enable(kernel, config, &hooks)?;
    hooks.attach(kernel)?;
    xdp::apply(&mut kernel.overlay(), &hooks.config)?;
    kernel.programs.attach_sockets(cgroup::v2_root()?)?;
    kernel.record.firewall.apply(&hooks.tables())?;
    // After the rules, because netfilter translates a connection only at its first packet.
    clients::set_routed(kernel.maps, &routed_clients(config))?;
    early_sockets::retranslate(kernel.record.tracked_host_ports.get_or_insert_default(), config);
    early_sockets::warn_of_untranslated(&mut kernel.record.checked_udp_ports, config);
    kernel.record.host = Some(config.clone());
    kernel.record.save()
}

fn routed_clients(config: &HostConfig) -> Vec<IpNetwork> {
    config.routed_clients.iter().copied().map(IpNetwork::V4).collect()
}

/// The packet filter's part of [`apply`].
pub(crate) fn repair_firewall(kernel: &mut HostState, config: &HostConfig) -> Result<(), KernelError> {
    if kernel.record.firewall.is_current() {
        return Ok(());
    }
    let tables = uplinks::current(kernel, config)?.tables();
    if kernel.record.firewall.apply(&tables)? { kernel.record.save() } else { Ok(()) }
}

/// Everything of [`apply`] undone; whatever is missing is fine.
pub(crate) fn remove(kernel: &mut HostState) -> Result<(), KernelError> {
    for name in [HOST_DEVICE, GRO_DEVICE] {
        kernel.netlink.delete(name).attempt(|| format!("delete device {name}"))?;
    }
    kernel.netlink.delete_floating_addresses().attempt(|| "release the floating addresses")?;
    xdp::remove(&mut kernel.overlay())?;
    for name in kernel.uplinks() {
        kernel.record.hooks.entry(name).or_default();
    }
    uplinks::detach_except(kernel, &[])?;
    offloads::restore(kernel.record);
    kernel.record.firewall.remove(kernel.node_id)?;
    if std::mem::take(&mut kernel.record.docker_rule) {
        iptables::delete_docker_rules();
    }
    kernel.record.restore()
}

/// Published ports must never be chosen as the source of an outgoing connection, nor what egress uses.
fn reserve(kernel: &mut HostState, config: &HostConfig) -> Result<(), KernelError> {
    let mut ports: BTreeSet<u16> = (crate::lb::nft::HIGH_FIRST..=u16::MAX).collect();
    ports.extend(config.published.iter().map(|(_, port)| *port));
    kernel.record.reserve_ports(&ports)
}

/// The pair, its addresses, and routes for all pools through it.
fn wire(netlink: &mut Netlink, config: &HostConfig) -> Result<(Device, Device), KernelError> {
    let mac = endpoint_mac(be(config.overlay_ip)).bytes();
    if netlink.device(HOST_DEVICE).attempt(|| "look up remuda0")?.is_none() {
        // udev replaces the MAC address of a device that was created without one.
        let peer = LinkUnspec::new_with_name(HOST_PEER).address(GATEWAY_MAC.bytes().to_vec()).build();
        let pair = LinkVeth::new(HOST_DEVICE, HOST_PEER).address(mac.to_vec()).mtu(config.endpoint_mtu.into());
        let pair = pair.set_info_data(InfoData::Veth(vec![InfoVeth::Peer(peer)])).build();
        netlink.create(pair).attempt(|| "create the veth pair remuda0 and remuda0p")?;
    }
    for (name, mac) in [(HOST_PEER, GATEWAY_MAC.bytes()), (HOST_DEVICE, mac)] {
        raise(netlink, name, mac, config.endpoint_mtu, config.prefix6.is_some() && name == HOST_DEVICE)?;
    }
    let device = existing(netlink, HOST_DEVICE)?;
    let peer = existing(netlink, HOST_PEER)?;
    sources::assign(netlink, device.index, config).attempt(|| "assign addresses to remuda0")?;
    route(netlink, device.index, config).attempt(|| "route the overlay through remuda0")?;
    host6::wire(netlink, device.index, config).attempt(|| "add the IPv6 address and route of remuda0")?;
    Ok((device, peer))
}

/// MAC, MTU and up, with v6 off before up, where it is not wanted, so that no neighbour discovery leaves.
pub(crate) fn raise(
    netlink: &mut Netlink,
    name: &str,
    mac: [u8; 6],
    mtu: u16,
    has_ipv6: bool,
) -> Result<(), KernelError> {
    if has_ipv6 {
        with_ipv6(name)
    } else {
        without_ipv6(name)
    }
    forwarding::enable_on_own(name, false);
    let message = LinkUnspec::new_with_name(name).address(mac.to_vec()).mtu(mtu.into()).up();
    netlink.set(message.build()).attempt(|| format!("set up device {name}"))
}

/// A kernel without v6 has nothing to switch off, so failing is fine.
pub(crate) fn without_ipv6(device: &str) {
    let _ = std::fs::write(format!("/proc/sys/net/ipv6/conf/{device}/disable_ipv6"), "1");
}

/// IPv6 with the addresses it is given and no others: none of the kernel's own, none from routers.
pub(crate) fn with_ipv6(device: &str) {
    let set = |name: &str, value| {
        let _ = std::fs::write(format!("/proc/sys/net/ipv6/conf/{device}/{name}"), value);
    };
    // IN6_ADDR_GEN_MODE_NONE: no link-local address.
    set("addr_gen_mode", "1");
    set("accept_ra", "0");
    set("accept_dad", "0");
    set("router_solicitations", "0");
    set("disable_ipv6", "0");
}

fn route(netlink: &mut Netlink, device: u32, config: &HostConfig) -> std::io::Result<()> {
    netlink.add_permanent_neighbour(device, GATEWAY, GATEWAY_MAC.bytes())?;
    let wanted = pools(config);
    for (destination, route) in netlink.our_routes()? {
        if !wanted.contains(&destination) {
            netlink.delete_route(route)?;
        }
    }
    wanted.into_iter().try_for_each(|pool| netlink.add_route(pool, GATEWAY, device, Some(config.overlay_ip)))
}

/// Everything that is routed through `remuda0`: the pools, and the relay address of published ports.
fn pools(config: &HostConfig) -> Vec<(Ipv4Addr, u8)> {
    let pools = config.ipv4_pools().map(|p| (p.network(), p.prefix()));
    pools.chain([(RELAY_OCTETS.into(), 32)]).collect()
}

fn put_maps(
    kernel: &mut HostState,
    config: &HostConfig,
    hooks: &Hooks,
    device: &Device,
    peer: &Device,
) -> Result<(), KernelError> {
    let what = || "write this host's entries to the eBPF maps";
    let key = LocalKey { vni: config.vni, ip_be: be(config.overlay_ip) };
    let mac = endpoint_mac(key.ip_be);
    let keys = sources::addresses(config).into_iter().map(|ip| LocalKey { vni: config.vni, ip_be: be(ip) });
    let keys: Vec<LocalKey> = keys.collect();
    forget_old_host(kernel, config, &keys, peer.index)?;
    let endpoint = Endpoint {
        ip_be: key.ip_be,
        id: config.endpoint_id,
        vni: config.vni,
        mac,
        flags: ENDPOINT_HOST,
        mtu_bytes: config.endpoint_mtu.into(),
    };
    kernel.maps.endpoints.insert(peer.index, Raw(endpoint), 0).attempt(what)?;
    gateway::put_route(kernel.maps, config)?;
    host6::put_routes(kernel, config)?;
    let host = encode(kernel, config, hooks, device)?;
    kernel.maps.host.set(0, Raw(host), 0).attempt(what)?;
    let local = Local { ifindex: device.index, mac, id: config.endpoint_id, flags: ENDPOINT_HOST, netns_id: 0 };
    keys.iter().try_for_each(|key| kernel.maps.local4.insert(Raw(*key), Raw(local), 0)).attempt(what)?;
    kernel.maps.local_ids.insert(config.endpoint_id, Raw(key), 0).attempt(what)?;
    let cookie = netns_cookie().attempt(|| "read the cookie of the host's network namespace")?;
    let socket = socket_endpoint(config, config.endpoint_id, SOCKET_HOST);
    kernel.maps.netns.insert(cookie, Raw(socket), 0).attempt(what)
}

/// Entries of the host endpoint under another address, id or interface, from before.
fn forget_old_host(
    kernel: &mut HostState,
    config: &HostConfig,
    keys: &[LocalKey],
    peer: u32,
) -> Result<(), KernelError> {
    let what = || "remove this host's old entries from the eBPF maps";
    let is_host = |flags: u32| flags & ENDPOINT_HOST != 0;
    let old_keys: Vec<_> =
        kernel.maps.local4.iter().flatten().filter(|(k, v)| is_host(v.0.flags) && !keys.contains(&k.0)).collect();
    for (old, local) in old_keys {
        super::bpf::entries::gone(kernel.maps.local4.remove(&old)).attempt(what)?;
        if local.0.id != config.endpoint_id {
            super::bpf::entries::gone(kernel.maps.local_ids.remove(&local.0.id)).attempt(what)?;
        }
    }
    let old_peers: Vec<_> =
        kernel.maps.endpoints.iter().flatten().filter(|(i, e)| is_host(e.0.flags) && *i != peer).collect();
    for (old, _) in old_peers {
        super::bpf::entries::gone(kernel.maps.endpoints.remove(&old)).attempt(what)?;
    }
    Ok(())
}

/// What sockets of a namespace are told; the pool test is made with the first VIP pool.
pub(crate) fn socket_endpoint(config: &HostConfig, endpoint_id: u32, flags: u32) -> SocketEndpoint {
    let pool = config.vip_pools.first();
    SocketEndpoint {
        vni: config.vni,
        vip_net_be: pool.map_or(0, |p| be(p.network())),
        // Without a pool no address may pass the test: net 0 under a full mask is 0.0.0.0 only.
        vip_mask_be: pool.map_or(u32::MAX, |p| be(p.mask())),
        flags,
        endpoint_id,
        pad: 0,
    }
}

/// Where addresses are that only exist inside; [`HOST_MORE_POOLS`] if there are more than fit.
fn inside(config: &HostConfig) -> ([Pool; POOLS], u16) {
    let mut pools = [Pool::default(); POOLS];
    let all: Vec<_> = config.ipv4_pools().chain([Ipv4Network::from(config.dns_ip)]).collect();
    for (pool, network) in pools.iter_mut().zip(&all) {
        *pool = Pool { net_be: be(network.network()), mask_be: be(network.mask()) };
    }
    (pools, if all.len() > POOLS { HOST_MORE_POOLS } else { 0 })
}

/// The programs' view of `config`. The other flags and the ring generation belong to the balancer and are kept.
fn encode(kernel: &mut HostState, config: &HostConfig, hooks: &Hooks, device: &Device) -> Result<Host, KernelError> {
    let now = kernel.maps.host.get(&0, 0).attempt(|| "read map HOST")?.0;
    let redirects = if hooks.has_xdp_on_veth() { HOST_XDP_REDIRECTS } else { 0 };
    // The fleet's MTU follows the narrowest path, which may be narrower than this host's interfaces.
    let mtu_bytes = hooks.mtu_bytes.map_or(0, |mtu| mtu.min(u32::from(config.endpoint_mtu) + u32::from(TUNNEL_BYTES)));
    let is_closed = kernel.interfaces.is_some_and(|interfaces| interfaces.is_tunnel_address_closed);
    let closed = if is_closed { HOST_TUNNEL_ADDRESS_CLOSED } else { 0 };
    let unlisted = if config.is_serverless { HOST_UNLISTED_ADDRESSES } else { 0 };
    // An older agent removes the map and keeps the flag.
    let tunnel6 = if kernel.maps.peers6.keys().next().is_some() { HOST_TUNNEL6 } else { 0 };
    let (pools, more) = inside(config);
    let host = Host {
        abi_version: remuda_abi::ABI_VERSION,
        abi_oldest: remuda_abi::ABI_OLDEST,
        vni: config.vni,
        node_underlay_ip_be: be(config.underlay_ip),
        endpoint_ip_be: be(config.overlay_ip),
        endpoint_ifindex: device.index,
        endpoint_mac: endpoint_mac(be(config.overlay_ip)),
        hash_seed: (config.hash_seed ^ (config.hash_seed >> 32)) as u32,
        tunnel_port_be: config.tunnel_port.to_be(),
        node_id: config.node_id,
        uplink_mtu_bytes: mtu_bytes.min(u16::MAX.into()) as u16,
        flags: now.flags
            & !(HOST_MORE_POOLS
                | HOST_XDP_REDIRECTS
                | HOST_TUNNEL_ADDRESS_CLOSED
                | HOST_UNLISTED_ADDRESSES
                | HOST_TUNNEL6)
            | tunnel6
            | unlisted
            | more
            | redirects
            | closed,
        ring_generation: now.ring_generation,
        prefix6_be: host6::prefix_be(config),
        node_ip6_be: host6::own_address(config),
        tunnel_ip6_be: host6::tunnel_address(config),
        answers_per_tick: ANSWERS_PER_TICK,
        closed_ports: protection::closed_ports(config),
        frontend_flow_cost_ns: cost_ns(kernel.flow_rates.port),
        endpoint_flow_cost_ns: cost_ns(kernel.flow_rates.container),
        pools,
        ..now
    };
    Ok(protection::with(config.protection, &now, host))
}

/// What is wrong with the host, as one line; `None` when everything is as `config` says.
pub(crate) fn defect(kernel: &mut HostState, config: &HostConfig) -> Result<Option<String>, KernelError> {
    let devices = kernel.netlink.devices().attempt(|| "list devices")?;
    let find = |name: &str| devices.iter().find(|d| d.name == name && d.is_up).cloned();
    let (Some(device), Some(peer)) = (find(HOST_DEVICE), find(HOST_PEER)) else {
        return Ok(Some("remuda0 is missing or down".into()));
    };
    if find(GRO_DEVICE).is_none() {
        return Ok(Some(format!("{GRO_DEVICE} is missing or down")));
    }
    if device.mac != endpoint_mac(be(config.overlay_ip)).bytes() || peer.mac != GATEWAY_MAC.bytes() {
        return Ok(Some("the MAC address of remuda0 or remuda0p was changed".into()));
    }
    let hooks = Hooks::select(kernel, config, &devices)?;
    if encode(kernel, config, &hooks, &device)? != kernel.maps.host.get(&0, 0).attempt(|| "read map HOST")?.0 {
        return Ok(Some("the eBPF programs have different settings".into()));
    }
    if clients::routed(kernel.maps) != routed_clients(config) {
        return Ok(Some("the eBPF programs have different routed clients".into()));
    }
    if let Some(end) = [&device, &peer].into_iter().find(|end| end.mtu != u32::from(config.endpoint_mtu)) {
        return Ok(Some(format!("{} has MTU {}", end.name, end.mtu)));
    }
    if ![Some(peer), find(GRO_DEVICE)].iter().flatten().all(|d| kernel.programs.is_attached(program::ENDPOINT, d)) {
        return Ok(Some(format!("program {} is not attached to every interface", program::ENDPOINT)));
    }
    if let Some(defect) = hooks.defect(kernel) {
        return Ok(Some(defect));
    }
    if let Some(defect) = xdp::defect(&mut kernel.overlay(), &hooks.config, &devices)? {
        return Ok(Some(defect));
    }
    Ok(wiring_defect(kernel, config, device.index)?.or_else(|| forwarding::defect(config, &hooks, &devices)))
}

fn wiring_defect(kernel: &mut HostState, config: &HostConfig, device: u32) -> Result<Option<String>, KernelError> {
    let addresses = kernel.netlink.addresses(device).attempt(|| "list addresses of remuda0")?;
    let mut wanted = [config.overlay_ip, config.dns_ip].into_iter().chain(config.masquerade_ip());
    if !wanted.all(|ip| addresses.contains(&(ip, 32))) {
        return Ok(Some("remuda0 is missing an address".into()));
    }
    let routes = kernel.netlink.our_routes().attempt(|| "list routes")?;
    if !pools(config).iter().all(|pool| routes.iter().any(|(destination, _)| destination == pool)) {
        return Ok(Some("a route through remuda0 is missing".into()));
    }
    let neighbours = kernel.netlink.neighbours().attempt(|| "list neighbours")?;
    if neighbours.get(&NextHop { interface: device, address: GATEWAY }) != Some(&GATEWAY_MAC.bytes()) {
        return Ok(Some("the neighbour entry of remuda0's gateway is missing".into()));
    }
    if !gateway::has_route(kernel.maps, config) {
        return Ok(Some("the eBPF programs lack the gateway's address".into()));
    }
    if kernel.record.may_lack_reserved_ports() {
        reserve(kernel, config)?;
    }
    if settings::read(IP_FORWARD)? != "1" {
        return Ok(Some("ip_forward is off".into()));
    }
    if let Some(defect) = host6::defect(kernel, config, device)? {
        return Ok(Some(defect.into()));
    }
    if !kernel.programs.sockets_attached() {
        return Ok(Some("socket hooks are missing".into()));
    }
    if !tables::exist(&tables::name(config.node_id), config.prefix6.is_some()) {
        return Ok(Some("the nftables table is missing".into()));
    }
    Ok(None)
}
