//! `remuda join`: adds this host to a fleet and runs its agent under systemd.
//!
//! The command redeems the token itself. A rejected token is therefore reported directly, before a unit is enabled,
//! and the token is never written to disk: the service starts with the identity that the server issued.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use remuda_agent::link::Token;
use remuda_agent::{AgentOptions, AssignmentSource};
use tokio::net::TcpStream;

use super::changes::Changes;
use super::decide::{self, Start};
use super::host::{self, SetupArgs};
use super::record::{JOIN_FILE, Record};
use super::systemd::AGENT;
use super::{env_file, readiness, tunnel_port};
use crate::command::local::{agent, membership, supervisor};
use crate::common::failure::{Context, Failure, Outcome};
use crate::common::forwarded::{Forwarded, flag};

pub const EXAMPLES: &str = "Examples:
  echo TOKEN | sudo remuda join 192.0.2.1:8443 --token-file -
                                            the line that `remuda init` and `remuda token create` print
  sudo remuda join 192.0.2.1 --token-file token --name h2 --label zone=a
  sudo remuda join 2001:db8::1 --token-file token

The command checks the host, redeems the token, stores the flags in /etc/remuda/agent.env, enables and starts
remuda-agent.service, and waits until the host is ready. If it is interrupted, run it again.

With a token from `remuda token create --server`, the host also becomes a server, as with `remuda init --join`.";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub struct Args {
    /// Address of the fleet's server; the default port is 8443
    #[arg(value_name = "ADDRESS[:PORT]")]
    server: String,
    /// File that contains the join token, or `-` for standard input
    #[arg(long, value_name = "FILE")]
    token_file: PathBuf,
    #[command(flatten)]
    agent: Forwarded<agent::ServiceArgs>,
    #[command(flatten)]
    setup: SetupArgs,
}

pub async fn run(args: Args) -> Outcome {
    let address = agent::server_address(&args.server)?;
    let lock = host::lock("join", "agent")?;
    let text = membership::read_token(&args.token_file)?;
    if remuda_orchestrator::members::token::Token::is_server_token(&text) {
        drop(lock);
        let words = [args.agent.words_except(&[]), flag("join", &address), flag("token-file", "-")].concat();
        return super::init::join_as_server(words, args.setup, &text).await;
    }
    let token = parse_token(&text)?;
    let data_dir = host::absolute(&args.agent.data_dir)?;
    let source = AssignmentSource::Server { address: address.clone(), token_file: None };
    let mut options = args.agent.host.options(data_dir.clone(), source)?;
    let name = options.name.clone();
    let fleet = u64::from_be_bytes(std::array::from_fn(|index| token.ca_digest[index]));
    let record = Record {
        api: format!("https://{address}"),
        data_dir: data_dir.clone(),
        fixed: format!("name {name}, server {address}, fleet {fleet:016x}"),
        is_complete: false,
    };
    let start = decide::join(&host::installation(None, &data_dir)?, &record)?;
    let env = args.env(&address, &options)?;
    let reachable = check_reachable(&address).await;
    if reachable.is_ok() {
        tunnel_port::learn(&mut options, &address, token.ca_digest).await?;
    }
    // The server compares its pools with this host's routes when the host joins.
    let mut warnings = args.setup.check(&options, &[]).await?;
    reachable?;

    match start {
        Start::Fresh => eprintln!("Joining the fleet at {address}"),
        Start::Resume => eprintln!("Resuming the interrupted setup"),
    }
    let mut changes = Changes::default();
    let prepared = async {
        record.store(JOIN_FILE, &mut changes)?;
        AGENT.configure(&env, &mut changes)?;
        if start == Start::Resume {
            return Ok(());
        }
        changes.may_create(&data_dir.join(supervisor::LOCK_FILE));
        remuda_agent::enroll_with_warnings(options, &address, token)
            .await
            .map(|more| warnings.extend(more))
            .map_err(|error| Failure::multiline(&format!("cannot {error:#}")))
    };
    if let Err(failure) = prepared.await {
        changes.roll_back();
        return Err(failure);
    }
    AGENT.start().map_err(|failure| {
        failure.advice("see `journalctl -u remuda-agent`, fix the cause and run this command again")
    })?;
    readiness::wait(&AGENT, &data_dir, None, args.setup.timeout).await?;
    record.complete(JOIN_FILE)?;
    host::print_warnings(&warnings);
    println!("Host {name} has joined the fleet at {address} and is ready.");
    Ok(ExitCode::SUCCESS)
}

impl Args {
    fn env(&self, address: &str, options: &AgentOptions) -> Result<String, Failure> {
        let mut variables = vec![("REMUDA_SERVER", address.as_ref())];
        let mut words = self.agent.words_except(&["data-dir"]);
        if options.data_dir != Path::new(agent::DEFAULT_DATA_DIR) {
            // The unit's start condition looks for the identity in this directory.
            variables.push(("REMUDA_AGENT_DATA_DIR", options.data_dir.as_os_str()));
            words.extend(flag("data-dir", &options.data_dir));
        }
        words.extend(host::docker_flag(&self.agent.host, options));
        env_file::render(&variables, "REMUDA_AGENT_OPTIONS", &words)
    }
}

fn parse_token(text: &str) -> Result<Token, Failure> {
    Token::parse(text).map_err(|error| Failure::new(format!("invalid join token: {error}")))
}

/// Fails at once, whereas the agent's own attempt to join waits for a server that may still be starting.
async fn check_reachable(address: &str) -> Result<(), Failure> {
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
    let connected = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    if let Some(cause) = connected.as_ref().err().and_then(remuda_agent::link::address_in_pool) {
        return Err(Failure::new(format!("cannot join the fleet at {address}: {cause}")));
    }
    connected.map(drop).cannot(format!("reach the server at {address}")).map_err(|failure| {
        failure.advice("check the address, that the server is running, and that no firewall blocks the port")
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Join {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn the_service_gets_the_server_and_the_agent_flags() {
        let words = ["join", "h1", "--token-file", "-", "--name", "h2", "--label", "rack=a 1", "--docker", "none"];
        let args = Join::parse_from(words).args;
        let options = args.agent.host.options("/srv/agent".into(), AssignmentSource::File("/f".into())).unwrap();
        let env = args.env("h1:8443", &options).unwrap();
        let expected = [
            r#"REMUDA_SERVER="h1:8443""#,
            r#"REMUDA_AGENT_DATA_DIR="/srv/agent""#,
            r#"REMUDA_AGENT_OPTIONS="--name h2 --label 'rack=a 1' --docker none --data-dir /srv/agent""#,
        ];
        assert_eq!(env.lines().skip(1).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_token_is_read_from_a_file_and_never_appears_in_an_error() {
        let token = format!("remuda1.{0}.{0}", "A".repeat(43));
        let read_token = |file: &Path| parse_token(&membership::read_token(file)?);
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("{token}\n")).unwrap();
        assert_eq!(read_token(file.path()).unwrap().ca_digest, [0; 32]);
        std::fs::write(&file, &token[..token.len() - 1]).unwrap();
        for wrong in [file.path(), Path::new(&token)] {
            let message = read_token(wrong).unwrap_err().to_string();
            assert!(message.contains("token") && !message.contains("AAAA"), "{message}");
        }
    }
}
