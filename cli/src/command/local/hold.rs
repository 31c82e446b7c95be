//! `remuda hold`: the processes that outlive the agent. `--spec` runs the parent of one container, `--sockets` keeps the
//! DNS server's sockets open, and `--forward` relays the connections of a forwarder in Swarm.

use std::path::PathBuf;

use crate::common::failure::Outcome;

#[derive(clap::Args)]
#[group(required = true, multiple = false)]
pub struct Args {
    /// Container specification written by the agent
    #[arg(long, value_name = "FILE")]
    spec: Option<PathBuf>,
    /// Keep the DNS server's sockets open for the next agent; standard input is the socket that agents connect to
    #[arg(long)]
    sockets: bool,
    /// Relay the connections of a forwarder in Swarm to the address in this file; standard input is its listener
    #[arg(long, value_name = "FILE")]
    forward: Option<PathBuf>,
}

/// No thread but this one exists yet: the holder forks.
pub fn run(args: Args) -> Outcome {
    if let Some(file) = &args.forward {
        return Ok(remuda_agent::run_relay(file));
    }
    Ok(args.spec.map_or_else(remuda_agent::run_keeper, |spec| remuda_agent::hold(&spec)))
}
