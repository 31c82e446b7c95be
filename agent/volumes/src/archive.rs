//! Writes and reads tar archives of one volume, with GNU tar.

use anyhow::{Context, Result, bail, ensure};
use remuda_api::volume::task::Source;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::mpsc;

use crate::job::Job;
use crate::locks::Access;
use crate::sandbox::{Sandbox, socket_pair};
use crate::store::{Record, Store};
use crate::tree::Directory;
use crate::{source, space};

/// The size of the pieces of an exported archive.
const PIECE_BYTES: usize = 64 << 10;
/// Longer lines of tar's listing are read in parts.
const LINE_MAX_BYTES: u64 = 32 << 10;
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
    loop {
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        if archive.read_buf(&mut piece).await? == 0 {
            break;
        }
        output.send(piece).await.ok().context("the client has disconnected")?;
    }
    let exit = tar.wait().await?;
    // The code 1 means that files changed while they were read.
    let is_complete = exit.code == 0 || (exit.code == 1 && matches!(source, Source::Live(_)));
    ensure!(is_complete, "export volume {name}: {}", exit.summary());
    opened.verify(job).await
}

pub(crate) async fn import(job: &Job, copy: &str, volume: &str, input: mpsc::Receiver<Input>) -> Result<()> {
    let store = Store::create(job).await?;
    let directory = store.begin_new(job, copy, &[volume.to_owned()]).await?.remove(0);
    let listing = space::guard(&directory, extract(job, &directory, input)).await?;
    ensure!(listing.has_entries, "the archive is empty");
    ensure!(listing.has_end_marker, "the archive is truncated: it has no end marker");
    let record = Record { lacks_root: !listing.has_root, time_ms: remuda_sys::clock::now_ms(), ..Record::default() };
    store.complete(job, copy, Some(&directory), record).await
}

async fn extract(job: &Job, directory: &Directory, mut input: mpsc::Receiver<Input>) -> Result<Listing> {
    let mut start = Vec::new();
    while start.len() < GZIP_MAGIC.len() {
        start.extend(next(&mut input).await?.context("the archive is empty")?);
    }
    let is_gzip = start.starts_with(&GZIP_MAGIC);
    let mut tar = Sandbox::new(if is_gzip { &["tar", "gzip"] } else { &["tar"] });
    tar.mount("/volume", directory, Access::Write);
    // With --ignore-zeros, a damaged block of zeros does not end the archive early.
    tar.args(["--extract", "--same-owner", "--same-permissions", "--ignore-zeros", "--verbose", "--block-number"]);
    tar.args(["--warning=no-timestamp", "--warning=no-unknown-keyword"].iter().chain(&PRESERVE));
    tar.args(is_gzip.then_some("--gzip"));
    let ((mut archive, stdin), (listing, stdout)) = (socket_pair()?, socket_pair()?);
    (tar.stdin, tar.stdout) = (Some(stdin), Some(stdout));
    let mut tar = tar.spawn(job).await?;
    let feed = async move {
        let mut piece = Some(start);
        while let Some(bytes) = piece {
            if archive.write_all(&bytes).await.is_err() {
                return Ok(false);
            }
            piece = next(&mut input).await?;
        }
        anyhow::Ok(true)
    };
    let (has_read_all, listing) = tokio::try_join!(feed, Listing::read(listing))?;
    let exit = tar.wait().await?;
    if exit.stderr.contains("Archive is compressed") {
        bail!("the archive is compressed with another method than gzip: decompress it first");
    }
    let is_full = ["No space left", "Wrote only"].iter().any(|sign| exit.stderr.contains(sign));
    ensure!(!is_full, "not enough disk space for the archive's files");
    // tar only warns about these.
    let lost = exit.stderr.lines().find(|line| line.contains("Cannot set") || line.contains("acl_"));
    ensure!(exit.code == 0 && has_read_all, "the archive is damaged or is not a tar archive: {}", exit.summary());
    lost.map_or(Ok(listing), |line| bail!("the attributes of a file cannot be restored: {line}"))
}

/// None at the end of the archive.
async fn next(input: &mut mpsc::Receiver<Input>) -> Result<Option<Vec<u8>>> {
    match input.recv().await.context("the upload of the archive was interrupted")? {
        Input::Bytes(bytes) => Ok(Some(bytes)),
        Input::End => Ok(None),
    }
}

/// What tar's listing shows. tar itself accepts an archive that is cut between two entries.
#[derive(Default)]
struct Listing {
    has_entries: bool,
    has_root: bool,
    has_end_marker: bool,
}

impl Listing {
    async fn read(output: UnixStream) -> Result<Listing> {
        let (mut output, mut listing, mut line) = (BufReader::new(output), Listing::default(), Vec::new());
        while (&mut output).take(LINE_MAX_BYTES).read_until(b'\n', &mut line).await? > 0 {
            match String::from_utf8_lossy(&line).split_once(": ").map(|(_, name)| name.trim_end_matches('\n')) {
                Some("** Block of NULs **") => listing.has_end_marker = true,
                Some("** End of File **") | None => {}
                Some(name) => {
                    listing.has_root |= matches!(name, "." | "./" | "/");
                    (listing.has_entries, listing.has_end_marker) = (true, false);
                }
            }
            line.clear();
        }
        Ok(listing)
    }
}
