//! Brings one WireGuard device to the state of one epoch.

use std::path::Path;

use remuda_api::assignment::Assignment;
use remuda_api::encryption::{PORTS, slot};
use remuda_sys::clock::now_ms;

use super::keys::{self, KeyPair};
use super::peers::{self, PeerHistory, Sessions};
use crate::dataplane::Dataplane;
use crate::kernel::KernelError;
use crate::kernel::netlink::Netlink;
use crate::kernel::wireguard::{self, Device};

/// The agent's state for one of the two devices.
#[derive(Default)]
pub(super) struct Slot {
    /// The device's interface index, or 0 if there is none.
    pub(super) ifindex: u32,
    /// The interface to which this agent has attached its own programs.
    hooked_ifindex: u32,
    /// The device was seen without a key and has not received one, so it carries nothing.
    is_keyless: bool,
    key: Option<(u32, KeyPair)>,
    history: PeerHistory,
}

impl Slot {
    /// The host's key for `epoch`, which is created at first use.
    pub(super) fn key(&mut self, data_dir: &Path, node_id: u32, epoch: u32) -> Result<KeyPair, KernelError> {
        if let Some((_, key)) = self.key.filter(|(current, _)| *current == epoch) {
            return Ok(key);
        }
        // A device that an earlier agent configured keeps working without the file.
        let key = keys::load_or_create(data_dir, node_id, epoch).inspect_err(|_| self.adopt_ifindex(slot(epoch)))?;
        self.key = Some((epoch, key));
        Ok(key)
    }

    /// Looks the device up without creating it. If the lookup fails, the known index stays.
    pub(super) fn adopt_ifindex(&mut self, index: usize) {
        let find = || Netlink::open().ok()?.device(&wireguard::name(index).ok()?).ok();
        self.ifindex = find().map_or(self.ifindex, |found| found.map_or(0, |device| device.index));
    }

    /// Creates the device if it is missing, and corrects its configuration.
    pub(super) async fn keep(
        &mut self,
        dataplane: &Dataplane,
        assignment: &Assignment,
        epoch: u32,
        key: &KeyPair,
    ) -> Result<Sessions, KernelError> {
        let kept = self.configure(dataplane, assignment, epoch, key).await;
        // A device that works stays in use although this pass failed.
        match &kept {
            Ok(_) => self.ifindex = self.hooked_ifindex,
            Err(_) if self.is_keyless => self.ifindex = 0,
            Err(_) => self.adopt_ifindex(slot(epoch)),
        }
        kept
    }

    async fn configure(
        &mut self,
        dataplane: &Dataplane,
        assignment: &Assignment,
        epoch: u32,
        key: &KeyPair,
    ) -> Result<Sessions, KernelError> {
        let device = Device::open(slot(epoch)).await?;
        let is_first_use = self.hooked_ifindex != device.link.index;
        dataplane.with(|kernel| kernel.hook_wireguard(&device, is_first_use)).await.transpose()?;
        self.hooked_ifindex = device.link.index;
        if is_first_use {
            tracing::info!("encrypting with {} on {}", device.implementation(), device.link.name);
        }
        let current = device.read().await?;
        self.is_keyless = current.private_key.is_none();
        let wanted = peers::wanted(assignment, epoch);
        let mut change = self.history.plan(assignment.node_id, &wanted, &current.peers, now_ms());
        change.private_key = Some(key.private).filter(|private| current.private_key != Some(*private));
        change.port = Some(PORTS[slot(epoch)]).filter(|port| current.port != *port);
        if change != wireguard::Change::default() {
            device.write(&change).await?;
        }
        self.is_keyless = false;
        Ok(Sessions::of(device.implementation(), assignment, &wanted, &current.peers, now_ms()))
    }
}
