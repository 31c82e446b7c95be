//! `remuda support-bundle`: diagnostics in one file, without secrets.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use remuda_output::report::bundle;

use crate::client::Client;
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::listing::outln;

/// Collect diagnostics in an archive, without secrets
#[derive(clap::Args)]
#[command(after_help = "Examples:
  remuda support-bundle
  remuda support-bundle outage.tar.gz

The archive has the status, hosts, services, containers, events, specs and host checks of one environment,
and the logs of the server and the agent if this machine's journal has them.
Variables, commands, service labels and container output are redacted. Names and IP addresses are kept.")]
pub struct Args {
    /// The file to create, or `-` for standard output [default: remuda-support-TIME.tar.gz]
    file: Option<PathBuf>,
    /// The same as FILE
    #[arg(short, long, value_name = "FILE", conflicts_with = "file")]
    output: Option<PathBuf>,
}

pub async fn run(args: Args, client: Result<Client, Failure>) -> Outcome {
    let client = match client {
        Err(failure) if failure.is_usage() => return Err(failure),
        client => client,
    };
    let path = args.file.or(args.output).unwrap_or_else(|| bundle::default_name().into());
    let creating = format!("create {}", path.display());
    if path == Path::new("-") {
        if std::io::stdout().is_terminal() {
            return Err(Failure::usage("the archive is binary: redirect standard output, or name a file"));
        }
        let bundle = bundle::collect(client).await;
        bundle.write(&mut std::io::stdout()).cannot("write to standard output")?;
        return bundle.outcome();
    }
    if path.exists() {
        return Err(Failure::new(format!("{} already exists", path.display())).advice("choose another file name"));
    }
    let mut file = tempfile::NamedTempFile::new_in(Path::new(".").join(&path).with_file_name("")).cannot(&creating)?;
    let bundle = bundle::collect(client).await;
    bundle.write(&mut file).cannot(&creating)?;
    file.persist_noclobber(&path).cannot(&creating)?;
    outln!("{}", path.display())?;
    bundle.outcome()
}
