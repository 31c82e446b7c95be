//! `remuda volume export` and `import`: the files of a volume as a tar stream.

use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt};
use remuda_api::volume::operation::{OperationState, OperationStep, VolumeExport, VolumeImport, VolumeOperation};
use tempfile::{NamedTempFile, TempPath};
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

use super::operations::{check, start};
use super::snapshots::replacement;
use crate::client::{Client, Refusal};
use crate::command::backup::summary::progress;
use crate::command::result::{ResultArgs, ResultFormat};
use crate::common::failure::{Context, Failure, Outcome};
use crate::follow::operation::{failure, how_to, until};
use crate::output::confirm::Confirm;

const CHUNK_BYTES: usize = 256 << 10;
/// Longer than the server waits for a stream that makes no progress.
const STALL_LIMIT: Duration = Duration::from_secs(11 * 60);
/// After a stream has broken, the server records why within this time.
const CAUSE_LIMIT: Duration = Duration::from_secs(5);

#[derive(clap::Subcommand)]
pub enum Command {
    /// Write the files of a volume to a tar archive
    #[command(after_help = "Examples:
  remuda volume export shop_data shop.tar
  remuda volume export shop_data | zstd > shop.tar.zst
  remuda volume export shop_data old.tar --copy ID      an old copy from `remuda volume inspect`

The archive is one point in time, for which the host needs space for a temporary copy. FILE is created or replaced only
once the archive is complete. An archive on standard output is complete only if the exit code is 0.")]
    Export(ExportArgs),
    /// Replace the files of a volume with those of a tar archive
    #[command(after_help = "Examples:
  remuda volume import shop_data shop.tar
  zstd -dc shop.tar.zst | remuda volume import shop_data --yes
  remuda volume import shop_data other.tar --directory backup/data

The archive is written to a new copy while the containers run. Then they restart on that copy. The replaced data is
kept as an old copy. A truncated archive changes nothing, nor does an export that was altered. Without a terminal,
replacing data needs --yes.")]
    Import(ImportArgs),
}

#[derive(clap::Args)]
pub struct ExportArgs {
    /// Full name of the volume
    volume: String,
    /// File to write [default: standard output]
    file: Option<PathBuf>,
    /// Read the volume directly; this needs no space, but is not one point in time while a container writes
    #[arg(long)]
    live: bool,
    /// Read this old or standby copy instead of the volume
    #[arg(long, value_name = "ID", conflicts_with = "live")]
    copy: Option<String>,
    #[command(flatten)]
    result: ResultArgs,
}

#[derive(clap::Args)]
pub struct ImportArgs {
    /// Full name of the volume
    volume: String,
    /// Uncompressed tar archive to read [default: standard input]
    file: Option<PathBuf>,
    /// The host for a volume that has no data yet [default: the server chooses one]
    #[arg(long)]
    host: Option<String>,
    /// Take only this directory of the archive, which becomes the top of the volume
    #[arg(long, value_name = "PATH")]
    directory: Option<String>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    result: ResultArgs,
}

pub async fn run(command: Command, client: &Client) -> Outcome {
    match command {
        Command::Export(args) => export(args, client).await,
        Command::Import(args) => import(args, client).await,
    }
}

/// `-` means the standard stream.
fn named(file: Option<&Path>) -> Option<&Path> {
    file.filter(|path| *path != Path::new("-"))
}

/// Where an archive is written.
struct Output {
    file: File,
    /// `write NAME`, for errors.
    action: String,
    /// The temporary name of a regular file, and its final one. Dropping it deletes the file.
    names: Option<(TempPath, PathBuf)>,
}

impl Output {
    fn open(path: Option<&Path>) -> Result<Output, Failure> {
        let action = format!("write {}", path.unwrap_or(Path::new("to standard output")).display());
        let (file, names) = match path.map(|path| path.canonicalize().unwrap_or_else(|_| path.to_owned())) {
            None => (io::stdout().as_fd().try_clone_to_owned().cannot(&action)?.into(), None),
            Some(path) if path.metadata().is_ok_and(|found| !found.is_file()) => {
                (std::fs::File::options().write(true).open(path).cannot(&action)?, None)
            }
            Some(path) => {
                let temporary = NamedTempFile::with_prefix_in(".remuda-export.partial.", directory(&path));
                let (file, temporary) = temporary.cannot(&action)?.into_parts();
                (file, Some((temporary, path)))
            }
        };
        if file.is_terminal() {
            return Err(Failure::usage("an archive is not written to a terminal").advice("name a file, or use a pipe"));
        }
        Ok(Output { file: File::from_std(file), action, names })
    }

    async fn complete(self) -> Result<(), Failure> {
        let Some((temporary, path)) = self.names else { return Ok(()) };
        self.file.sync_all().await.cannot(&self.action)?;
        temporary.persist(&path).map_err(|failed| failed.error).cannot(&self.action)?;
        std::fs::File::open(directory(&path)).and_then(|directory| directory.sync_all()).cannot(&self.action)
    }
}

fn directory(path: &Path) -> &Path {
    path.parent().filter(|directory| !directory.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

async fn export(args: ExportArgs, client: &Client) -> Outcome {
    let path = named(args.file.as_deref());
    if path.is_none() && args.result.output == ResultFormat::Json {
        return Err(Failure::usage("`-o json` needs FILE, because the archive would go to standard output too"));
    }
    let output = Output::open(path)?;
    let has_own_file = output.names.is_some();
    let request = VolumeExport { live: args.live, copy: args.copy };
    let started = start(&args.volume, "export", &request, client).await?;
    let transfer = download(started.id.clone(), output, client);
    let ended = accompany(started, OperationStep::Ready, transfer, client).await?;
    // A device such as /dev/stdout may lead to the same place as the summary.
    if has_own_file || args.result.output == ResultFormat::Json { args.result.report(&ended) } else { check(&ended) }
}

async fn download(id: String, mut output: Output, client: &Client) -> Result<(), Failure> {
    let stalled = |_| Failure::new("the server has stopped sending the archive");
    let path = ["volume-operations", &id, "archive"];
    let mut chunks = client.bytes(&path, &[]).await.map_err(Refusal::into_failure)?;
    let (bar, mut writer) = (progress("Downloading", None)?, BufWriter::with_capacity(CHUNK_BYTES, &mut output.file));
    while let Some(chunk) = timeout(STALL_LIMIT, chunks.next()).await.map_err(stalled)? {
        let chunk = chunk.map_err(|lost| lost.advice("the archive is incomplete; run the command again"))?;
        writer.write_all(&chunk).await.cannot(&output.action)?;
        bar.inc(chunk.len() as u64);
    }
    writer.flush().await.cannot(&output.action)?;
    output.complete().await
}

async fn import(args: ImportArgs, client: &Client) -> Outcome {
    let (name, path) = (&args.volume, named(args.file.as_deref()));
    let action = format!("read {}", path.unwrap_or(Path::new("standard input")).display());
    let input = match path {
        Some(path) => std::fs::File::open(path).cannot(&action)?,
        None => io::stdin().as_fd().try_clone_to_owned().cannot(&action)?.into(),
    };
    let metadata = input.metadata().cannot(&action)?;
    if input.is_terminal() || metadata.is_dir() {
        let source = if metadata.is_dir() { "a directory" } else { "a terminal" };
        return Err(Failure::usage(format!("an archive is not read from {source}"))
            .advice(format!("name a tar file, or use a pipe: `tar -C DIRECTORY -c . | remuda volume import {name}`")));
    }
    let impact = replacement(name, args.host.as_deref(), client).await?;
    args.confirm.require(&impact, &format!("Replace the data of {name}?"))?;
    let started = start(name, "import", &VolumeImport { host: args.host, directory: args.directory }, client).await?;
    let id = started.id.clone();
    let transfer = async {
        let bar = progress("Uploading", metadata.is_file().then_some(metadata.len()))?;
        let counter = bar.clone();
        let chunks = chunks(File::from_std(input))
            .inspect(move |chunk| counter.inc(chunk.as_ref().map_or(0, |chunk| chunk.len() as u64)));
        let sent = client.upload_archive(&["volume-operations", &id, "archive"], chunks).await;
        bar.finish_and_clear();
        sent.map_err(Refusal::into_failure)
    };
    args.result.report(&accompany(started, OperationStep::Receiving, transfer, client).await?)
}

fn chunks(file: File) -> impl Stream<Item = io::Result<Bytes>> + Send {
    futures::stream::try_unfold(file, |mut file| async move {
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
        let count = file.read_buf(&mut chunk).await?;
        Ok((count > 0).then(|| (chunk.freeze(), file)))
    })
}

/// Runs `transfer` at `step` of the operation, and returns the operation once it has ended. The operation cannot continue
/// without the transfer, so it is cancelled if that fails or is interrupted.
async fn accompany(
    started: VolumeOperation,
    step: OperationStep,
    transfer: impl Future<Output = Result<(), Failure>>,
    client: &Client,
) -> Result<VolumeOperation, Failure> {
    let (id, mut interrupted) = (started.id.clone(), Box::pin(interruption()?));
    let work = async {
        let operation = until(client, started, |operation| operation.step == step).await?;
        if operation.state != OperationState::Running {
            return Ok(operation);
        }
        match transfer.await {
            Ok(()) => Ok(client.get(&["volume-operations", &id]).await.unwrap_or(operation)),
            Err(broken) => Err(cause(operation, broken, client).await),
        }
    };
    let transferred = tokio::select! {
        transferred = work => transferred,
        () = &mut interrupted => Err(Failure::new(format!("interrupted; operation {id} is cancelled"))),
    };
    if transferred.is_err() {
        // If this does not arrive, the server ends the operation itself when it gets no stream.
        let _ = timeout(CAUSE_LIMIT, client.delete(&["volume-operations", &id])).await;
    }
    let operation = transferred?;
    tokio::select! {
        ended = until(client, operation, |_| false) => ended,
        () = interrupted => Err(Failure::new("detached: the operation continues in the background").advice(how_to(&id))),
    }
}

/// Adds the server's reason to the error of a stream, which an aborted response cannot carry.
async fn cause(operation: VolumeOperation, broken: Failure, client: &Client) -> Failure {
    let ended = timeout(CAUSE_LIMIT, until(client, operation, |_| false)).await;
    let Ok(Ok(ended)) = ended else { return broken };
    let (Some(failure), Some(why)) = (failure(&ended), &ended.message) else { return broken };
    let own = broken.to_string();
    if own.contains(why.as_str()) { failure } else { failure.details([own]) }
}

/// Completes on SIGINT or SIGTERM, which would otherwise leave the temporary file behind.
fn interruption() -> Result<impl Future<Output = ()>, Failure> {
    let listen = |kind| signal(kind).cannot("handle signals");
    let (mut interrupt, mut terminate) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}
