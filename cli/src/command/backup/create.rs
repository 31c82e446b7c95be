//! `remuda backup`: downloads a backup, encrypts it if asked, verifies it and only then gives it its name.

use std::fs::File;
use std::io::{ErrorKind, Seek, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use futures::StreamExt;
use remuda_api::units;
use remuda_backup::{Error, Manifest};
use tempfile::NamedTempFile;
use tokio::signal::unix::{SignalKind, signal};

use super::passphrase;
use super::summary::{Format, Summary, progress};
use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::listing::{json, out};

pub const EXAMPLES: &str = "Examples:
  remuda backup fleet.backup
  remuda backup fleet.backup --encrypt                          ask for a passphrase
  remuda backup fleet.backup --passphrase-file pass --force     for a scheduled job

The backup contains every environment, the CA, the keys, pushed images and the server's options, but no volume data.
Anyone who reads it controls the fleet. It needs an administrator key, and `remuda restore` reads it.";

/// The download fails if the server sends nothing for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(clap::Args)]
pub struct Args {
    /// File to write
    file: PathBuf,
    /// Ask for a passphrase and encrypt the backup with it
    #[arg(long)]
    encrypt: bool,
    /// Encrypt the backup with the passphrase in this file, or on standard input for `-`
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Leave out the layers of pushed images
    #[arg(long)]
    no_images: bool,
    /// Replace the file if it exists, once the new backup is verified
    #[arg(long)]
    force: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    output: Format,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    check_target(&args)?;
    let passphrase = match &args.passphrase_file {
        Some(path) => Some(passphrase::read(path)?),
        None => args.encrypt.then(passphrase::ask_new).transpose()?,
    };
    let encrypted = passphrase.is_some();
    let mut interrupt = signal(SignalKind::interrupt()).cannot("handle signals")?;
    let mut terminate = signal(SignalKind::terminate()).cannot("handle signals")?;
    let interrupted = || Failure::new("interrupted; no backup was written");
    // Dropping the future deletes the temporary file.
    let (manifest, size_bytes) = tokio::select! {
        saved = save(&args, passphrase, client) => saved?,
        _ = interrupt.recv() => return Err(interrupted()),
        _ = terminate.recv() => return Err(interrupted()),
    };
    let summary = Summary::of(&args.file, size_bytes, encrypted, &manifest);
    match args.output {
        Format::Json => out(&json(&summary)?)?,
        Format::Text => summary.print("Saved and verified")?,
    }
    if manifest.missing_image_files > 0 {
        let files = units::counted(manifest.missing_image_files, "file");
        errln!("warning: the server has lost {files} of pushed images, which the backup lacks too; push them again");
    }
    if !encrypted && args.output == Format::Text {
        errln!("Anyone who reads this file controls the fleet. Keep it safe, or use --encrypt.");
    }
    Ok(ExitCode::SUCCESS)
}

fn check_target(args: &Args) -> Result<(), Failure> {
    if args.file == Path::new("-") {
        return Err(Failure::usage(
            "a backup cannot be written to standard output, because it is read back to verify it",
        )
        .advice("give a file name"));
    }
    match args.file.symlink_metadata() {
        Ok(found) if !found.is_file() => {
            Err(Failure::usage(format!("{} is not a regular file", args.file.display())).advice("give a file name"))
        }
        Ok(_) if !args.force => Err(exists(&args.file)),
        _ => Ok(()),
    }
}

fn exists(path: &Path) -> Failure {
    Failure::new(format!("{} already exists", path.display())).advice("choose another name, or replace it with --force")
}

/// Returns the manifest and the size of the file in bytes.
async fn save(args: &Args, passphrase: Option<String>, client: &Client) -> Result<(Manifest, u64), Failure> {
    let action = format!("write {}", args.file.display());
    let dir = args.file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // A temporary file has mode 0600.
    let temporary = NamedTempFile::with_prefix_in(".remuda-backup.partial.", dir).cannot(&action)?;
    let mut file = temporary.as_file().try_clone().cannot(&action)?;
    match &passphrase {
        None => download(args, client, &mut file).await?,
        Some(passphrase) => {
            let mut encryptor = remuda_backup::encrypt(&mut file, passphrase).cannot(&action)?;
            download(args, client, &mut encryptor).await?;
            encryptor.finish().cannot(&action)?;
        }
    }
    let size_bytes = file.stream_position().cannot(&action)?;
    file.sync_all().and_then(|()| file.rewind()).cannot(&action)?;
    let input = progress("Verifying", Some(size_bytes))?.wrap_read(file);
    let verified = tokio::task::spawn_blocking(move || remuda_backup::verify(input, passphrase.as_deref()));
    let manifest = verified.await.cannot("verify the backup")?.map_err(rejected)?.manifest;
    let named = if args.force { temporary.persist(&args.file) } else { temporary.persist_noclobber(&args.file) };
    match named.map_err(|failed| failed.error) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => return Err(exists(&args.file)),
        named => named.and_then(|_| File::open(dir)?.sync_all()).cannot(&action)?,
    }
    Ok((manifest, size_bytes))
}

async fn download(args: &Args, client: &Client, output: &mut impl Write) -> Result<(), Failure> {
    let stalled = |_| Failure::new("the server stopped sending; no backup was written").advice("see the server's log");
    let query = [("images", if args.no_images { "false" } else { "true" })];
    let response = tokio::time::timeout(IDLE_TIMEOUT, client.bytes(&["backup"], &query)).await.map_err(stalled)?;
    let mut chunks = response.map_err(Refusal::into_failure)?;
    let bar = progress("Downloading", None)?;
    while let Some(chunk) = tokio::time::timeout(IDLE_TIMEOUT, chunks.next()).await.map_err(stalled)? {
        let chunk = chunk.map_err(|lost| lost.advice("no backup was written; see the server's log and try again"))?;
        output.write_all(&chunk).cannot(format!("write {}", args.file.display()))?;
        bar.inc(chunk.len() as u64);
    }
    Ok(())
}

fn rejected(error: Error) -> Failure {
    let advice = match &error {
        Error::DamagedImage(_) => {
            "use --no-images, or delete that file from images/blobs on the server and push the image again"
        }
        Error::Newer => "use a client of the server's version",
        _ => "check the disk and the connection, and try again",
    };
    Failure::new(format!("no backup was written: {error}")).advice(advice)
}
