//! Runs a restored server under systemd.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use remuda_agent::AgentOptions;

use super::options::Flags;
use crate::client::connection::INIT_FILE;
use crate::command::local::server;
use crate::command::setup::changes::Changes;
use crate::command::setup::record::Record;
use crate::command::setup::systemd::{self, AGENT, SERVER};
use crate::command::setup::{env_file, host, init};
use crate::common::failure::{Context, Failure};

/// The stopped server unit of this host.
pub(super) struct Service {
    /// The flags in its environment file, if it has one.
    pub configured: Option<Flags>,
    /// This machine is a host whose agent has its own unit.
    pub has_agent_service: bool,
    env: String,
    _lock: UnixListener,
}

/// The files that make the unit run the restored server.
pub(super) struct Configuration {
    env: String,
    record: Record,
    has_own_agent: bool,
}

impl Service {
    /// The data directory, and the unit if it is to run the server. It is not if `--data-dir` names another directory.
    pub(super) fn find(given: &Flags) -> Result<(PathBuf, Option<Service>), Failure> {
        let has_data_dir = given.names().contains(&"data-dir");
        let given_dir = host::absolute(&given.data_dir)?;
        if !systemd::is_running() || (has_data_dir && !nix::unistd::geteuid().is_root()) {
            return Ok((given_dir, None));
        }
        let (env, configured) = match read_env() {
            Ok((env, Some(flags))) if !has_data_dir || flags.data_dir == given_dir => (env, Some(flags)),
            _ if has_data_dir => return Ok((given_dir, None)),
            read => read?,
        };
        let lock = host::lock("restore", "server")?;
        if SERVER.state()?.is_active {
            return Err(Failure::new("the server is running or being restarted on this host; nothing was changed")
                .advice("stop it first with `systemctl stop remuda-server`; containers keep running"));
        }
        let data_dir = configured.as_ref().map_or(given_dir, |flags| flags.data_dir.clone());
        let is_member = host::installation(Some(&data_dir), &data_dir.join(server::AGENT_DIR))?.member_dir.is_some();
        let agent = AGENT.state()?;
        let has_agent_service = is_member && (agent.is_enabled || agent.is_active);
        Ok((data_dir, Some(Service { configured, has_agent_service, env, _lock: lock })))
    }

    /// Checks that the unit can run with these flags. Changes nothing.
    pub(super) fn prepare(
        &self,
        flags: &Flags,
        advertise: IpAddr,
        data_dir: &Path,
        agent: &AgentOptions,
    ) -> Result<Configuration, Failure> {
        init::check_addresses(flags, advertise, false)?;
        let words = |flags: &Flags| flags.words_except(&["data-dir"]);
        // An unchanged file keeps the operator's comments and variables.
        let env = match &self.configured {
            Some(configured) if words(configured) == words(flags) => self.env.clone(),
            _ => init::env(flags, data_dir, agent)?,
        };
        let record = Record {
            api: format!("https://{}", server::local_address(flags.listen)),
            data_dir: data_dir.to_owned(),
            fixed: "restored from a backup".into(),
            is_complete: true,
        };
        Ok(Configuration { env, record, has_own_agent: !flags.no_agent })
    }
}

impl Configuration {
    /// Returns when the server accepts requests.
    pub(super) fn start(self) -> Result<(), Failure> {
        let mut changes = Changes::default();
        self.record.store(INIT_FILE, &mut changes)?;
        SERVER.configure(&self.env, &mut changes)?;
        // A host that left a fleet still has the agent unit enabled. It would compete with the server's own agent.
        if self.has_own_agent && AGENT.state()?.is_enabled {
            AGENT.disable()?;
        }
        SERVER.start()
    }
}

/// The text of the server's environment file and its flags.
fn read_env() -> Result<(String, Option<Flags>), Failure> {
    let action = format!("read {}", SERVER.env_file);
    let text = match std::fs::read_to_string(SERVER.env_file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok((String::new(), None)),
        read => read.cannot(&action).map_err(|failure| failure.advice("run this command as root"))?,
    };
    let flags = env_file::options(&text, init::OPTIONS_VARIABLE).map(Flags::parse).transpose().cannot(&action)?;
    Ok((text, flags))
}
