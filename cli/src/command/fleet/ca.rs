//! `remuda ca`: shows the fleet's CA, and rotates it, the servers' other keys or the gossip key.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use remuda_api::rotation::{CaPhase, CaStatus, EtcdPhase, GossipPhase, Rotate, ServerKey, Waiting};
use reqwest::Method;

use crate::client::{Client, Refusal};
use crate::command::result::ResultArgs;
use crate::common::escape::{self, errln};
use crate::common::failure::{Failure, Outcome};
use crate::common::quantity;
use crate::output::listing::{Format, OutputArgs, json, out, outln};

pub const EXAMPLES: &str = "Examples:
  remuda ca status
  remuda ca rotate
  remuda ca rotate --all
  remuda ca rotate --gossip-key
  remuda ca cert > new-ca.pem";

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A line of progress names at most this many servers or hosts.
const NAMES_MAX: usize = 5;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Show the CA, the other keys and the progress of a rotation
    #[command(after_help = "Examples:
  remuda ca status
  remuda ca status -o json | jq -r .phase")]
    Status(OutputArgs),
    /// Replace the CA and all certificates, or other keys, without downtime
    #[command(after_help = "Examples:
  remuda ca rotate
  remuda ca rotate --detach && remuda ca status
  remuda ca rotate --all           after removing a server
  remuda ca rotate --secrets-key
  remuda ca rotate --gossip-key

Rotating the CA revokes all join tokens. Offline hosts get the new CA when they return. If the same rotation is in
progress, the command follows it.")]
    Rotate(RotateArgs),
    /// Print the CA certificates that clients should trust, in PEM format
    #[command(after_help = "Examples:
  remuda ca cert > new-ca.pem && mv new-ca.pem ca.pem")]
    Cert(ResultArgs),
}

#[derive(clap::Args)]
pub struct RotateArgs {
    /// Rotate the environment's gossip key instead of the CA
    #[arg(long, conflicts_with_all = ["secrets_key", "etcd_keys", "all"])]
    gossip_key: bool,
    /// Rotate the secrets.key of every environment instead of the CA
    #[arg(long)]
    secrets_key: bool,
    /// Rotate etcd's CA, the key of the data in etcd and the servers' secrets instead of the CA
    #[arg(long)]
    etcd_keys: bool,
    /// Rotate every key that a server knows: etcd's keys, the secrets keys, the gossip keys and the CA
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    output: OutputArgs,
}

impl RotateArgs {
    fn request(&self) -> Rotate {
        let flags = [(ServerKey::Etcd, self.etcd_keys), (ServerKey::Secrets, self.secrets_key), (ServerKey::Ca, false)];
        let keys = flags.into_iter().filter(|(_, is_set)| *is_set || self.all).map(|(key, _)| key).collect();
        Rotate { gossip_key: self.gossip_key, keys }
    }
}

#[derive(clap::Args)]
#[group(id = "rotation-wait")]
struct WaitArgs {
    /// Start the rotation and return at once
    #[arg(short, long)]
    detach: bool,
    /// Show no progress
    #[arg(short, long)]
    quiet: bool,
    /// How long to wait; the rotation continues afterwards
    #[arg(long, default_value = "5m", value_name = "TIME", value_parser = quantity::duration)]
    timeout: Duration,
}

/// The flags of `docker swarm ca`.
#[derive(clap::Args)]
pub struct SwarmArgs {
    /// Rotate the CA first (same as `remuda ca rotate`)
    #[arg(long)]
    rotate: bool,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    result: ResultArgs,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Status(args) => show(&get(client).await?, args.output)?,
        Command::Cert(result) => show_certificates(&get(client).await?, result)?,
        Command::Rotate(args) => show(&rotate(args.request(), &args.wait, client).await?, args.output.output)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// `remuda swarm ca`, which ends by printing the certificate.
pub async fn swarm(args: SwarmArgs, client: &Client) -> Outcome {
    if args.wait.detach && !args.rotate {
        return Err(Failure::usage("--detach requires --rotate"));
    }
    let status = if args.rotate { rotate(Rotate::default(), &args.wait, client).await? } else { get(client).await? };
    show_certificates(&status, args.result)?;
    Ok(ExitCode::SUCCESS)
}

fn show_certificates(status: &CaStatus, result: ResultArgs) -> Result<(), Failure> {
    if result.is_json() { result.json(status) } else { out(&status.trusted_pem) }
}

async fn get(client: &Client) -> Result<CaStatus, Failure> {
    client.get(&["ca"]).await
}

async fn rotate(request: Rotate, wait: &WaitArgs, client: &Client) -> Result<CaStatus, Failure> {
    let has_ca = !request.gossip_key && (request.keys.is_empty() || request.keys.contains(&ServerKey::Ca));
    let started = client.send(Method::POST, &["ca", "rotate"], &request).await;
    let mut status: CaStatus = started.map_err(Refusal::into_failure)?;
    let (began, mut shown) = (Instant::now(), String::new());
    let progress = |status: &CaStatus| match request.gossip_key {
        true => gossip_progress(status),
        false => (keys_progress(status).filter(|_| !request.keys.is_empty()))
            .or_else(|| ca_progress(status).filter(|_| has_ca)),
    };
    while let Some(line) = progress(&status) {
        if wait.detach {
            return Ok(status);
        }
        if began.elapsed() >= wait.timeout {
            return Err(Failure::new(format!("timed out: {line}"))
                .advice("the rotation continues in the background; follow it with `remuda ca status`"));
        }
        if !wait.quiet && line != shown {
            errln!("{line}");
            shown.clone_from(&line);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        match get(client).await {
            Ok(newer) => status = newer,
            // The server may be restarting, which the rotation survives.
            Err(failure) => {
                errln!("cannot get the progress; retrying: {failure}");
                tokio::time::sleep(4 * POLL_INTERVAL).await;
            }
        }
    }
    if has_ca && !wait.quiet {
        errln!(
            "The CA was rotated, and all join tokens were revoked. Take a new backup with `remuda backup FILE`, and \
             replace copies of ca.pem with the output of `remuda ca cert`. Contexts update themselves."
        );
    } else if request.keys.contains(&ServerKey::Secrets) && !wait.quiet {
        errln!(
            "The secrets keys were rotated. Take a new backup with `remuda backup FILE`, and replace copies of secrets.key."
        );
    }
    if request.keys.contains(&ServerKey::Secrets) && !wait.quiet {
        errln!(
            "warning: the key that derives the versions of secrets stays. With an old secrets.key and the version of a \
             secret, an attacker can test guesses of its value, so replace leaked secrets with long random values."
        );
    }
    Ok(status)
}

/// None if neither etcd's keys nor the secrets keys are being rotated.
fn keys_progress(status: &CaStatus) -> Option<String> {
    let keys = status.keys.as_ref()?;
    let key = *keys.pending.first()?;
    let phase = match (key, keys.etcd_phase) {
        (ServerKey::Etcd, EtcdPhase::Trust) => "step 1 of 3: servers accept the new keys",
        (ServerKey::Etcd, EtcdPhase::Switch) => "step 2 of 3: servers switch to the new keys",
        (ServerKey::Etcd, _) => "step 3 of 3: servers drop the old keys",
        (ServerKey::Secrets, _) => "encrypting the stored secrets again",
        _ => "starting",
    };
    Some(with_waiting(&format!("{}: {phase}", key.title()), &keys.waiting))
}

fn titles(keys: &BTreeSet<ServerKey>) -> String {
    keys.iter().map(|key| key.title()).collect::<Vec<_>>().join(", ")
}

/// None if no rotation is in progress.
fn ca_progress(status: &CaStatus) -> Option<String> {
    let phase = match status.phase {
        CaPhase::Idle => return None,
        CaPhase::Trust => "step 1 of 4: servers trust the new CA",
        CaPhase::Switch => "step 2 of 4: servers get new certificates",
        CaPhase::Reissue => "step 3 of 4: hosts get new certificates",
        CaPhase::Retire => "step 4 of 4: servers drop the old CA",
    };
    Some(with_waiting(phase, &status.waiting))
}

fn gossip_progress(status: &CaStatus) -> Option<String> {
    let phase = match status.gossip.phase {
        GossipPhase::Idle => return None,
        GossipPhase::Distribute => "step 1 of 2: hosts receive the new key",
        GossipPhase::Switch => "step 2 of 2: hosts switch to the new key",
    };
    Some(with_waiting(phase, &status.gossip.waiting))
}

fn with_waiting(phase: &str, waiting: &[Waiting]) -> String {
    if waiting.is_empty() {
        return phase.to_owned();
    }
    // Those that need the operator come first.
    let (stuck, expected): (Vec<_>, Vec<_>) = waiting.iter().partition(|one| !one.reason.is_empty());
    let stuck = stuck.into_iter().map(|one| format!("{} ({})", one.name, one.reason));
    let names: Vec<String> = stuck.chain(expected.into_iter().map(|one| one.name.clone())).collect();
    format!("{phase}; waiting for {}", abbreviated(&names))
}

fn abbreviated(names: &[String]) -> String {
    let (shown, rest) = names.split_at(names.len().min(NAMES_MAX));
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    format!("{}{more}", escape::line(&shown.join(", ")))
}

fn show(status: &CaStatus, format: Format) -> Result<(), Failure> {
    if matches!(format, Format::Json) {
        return out(&json(status)?);
    }
    let last = |rotated: &Option<String>| {
        rotated.as_ref().map_or_else(|| "never rotated".to_owned(), |time| format!("rotated at {time}"))
    };
    outln!("CA:          {}", ca_progress(status).unwrap_or_else(|| last(&status.rotated)))?;
    outln!("Digest:      {}", status.digest)?;
    outln!("Expires:     {}", status.not_after)?;
    if status.phase == CaPhase::Idle && !status.outdated_hosts.is_empty() {
        outln!("Outdated:    {} (renewed when they reconnect)", abbreviated(&status.outdated_hosts))?;
    }
    outln!("Gossip key:  {}", gossip_progress(status).unwrap_or_else(|| last(&status.gossip.rotated)))?;
    let Some(keys) = &status.keys else { return Ok(()) };
    outln!("Secrets key: {}", last(&keys.secrets_rotated))?;
    outln!("etcd's keys: {}", last(&keys.etcd_rotated))?;
    if let Some(line) = keys_progress(status) {
        outln!("In progress: {line}")?;
    }
    for (server, known) in &keys.exposed {
        let (server, known) = (escape::line(server), titles(known));
        outln!("Exposed:     the removed server {server} knows {known}; run `remuda ca rotate --all`")?;
    }
    Ok(())
}
