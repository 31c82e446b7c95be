//! The part of map HOST that decides about encryption.

use remuda_abi::addr::PROTO_UDP;
use remuda_abi::host::{CLOSED_PORTS, ClosedPort, HOST_ENCRYPTS, HOST_REQUIRES_ENCRYPTION, Host, default_closed_ports};
use remuda_agent_model::action::{HostConfig, Protection};

/// The first layout whose programs encrypt.
const FIRST_ABI_VERSION: u32 = 9;

/// `host` with this protection, and with the devices of `held`, which [`crate::Kernel::use_wireguard`] maintains.
pub(super) fn with(protection: Protection, held: &Host, host: Host) -> Host {
    let flags = match protection {
        Protection::Off => 0,
        Protection::Sends => HOST_ENCRYPTS,
        Protection::Required => HOST_ENCRYPTS | HOST_REQUIRES_ENCRYPTION,
    };
    Host {
        flags: host.flags & !(HOST_ENCRYPTS | HOST_REQUIRES_ENCRYPTION) | flags,
        // An older agent would send clear text, so it must not take these maps over.
        abi_oldest: if flags == 0 { host.abi_oldest } else { host.abi_oldest.max(FIRST_ABI_VERSION) },
        wireguard_send_ifindex: held.wireguard_send_ifindex,
        wireguard_ifindexes: held.wireguard_ifindexes,
        ..host
    }
}

/// The ports of the host that containers may not reach. Without a server, those of its services may belong to others.
pub(super) fn closed_ports(config: &HostConfig) -> [ClosedPort; CLOSED_PORTS] {
    if !config.is_serverless {
        return default_closed_ports(config.tunnel_port);
    }
    let mut ports = [ClosedPort::default(); CLOSED_PORTS];
    ports[0] = ClosedPort { port_be: config.tunnel_port.to_be(), proto: PROTO_UDP, pad: 0 };
    ports
}
