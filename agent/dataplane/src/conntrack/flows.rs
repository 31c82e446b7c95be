//! Breaking what leads to a backend that is gone, so that programs get an error at once instead of hanging.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::fd::AsFd;
use std::path::Path;

use aya::maps::{HashMap, IterableMap, Map, MapData, MapError};
use remuda_abi::addr::Ip6;
use remuda_abi::flow::{Conntrack, FlowKey, KEY_REPLY, Original, VipFlow};
use remuda_abi::host::Host;
use remuda_abi::plain::Plain;

use crate::bpf::entries::{be, gone, ip_of};
use crate::bpf::maps::{Maps, Raw};
use crate::error::{Attempt, KernelError};
use crate::netlink::namespace::{inside, netns_cookie};
use crate::netlink::sockets::destroy_sockets_to;
use crate::settings::{Namespace, Record};

/// What breaking needs of a [`crate::Kernel`], so that nobody waits for that meanwhile: it takes as long as tables are large.
pub struct Breaker {
    pub(super) host: Host,
    pub(super) v4: Tables<u32>,
    pub(super) v6: Tables<Ip6>,
    namespaces: BTreeMap<Ipv4Addr, Namespace>,
}

impl Breaker {
    pub(crate) fn new(maps: &Maps, record: &Record) -> Result<Breaker, KernelError> {
        let what = || "open the conntrack tables";
        Ok(Breaker {
            host: maps.host.get(&0, 0).attempt(what)?.0,
            v4: (share(&maps.conntrack4)?, share(&maps.originals4)?, share(&maps.vipflows4)?),
            v6: (share(&maps.conntrack6)?, share(&maps.originals6)?, share(&maps.vipflows6)?),
            namespaces: record.namespaces.clone(),
        })
    }

    /// TCP connections to `gone` (port 0: to any of that address), and to what stands for them in IPv6, are reset and connected
    /// UDP sockets destroyed, in the caller's and every local endpoint's namespace; what the programs remember of flows to them is
    /// forgotten. UDP sockets that are connected to a port of a host stay, because they reach the next listener there.
    pub fn break_flows(self, gone: &[SocketAddrV4]) -> Result<(), KernelError> {
        let (host, what) = (self.host, || format!("reset connections to {gone:?}"));
        let gone4: Vec<_> = gone.iter().map(|peer| (be(*peer.ip()), peer.port().to_be())).collect();
        // Only containers have an address in the fleet's prefix.
        let containers = gone4.iter().filter(|(_, port_be)| host.has_ipv6() && *port_be == 0);
        let gone6: Vec<_> = containers.map(|(ip_be, _)| (Ip6::in_prefix(host.prefix6_be, *ip_be), 0)).collect();
        forget_flows(self.v4, &gone4).attempt(what)?;
        forget_flows(self.v6, &gone6).attempt(what)?;
        let v6 = gone6.iter().map(|(ip, port)| SocketAddr::new(ip.octets().into(), *port));
        let peers: Vec<SocketAddr> = gone.iter().copied().map(SocketAddr::from).chain(v6).collect();
        let udp: Vec<_> = peers.iter().copied().filter(|peer| peer.port() == 0).collect();
        destroy_sockets(self.namespaces, &peers, &udp).attempt(what)
    }

    /// Destroys the UDP sockets that [`Breaker::break_flows`] has left for ports of other hosts, so that their programs
    /// connect again. Those for this host's own ports stay, because the kernel reports an error for each datagram.
    pub fn destroy_udp_sockets(self, gone: &[SocketAddrV4]) -> Result<(), KernelError> {
        let own = ip_of(self.host.node_underlay_ip_be);
        let udp: Vec<_> = gone.iter().filter(|peer| *peer.ip() != own).map(|peer| SocketAddr::from(*peer)).collect();
        destroy_sockets(self.namespaces, &[], &udp).attempt(|| format!("close UDP sockets to {gone:?}"))
    }
}

/// Destroys the sockets with these peers in the caller's namespace and in those of the endpoints.
fn destroy_sockets(
    namespaces: BTreeMap<Ipv4Addr, Namespace>,
    tcp: &[SocketAddr],
    udp: &[SocketAddr],
) -> io::Result<()> {
    let mut broken = destroy_sockets_to(tcp, udp)?;
    for (endpoint, Namespace { cookie, path }) in namespaces {
        let (tcp, udp) = (tcp.to_vec(), udp.to_vec());
        // Elsewhere or gone: its sockets went with it.
        match inside(&path, move || if netns_cookie()? == cookie { destroy_sockets_to(&tcp, &udp) } else { Ok(0) }) {
            Ok(count) => broken += count,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => tracing::warn!(%endpoint, %error, "cannot list the connections of this endpoint"),
        }
    }
    tracing::debug!(?tcp, ?udp, broken, "reset connections to removed backends");
    Ok(())
}

/// All that is remembered of one width's flows.
pub(super) type Tables<A> = (Flows<A, Conntrack<A>>, Flows<A, Original<A>>, Flows<A, VipFlow<A>>);

/// The same map by another descriptor.
fn share<A, V: Plain>(table: &Flows<A, V>) -> Result<Flows<A, V>, KernelError>
where
    FlowKey<A>: Plain,
{
    let what = || "reopen a conntrack table";
    let descriptor = table.map().fd().as_fd().try_clone_to_owned().attempt(what)?;
    Map::HashMap(MapData::from_fd(descriptor).attempt(what)?).try_into().attempt(what)
}

/// One width's map of flows.
pub(super) type Flows<A, V> = HashMap<MapData, Raw<FlowKey<A>>, Raw<V>>;

/// Removes conntrack entries of flows the backends served, and per-packet translations that lead to them. Ports are in
/// network order, 0 = any.
fn forget_flows<A: Copy + PartialEq>(
    (mut conntrack, mut originals, mut translations): Tables<A>,
    backends: &[(A, u16)],
) -> Result<(), MapError>
where
    FlowKey<A>: Plain,
    Conntrack<A>: Plain,
    Original<A>: Plain,
    VipFlow<A>: Plain,
{
    if backends.is_empty() {
        return Ok(());
    }
    let is_gone =
        |ip_be: A, port_be: u16| backends.iter().any(|(ip, port)| *ip == ip_be && (*port == 0 || *port == port_be));
    let served: Vec<_> = conntrack.keys().flatten().filter(|k| is_gone(k.0.src_be, k.0.src_port_be)).collect();
    for key in served {
        gone(conntrack.remove(&key))?;
    }
    let leads_there = |(_, at): &(_, Raw<Original<A>>)| is_gone(at.0.backend_ip_be, at.0.backend_port_be);
    let asked: Vec<_> = originals.iter().flatten().filter(leads_there).map(|(key, _)| key).collect();
    for key in asked {
        gone(originals.remove(&key))?;
    }
    let leads_there = |(key, to): &(Raw<FlowKey<A>>, Raw<VipFlow<A>>)| match key.0.direction {
        KEY_REPLY => is_gone(key.0.src_be, key.0.src_port_be),
        _ => is_gone(to.0.ip_be, to.0.port_be),
    };
    let led: Vec<_> = translations.iter().flatten().filter(leads_there).map(|(key, _)| key).collect();
    for key in led {
        gone(translations.remove(&key))?;
    }
    Ok(())
}

/// Notes where an endpoint's sockets are; kept over restarts of the agent.
pub(crate) fn note_namespace(record: &mut Record, ip: Ipv4Addr, cookie: u64, path: &Path) -> Result<(), KernelError> {
    let namespace = Namespace { cookie, path: path.to_path_buf() };
    if record.namespaces.get(&ip) == Some(&namespace) {
        return Ok(());
    }
    record.namespaces.insert(ip, namespace);
    record.save()
}

/// A full disk must not prevent a removal. An entry that stays in the file is harmless, because its cookie is checked.
pub(crate) fn forget_namespace(record: &mut Record, ip: Ipv4Addr) {
    if record.namespaces.remove(&ip).is_some()
        && let Err(error) = record.save()
    {
        tracing::debug!(%error, "the namespace of {ip} stays in the record");
    }
}
