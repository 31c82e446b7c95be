//! `remuda recover`: repairs that root runs on the server's host.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use remuda_orchestrator::data_dir::ADMIN_KEY_FILE;
use remuda_orchestrator::recover::{self, KeyValid, LostKey};

use crate::client::connection::LocalServer;
use crate::command::local::server::AGENT_DIR;
use crate::command::local::supervisor::JOINED_FILE;
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::confirm::{Confirm, Impact};
use crate::output::listing::outln;

pub const EXAMPLES: &str = "Examples:
  sudo remuda recover admin-key      all administrator keys are lost
  sudo remuda recover secrets-key    secrets.key is lost, and there is no backup
  sudo remuda recover new-fleet      state.redb is lost or damaged, and there is no backup
  sudo remuda recover quorum         half or more of several servers are lost for good

Run these commands on the server's host. If you have a backup or a snapshot, `remuda restore` loses less.";

#[derive(clap::Subcommand)]
pub enum Command {
    /// Create a new administrator key in admin.key; the server may be running
    #[command(after_help = "Examples:
  sudo remuda recover admin-key
  sudo remuda recover admin-key --data-dir /srv/remuda

Existing keys stay valid until you revoke them with `remuda key rm`.")]
    AdminKey(Directory),
    /// Continue without a lost secrets.key, giving up the stored secrets, configs, registry passwords and catalog data
    #[command(after_help = "Examples:
  sudo remuda recover secrets-key

The server must be stopped. Only environments whose key is missing, damaged or wrong are changed.")]
    SecretsKey(Confirmed),
    /// Move the server's files aside, so that its next start creates a new, empty fleet
    #[command(after_help = "Examples:
  sudo remuda recover new-fleet

The server must be stopped. No file is deleted.
Every host must leave and join again, which deletes its containers and abandons their anonymous volumes.")]
    NewFleet(Confirmed),
    /// Make this server the only one, after half or more of the servers were lost for good
    #[command(after_help = "Examples:
  sudo systemctl stop remuda-server
  sudo remuda recover quorum
  sudo systemctl start remuda-server

All servers must be stopped. Run the command on one of them, preferably the last leader.
Containers keep running. Afterwards, add servers again with `remuda node promote`.")]
    Quorum(Confirmed),
}

#[derive(clap::Args)]
pub struct Directory {
    /// The server's data directory [default: the one that `remuda init` set up, or /var/lib/remuda]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

#[derive(clap::Args)]
pub struct Confirmed {
    #[command(flatten)]
    directory: Directory,
    #[command(flatten)]
    confirm: Confirm,
}

impl Directory {
    fn path(self) -> PathBuf {
        self.data_dir.unwrap_or_else(|| LocalServer::find().data_dir)
    }
}

pub fn run(command: Command) -> Outcome {
    match command {
        Command::AdminKey(directory) => admin_key(&directory.path())?,
        Command::SecretsKey(args) => secrets_key(&args.directory.path(), args.confirm)?,
        Command::NewFleet(args) => new_fleet(&args.directory.path(), args.confirm)?,
        Command::Quorum(args) => quorum(&args.directory.path(), args.confirm)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Without a terminal, a repair that loses data needs `--yes`.
fn require_consent(confirm: Confirm, impact: Impact, question: &str) -> Result<(), Failure> {
    let is_destructive = impact.is_destructive;
    let was_asked = confirm.check(Ok(impact), question)?;
    if is_destructive && !was_asked && !confirm.yes {
        return Err(Failure::usage("there is no terminal to confirm this, so nothing was changed").advice("add --yes"));
    }
    Ok(())
}

fn admin_key(data_dir: &Path) -> Result<(), Failure> {
    let path = data_dir.join(ADMIN_KEY_FILE);
    match recover::admin_key(data_dir).cannot("create an administrator key")? {
        KeyValid::Now => outln!("Created an administrator key in {}.", path.display())?,
        KeyValid::AtNextStart => {
            outln!("Created an administrator key. The server writes it to {} when you start it.", path.display())?;
        }
    }
    outln!("Existing keys stay valid: `remuda key ls` lists them, and `remuda key rm NAME` revokes one.")
}

fn secrets_key(data_dir: &Path, confirm: Confirm) -> Result<(), Failure> {
    let ask = |lost: &[LostKey]| {
        let line = |key: &LostKey| match &key.unreadable {
            Some(names) => format!("Environment {} loses {names}", key.environment),
            None => format!("Environment {} has no encrypted data and loses nothing", key.environment),
        };
        let is_destructive = lost.iter().any(|key| key.unreadable.is_some());
        let impact = Impact { lines: lost.iter().map(line).collect(), is_destructive };
        let answer = require_consent(confirm, impact, "Continue without the original key?");
        answer.map_err(|failure| std::io::Error::other(failure.to_string()).into())
    };
    let runtime = tokio::runtime::Builder::new_current_thread().build().cannot("start")?;
    if runtime.block_on(recover::secrets_key(data_dir, ask)).cannot("replace the secrets key")?.is_empty() {
        return outln!("Every environment has a working secrets key; nothing was changed.");
    }
    outln!("The server can start again, and running containers are not affected.")?;
    outln!(
        "Run `remuda up` for each stack that has secrets or configs, remove and recreate the others, and log in to registries again."
    )
}

fn quorum(data_dir: &Path, confirm: Confirm) -> Result<(), Failure> {
    let ask = |others: &[String]| {
        let mut lines: Vec<String> = others.iter().map(|other| format!("The server at {other} is removed.")).collect();
        lines.push("Changes and pushed images that had not reached this server are lost.".to_owned());
        let answer =
            require_consent(confirm, Impact { lines, is_destructive: true }, "Continue with only this server?");
        answer.map_err(|failure| std::io::Error::other(failure.to_string()).into())
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().cannot("start")?;
    runtime
        .block_on(remuda_orchestrator::servers::local::recover_quorum(data_dir, ask))
        .cannot("recover the quorum")?;
    outln!("This server is now the only one. Start it before any other server, for example with:")?;
    outln!("  systemctl start remuda-server")?;
    outln!(
        "If `remuda hosts` then reports that the store is older than a host's assignment, run `remuda resync accept`."
    )
}

fn new_fleet(data_dir: &Path, confirm: Confirm) -> Result<(), Failure> {
    let lines = vec![
        "The new fleet has no stacks, secrets, API keys or hosts.".to_owned(),
        "Every host must leave and join again, which deletes its containers and abandons their anonymous volumes."
            .to_owned(),
    ];
    require_consent(confirm, Impact { lines, is_destructive: true }, "Give up the existing fleet?")?;
    let Some(previous) = recover::new_fleet(data_dir).cannot("move the server's files aside")? else {
        return outln!("{} contains no server files; nothing was changed.", data_dir.display());
    };
    outln!("Moved the server's files to {}. Its next start creates a new fleet.", previous.display())?;
    let agent_dir = data_dir.join(AGENT_DIR);
    if agent_dir.join(JOINED_FILE).exists() {
        outln!(
            "Before that, leave the old fleet, which deletes this host's containers and abandons their anonymous volumes:"
        )?;
        outln!("  remuda leave --force --data-dir {}", agent_dir.display())?;
    }
    Ok(())
}
