//! `remuda hold`: what outlives the agent that starts it. With `--spec FILE` the parent of one container, with `--sockets` the
//! keeper of the name server's sockets.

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
}

/// No thread but this one exists yet: the holder forks.
pub fn run(args: Args) -> Outcome {
    Ok(args.spec.map_or_else(remuda_agent::run_keeper, |spec| remuda_agent::hold(&spec)))
}
