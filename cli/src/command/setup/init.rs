//! `remuda init`: creates a fleet and runs its server under systemd.

use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use ipnetwork::Ipv4Network;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use remuda_agent::{AgentOptions, AssignmentSource, admin};
use remuda_api::authority;
use remuda_orchestrator::listen::socket::covering;
use remuda_orchestrator::members::Options;
use remuda_orchestrator::members::config::Config;
use remuda_orchestrator::servers::local;

use super::changes::Changes;
use super::decide::{self, Start};
use super::host::{self, SetupArgs};
use super::record::Record;
use super::systemd::{self, AGENT, SERVER};
use super::{env_file, readiness, tunnel_port};
use crate::client::Client;
use crate::client::connection::context::Store;
use crate::client::connection::{CA_FILE, ConnectionArgs, DEFAULT_DATA_DIR, INIT_FILE, KEY_FILE};
use crate::command::fleet::{servers, token};
use crate::command::local::{membership, server, supervisor};
use crate::common::failure::{Context, Failure, Outcome};
use crate::common::forwarded::{Forwarded, flag};
use crate::output::listing::{out, outln};

pub const EXAMPLES: &str = "Examples:
  sudo remuda init                                   create a fleet and print the line that adds a host
  sudo remuda init --advertise 192.0.2.1 --name h1   choose the host's address and name
  sudo remuda init --tls-name fleet.example.com      let clients reach the API by this name
  sudo remuda init --no-agent                        run no containers on this host
  sudo remuda init --join 192.0.2.1 --token-file F   add this host to a fleet as another server

The command checks the host, stores the flags in /etc/remuda/server.env, enables and starts
remuda-server.service, and waits until the host is ready. If it is interrupted, run it again.";

pub(super) const OPTIONS_VARIABLE: &str = "REMUDA_SERVER_OPTIONS";
/// The printed token is good for the hosts of a first fleet, like the one that `remuda server` prints.
const TOKEN_USES: u32 = 100;
const TOKEN_TTL: Duration = Duration::from_secs(15 * 60);

#[derive(clap::Args)]
#[group(id = "init")]
pub struct Args {
    #[command(flatten)]
    server: Forwarded<server::Args>,
    #[command(flatten)]
    setup: SetupArgs,
}

pub async fn run(args: Args) -> Outcome {
    set_up(args, None).await
}

/// Runs `init` with these server flags and this server token.
pub(super) async fn join_as_server(words: Vec<OsString>, setup: SetupArgs, token: &str) -> Outcome {
    set_up(Args { server: Forwarded::parse(words).map_err(Failure::usage)?, setup }, Some(token)).await
}

async fn set_up(args: Args, token: Option<&str>) -> Outcome {
    let _lock = host::lock("init", "server")?;
    let server = &args.server;
    let data_dir = host::absolute(&server.data_dir)?;
    let agent_dir = data_dir.join(server::AGENT_DIR);
    let options = server.host.options(agent_dir.clone(), AssignmentSource::File(agent_dir.clone()))?;
    let pools = server.network().first_pools().map_err(Failure::usage)?;
    let cluster = server.cluster.options(options.name.clone(), &data_dir, token)?;
    // The fleet compares its own pools with the routes of a host that joins.
    let pools = if cluster.join.is_some() { Vec::new() } else { [pools.overlay, pools.vip].concat() };
    let record = args.record(&data_dir, &options.name, &pools);
    server.snapshots().check().map_err(|why| Failure::usage(why.to_string()))?;
    let installation = host::installation(Some(&data_dir), &agent_dir)?;
    let start = decide::init(&installation, &record).map_err(|failure| match &installation.member_dir {
        Some(_) if cluster.join.is_some() && installation.server_dir.is_none() => {
            failure.advice(format!("to run a server on this host, use `remuda node promote {}`", options.name))
        }
        _ => failure,
    })?;
    let (env, options) = env_with_tunnel_port(server, &data_dir, options, &cluster).await?;
    let warnings = if server.no_agent { Vec::new() } else { args.setup.check(&options, &pools).await? };
    let advertise = server.advertise()?;
    check_addresses(server, advertise, installation.server_unit.is_active)?;

    if start == Start::Resume {
        eprintln!("Resuming the interrupted setup");
        if std::fs::read_to_string(SERVER.env_file).is_ok_and(|old| old != env) {
            stop_agent(&agent_dir).await?;
        }
    }
    if cluster.join.is_some() {
        redeem_token(&record, &cluster, advertise, covering(server.listen, advertise)).await?;
    }
    start_server(&record, &env)?;
    let connection = ConnectionArgs {
        api: Some(record.api.clone()),
        ca: Some(data_dir.join(CA_FILE)),
        key_file: Some(data_dir.join(KEY_FILE)),
        ..ConnectionArgs::default()
    };
    let client = Client::new(connection.connection()?)?;
    if !server.no_agent {
        readiness::wait(&SERVER, &agent_dir, Some(&client), args.setup.timeout).await?;
    }
    if cluster.join.is_some() {
        record.complete(INIT_FILE)?;
        host::print_warnings(&warnings);
        outln!("Server {} has joined the fleet.", options.name)?;
        servers::warn_about_count(&client.get::<Vec<_>>(&["servers"]).await?);
        return Ok(ExitCode::SUCCESS);
    }
    let token = token::create(TOKEN_USES, TOKEN_TTL, false, &client).await?;
    record.complete(INIT_FILE)?;

    host::print_warnings(&warnings);
    if let Ok(Some(name)) = Store::of_user().and_then(|store| store.current()) {
        eprintln!("warning: commands use the context `{name}`; `remuda context use default` selects this fleet");
    }
    let address = SocketAddr::new(advertise, server.listen.port()).to_string();
    let state = if server.no_agent { String::new() } else { format!(" and host {} is ready", options.name) };
    eprintln!("\nThe server is running at https://{address}{state}.");
    eprintln!("To add a host (up to {TOKEN_USES} hosts, until {}), run this on it as root:", token.expires);
    out(&format!("echo {} | remuda join {} --token-file -\n", token.token, authority::shell_word(&address)))?;
    Ok(ExitCode::SUCCESS)
}

impl Args {
    fn record(&self, data_dir: &Path, name: &str, pools: &[Ipv4Network]) -> Record {
        let pools = pools.iter().map(ToString::to_string);
        Record {
            api: format!("https://{}", server::local_address(self.server.listen)),
            data_dir: data_dir.to_owned(),
            fixed: format!("name {name}, pools {}", pools.collect::<Vec<_>>().join(" ")),
            is_complete: false,
        }
    }
}

/// The text of the environment file, and the options with the tunnel port that the host checks must use.
async fn env_with_tunnel_port(
    server: &Forwarded<server::Args>,
    data_dir: &Path,
    mut options: AgentOptions,
    cluster: &Options,
) -> Result<(String, AgentOptions), Failure> {
    let Some(join) = &cluster.join else {
        let server = tunnel_port::choose(server, data_dir, &options).await?;
        options.tunnel_port = server.host.tunnel_port;
        return Ok((env(&server, data_dir, &options)?, options));
    };
    if let Some(token) = &join.token {
        tunnel_port::learn(&mut options, &join.address, token.ca_digest).await?;
    }
    Ok((env(server, data_dir, &options)?, options))
}

/// The text of the server unit's environment file.
pub(super) fn env(
    server: &Forwarded<server::Args>,
    data_dir: &Path,
    options: &AgentOptions,
) -> Result<String, Failure> {
    let mut words = server.words_where(|name| name != "data-dir" && !membership::JOIN_FLAGS.contains(&name));
    if data_dir != Path::new(DEFAULT_DATA_DIR) {
        words.extend(flag("data-dir", data_dir));
    }
    words.extend(host::docker_flag(&server.host, options));
    // The package's scripts use this variable to find the agent.
    let variables = [("REMUDA_AGENT_DATA_DIR", options.data_dir.as_os_str())];
    env_file::render(&variables, OPTIONS_VARIABLE, &words)
}

pub(super) fn check_addresses(server: &server::Args, advertise: IpAddr, is_running: bool) -> Result<(), Failure> {
    let listen = covering(server.listen, advertise);
    if advertise.is_loopback() && !server.no_agent {
        return Err(Failure::usage(format!("other hosts cannot reach the loopback address {advertise}"))
            .advice("give an address of this host with --advertise"));
    }
    if listen.port() == 0 {
        return Err(Failure::usage("--listen needs a fixed port").advice("the default is 0.0.0.0:8443"));
    }
    remuda_orchestrator::server::check_addresses(advertise, listen).map_err(|why| Failure::usage(why.to_string()))?;
    let is_private = server.host.private_ip.is_some_and(|ip| listen.ip() == ip);
    if !listen.ip().is_unspecified() && listen.ip() != advertise && !is_private {
        return Err(Failure::usage(format!("--listen {listen} does not include the advertised address {advertise}"))
            .advice(format!("add --advertise {}, or omit --listen", listen.ip())));
    }
    if !is_running {
        TcpListener::bind(bindable(listen)).cannot(format!("listen on {listen}")).map_err(|failure| {
            failure.advice("stop the program that uses the port, or choose another address with --listen")
        })?;
    }
    Ok(())
}

/// The address with which to test whether `listen` is free. A kernel may have no IPv6.
fn bindable(listen: SocketAddr) -> SocketAddr {
    let lacks_ipv6 = listen.ip().is_unspecified() && TcpListener::bind((listen.ip(), 0)).is_err();
    if lacks_ipv6 { SocketAddr::from(([0, 0, 0, 0], listen.port())) } else { listen }
}

/// The service then completes the join, so the token is never stored and a rejection is reported directly.
async fn redeem_token(
    record: &Record,
    cluster: &Options,
    advertise: IpAddr,
    listen: SocketAddr,
) -> Result<(), Failure> {
    let was_admitted = Config::load(&record.data_dir).is_ok_and(|config| config.is_some());
    let mut changes = Changes::default();
    changes.may_create(&record.data_dir);
    record.store(INIT_FILE, &mut changes)?;
    eprintln!("Joining the fleet as a server");
    match local::admit(&record.data_dir, cluster, advertise, listen).await {
        // After an interruption, the service may already be completing the join.
        Err(error) if !was_admitted => {
            changes.roll_back();
            Err(Failure::multiline(&format!("{error:#}")))
        }
        _ => Ok(()),
    }
}

/// Configures and starts the unit. If the server fails before it has created the fleet, nothing stays behind.
fn start_server(record: &Record, env: &str) -> Result<(), Failure> {
    let mut changes = Changes::default();
    // systemd creates the default directory for the unit, whichever one the server uses.
    changes.may_create(Path::new(DEFAULT_DATA_DIR));
    changes.may_create(&record.data_dir);
    if let Err(failure) = record.store(INIT_FILE, &mut changes).and_then(|()| SERVER.configure(env, &mut changes)) {
        changes.roll_back();
        return Err(failure);
    }
    // A host that left a fleet still has the agent unit enabled. It would compete with the server's own agent.
    let retire_agent = || if AGENT.state()?.is_enabled { AGENT.disable() } else { Ok(()) };
    let Err(failure) = retire_agent().and_then(|()| SERVER.start()) else { return Ok(()) };
    if record.data_dir.join(CA_FILE).exists() {
        return Err(failure.advice("see `journalctl -u remuda-server`, fix the cause and run this command again"));
    }
    let disabled = SERVER.disable();
    changes.roll_back();
    if let Err(failure) = disabled.and_then(|()| systemd::reload()) {
        eprintln!("warning: {failure}");
    }
    Err(failure.advice("the setup was undone; fix the cause and run this command again"))
}

/// The server's agent survives a restart of the unit, so it must be stopped to pick up changed flags.
async fn stop_agent(agent_dir: &Path) -> Result<(), Failure> {
    if admin::ask(&agent_dir.join(admin::SOCKET), "status").await.is_err() {
        return Ok(());
    }
    let action = "stop the agent of the interrupted setup";
    let pid = std::fs::read_to_string(agent_dir.join(supervisor::LOCK_FILE)).cannot(action)?;
    let pid: std::num::NonZeroU32 = pid.trim().parse().cannot(action)?;
    kill(Pid::from_raw(pid.get().try_into().cannot(action)?), Signal::SIGTERM).cannot(action)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Init {
        #[command(flatten)]
        args: Args,
    }

    fn parse(words: &str) -> Args {
        Init::parse_from(words.split(' ')).args
    }

    #[test]
    fn the_service_gets_the_server_flags_and_not_the_setup_flags() {
        let args =
            parse("init --name h1 --docker none --port-rate 5 --no-agent --data-dir d --skip-checks --timeout 1s");
        let options = args.server.host.options("/d".into(), AssignmentSource::File("/d".into())).unwrap();
        let env = env(&args.server, Path::new("/srv/my data"), &options).unwrap();
        let expected = "\"--name h1 --docker none --port-rate 5 --no-agent --data-dir '/srv/my data'\"\n";
        assert!(env.ends_with(&format!("\nREMUDA_SERVER_OPTIONS={expected}")), "{env}");
    }

    #[test]
    fn addresses_that_hosts_cannot_reach_are_rejected() {
        let check = |words, advertise: &str| check_addresses(&parse(words).server, advertise.parse().unwrap(), true);
        assert!(check("init", "192.0.2.1").is_ok());
        assert!(check("init --listen 192.0.2.1:9443", "192.0.2.1").is_ok());
        assert!(check("init", "127.0.0.1").is_err());
        assert!(check("init", "2001:db8::1").is_ok());
        assert!(check("init", "fe80::1").is_err());
        assert!(check("init --listen 192.0.2.1:8443", "2001:db8::1").is_err());
        assert!(check("init --listen 0.0.0.0:0", "192.0.2.1").is_err());
        assert!(check("init --listen 192.0.2.2:8443", "192.0.2.1").is_err());
    }

    #[test]
    fn a_port_in_use_is_rejected() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let args = parse(&format!("init --no-agent --listen {}", taken.local_addr().unwrap()));
        let failure = check_addresses(&args.server, [127, 0, 0, 1].into(), false).unwrap_err();
        assert!(failure.to_string().starts_with("cannot listen on 127.0.0.1:"), "{failure}");
    }
}
