//! The idle VXLAN device that holds the tunnel's UDP port.

use remuda_abi::names::program;
use remuda_agent_model::action::HostConfig;
use rtnetlink::{LinkMessageBuilder, LinkUnspec, LinkVxlan};

use super::state::HostState;
use super::{GRO_DEVICE, without_ipv6};
use crate::error::{Attempt, KernelError};
use crate::netlink::existing;

pub(super) fn claim_tunnel_port(kernel: &mut HostState, config: &HostConfig) -> Result<(), KernelError> {
    let what = || {
        format!(
            "create {GRO_DEVICE} on UDP port {} (another VXLAN device or program may be using the port)",
            config.tunnel_port
        )
    };
    if kernel.netlink.device(GRO_DEVICE).attempt(what)?.is_some_and(|device| device.vxlan_port != config.tunnel_port) {
        kernel.netlink.delete(GRO_DEVICE).attempt(what)?;
    }
    if kernel.netlink.device(GRO_DEVICE).attempt(what)?.is_none() {
        let vxlan = LinkMessageBuilder::<LinkVxlan>::new(GRO_DEVICE)
            .collect_metadata(true)
            .learning(false)
            .port(config.tunnel_port);
        kernel.netlink.create(vxlan.build()).attempt(what)?;
    }
    without_ipv6(GRO_DEVICE);
    // Tunnel packets to another address of this host, or over IPv6, are not our hook's on the uplink: the kernel would
    // let them out here, into the host's stack. No endpoint has this interface, so the program drops all of it.
    let device = existing(kernel.netlink, GRO_DEVICE)?;
    kernel.programs.attach(program::ENDPOINT, &device)?;
    kernel.netlink.set(LinkUnspec::new_with_name(GRO_DEVICE).up().build()).attempt(what)
}
