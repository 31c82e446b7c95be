//! The commands that troubleshoot the network.

use crate::client::connection::ConnectionArgs;
use crate::command::network::{dns, drops, flows, top, trace};
use crate::common::failure::Outcome;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Resolve a DNS name as a container would
    #[command(after_help = dns::EXAMPLES)]
    Dns(dns::Args),
    /// Trace a packet's path through the fleet, or a URL through the ingress
    #[command(after_help = trace::EXAMPLES)]
    Trace(trace::Args),
    /// List or follow tracked connections
    #[command(after_help = flows::EXAMPLES)]
    Flows(flows::Args),
    /// Show dropped packets and the reasons
    #[command(after_help = drops::EXAMPLES)]
    Drops(drops::Args),
    /// Show traffic rates by service and host, or the heaviest clients
    #[command(after_help = top::EXAMPLES)]
    Top(top::Args),
}

impl Command {
    pub async fn run(self, connection: &ConnectionArgs) -> Outcome {
        match self {
            Self::Dns(args) => dns::run(args, connection).await,
            Self::Trace(args) => trace::run(args, connection).await,
            Self::Flows(args) => flows::run(args, connection).await,
            Self::Drops(args) => drops::run(args, connection).await,
            Self::Top(args) => top::run(args, connection).await,
        }
    }
}
