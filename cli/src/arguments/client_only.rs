//! The host commands in a client-only build. They accept any arguments and explain why they cannot run.

use std::ffi::OsString;

use crate::client::connection::ConnectionArgs;
use crate::command::network::doctor;
use crate::common::failure::{Failure, Outcome};

#[derive(clap::Subcommand)]
pub enum HostCommand {
    #[command(hide = true)]
    Init(AnyArgs),
    #[command(hide = true)]
    Join(AnyArgs),
    #[command(hide = true)]
    Leave(AnyArgs),
    #[command(hide = true)]
    Restore(AnyArgs),
    #[command(hide = true)]
    Reconnect(AnyArgs),
    #[command(hide = true)]
    Recover(AnyArgs),
    /// Check the hosts of a fleet for problems, and suggest fixes
    Doctor(doctor::Args),
    #[command(hide = true)]
    Server(AnyArgs),
    #[command(hide = true)]
    Agent(AnyArgs),
    #[command(hide = true)]
    Cni(AnyArgs),
}

#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub struct AnyArgs {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<OsString>,
}

impl HostCommand {
    pub fn run(self, connection: &ConnectionArgs) -> Outcome {
        let name = match self {
            Self::Init(_) => "init",
            Self::Join(_) => "join",
            Self::Leave(_) => "leave",
            Self::Restore(_) => "restore",
            Self::Reconnect(_) => "reconnect",
            Self::Recover(_) => "recover",
            Self::Doctor(args) if args.is_remote() => return doctor::run(&args, connection),
            Self::Doctor(_) => {
                return Err(Failure::usage("this client-only build cannot check the local host")
                    .advice("use --fleet or --host NAME"));
            }
            Self::Server(_) => "server",
            Self::Agent(_) => "agent",
            Self::Cni(_) => "cni",
        };
        Err(Failure::new(format!("`remuda {name}` is not available in this client-only build")).advice(
            "run it on a Linux host with the full package; `remuda context add` connects this client to a fleet",
        ))
    }

    pub fn is_report(&self) -> bool {
        matches!(self, Self::Doctor(_))
    }
}
