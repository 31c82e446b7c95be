//! Writes and reads tar archives of one volume, with GNU tar.

mod checksum;
mod listing;

use anyhow::{Context, Result, bail, ensure};
use remuda_api::volume::task::Source;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::mpsc;

use self::checksum::{Verifier, Writer};
use self::listing::Listing;
use crate::job::Job;
use crate::locks::Access;
use crate::sandbox::{Sandbox, socket_pair};
use crate::store::{Record, Store};
use crate::tree::Directory;
use crate::{source, space};

/// The size of the pieces of an archive.
const PIECE_BYTES: usize = 64 << 10;
/// Limits the depth of the selected directory of an import.
const DIRECTORY_MAX_BYTES: usize = 1000;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// Docker sets SELinux labels itself, and Linux cannot store the attributes of other systems.
const PRESERVE: [&str; 10] = [
    "--directory=/volume",
    "--file=-",
    "--numeric-owner",
    "--acls",
    "--xattrs",
    "--xattrs-include=user.*",
    "--xattrs-include=trusted.*",
    "--xattrs-include=security.*",
    "--xattrs-include=system.posix_acl_*",
    "--xattrs-exclude=security.selinux",
];

/// A part of an imported archive.
#[derive(Debug)]
pub enum Input {
    Bytes(Vec<u8>),
    /// The client has sent all of it.
    End,
}

pub(crate) async fn export(job: &Job, source: &Source, output: &mpsc::Sender<Vec<u8>>) -> Result<()> {
    let opened = source::open(job, source).await?;
    let [(name, directory)] = opened.volumes.as_slice() else { bail!("an archive has exactly one volume") };
    let ((mut archive, stdout), mut tar) = (socket_pair()?, Sandbox::new(&["tar"]));
    tar.mount("/volume", directory, Access::Read);
    tar.args(["--create", "--format=posix", "--sparse", "--blocking-factor=128"].iter().chain(&PRESERVE).chain(&["."]));
    tar.stdout = Some(stdout);
    let mut tar = tar.spawn(job).await?;
    let send = |bytes: Vec<u8>| async { output.send(bytes).await.ok().context("the client has disconnected") };
    let (mut checksum, start) = Writer::start();
    send(start).await?;
    while let Some(piece) = read_piece(&mut archive).await? {
        checksum.add(&piece);
        send(piece).await?;
    }
    let exit = tar.wait().await?;
    // The code 1 means that files changed while they were read.
    let is_complete = exit.code == 0 || (exit.code == 1 && matches!(source, Source::Live(_)));
    ensure!(is_complete, "export volume {name}: {}", exit.summary());
    opened.verify(job).await?;
    send(checksum.finish()).await
}

/// With `selected`, that directory of the archive becomes the volume.
pub(crate) async fn import(
    job: &Job,
    copy: &str,
    volume: &str,
    selected: Option<&str>,
    input: mpsc::Receiver<Input>,
) -> Result<()> {
    let root = selected.map(parse_directory).transpose()?.unwrap_or_default();
    let store = Store::create(job).await?;
    let mut directory = store.begin_new(job, copy, &[volume.to_owned()]).await?.remove(0);
    // Everything is extracted, because a selected file can be a hard link to any other.
    if !root.is_empty() {
        directory = store.scratch(job).await?;
    }
    let listing = space::guard(&directory, extract(job, &directory, &root, input)).await?;
    if let Some((name, parents)) = root.split_last() {
        let parent = directory.descend(&root)?.and(directory.descend(parents)?);
        let parent = parent.with_context(|| format!("the archive has no directory {}", root.join("/")))?;
        store.adopt(job, copy, volume, parent, (*name).to_owned()).await?;
    }
    let record = Record { lacks_root: !listing.has_root, time_ms: remuda_sys::clock::now_ms(), ..Record::default() };
    store.complete(job, copy, Some(&directory), record).await
}

fn parse_directory(path: &str) -> Result<Vec<&str>> {
    let names: Vec<&str> = listing::names(path).collect();
    let is_plain = !path.is_empty() && path.len() <= DIRECTORY_MAX_BYTES && !path.contains(char::is_control);
    ensure!(is_plain && !names.contains(&".."), "{path:?} is not the path of a directory inside an archive");
    Ok(names)
}

async fn extract(job: &Job, directory: &Directory, root: &[&str], input: mpsc::Receiver<Input>) -> Result<Listing> {
    let mut tar = Sandbox::new(&["tar"]);
    tar.mount("/volume", directory, Access::Write);
    // With --ignore-zeros, a damaged block of zeros does not end the archive early.
    tar.args(["--extract", "--same-owner", "--same-permissions", "--ignore-zeros", "--verbose", "--block-number"]);
    tar.args(["--warning=no-timestamp", "--warning=no-unknown-keyword"].iter().chain(&PRESERVE));
    let ((mut archive, stdin), (listing, stdout)) = (socket_pair()?, socket_pair()?);
    (tar.stdin, tar.stdout) = (Some(stdin), Some(stdout));
    let mut tar = tar.spawn(job).await?;
    let (plain, mut pieces) = mpsc::channel::<Vec<u8>>(1);
    // None if tar has stopped reading.
    let feed = async move {
        let mut checksum = Verifier::default();
        while let Some(bytes) = pieces.recv().await {
            checksum.add(&bytes);
            for piece in bytes.chunks(PIECE_BYTES) {
                // tar can fill the reserve of a small disk between two checks of the guard.
                space::require(directory, PIECE_BYTES as u64)?;
                if archive.write_all(piece).await.is_err() {
                    return Ok(None);
                }
            }
        }
        anyhow::Ok(Some(checksum))
    };
    let ((), checksum, listing) = tokio::try_join!(decompress(job, input, plain), feed, Listing::read(listing, root))?;
    let exit = tar.wait().await?;
    if exit.stderr.contains("Archive is compressed") {
        bail!("the archive is compressed with another method than gzip: decompress it first");
    }
    let is_full = ["No space left", "Wrote only"].iter().any(|sign| exit.stderr.contains(sign));
    ensure!(!is_full, "not enough disk space for the archive's files");
    let checksum = checksum.filter(|_| exit.code == 0);
    let checksum =
        checksum.with_context(|| format!("the archive is damaged or is not a tar archive: {}", exit.summary()))?;
    ensure!(listing.has_entries, "the archive is empty");
    checksum.finish(listing.end_block.context("the archive is truncated: it has no end marker")?)?;
    // tar only warns about these.
    let lost = exit.stderr.lines().find(|line| line.contains("Cannot set") || line.contains("acl_"));
    lost.map_or(Ok(listing), |line| bail!("the attributes of a file cannot be restored: {line}"))
}

/// Passes the input on, through gzip if it is compressed. It ends early if `plain` is closed.
async fn decompress(job: &Job, mut input: mpsc::Receiver<Input>, plain: mpsc::Sender<Vec<u8>>) -> Result<()> {
    let mut start = Vec::new();
    while start.len() < GZIP_MAGIC.len() {
        start.extend(next(&mut input).await?.context("the archive is empty")?);
    }
    let (is_gzip, mut piece) = (start.starts_with(&GZIP_MAGIC), Some(start));
    if !is_gzip {
        while let Some(bytes) = piece
            && plain.send(bytes).await.is_ok()
        {
            piece = next(&mut input).await?;
        }
        return Ok(());
    }
    let ((mut compressed, stdin), (mut output, stdout)) = (socket_pair()?, socket_pair()?);
    let mut gzip = Sandbox::new(&["gzip"]);
    gzip.args(["--decompress"]);
    (gzip.stdin, gzip.stdout) = (Some(stdin), Some(stdout));
    let mut gzip = gzip.spawn(job).await?;
    let feed = async move {
        while let Some(bytes) = piece
            && compressed.write_all(&bytes).await.is_ok()
        {
            piece = next(&mut input).await?;
        }
        anyhow::Ok(())
    };
    let drain = async move {
        while let Some(bytes) = read_piece(&mut output).await? {
            if plain.send(bytes).await.is_err() {
                return Ok(false);
            }
        }
        anyhow::Ok(true)
    };
    let ((), is_drained) = tokio::try_join!(feed, drain)?;
    let exit = gzip.wait().await?;
    ensure!(exit.code == 0 || !is_drained, "the archive is damaged: {}", exit.summary());
    Ok(())
}

/// None at the end of a program's output.
async fn read_piece(output: &mut UnixStream) -> Result<Option<Vec<u8>>> {
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    Ok((output.read_buf(&mut piece).await? > 0).then_some(piece))
}

/// None at the end of the archive.
async fn next(input: &mut mpsc::Receiver<Input>) -> Result<Option<Vec<u8>>> {
    match input.recv().await.context("the upload of the archive was interrupted")? {
        Input::Bytes(bytes) => Ok(Some(bytes)),
        Input::End => Ok(None),
    }
}
