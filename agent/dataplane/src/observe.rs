//! What is: read from maps, links and devices.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipnetwork::Ipv4Network;
use remuda_abi::addr::GATEWAY_MAC;
use remuda_abi::endpoint::{
    ENDPOINT_FULL_MTU, ENDPOINT_HOST, ENDPOINT_LINK_LOCAL, ENDPOINT_NO_EGRESS, ENDPOINT_V6, Local, LocalKey,
};
use remuda_abi::names::program;
use remuda_agent_model::action::{Node, Route};
use remuda_agent_model::observed::{ObservedKernel, Plugged};

use crate::Kernel;
use crate::bpf::entries::ip_of;
use crate::bpf::maps::Raw;
use crate::error::{Attempt, KernelError};
use crate::host::{GATEWAY, defect, endpoint, full_mtu};
use crate::lb::rescues;
use crate::netlink::Device;
use crate::overlay::peers::as_route;
use crate::overlay::peers6;

/// Reads everything. Entries whose device died are removed on the way: they describe nothing any more.
pub(crate) fn observe(kernel: &mut Kernel) -> Result<ObservedKernel, KernelError> {
    let Some(config) = kernel.record.host.clone() else { return Ok(ObservedKernel::default()) };
    let devices = kernel.netlink.devices().attempt(|| "list devices")?;
    endpoint::sweep(&mut kernel.host_setup(), &devices)?;
    let host = match defect(&mut kernel.host_setup(), &config)? {
        None => Some(config.clone()),
        Some(defect) => {
            tracing::warn!(%defect, "the host's network configuration is incomplete; applying it again");
            None
        }
    };
    let seen = ObservedKernel {
        host,
        routes: routes(kernel, config.vni),
        nodes: nodes(kernel),
        endpoints: endpoints(kernel, config.vni, &devices),
        rescues: rescues::observe(&mut kernel.maps)?,
        ..ObservedKernel::default()
    };
    Ok(with_balance(kernel, seen))
}

/// With the frontends and backends that are there now.
pub(crate) fn with_balance(kernel: &Kernel, seen: ObservedKernel) -> ObservedKernel {
    let held = &kernel.balance.held;
    ObservedKernel { backends: held.backends().clone(), frontends: held.frontends().clone(), ..seen }
}

fn routes(kernel: &Kernel, vni: u32) -> BTreeMap<Ipv4Network, Route> {
    let entries = kernel.maps.routes4.iter().flatten();
    let ours = entries.filter(|(key, _)| { key.data() }.0.vni == vni);
    let readable = ours.filter_map(|(key, value)| {
        let prefix = { key.prefix_len() }.checked_sub(32)?;
        let network = Ipv4Network::new(ip_of({ key.data() }.0.ip_be), prefix.try_into().ok()?).ok()?;
        Some((network, as_route(value.0)?))
    });
    // The gateway's entry belongs to the host's configuration.
    readable.filter(|(network, _)| *network != Ipv4Network::from(GATEWAY)).collect()
}

fn nodes(kernel: &Kernel) -> BTreeMap<u16, Node> {
    let entries = kernel.maps.nodes.iter().flatten();
    entries.map(|(ip, node)| (node.0.node_id, peers6::observe(&kernel.maps, node.0.node_id, ip_of(ip)))).collect()
}

/// Endpoints that work: device, entries, hook and namespace are all there.
fn endpoints(kernel: &Kernel, vni: u32, devices: &[Device]) -> BTreeMap<Ipv4Addr, Plugged> {
    let socket_vnis: BTreeMap<u32, u32> =
        kernel.maps.netns.iter().flatten().map(|(_, s)| (s.0.endpoint_id, s.0.vni)).collect();
    let whole = devices.iter().filter_map(|device| {
        let id = endpoint::id_of_device(&device.name)?;
        let entry = kernel.maps.endpoints.get(&device.index, 0).ok()?.0;
        let key = LocalKey { vni, ip_be: entry.ip_be };
        let local: Local = kernel.maps.local4.get(&Raw(key), 0).ok()?.0;
        let (mtu, has_full_mtu) = (entry.mtu_bytes.try_into().ok()?, entry.flags & ENDPOINT_FULL_MTU != 0);
        let fits = entry.id == id
            && entry.vni == vni
            && entry.flags & ENDPOINT_HOST == 0
            && local.ifindex == device.index
            && local.netns_id == device.peer_netns_id
            && device.is_up
            && device.mac == GATEWAY_MAC.bytes()
            && device.mtu == u32::from(full_mtu::device_mtu(mtu, has_full_mtu))
            && socket_vnis.contains_key(&id)
            && kernel.programs.is_attached(program::ENDPOINT, device);
        let plugged = Plugged {
            name: device.alias.clone(),
            endpoint_id: id,
            has_ipv6: entry.flags & ENDPOINT_V6 != 0,
            mtu,
            has_full_mtu,
            is_per_packet: socket_vnis.get(&id) == Some(&endpoint::PER_PACKET_VNI),
            no_egress: entry.flags & ENDPOINT_NO_EGRESS != 0,
            link_local: entry.flags & ENDPOINT_LINK_LOCAL != 0,
            reaches_api: entry.flags & remuda_abi::endpoint::ENDPOINT_API != 0,
        };
        fits.then(|| (ip_of(entry.ip_be), plugged))
    });
    whole.collect()
}
