//! The UDP port of the tunnel: `init` chooses a free one, and `join` asks the fleet for it.

use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use remuda_abi::addr::TUNNEL_PORT;
use remuda_agent::doctor::look;
use remuda_agent::{AgentOptions, facts};

use super::init::OPTIONS_VARIABLE;
use super::{env_file, systemd};
use crate::client::connection::CA_FILE;
use crate::command::local::server;
use crate::common::failure::Failure;
use crate::common::forwarded::{Forwarded, flag};

const CANDIDATES: RangeInclusive<u16> = TUNNEL_PORT..=TUNNEL_PORT + 10;
/// An unreachable server is reported by the join itself.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// The flags of a new fleet's server, with `--tunnel-port` if the default port is not available.
pub(super) async fn choose(
    flags: &Forwarded<server::Args>,
    data_dir: &Path,
    options: &AgentOptions,
) -> Result<Forwarded<server::Args>, Failure> {
    let port = match flags.host.tunnel_port {
        Some(_) => None,
        // An interrupted setup has created the fleet, and its own agent now holds the port.
        None if data_dir.join(CA_FILE).exists() => stored(),
        None => {
            let host = look::look(options, &[]).await;
            let is_swarm = matches!(host.engine.engine, Some(Ok(engine)) if engine.is_swarm);
            let listeners = facts::listeners(|port| CANDIDATES.contains(&port));
            let taken: Vec<u16> = listeners.iter().filter(|one| one.protocol == "udp").map(|one| one.port).collect();
            let port = first_free(&taken, is_swarm, host.ports.has_own_tunnel).filter(|port| *port != TUNNEL_PORT);
            let user = if is_swarm { "Docker Swarm" } else { "another program" };
            port.inspect(|port| eprintln!("The tunnel uses UDP port {port}, because {user} uses {TUNNEL_PORT}"))
        }
    };
    let added = port.into_iter().flat_map(|port| flag("tunnel-port", port.to_string()));
    Forwarded::parse(flags.words_except(&[]).into_iter().chain(added)).map_err(Failure::usage)
}

fn stored() -> Option<u16> {
    let words = env_file::options(&std::fs::read_to_string(systemd::SERVER.env_file).ok()?, OPTIONS_VARIABLE)?;
    Forwarded::<server::Args>::parse(words).ok()?.host.tunnel_port
}

/// Swarm binds its port only while the node has an overlay network, so it may look free.
fn first_free(taken: &[u16], is_swarm: bool, has_own_tunnel: bool) -> Option<u16> {
    CANDIDATES.into_iter().find(|port| match *port {
        TUNNEL_PORT => !is_swarm && (has_own_tunnel || !taken.contains(port)),
        _ => !taken.contains(port),
    })
}

/// Makes the host checks use the port of the fleet that this host is about to join.
pub(super) async fn learn(options: &mut AgentOptions, server: &str, ca_digest: [u8; 32]) -> Result<(), Failure> {
    let answer = tokio::time::timeout(QUERY_TIMEOUT, remuda_agent::link::tunnel_port(server, ca_digest)).await;
    let Ok(Some(port)) = answer else { return Ok(()) };
    match options.tunnel_port.replace(port) {
        Some(given) if given != port => {
            Err(Failure::usage(format!("--tunnel-port is {given}, but the fleet uses {port}"))
                .advice("omit the flag: a host learns the port from the server"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_port_is_avoided_only_if_another_overlay_has_it() {
        assert_eq!(first_free(&[], false, false), Some(4789));
        assert_eq!(first_free(&[4789], false, true), Some(4789));
        assert_eq!(first_free(&[4789], false, false), Some(4790));
        assert_eq!(first_free(&[], true, false), Some(4790));
        assert_eq!(first_free(&[4789, 4790], true, true), Some(4791));
    }
}
