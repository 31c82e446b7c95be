//! Finds and removes dataplanes that this host had under an earlier node id, without the data directory.
//!
//! Pins and nftables tables are named after the node id, so an agent with a new id would add its programs behind the old
//! ones. Other hosts may share the kernel and the pin root. A dataplane is this host's if its map NETNS lists the
//! caller's network namespace as the host namespace.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use aya::Pod;
use aya::maps::{HashMap, Map, MapData};
use remuda_abi::endpoint::Endpoint;
use remuda_abi::names::map;
use remuda_abi::route::Node;
use remuda_abi::socket::{SOCKET_HOST, SocketEndpoint};
use remuda_agent_model::devices::HOST_DEVICE;

use crate::bpf::entries::ip_of;
use crate::bpf::maps::Raw;
use crate::bpf::pins::Pins;
use crate::bpf::programs::uplink_filters;
use crate::error::{Attempt, KernelError};
use crate::firewall;
use crate::host::{GRO_DEVICE, endpoint};
use crate::netlink::Netlink;
use crate::netlink::namespace::{inside, netns_cookie};
use crate::settings::Record;

/// A snapshot of the dataplanes in the caller's network namespace.
#[derive(Clone, Debug, Default)]
pub struct Dataplanes {
    all: Vec<Dataplane>,
}

#[derive(Clone, Debug)]
struct Dataplane {
    node_id: u16,
    is_stale: bool,
    /// The cookies of its containers' network namespaces. A stale dataplane also has that of the host.
    cookies: BTreeSet<u64>,
    /// The kernel's id of map NETNS, which its agent keeps open.
    map_id: u32,
}

impl Dataplanes {
    /// Reads the pins. Every dataplane with another node id than `current` is stale.
    pub fn find(current: Option<u16>) -> Result<Dataplanes, KernelError> {
        let host = netns_cookie().attempt(|| "read the cookie of the host's network namespace")?;
        let read = |node_id: u16| {
            let pins = Pins::of_node(node_id);
            let namespaces = open::<u64, Raw<SocketEndpoint>>(&pins, map::NETNS)?;
            namespaces.get(&host, 0).ok().filter(|entry| entry.0.flags & SOCKET_HOST != 0)?;
            let is_stale = current != Some(node_id);
            let cookies = namespaces.keys().flatten().filter(|cookie| is_stale || *cookie != host).collect();
            let map_id = MapData::from_pin(pins.map(map::NETNS)).ok()?.info().ok()?.id();
            Some(Dataplane { node_id, is_stale, cookies, map_id })
        };
        Ok(Dataplanes { all: Pins::node_ids().into_iter().filter_map(read).collect() })
    }

    /// The node ids of the stale dataplanes.
    pub fn stale(&self) -> Vec<u16> {
        self.all.iter().filter(|found| found.is_stale).map(|found| found.node_id).collect()
    }

    /// The node ids of the dataplanes that the network namespace at `netns` was connected to.
    pub fn connected_to(&self, netns: &Path) -> Vec<u16> {
        let Ok(cookie) = inside(netns, netns_cookie) else { return Vec::new() };
        self.all.iter().filter(|found| found.cookies.contains(&cookie)).map(|found| found.node_id).collect()
    }

    /// Another process in this network namespace that has one of the dataplanes open, which is a running agent.
    pub fn user(&self) -> Option<u32> {
        let namespace = |process: &str| fs::metadata(format!("/proc/{process}/ns/net")).ok().map(|ns| ns.ino());
        let own = namespace("thread-self");
        let pids = fs::read_dir("/proc").ok()?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        pids.filter(|pid: &u32| *pid != std::process::id() && namespace(&pid.to_string()) == own)
            .find(|pid| open_maps(*pid).any(|id| self.all.iter().any(|found| found.map_id == id)))
    }

    /// Removes the stale dataplanes. The maps go last, so an interrupted removal is found again.
    pub fn remove_stale(&self) -> Result<(), KernelError> {
        let mut netlink = Netlink::open().attempt(|| "open a netlink socket")?;
        let has_current = self.all.iter().any(|found| !found.is_stale);
        for node_id in self.stale() {
            let pins = Pins::of_node(node_id);
            remove_endpoints(&mut netlink, &pins)?;
            match fs::remove_dir_all(pins.links()) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                removed => removed.attempt(|| format!("detach the programs of node {node_id}"))?,
            }
            firewall::tables::remove(&firewall::tables::name(node_id))?;
            if !has_current {
                remove_unnumbered(&mut netlink, &pins)?;
            }
            pins.remove_all()?;
            tracing::info!("removed the leftover dataplane of node {node_id}");
        }
        Ok(())
    }
}

/// Restores the kernel settings that `data_dir` records, if it has a record.
pub fn restore_settings(data_dir: &Path) -> Result<(), KernelError> {
    if !data_dir.join("kernel.json").exists() {
        return Ok(());
    }
    let mut record = Record::open(data_dir)?;
    record.restore()?;
    record.forget()
}

fn remove_endpoints(netlink: &mut Netlink, pins: &Pins) -> Result<(), KernelError> {
    let Some(endpoints) = open::<u32, Raw<Endpoint>>(pins, map::ENDPOINTS) else { return Ok(()) };
    for device in netlink.devices().attempt(|| "list devices")? {
        if endpoints.get(&device.index, 0).is_ok_and(|entry| device.name == endpoint::device_name(entry.0.id)) {
            netlink.delete(&device.name).attempt(|| format!("delete device {}", device.name))?;
        }
    }
    Ok(())
}

/// Removes the objects that have the same name under every node id.
fn remove_unnumbered(netlink: &mut Netlink, pins: &Pins) -> Result<(), KernelError> {
    for name in [HOST_DEVICE, GRO_DEVICE] {
        netlink.delete(name).attempt(|| format!("delete device {name}"))?;
    }
    netlink.delete_floating_addresses().attempt(|| "release the floating addresses")?;
    crate::wireguard::remove_all(netlink)?;
    uplink_filters::remove(&netlink.devices().attempt(|| "list devices")?);
    firewall::remove_unrecorded_rules();
    let peers = open::<u32, Raw<Node>>(pins, map::NODES);
    for peer in peers.iter().flat_map(|peers| peers.keys().flatten()) {
        if let Ok(hop) = netlink.next_hop(ip_of(peer)) {
            netlink.delete_neighbour(hop).attempt(|| format!("delete the neighbour entry of {}", hop.address))?;
        }
    }
    Ok(())
}

fn open<K: Pod, V: Pod>(pins: &Pins, name: &str) -> Option<HashMap<MapData, K, V>> {
    Map::from_map_data(MapData::from_pin(pins.map(name)).ok()?).ok()?.try_into().ok()
}

/// The ids of the BPF maps that a process has open.
fn open_maps(pid: u32) -> impl Iterator<Item = u32> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let maps = descriptors.filter(|fd| fs::read_link(fd.path()).is_ok_and(|to| to.as_os_str() == "anon_inode:bpf-map"));
    maps.filter_map(move |fd| {
        let info = fs::read_to_string(format!("/proc/{pid}/fdinfo/{}", fd.file_name().display())).ok()?;
        info.lines().find_map(|line| line.strip_prefix("map_id:")?.trim().parse().ok())
    })
}
