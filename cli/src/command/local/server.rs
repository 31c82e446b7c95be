//! `remuda server`: the orchestrator, and an agent on its own host as a process of its own.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use ipnetwork::Ipv4Network;
use remuda_agent::{AssignmentSource, facts};
use remuda_orchestrator::backup::snapshots::Schedule;
use remuda_orchestrator::members::{Options, removed};
use remuda_orchestrator::pki::names::{self, InvalidName};
use remuda_orchestrator::server::{NetworkOptions, Pools};
use remuda_orchestrator::{Ipv6Prefix, Ready, ServerOptions};
use remuda_sys::supervise;
use tokio::sync::oneshot;

use super::agent::HostArgs;
use super::membership::{self, ClusterArgs};
use crate::client::Client;
use crate::client::connection::{ConnectionArgs, DEFAULT_DATA_DIR};
use crate::command::local::logging;
use crate::command::local::supervisor::{JOINED_FILE, Supervisor};
use crate::common::failure::{Context, Failure, Outcome};
use crate::common::forwarded::{Forwarded, flag};
use crate::common::quantity;

pub const EXAMPLES: &str = "Examples:
  remuda server                                  start a fleet and print the line that adds a host
  remuda server --advertise 192.0.2.1 --name h1
  remuda server --no-agent                       run no containers on this host
  remuda server --join 192.0.2.1 --token-file F  add a server to a fleet
  remuda server --overlay-pool 10.52.0.0/16 --vip-pool 10.53.0.0/16
  remuda server --tunnel-port 4790               run beside Docker Swarm, which uses UDP port 4789
  remuda server --encryption wireguard           encrypt traffic between hosts
  remuda server --ipv6-prefix auto               enable IPv6 for containers, services and published ports

To run the server as a systemd service, use `remuda init`.";

/// The agent's data directory inside the server's.
pub const AGENT_DIR: &str = "agent";

#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub host: Forwarded<HostArgs>,
    /// Directory for the server's state, CA and first API key; its agent uses the subdirectory `agent`
    #[arg(long, value_name = "DIR", default_value = DEFAULT_DATA_DIR)]
    pub data_dir: PathBuf,
    /// Address on which the server accepts API clients and agents. `[::]` adds IPv6, as does an advertised IPv6 address
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "0.0.0.0:8443")]
    pub listen: SocketAddr,
    /// Additional DNS name or IP address for the server's certificate, so that clients can use it in --api; repeatable
    #[arg(long = "tls-name", value_name = "NAME", value_parser = tls_name)]
    tls_names: Vec<String>,
    /// Do not run an agent, and therefore no containers, on this host
    #[arg(long)]
    pub no_agent: bool,
    /// Address range for containers; repeatable, and fixed once a host has joined [default: 10.42.0.0/16, or another
    /// range if that overlaps a network of this host]
    #[arg(long = "overlay-pool", value_name = "CIDR")]
    pub overlay_pools: Vec<Ipv4Network>,
    /// Address range for the virtual IPs (VIPs) of services; repeatable, and fixed once a host has joined [default:
    /// 10.43.0.0/16, or another range if that overlaps a network of this host]
    #[arg(long = "vip-pool", value_name = "CIDR")]
    pub vip_pools: Vec<Ipv4Network>,
    /// Enable IPv6 for containers and services with this /96 prefix, or with a random one (`auto`). An IPv6 address is
    /// the prefix followed by the IPv4 address. The prefix cannot be changed later [default: `auto` if the first host has
    /// only IPv6]
    #[arg(long, value_name = "CIDR|auto")]
    ipv6_prefix: Option<Ipv6Prefix>,
    /// Encrypt traffic between hosts, in every environment [default: the setting of each environment]
    #[arg(long, value_name = "wireguard|off")]
    encryption: Option<remuda_api::encryption::Encryption>,
    /// Time after which containers are rescheduled from a host whose agent is down but whose kernel still responds
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = quantity::duration)]
    control_lost_timeout: Duration,
    /// Time between snapshots of the fleet's state, in the subdirectory `snapshots`; 0 turns them off
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = quantity::duration)]
    snapshot_interval: Duration,
    /// Number of snapshots to keep
    #[arg(long, value_name = "N", default_value_t = Schedule::default().keep)]
    snapshot_keep: usize,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    /// Log filter in RUST_LOG syntax, for example `debug` [default: info]
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
}

pub fn run(args: Forwarded<Args>) -> Outcome {
    #[cfg(target_env = "gnu")]
    super::allocator::tune();
    logging::start(args.log.as_deref());
    let program = std::env::current_exe().cannot("find the path of this executable")?;
    let advertise = args.advertise()?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().cannot("start")?;
    let ended = runtime.block_on(serve_until_removed(args, program, advertise));
    runtime.shutdown_background();
    ended.map(|()| ExitCode::SUCCESS)
}

/// A server that is removed from its fleet goes on supervising its agent, and serves again if its host is promoted.
async fn serve_until_removed(args: Forwarded<Args>, program: PathBuf, advertise: IpAddr) -> Result<(), Failure> {
    let (data_dir, agent_dir) = (&args.data_dir, args.data_dir.join(AGENT_DIR));
    let host = args.host.options(agent_dir.clone(), AssignmentSource::File(PathBuf::new()));
    let mut is_removed = membership::settle_removal(data_dir)?;
    let mut cluster = args.cluster.options(host.map(|host| host.name).unwrap_or_default(), data_dir, None)?;
    let mut has_served = false;
    loop {
        if is_removed && cluster.join.is_none() {
            if args.no_agent || !agent_dir.join(JOINED_FILE).exists() {
                membership::disable_unit();
                return if has_served { Ok(()) } else { Err(Failure::new(removed::message(data_dir))) };
            }
            let arguments = args.agent_arguments(&agent_dir, local_address(args.listen));
            let supervisor =
                Supervisor { program: program.clone(), arguments, data_dir: agent_dir.clone(), client: None };
            let agent = tokio::spawn(supervisor.keep());
            let is_promoted = membership::stand_by(data_dir).await;
            agent.abort();
            if !is_promoted? {
                return Ok(());
            }
        }
        let ended = serve(args.clone(), program.clone(), advertise, cluster.clone()).await;
        if !removed::is_noted(data_dir) {
            return ended;
        }
        (is_removed, has_served, cluster.join) = (membership::settle_removal(data_dir)?, true, None);
    }
}

async fn serve(args: Forwarded<Args>, program: PathBuf, advertise: IpAddr, cluster: Options) -> Result<(), Failure> {
    let recorded = args.words_except(&membership::NOT_BACKED_UP);
    let (tell, ready) = oneshot::channel();
    let options = ServerOptions {
        listen: args.listen,
        network: args.network(),
        ipv6_prefix: args.ipv6_prefix,
        control_lost_timeout: args.control_lost_timeout,
        tls_names: args.tls_names.clone(),
        snapshots: args.snapshots(),
        cluster,
        arguments: recorded.iter().map(|word| word.to_string_lossy().into_owned()).collect(),
        ready: Some(tell),
        ..ServerOptions::at(args.data_dir.clone(), advertise)
    };
    let beside = args.clone();
    let agent = tokio::spawn(supervise::task("local agent", async move {
        match ready.await {
            Ok(ready) if !beside.no_agent => keep_agent(&beside, program, &ready).await,
            _ => {}
        }
    }));
    let ended = remuda_orchestrator::run(options).await;
    agent.abort();
    if ended.is_ok() && !args.no_agent {
        let agent_dir = args.data_dir.join(AGENT_DIR);
        eprintln!(
            "The server has stopped. This host's agent and containers keep running; `remuda leave --data-dir {}` stops them.",
            agent_dir.display()
        );
    }
    ended.map_err(|error| Failure::multiline(&format!("{error:#}")))
}

async fn keep_agent(args: &Args, program: PathBuf, ready: &Ready) {
    let api = format!("https://{}", local_address(ready.listen));
    let client = ConnectionArgs {
        context: None,
        environment: None,
        api: Some(api),
        ca: Some(ready.ca_path.clone()),
        key_file: Some(ready.key_path.clone()),
    };
    let client = client.connection().and_then(Client::new);
    let data_dir = args.data_dir.join(AGENT_DIR);
    match client {
        Ok(client) => {
            let arguments = args.agent_arguments(&data_dir, local_address(ready.listen));
            Supervisor { program, arguments, data_dir, client: Some(client) }.keep().await;
        }
        Err(failure) => tracing::error!("cannot start the local agent: {failure}"),
    }
}

fn tls_name(text: &str) -> Result<String, InvalidName> {
    names::check(text).map(|()| text.to_owned())
}

/// How this very host reaches what listens there.
pub fn local_address(listen: SocketAddr) -> SocketAddr {
    match listen.ip() {
        ip if !ip.is_unspecified() => listen,
        _ => SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), listen.port()),
    }
}

impl Args {
    /// The address the others reach this host at: as told, else that of the default route.
    pub fn advertise(&self) -> Result<IpAddr, Failure> {
        if let Some(ip) = self.host.advertise {
            return Ok(ip);
        }
        // Only the uplinks are looked at; nothing is taken from a source.
        let source = AssignmentSource::File(PathBuf::new());
        let options = self.host.options(self.data_dir.join(AGENT_DIR), source)?;
        let uplinks = facts::uplinks(&options).map_err(Failure::new)?;
        Ok(uplinks.underlay_address())
    }

    pub fn snapshots(&self) -> Schedule {
        Schedule { interval: self.snapshot_interval, keep: self.snapshot_keep }
    }

    /// The network flags, with the networks that this host has now.
    pub fn network(&self) -> NetworkOptions {
        NetworkOptions {
            pools: Pools { overlay: self.overlay_pools.clone(), vip: self.vip_pools.clone() },
            host_networks: facts::host_networks(),
            has_agent: !self.no_agent,
            tunnel_port: self.host.tunnel_port,
            encryption: self.encryption,
        }
    }

    /// The command line of the agent beside this server. It names no address that the operator did not, so that the
    /// agent can follow a change of the host's addresses.
    fn agent_arguments(&self, data_dir: &Path, server: SocketAddr) -> Vec<OsString> {
        let mut words = [flag("data-dir", data_dir), flag("server", server.to_string())].concat();
        // The agent outlives the server, so its copy of the port could become outdated.
        words.extend(self.host.words_except(&["tunnel-port"]));
        words.extend(self.log.iter().flat_map(|filter| flag("log", filter)));
        words
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    use crate::command::local::agent;

    #[derive(Parser)]
    struct Program<T: clap::Args> {
        #[command(flatten)]
        args: T,
    }

    #[test]
    fn the_agent_beside_a_server_is_told_everything_about_its_host() {
        let host = "--name h1 --advertise 192.0.2.1 --uplink eth0 --mtu 1400 --xdp generic --label zone=a --cpu 0.5 --memory 2G --ring-arena 8M \
                    --docker none --conntrack-max 2048 --port-rate 0 --container-rate 9 --metrics-listen 0.0.0.0:9100";
        let words = format!("server --data-dir /d --listen 0.0.0.0:8443 {host} --log debug");
        let args = Program::<Args>::parse_from(words.split(' ')).args;
        let arguments = args.agent_arguments(Path::new("/d/agent"), local_address(args.listen));
        let expected = format!("--data-dir /d/agent --server 127.0.0.1:8443 {host} --log debug");
        assert_eq!(arguments, expected.split(' ').collect::<Vec<_>>());
        let agent = Program::<agent::Args>::parse_from([vec!["agent".into()], arguments].concat()).args;
        assert_eq!(format!("{:?}", agent.service.host), format!("{:?}", *args.host));
    }

    #[test]
    fn a_server_on_all_addresses_is_reached_at_localhost() {
        assert_eq!(local_address("0.0.0.0:8443".parse().unwrap()).to_string(), "127.0.0.1:8443");
        assert_eq!(local_address("192.0.2.1:9".parse().unwrap()).to_string(), "192.0.2.1:9");
    }
}
