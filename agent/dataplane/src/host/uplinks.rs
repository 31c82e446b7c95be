//! The tc programs on the host's interfaces.

use std::collections::BTreeSet;

use remuda_abi::names::program;
use remuda_agent_model::action::HostConfig;

use super::state::HostState;
use super::{egress, offloads};
use crate::error::{Attempt, KernelError};
use crate::firewall::tables::Tables;
use crate::netlink::Device;

const PROGRAMS: [&str; 2] = [program::UPLINK_INGRESS, program::UPLINK_EGRESS];

/// The devices that need the uplink programs now.
pub(super) struct Hooks {
    devices: Vec<Device>,
    /// The host's settings, with `uplinks` reduced to the interfaces that may run XDP.
    pub(super) config: HostConfig,
    /// The smallest MTU on the way to other hosts, in bytes.
    pub(super) mtu_bytes: Option<u32>,
    /// The bridges below these devices, or among them.
    bridges: Vec<String>,
    /// The network cards below these devices, or among them.
    cards: Vec<String>,
    /// The names of the devices that serve published ports.
    published: Vec<String>,
}

/// A parent ignores the frames for its macvlans. With keepalived's `use_vmac`, one gets its address only at a failover,
/// and must serve at once. Those that Docker is about to move into a container are down.
fn macvlans_on(parents: &BTreeSet<String>, devices: &[Device]) -> Vec<String> {
    let is_parent = |index: u32| devices.iter().any(|device| device.index == index && parents.contains(&device.name));
    let is_child = |device: &&Device| {
        device.kind == "macvlan" && device.is_up && device.peer_netns_id == 0 && is_parent(device.peer_index)
    };
    devices.iter().filter(is_child).map(|device| device.name.clone()).collect()
}

impl Hooks {
    /// Selects from `devices`. If the agent follows the host's interfaces, one that is absent is left out until it
    /// returns. Otherwise the uplinks are those of `config`, and all must exist.
    pub(super) fn select(kernel: &HostState, config: &HostConfig, devices: &[Device]) -> Result<Hooks, KernelError> {
        let exists = |name: &&String| devices.iter().any(|device| device.name == **name);
        let mut config = config.clone();
        let (mut names, mtu_bytes): (BTreeSet<String>, _) = match kernel.interfaces {
            Some(interfaces) => {
                config.uplinks = interfaces.primary.iter().filter(exists).cloned().collect();
                (&interfaces.tunnel | &interfaces.published, Some(interfaces.mtu_bytes))
            }
            None => {
                if let Some(name) = config.uplinks.iter().find(|name| !exists(name)) {
                    return Err(KernelError::Unusable(format!("device {name} does not exist on this host")));
                }
                let uplinks = devices.iter().filter(|device| config.uplinks.contains(&device.name));
                (config.uplinks.iter().cloned().collect(), uplinks.map(|device| device.mtu).min())
            }
        };
        let is_published = |name: &String| kernel.interfaces.is_none_or(|all| all.published.contains(name));
        let mut published: BTreeSet<String> = names.iter().filter(|name| is_published(name)).cloned().collect();
        let macvlans = macvlans_on(&published, devices);
        names.extend(macvlans.iter().cloned());
        published.extend(macvlans);
        let hooked: Vec<Device> = devices.iter().filter(|device| names.contains(&device.name)).cloned().collect();
        let carries = |bridge: &Device| {
            hooked.iter().any(|d| d.index == bridge.index || (d.kind == "vlan" && d.peer_index == bridge.index))
        };
        let bridges = devices.iter().filter(|device| device.kind == "bridge" && carries(device));
        Ok(Hooks {
            published: published.into_iter().collect(),
            bridges: bridges.map(|device| device.name.clone()).collect(),
            cards: offloads::cards(&hooked, devices),
            devices: hooked,
            config,
            mtu_bytes,
        })
    }

    /// Our nftables tables for these devices.
    pub(super) fn tables(&self) -> Tables {
        egress::tables(&HostConfig { uplinks: self.published.clone(), ..self.config.clone() }, &self.bridges)
    }

    /// The names of all devices.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.devices.iter().map(|device| device.name.as_str())
    }

    /// Whether an interface that may run XDP is a veth.
    pub(super) fn has_xdp_on_veth(&self) -> bool {
        self.devices.iter().any(|device| device.kind == "veth" && self.config.uplinks.contains(&device.name))
    }

    /// Attaches the programs to these devices and detaches them from all others.
    pub(super) fn attach(&self, kernel: &mut HostState) -> Result<(), KernelError> {
        offloads::apply(kernel, &self.cards)?;
        for device in &self.devices {
            kernel.record.hooks.insert(device.name.clone(), device.index);
            match PROGRAMS.iter().try_for_each(|program| kernel.programs.attach(program, device)) {
                Ok(()) => drop(kernel.record.unhookable.remove(&device.index)),
                // The host must not depend on an additional network, which may be any kind of device.
                Err(error) if !self.is_required(kernel, device) => {
                    tracing::warn!(%error, "published ports do not answer on {}", device.name);
                    kernel.record.unhookable.insert(device.index);
                }
                Err(error) => return Err(error),
            }
        }
        detach_except(kernel, &self.names().collect::<Vec<_>>())
    }

    fn is_required(&self, kernel: &HostState, device: &Device) -> bool {
        self.config.uplinks.contains(&device.name) || kernel.interfaces.is_some_and(|i| i.tunnel.contains(&device.name))
    }

    /// Describes the first difference between these devices and those that have the programs.
    pub(super) fn defect(&self, kernel: &HostState) -> Option<String> {
        // A tc filter cannot be queried, but it is gone if its device was recreated.
        let is_same = |d: &Device| kernel.programs.has_tcx() || kernel.record.hooks.get(&d.name) == Some(&d.index);
        let is_hooked = |device: &Device| {
            kernel.record.unhookable.contains(&device.index)
                || (is_same(device) && PROGRAMS.iter().all(|program| kernel.programs.is_attached(program, device)))
        };
        if let Some(device) = self.devices.iter().find(|device| !is_hooked(device)) {
            return Some(format!("the uplink programs are not attached to {}", device.name));
        }
        let surplus = kernel.record.hooks.keys().find(|name| !self.names().any(|wanted| wanted == name.as_str()));
        surplus.map(|name| format!("{name} is no longer an uplink")).or_else(|| offloads::defect(&self.cards))
    }
}

/// Detaches the programs from every interface that is not in `kept`.
pub(super) fn detach_except(kernel: &mut HostState, kept: &[&str]) -> Result<(), KernelError> {
    // The name of a pin has a colon in place of each dot.
    let is_kept = |name: &str| kept.iter().any(|kept| *kept == name || kept.replace('.', ":") == name);
    for program in PROGRAMS {
        let pinned = kernel.programs.attached_to(program);
        for name in pinned.iter().chain(kernel.record.hooks.keys()).filter(|name| !is_kept(name)) {
            kernel.programs.detach(program, name)?;
        }
    }
    kernel.record.hooks.retain(|name, _| is_kept(name));
    Ok(())
}

/// Lists the devices and selects from them.
pub(super) fn current(kernel: &mut HostState, config: &HostConfig) -> Result<Hooks, KernelError> {
    let devices = kernel.netlink.devices().attempt(|| "list devices")?;
    Hooks::select(kernel, config, &devices)
}
