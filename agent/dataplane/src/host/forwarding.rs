//! The forwarding switches of single interfaces, which network managers can turn off.
//!
//! The kernel checks that of the input interface, both when it routes a packet and in `bpf_fib_lookup`.

use remuda_agent_model::action::HostConfig;

use super::state::HostState;
use super::uplinks::Hooks;
use super::{endpoint, host6};
use crate::error::{Attempt, KernelError};
use crate::netlink::Device;
use crate::settings;

/// Turns forwarding on for our devices and the uplinks. Leaving the fleet restores the settings of the uplinks.
pub(super) fn enable(kernel: &mut HostState, config: &HostConfig, hooks: &Hooks) -> Result<(), KernelError> {
    for device in kernel.netlink.devices().attempt(|| "list devices")?.iter().filter(|device| is_ours(device)) {
        enable_on_own(&device.name, host6::needs_forwarding(config));
    }
    for setting in hooks.names().flat_map(|name| disabled(name, host6::needs_forwarding(config))) {
        tracing::warn!(
            "turning {setting} on; to leave an interface and its macvlans alone, name the others with --uplink"
        );
        kernel.record.set(&setting, "1")?;
    }
    Ok(())
}

/// A new device inherits the host's default, which may be off. A failure shows as a [`defect`].
pub(super) fn enable_on_own(device: &str, has_ipv6: bool) {
    for setting in disabled(device, has_ipv6) {
        let _ = std::fs::write(format!("/proc/sys/{setting}"), "1");
    }
}

/// Names the first switch that [`enable`] would turn on.
pub(super) fn defect(config: &HostConfig, hooks: &Hooks, devices: &[Device]) -> Option<String> {
    let own = devices.iter().filter(|device| is_ours(device)).map(|device| device.name.as_str());
    let mut settings = hooks.names().chain(own).flat_map(|name| disabled(name, host6::needs_forwarding(config)));
    settings.next().map(|setting| format!("{setting} is off"))
}

fn is_ours(device: &Device) -> bool {
    device.name.starts_with("remuda") || (device.kind == "veth" && endpoint::id_of_device(&device.name).is_some())
}

/// The paths below `/proc/sys` of an interface's switches that are off.
fn disabled(interface: &str, has_ipv6: bool) -> Vec<String> {
    let families = ["ipv4"].into_iter().chain(has_ipv6.then_some("ipv6"));
    let paths = families.map(|family| format!("net/{family}/conf/{interface}/forwarding"));
    paths.filter(|path| settings::read(path).is_ok_and(|value| value == "0")).collect()
}
