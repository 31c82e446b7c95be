//! Reads the flags with which the installed service runs its agent.

use std::path::Path;

use super::systemd::{AGENT, SERVER};
use super::{env_file, init};
use crate::command::local::agent::{self, HostArgs};
use crate::command::local::server;
use crate::common::forwarded::Forwarded;

/// None if no service runs an agent in `agent_dir`, or if its flags cannot be read.
pub fn host_args(agent_dir: &Path) -> Option<HostArgs> {
    let read = |file: &str| std::fs::read_to_string(file).unwrap_or_default();
    of_agent(&read(AGENT.env_file), agent_dir).or_else(|| of_server(&read(SERVER.env_file), agent_dir))
}

fn of_agent(env: &str, agent_dir: &Path) -> Option<HostArgs> {
    let args = Forwarded::<agent::Args>::parse(env_file::options(env, "REMUDA_AGENT_OPTIONS")?).ok()?;
    (args.service.data_dir == agent_dir).then(|| args.service.host.clone())
}

fn of_server(env: &str, agent_dir: &Path) -> Option<HostArgs> {
    let args = Forwarded::<server::Args>::parse(env_file::options(env, init::OPTIONS_VARIABLE)?).ok()?;
    (!args.no_agent && args.data_dir.join(server::AGENT_DIR) == agent_dir).then(|| HostArgs::clone(&args.host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_belong_to_the_agent_in_that_directory_only() {
        let (default, other) = (Path::new(agent::DEFAULT_DATA_DIR), Path::new("/srv/agent"));
        let agent = "REMUDA_AGENT_OPTIONS=\"--docker /run/d.sock --cni\"";
        let found = of_agent(agent, default).unwrap();
        assert!(found.cni && found.docker.as_deref() == Some("/run/d.sock"), "{found:?}");
        assert!(of_agent(agent, other).is_none());
        assert!(of_agent("REMUDA_AGENT_OPTIONS=--unknown", default).is_none());

        let server = "REMUDA_SERVER_OPTIONS=\"--data-dir /srv --uplink eth1\"";
        assert_eq!(of_server(server, other).unwrap().uplinks, ["eth1"]);
        assert!(of_server(server, default).is_none());
        assert!(of_server("REMUDA_SERVER_OPTIONS=--no-agent", default).is_none());
    }
}
