//! `remuda volume target …`: the restic repositories that backups go to.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use remuda_api::volume::target::{PruneAccess, READ_ALL_BYTES, Repository, Target, TargetAdd, TargetCheck};
use remuda_compose::dotenv;

use super::operations::FollowArgs;
use crate::client::{Client, Refusal};
use crate::command::backup::passphrase;
use crate::command::result::{ResultArgs, ResultFormat};
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};
use crate::common::quantity;
use crate::output::listing::{ListingArgs, json, out, outln};

/// A larger file is not a key, a certificate or a few variables.
const FILE_MAX_BYTES: usize = 64 << 10;

pub const EXAMPLES: &str = "Examples:
  remuda volume target add offsite s3:s3.example.com/backups --env-file s3.env
  remuda volume target ls";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Add a backup target, and create its repository if it does not exist
    #[command(after_help = "Examples:
  remuda volume target add offsite s3:s3.example.com/backups --env-file s3.env
  remuda volume target add nas sftp:backup@nas:/srv/restic --ssh-key id_ed25519 --known-hosts known_hosts
  remuda volume target add share /mnt/backups --password-file password
  remuda volume target add vault rest:https://vault:8000/shop --env-file hosts.env \\
    --prune-repository rest:https://vault:8001/shop --prune-env-file servers.env

A directory must be the same shared file system on every host. Without --password-file, a password is generated and
printed once. Store it outside the fleet: nothing can be restored without it. It needs an administrator.")]
    Add(Box<AddArgs>),
    /// Check that a target has all snapshots, and that its data is readable
    #[command(after_help = "Examples:
  remuda volume target check offsite
  remuda volume target check offsite --read all      after a repair

The server also does this on a schedule. It needs an administrator.")]
    Check {
        /// Name of the target
        name: String,
        /// How much of the data to read, such as 10GB, or `all` [default: the target's --check-read]
        #[arg(long, value_name = "SIZE", value_parser = size_or_all)]
        read: Option<u64>,
        /// The host that reads the repository [default: the server chooses one]
        #[arg(long)]
        host: Option<String>,
        #[command(flatten)]
        follow: FollowArgs,
    },
    /// List backup targets
    #[command(
        visible_alias = "list",
        after_help = "Examples:
  remuda volume target ls"
    )]
    Ls(ListingArgs),
    /// Remove a backup target; its repository is not changed
    #[command(
        visible_alias = "remove",
        after_help = "Examples:
  remuda volume target rm offsite

The server deletes its copy of the passwords. To use the repository again, you need your own."
    )]
    Rm {
        /// Name of the target
        name: String,
    },
}

#[derive(clap::Args)]
pub struct AddArgs {
    /// Name of the target: letters, digits and `-`
    name: String,
    /// s3:HOST/BUCKET, rest:https://HOST/PATH, sftp:USER@HOST:PATH, sftp://USER@HOST:PORT/PATH or an absolute directory
    repository: String,
    /// File with the repository's password, or `-` for standard input [default: generate one]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Also upload the server's own backups, with the password in this file, which no agent receives
    #[arg(long, value_name = "FILE")]
    server_password_file: Option<PathBuf>,
    /// File with NAME=VALUE lines for S3: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN, AWS_DEFAULT_REGION; for REST: RESTIC_REST_USERNAME, RESTIC_REST_PASSWORD
    #[arg(long, value_name = "FILE")]
    env_file: Option<PathBuf>,
    /// Let only the servers delete snapshots, with the credentials in this file, which no agent receives
    #[arg(long, value_name = "FILE")]
    prune_env_file: Option<PathBuf>,
    /// Let only the servers delete snapshots, at this other address of the same repository
    #[arg(long, value_name = "REPOSITORY")]
    prune_repository: Option<String>,
    /// The time between two checks of the repository, or 0s for none [default: 24h]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration)]
    check_every: Option<Duration>,
    /// How much of the data each check reads, or `all` [default: 256MB]
    #[arg(long, value_name = "SIZE", value_parser = size_or_all)]
    check_read: Option<u64>,
    /// PEM certificate of the S3 or REST server's private CA
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Private key for SFTP, without a passphrase
    #[arg(long, value_name = "FILE")]
    ssh_key: Option<PathBuf>,
    /// File with the SFTP server's host keys, such as the output of `ssh-keyscan`
    #[arg(long, value_name = "FILE")]
    known_hosts: Option<PathBuf>,
    /// The host that opens the repository [default: the server chooses one]
    #[arg(long)]
    host: Option<String>,
    /// Replace all settings of the target of this name, for example to change its credentials
    #[arg(long, requires = "password_file")]
    replace: bool,
    #[command(flatten)]
    result: ResultArgs,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Add(args) => add(*args, client).await?,
        Command::Check { name, read, host, follow } => {
            let mut request = TargetCheck::default();
            (request.read_bytes, request.host) = (read, host);
            let started = client.post_patiently(&["volume-targets", &name, "check"], &request).await;
            return follow.follow(started.map_err(Refusal::into_failure)?, client).await;
        }
        Command::Ls(output) => output.print(&client.get::<Vec<Target>>(&["volume-targets"]).await?)?,
        Command::Rm { name } => {
            client.delete(&["volume-targets", &name]).await.map_err(Refusal::into_failure)?;
            outln!("{name}: removed; its repository is unchanged")?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn size_or_all(text: &str) -> Result<u64, String> {
    if text == "all" { Ok(READ_ALL_BYTES) } else { quantity::memory_bytes(text) }
}

fn request(args: AddArgs) -> Result<TargetAdd, Failure> {
    let text = |path: &Option<PathBuf>| path.as_deref().map(read).transpose();
    let password = args.password_file.as_deref().map(passphrase::read).transpose()?;
    let repository = Repository {
        location: args.repository,
        password: password.unwrap_or_else(|| hex::encode(rand::random::<[u8; 24]>())),
        variables: args.env_file.as_deref().map(variables).transpose()?.unwrap_or_default(),
        ca_certificate: text(&args.ca_file)?,
        ssh_key: text(&args.ssh_key)?,
        known_hosts: text(&args.known_hosts)?,
    };
    let mut prune = PruneAccess::default();
    prune.variables = args.prune_env_file.as_deref().map(variables).transpose()?.unwrap_or_default();
    prune.location = args.prune_repository;
    Ok(TargetAdd {
        name: args.name,
        repository,
        server_password: args.server_password_file.as_deref().map(passphrase::read).transpose()?,
        host: args.host,
        replace: args.replace,
        prune: (prune.location.is_some() || args.prune_env_file.is_some()).then_some(prune),
        check_every_ms: args.check_every.map(|every| u64::try_from(every.as_millis()).unwrap_or(u64::MAX)),
        check_read_bytes: args.check_read,
    })
}

async fn add(args: AddArgs, client: &Client) -> Result<(), Failure> {
    let (is_generated, output) = (args.password_file.is_none(), args.result.output);
    let request = request(args)?;
    let targets: Vec<Target> = client.get(&["volume-targets"]).await?;
    let old = targets.iter().find(|target| target.name == request.name);
    if old.is_some() && !request.replace {
        return Err(Failure::new(format!("target {} already exists", request.name))
            .advice("choose another name, or change it with --replace and --password-file"));
    }
    // The repository may be created with it even if the response never arrives.
    if is_generated {
        errln!("Store this password outside the fleet. It is not shown again, and no backup can be read without it.");
        match output {
            ResultFormat::Text => outln!("password: {}", request.repository.password)?,
            ResultFormat::Json => errln!("password: {}", request.repository.password),
        }
    }
    let added = client.post_patiently::<Target>(&["volume-targets"], &request).await;
    let target = added.map_err(|refusal| match refusal {
        Refusal::Invalid(_) => refusal.into_failure(),
        _ if is_generated => refusal.into_failure().advice(
            "an existing repository needs its own password in --password-file; if this attempt has created it, that is \
             the one above",
        ),
        _ => refusal.into_failure(),
    })?;
    if old.is_some_and(|old| old.has_server_backups) && !target.has_server_backups {
        errln!(
            "warning: the server no longer uploads its own backups there, because --server-password-file is not set"
        );
    }
    if old.is_some_and(|old| old.is_pruned_by_servers) && !target.is_pruned_by_servers {
        errln!("warning: the hosts delete its snapshots now, because no --prune option is set");
    }
    if old.is_none() && !target.is_pruned_by_servers {
        errln!(
            "note: every host can read and delete the backups in this target; to prevent deletion, use append-only \
             REST or S3 storage with --prune-env-file or --prune-repository"
        );
    }
    if let Some(host) = &target.only_on {
        errln!("warning: {host} has this directory and another host does not; is the share mounted on every host?");
    }
    match output {
        ResultFormat::Text => outln!("{}: {}", target.name, if old.is_some() { "replaced" } else { "added" }),
        ResultFormat::Json => out(&json(&target)?),
    }
}

fn read(path: &Path) -> Result<String, Failure> {
    let (action, mut text) = (format!("read {}", path.display()), String::new());
    File::open(path).and_then(|file| file.take(FILE_MAX_BYTES as u64 + 1).read_to_string(&mut text)).cannot(&action)?;
    if text.len() > FILE_MAX_BYTES {
        return Err(Failure::new(format!("cannot {action}: it is larger than {} KiB", FILE_MAX_BYTES >> 10)));
    }
    Ok(text)
}

/// No error quotes the file, because any part of it can be a secret.
fn variables(path: &Path) -> Result<BTreeMap<String, String>, Failure> {
    let parsed = dotenv::parse(&read(path)?, dotenv::Style::Compose, &|_| None, FILE_MAX_BYTES);
    let invalid = |why: &str| Failure::new(format!("cannot read {}: {why}", path.display()));
    if let Some(fault) = parsed.faults.first() {
        return Err(invalid(&format!("line {} is not NAME=VALUE", fault.line)));
    }
    if !parsed.unset.is_empty() {
        return Err(invalid("a value contains `$`").advice("put the value in single quotes"));
    }
    let pairs = parsed.pairs.into_iter().map(|(name, value)| Some((name, value?)));
    pairs.collect::<Option<_>>().ok_or_else(|| invalid("a line is not NAME=VALUE"))
}
