//! Reading a unit's log: the last lines, then what comes, across rotations.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::sys::inotify::AddWatchFlags;
use remuda_sys::directory::Watch;
use tokio::sync::mpsc;

use super::hold::log_files;
use crate::log::LogChunk;

/// Lines on their way to a reader; a slow one makes the reading wait, never the unit.
const LINES_IN_FLIGHT: usize = 256;

/// Starts reading; the channel closes at the end, or when the unit is removed.
pub(super) fn read(path: &Path, follow: bool, tail: u32) -> io::Result<mpsc::Receiver<LogChunk>> {
    let (sender, receiver) = mpsc::channel(LINES_IN_FLIGHT);
    let watch = if follow { Some(watch(path)?) } else { None };
    let mut reader = Reader { path: path.to_path_buf(), file: None };
    let lines = reader.last_lines(tail)?;
    tokio::spawn(async move {
        for line in lines {
            if sender.send(line).await.is_err() {
                return;
            }
        }
        if let Some(watch) = watch {
            let _ = follow_from(reader, watch, sender).await;
        }
    });
    Ok(receiver)
}

async fn follow_from(mut reader: Reader, watch: Watch, sender: mpsc::Sender<LogChunk>) -> io::Result<()> {
    loop {
        for line in reader.new_lines()? {
            if sender.send(line).await.is_err() {
                return Ok(());
            }
        }
        tokio::select! {
            () = sender.closed() => return Ok(()),
            changed = watch.changed() => changed?,
        }
        if !reader.path.parent().is_some_and(Path::exists) {
            return Ok(());
        }
    }
}

struct Reader {
    path: PathBuf,
    /// The current file, read up to its last whole line.
    file: Option<(BufReader<File>, Vec<u8>)>,
}

impl Reader {
    /// The last `tail` lines (0 = all), leaving the current file at its end.
    fn last_lines(&mut self, tail: u32) -> io::Result<VecDeque<LogChunk>> {
        let limit = if tail == 0 { usize::MAX } else { tail as usize };
        let mut last = VecDeque::new();
        for path in log_files(&self.path) {
            let mut file = (BufReader::new(File::open(&path)?), Vec::new());
            while let Some(line) = next_line(&mut file)? {
                last.extend(LogChunk::parse(&line));
                if last.len() > limit {
                    last.pop_front();
                }
            }
            if path == self.path {
                self.file = Some(file);
            }
        }
        Ok(last)
    }

    /// Whole lines since the last reading; a rotated file is read to its end first.
    fn new_lines(&mut self) -> io::Result<Vec<LogChunk>> {
        let mut lines = Vec::new();
        loop {
            if let Some(file) = &mut self.file {
                while let Some(line) = next_line(file)? {
                    lines.extend(LogChunk::parse(&line));
                }
            }
            match File::open(&self.path) {
                Ok(file) if !self.is_current(&file)? => self.file = Some((BufReader::new(file), Vec::new())),
                Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
                _ => return Ok(lines),
            }
        }
    }

    fn is_current(&self, file: &File) -> io::Result<bool> {
        let Some((open, _)) = &self.file else { return Ok(false) };
        Ok(open.get_ref().metadata()?.ino() == file.metadata()?.ino())
    }
}

/// A whole line without its newline; what is not whole yet is kept for the next call.
fn next_line((reader, partial): &mut (BufReader<File>, Vec<u8>)) -> io::Result<Option<Vec<u8>>> {
    // The writer cuts lines at 16 KB: more than this is no log of ours.
    let mut limited = reader.by_ref().take(64 << 10);
    limited.read_until(b'\n', partial)?;
    if !partial.ends_with(b"\n") {
        return Ok(None);
    }
    Ok(Some(std::mem::take(partial)))
}

/// Tells when anything in the log's directory was written, rotated or removed.
fn watch(log: &Path) -> io::Result<Watch> {
    let events = AddWatchFlags::IN_MODIFY
        | AddWatchFlags::IN_CREATE
        | AddWatchFlags::IN_MOVED_TO
        | AddWatchFlags::IN_DELETE_SELF;
    Watch::of(&[log.parent().unwrap_or(Path::new("/"))], events)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::Stream;

    #[test]
    fn a_line_is_read_with_its_time_and_stream() {
        let line = LogChunk::parse(b"1700000000123 e something  broke\n");
        let wanted =
            LogChunk { stream: Stream::Stderr, time_ms: 1_700_000_000_123, bytes: b"something  broke\n".to_vec() };
        assert_eq!(line, Some(wanted));
        assert_eq!(LogChunk::parse(b"nonsense\n"), None);
    }

    #[test]
    fn released_log_lines_are_read() {
        let chunk = LogChunk::parse(&remuda_compat::agent::files()["units/local-exited-1/log"]).expect("a line");
        assert_eq!((chunk.stream, chunk.bytes.as_slice()), (Stream::Stdout, &b"goodbye\n"[..]));
    }
}
