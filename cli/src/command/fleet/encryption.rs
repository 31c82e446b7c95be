//! `remuda encryption`: the state of encryption between hosts, and the rotation of its keys.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use remuda_api::encryption::{ENABLE_COMMAND, Encryption, EncryptionStatus, Phase};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::errln;
use crate::common::failure::{Failure, Outcome};

pub const EXAMPLES: &str = "Examples:
  remuda env set encryption=wireguard      encrypt all traffic between hosts
  remuda encryption status
  remuda encryption rotate";

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A step that takes longer shows what it waits for.
const QUIET_TIME: Duration = Duration::from_secs(3);
/// After this time in one phase, the command stops waiting. WireGuard has tried six handshakes by then.
const STALL_TIME: Duration = Duration::from_secs(30);

#[derive(clap::Subcommand)]
pub enum Command {
    /// Show whether traffic between hosts is encrypted, what is not, and which hosts cannot reach each other
    #[command(after_help = "Examples:
  remuda encryption status
  remuda encryption status -o json | jq -r .phase

The exit code is 1 if a host cannot encrypt or two hosts have no encrypted path.")]
    Status {
        #[command(flatten)]
        result: ResultArgs,
    },
    /// Replace the WireGuard keys of all hosts without losing packets
    #[command(after_help = "Examples:
  remuda encryption rotate
  remuda encryption rotate --detach")]
    Rotate {
        /// Return at once instead of waiting for the rotation to complete
        #[arg(short, long)]
        detach: bool,
        #[command(flatten)]
        result: ResultArgs,
    },
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Status { result } => {
            let status: EncryptionStatus = client.get(&["encryption"]).await?;
            result.json(&status)?;
            lines(&status).iter().try_for_each(|line| result.line(line))?;
            let is_sound = faults(&status).next().is_none();
            return Ok(if is_sound { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        Command::Rotate { detach, result } => {
            let started = client.send::<EncryptionStatus>(Method::POST, &["encryption", "rotate"], &()).await;
            let started = started.map_err(Refusal::into_failure)?;
            if detach {
                errln!("{}", summary(&started));
            } else {
                wait(client, Encryption::Wireguard).await?;
            }
            if result.is_json() {
                result.json(&client.get::<EncryptionStatus>(&["encryption"]).await?)?;
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Shows the progress until the environment has reached `setting`.
pub async fn wait(client: &Client, setting: Encryption) -> Result<(), Failure> {
    let (mut phase, mut since, mut shown) = (None, Instant::now(), BTreeSet::new());
    loop {
        let status: EncryptionStatus = client.get(&["encryption"]).await?;
        if status.setting != setting {
            return Err(Failure::new(format!("encryption was set to {} in the meantime", status.setting.name())));
        }
        if phase.replace((status.phase, status.epoch)) != Some((status.phase, status.epoch)) {
            since = Instant::now();
            Some(summary(&status)).filter(|line| shown.insert(line.clone())).iter().for_each(|line| errln!("{line}"));
        }
        if matches!(status.phase, Phase::On | Phase::Off) {
            faults(&status).chain(clear_text(&status)).for_each(|line| errln!("warning: {line}"));
            return Ok(());
        }
        if since.elapsed() >= STALL_TIME {
            return Err(Failure::new(format!("encryption is still {}", status.phase.name()))
                .details(status.waiting_for)
                .advice(
                    "the change continues by itself once this is resolved; follow it with `remuda encryption status`",
                ));
        }
        if since.elapsed() >= QUIET_TIME {
            let new = status.waiting_for.into_iter().filter(|line| shown.insert(line.clone()));
            new.for_each(|line| errln!("  waiting: {line}"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn summary(status: &EncryptionStatus) -> String {
    let meaning = match status.phase {
        Phase::Off => format!("traffic between hosts is in clear text; `{ENABLE_COMMAND}` encrypts it"),
        Phase::Preparing => "hosts are exchanging keys, and traffic is still in clear text".to_owned(),
        Phase::Switching => "hosts are starting to send encrypted traffic".to_owned(),
        Phase::On => format!("traffic between hosts is encrypted with the keys of epoch {}", status.epoch),
        Phase::Rotating => "hosts are changing to new keys, and traffic stays encrypted".to_owned(),
        Phase::Disabling => "hosts are returning to clear text".to_owned(),
    };
    format!("Encryption is {}: {meaning}", status.phase.name())
}

fn faults(status: &EncryptionStatus) -> impl Iterator<Item = String> {
    let errors = status.errors.iter().map(|error| format!("cannot encrypt on {error}"));
    let (pairs, errors) = (status.unconnected.iter(), errors.chain(status.failed_paths.iter().cloned()));
    errors.chain(pairs.map(|pair| format!("no path between {}: {}", pair.hosts.join(" and "), pair.reason)))
}

fn lines(status: &EncryptionStatus) -> Vec<String> {
    let waiting = status.waiting_for.iter().map(|line| format!("  waiting: {line}"));
    let details = faults(status).chain(clear_text(status)).map(|line| format!("  {line}"));
    [summary(status)].into_iter().chain(waiting).chain(details).collect()
}

fn clear_text(status: &EncryptionStatus) -> impl Iterator<Item = String> {
    status.clear_text_paths.iter().map(|path| format!("not encrypted: {path}"))
}
