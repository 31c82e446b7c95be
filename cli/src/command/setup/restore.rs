//! `remuda restore`: verifies a backup, installs it on this host and starts the server.

mod options;
mod report;
mod service;

use std::fs::File;
use std::io::{Read, Seek};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use remuda_agent::{AgentOptions, AssignmentSource};
use remuda_orchestrator::backup::restore::{self, Verified};

use self::options::{Choice, Flags, Machine};
use self::report::Report;
use self::service::Service;
use super::host;
use crate::client::connection::CA_FILE;
use crate::command::backup::passphrase;
use crate::command::backup::summary::{Format, Summary, progress};
use crate::command::local::server::AGENT_DIR;
use crate::command::local::supervisor::JOINED_FILE;
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::listing::{json, out};

pub const EXAMPLES: &str = "Examples:
  remuda restore fleet.backup --check                     verify the file and change nothing
  sudo remuda restore fleet.backup                        restore the server and start it under systemd
  sudo remuda restore fleet.backup --advertise 192.0.2.9 --no-agent
  remuda restore fleet.backup --data-dir /srv/remuda      restore the files and print the command that starts the server

The server must be stopped, here and on its previous machine. The backup is verified before anything is changed, and
existing server files are moved aside. The flags of `remuda server` override the saved ones. If the command is
interrupted, run it again.";

/// The CA that an agent trusts, in its data directory.
const AGENT_CA_FILE: &str = "agent-ca.crt";
/// The files in which an agent and a server keep the CAs that rotations have replaced.
const AGENT_PREVIOUS_FILE: &str = "agent.previous";
const CA_KEY_FILE: &str = "ca.key";
const ROTATED_SINCE: &str = "the CA was rotated after this backup: run `remuda reconnect ADDRESS --previous-ca` on every \
    host, including this one, and then `remuda ca rotate`";

#[derive(clap::Args)]
#[group(id = "restore")]
pub struct Args {
    /// A file from `remuda backup`, or a snapshot from the server's directory `snapshots`
    file: PathBuf,
    /// Only verify the backup and show what it contains
    #[arg(long)]
    check: bool,
    /// File that contains the backup's passphrase, or `-` for standard input [default: ask on the terminal]
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Do not run the host checks of `remuda doctor`
    #[arg(long)]
    skip_checks: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    output: Format,
    #[command(flatten, next_help_heading = "Server options")]
    server: Flags,
}

/// An open backup file.
struct Source {
    file: File,
    size_bytes: u64,
    passphrase: Option<String>,
}

pub async fn run(args: Args) -> Outcome {
    if args.check && !args.server.words_except(&["data-dir"]).is_empty() {
        return Err(Failure::usage("--check starts no server, so it takes no server options"));
    }
    if args.server.cluster.join.is_some() {
        return Err(Failure::usage("a restored server starts alone: omit --join, and add servers afterwards"));
    }
    let source = Source::open(&args)?;
    let verified = restore::verify(source.reader("Verifying")?, source.passphrase.as_deref())
        .cannot(format!("use {}", args.file.display()))
        .map_err(|failure| failure.advice("nothing was changed"))?;
    let summary = Summary::of(&args.file, source.size_bytes, source.passphrase.is_some(), verified.manifest());
    match (args.check, args.output) {
        (true, Format::Json) => out(&json(&summary)?)?,
        (true, Format::Text) => summary.print("Verified")?,
        (false, _) => install(&args, &source, &verified, summary).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Whether `file` contains one of the backup's CA certificates, as PEM or inside a JSON string.
fn has_certificate_of(file: &Path, backup: &Verified) -> bool {
    let text = std::fs::read_to_string(file).unwrap_or_default().replace("\\n", "\n");
    backup
        .ca_pem()
        .split_inclusive("-----END CERTIFICATE-----")
        .map(str::trim)
        .any(|pem| !pem.is_empty() && text.contains(pem))
}

async fn install(args: &Args, source: &Source, verified: &Verified, summary: Summary) -> Result<(), Failure> {
    let (data_dir, service) = Service::find(&args.server)?;
    let agent_dir = data_dir.join(AGENT_DIR);
    let is_member = agent_dir.join(JOINED_FILE).exists();
    let is_other_fleet = |ca: &Path, earlier: &str| {
        ca.exists() && !has_certificate_of(ca, verified) && !has_certificate_of(&ca.with_file_name(earlier), verified)
    };
    let configured = service.as_ref().and_then(|service| service.configured.clone());
    let machine = Machine {
        configured: configured.filter(|_| !is_other_fleet(&data_dir.join(CA_FILE), CA_KEY_FILE)),
        is_member,
        has_agent_service: service.as_ref().is_some_and(|service| service.has_agent_service),
    };
    let Choice { flags, advertise, mut warnings } = options::choose(&args.server, verified.manifest(), &machine)?;
    flags.snapshots().check().map_err(|why| Failure::usage(why.to_string()))?;
    if is_member && !flags.no_agent && is_other_fleet(&agent_dir.join(AGENT_CA_FILE), AGENT_PREVIOUS_FILE) {
        return Err(Failure::new("this host is a member of another fleet; nothing was changed").advice(format!(
            "add --no-agent, or first run `remuda leave --force --data-dir {}`, which deletes this host's \
             containers and abandons their anonymous volumes",
            agent_dir.display()
        )));
    }
    let previous = agent_dir.join(AGENT_PREVIOUS_FILE);
    if has_certificate_of(&previous, verified) && !has_certificate_of(&agent_dir.join(AGENT_CA_FILE), verified) {
        warnings.push(ROTATED_SINCE.to_owned());
    }
    let agent = flags.host.options(agent_dir.clone(), AssignmentSource::File(agent_dir))?;
    if !is_member && !flags.no_agent {
        warnings.extend(check_new_host(verified, &agent, service.is_some() && !args.skip_checks).await?);
    }
    let unit = service.as_ref().map(|service| service.prepare(&flags, advertise, &data_dir, &agent)).transpose()?;

    let restored = verified.install(source.reader("Restoring")?, source.passphrase.as_deref(), &data_dir);
    let restored = restored.cannot(format!("restore {}", args.file.display()))?;
    let started = unit.map(service::Configuration::start).transpose();
    let mut report = Report::new(summary, restored, &data_dir, &flags, advertise, warnings);
    report.is_running = matches!(started, Ok(Some(())));
    if service.is_some() {
        report.start_command = "systemctl enable --now remuda-server".into();
    }
    report.print(args.output)?;
    started.map(drop).map_err(|failure| failure.advice("the backup is restored; fix the cause and start the server"))
}

/// Checks the host that the server's own agent will add to the fleet, and returns warnings.
async fn check_new_host(verified: &Verified, agent: &AgentOptions, is_checked: bool) -> Result<Vec<String>, Failure> {
    let Some(state) = verified.states().next() else { return Ok(Vec::new()) };
    let mut warnings = if is_checked { host::check(agent, &state.fleet.pools()).await? } else { Vec::new() };
    if state.node_by_name(&agent.name).is_some() {
        warnings.push(format!(
            "the fleet already has a host named {0}, so this machine runs no containers until you give it another \
             --name or remove that host; `remuda host rm --dead {0}` leaves its volumes' data on the old machine",
            agent.name
        ));
    }
    Ok(warnings)
}

impl Source {
    fn open(args: &Args) -> Result<Source, Failure> {
        let action = format!("read {}", args.file.display());
        let found = args.file.metadata().cannot(&action)?;
        if !found.is_file() {
            return Err(Failure::usage(format!("{} is not a regular file", args.file.display()))
                .advice("give the name of a backup file; it is read twice, so it cannot be a pipe"));
        }
        let file = File::open(&args.file).cannot(&action)?;
        let passphrase = match (remuda_backup::is_encrypted(&file).cannot(&action)?, &args.passphrase_file) {
            (true, Some(path)) => Some(passphrase::read(path)?),
            (true, None) => Some(passphrase::ask("Passphrase")?),
            (false, Some(_)) => {
                errln!("warning: {} is not encrypted, so --passphrase-file is not used", args.file.display());
                None
            }
            (false, None) => None,
        };
        Ok(Source { file, size_bytes: found.len(), passphrase })
    }

    /// The file from its beginning, with a progress bar.
    fn reader(&self, label: &'static str) -> Result<impl Read + '_, Failure> {
        let mut file = &self.file;
        file.rewind().cannot("read the backup")?;
        Ok(progress(label, Some(self.size_bytes))?.wrap_read(file))
    }
}
