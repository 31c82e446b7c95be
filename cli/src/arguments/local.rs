//! The commands that run or set up Remuda on the local host.

use crate::client::connection::ConnectionArgs;
use crate::command::local::{agent, cni, doctor, hold, server, shutdown};
use crate::command::setup::{init, join, leave, reconnect, recover, restore};
use crate::common::failure::{Context, Outcome};
use crate::common::forwarded::Forwarded;

#[derive(clap::Subcommand)]
pub enum HostCommand {
    /// Create a fleet: set up the server on this host as a systemd service
    #[command(after_help = init::EXAMPLES)]
    Init(init::Args),
    /// Add this host to a fleet: set up the agent as a systemd service
    #[command(after_help = join::EXAMPLES)]
    Join(join::Args),
    /// Remove this host from its fleet, with its containers and network
    #[command(after_help = leave::EXAMPLES)]
    Leave(leave::Args),
    /// Restore a server on this host from a backup or snapshot
    #[command(after_help = restore::EXAMPLES)]
    Restore(restore::Args),
    /// Point this host's agent at the server's new address
    #[command(after_help = reconnect::EXAMPLES)]
    Reconnect(reconnect::Args),
    /// Regain access to a server after losing a key or its state
    #[command(subcommand, arg_required_else_help = true, after_help = recover::EXAMPLES)]
    Recover(recover::Command),
    /// Check this host or the whole fleet for problems, and suggest fixes
    #[command(after_help = doctor::EXAMPLES)]
    Doctor(doctor::Args),
    /// Run the server, and an agent for this host, in the foreground
    #[command(after_help = server::EXAMPLES)]
    Server(Forwarded<server::Args>),
    /// Run the agent in the foreground
    #[command(after_help = agent::EXAMPLES)]
    Agent(agent::Args),
    /// Manage the CNI plugin on this host
    #[command(subcommand, arg_required_else_help = true, after_help = cni::EXAMPLES)]
    Cni(cni::Command),
    /// Keep a container or the DNS sockets alive across agent restarts (internal)
    #[command(hide = true)]
    Hold(hold::Args),
    /// Start a server on this host for `remuda node promote` (internal)
    #[command(hide = true)]
    PromoteHost(crate::command::setup::promote::Args),
    /// Run the HTTP proxy of the ingress (internal)
    #[command(hide = true)]
    Proxy,
    /// Stop this host's containers if the host is shutting down (internal)
    #[command(hide = true)]
    ShutdownHook(shutdown::Args),
}

impl HostCommand {
    /// Runs the command on a runtime of its own.
    pub fn run(self, connection: &ConnectionArgs) -> Outcome {
        match self {
            Self::Init(args) => block_on(init::run(args)),
            Self::Join(args) => block_on(join::run(args)),
            Self::Leave(args) => leave::run(args),
            Self::Restore(args) => block_on(restore::run(args)),
            Self::Reconnect(args) => block_on(reconnect::run(args)),
            Self::Recover(command) => recover::run(command),
            Self::Doctor(args) => doctor::dispatch(args, connection),
            Self::Server(args) => server::run(args),
            Self::Agent(args) => agent::run(args),
            Self::Cni(command) => block_on(cni::run(command)),
            Self::Hold(args) => hold::run(args),
            Self::PromoteHost(args) => block_on(crate::command::setup::promote::run(args)),
            Self::Proxy => crate::command::local::proxy::run(),
            Self::ShutdownHook(args) => block_on(shutdown::run(args)),
        }
    }

    /// Whether the command only prints a report, and so should end when its output pipe closes.
    pub fn is_report(&self) -> bool {
        matches!(self, Self::Doctor(_))
    }
}

fn block_on(command: impl Future<Output = Outcome>) -> Outcome {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().cannot("start")?;
    let outcome = runtime.block_on(command);
    runtime.shutdown_background();
    outcome
}
