//! Gathers what [`super::judge`] judges. Nothing of this host is changed, no server is asked, and what cannot be seen
//! is left out.

mod engine;
mod firewall;
mod fleet;
mod kernel;
mod limits;
mod network;
mod time;

use std::path::Path;

use ipnetwork::Ipv4Network;
use remuda_agent_model::options::AgentOptions;

use super::{Facts, network as judged, ports};
use crate::facts;

/// The idle device that holds the tunnel's port for an agent of ours.
const OWN_TUNNEL_DEVICE: &str = "/proc/sys/net/ipv4/conf/remuda-gro";

/// Looks at this host as an agent with these options would find it; `pools` are those of a fleet it may join.
pub async fn look(options: &AgentOptions, pools: &[Ipv4Network]) -> Facts {
    let (fleet, assignment, xdp) = fleet::look(&options.data_dir).await;
    let of_fleet = assignment["fleet"]["tunnel_port"].as_u64().and_then(|port| port.try_into().ok());
    let tunnel_port = of_fleet.or(options.tunnel_port);
    let ports = ports(tunnel_port);
    let is_server_here = ports
        .listeners
        .iter()
        .any(|held| held.port == remuda_abi::addr::API_PORT && held.program.as_deref() == Some("remuda"));
    let network = network::look(options, pools, &assignment, xdp);
    let own_ip = network.private_ip.map(Into::into).or(network.underlay_ip);
    let firewall = firewall::look(&options.data_dir, is_server_here, &assignment, own_ip);
    Facts {
        kernel: kernel::look(),
        limits: limits::look(&options.data_dir),
        network: judged::Facts { has_docker_rules: firewall.has_docker_rules(), tunnel_port, ..network },
        firewall,
        ports,
        time: time::look(),
        engine: engine::look(options.docker.as_deref()).await,
        fleet,
        missing_volume_tools: crate::volume_tools::missing(),
    }
}

fn ports(tunnel_port: Option<u16>) -> ports::Facts {
    let is_watched = |port| tunnel_port == Some(port) || ports::WATCHED.iter().any(|(watched, ..)| *watched == port);
    let listener = |held: facts::Listener| ports::Listener {
        port: held.port,
        protocol: held.protocol.into(),
        program: held.program,
        is_everywhere: held.is_everywhere,
    };
    ports::Facts {
        listeners: facts::listeners(is_watched).into_iter().map(listener).collect(),
        tunnel_port,
        has_own_tunnel: Path::new(OWN_TUNNEL_DEVICE).exists(),
    }
}

/// A number of a file below /proc or /sys; None if it is not there or says something else.
fn number(path: &str) -> Option<u64> {
    std::fs::read_to_string(path).ok()?.trim().parse().ok()
}
