//! The file of one saved log, `NUMBER/log`: a line of JSON that identifies the container, then `TIME_MS o|e TEXT` lines.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use remuda_api::assignment::Container;
use serde::{Deserialize, Serialize};

use crate::log::{LogChunk, Stream};

/// A longer first line is not a header.
const HEADER_BYTES_MAX: u64 = 4096;

/// The container that wrote a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) stack: String,
    pub(super) service: String,
    pub(super) replica: u32,
    pub(super) name: String,
    pub(super) endpoint_id: u32,
    pub(super) spec_revision: u64,
}

impl Origin {
    pub(super) fn of(container: &Container) -> Origin {
        Origin {
            stack: container.stack.clone(),
            service: container.service.clone(),
            replica: container.replica,
            name: container.name.clone(),
            endpoint_id: container.endpoint_id,
            spec_revision: container.spec_revision,
        }
    }
}

fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(number.to_string()).join("log")
}

/// Returns the size of the file in bytes. It is not synced: readers tolerate a file that a crash has cut short.
pub(super) fn write(dir: &Path, number: u64, origin: &Origin, lines: &VecDeque<LogChunk>) -> io::Result<u64> {
    // Logs can contain secrets.
    DirBuilder::new().recursive(true).mode(0o700).create(dir.join(number.to_string()))?;
    let mut file = BufWriter::new(File::create(path(dir, number))?);
    serde_json::to_writer(&mut file, origin)?;
    writeln!(file)?;
    for line in lines {
        write!(file, "{} {} ", line.time_ms, if line.stream == Stream::Stdout { 'o' } else { 'e' })?;
        file.write_all(line.bytes.strip_suffix(b"\n").unwrap_or(&line.bytes))?;
        writeln!(file)?;
    }
    Ok(file.into_inner()?.metadata()?.len())
}

pub(super) fn read(dir: &Path, number: u64) -> io::Result<Vec<LogChunk>> {
    let bytes = fs::read(path(dir, number))?;
    Ok(bytes.split_inclusive(|byte| *byte == b'\n').skip(1).filter_map(LogChunk::parse).collect())
}

pub(super) fn delete(dir: &Path, number: u64) {
    let own = dir.join(number.to_string());
    if let Err(error) = fs::remove_dir_all(&own)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!("cannot delete the saved log {}: {error}", own.display());
    }
}

/// The origin and size in bytes of each file, by number. Files without a valid header are deleted.
pub(super) fn list(dir: &Path) -> BTreeMap<u64, (Origin, u64)> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let Some(number) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
        match header(&path(dir, number)) {
            Ok(header) => drop(files.insert(number, header)),
            Err(_) => delete(dir, number),
        }
    }
    files
}

fn header(path: &Path) -> io::Result<(Origin, u64)> {
    let (file, mut line) = (File::open(path)?, String::new());
    BufReader::new((&file).take(HEADER_BYTES_MAX)).read_line(&mut line)?;
    Ok((serde_json::from_str(&line)?, file.metadata()?.len()))
}
