//! What is read from a unit's log.

/// One line of a unit's output, its newline included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogChunk {
    pub stream: Stream,
    /// Unix milliseconds.
    pub time_ms: u64,
    pub bytes: Vec<u8>,
}

impl LogChunk {
    /// `TIME o TEXT\n`; a damaged line is left out.
    pub(crate) fn parse(line: &[u8]) -> Option<LogChunk> {
        let mut parts = line.splitn(3, |b| *b == b' ');
        let time_ms = std::str::from_utf8(parts.next()?).ok()?.parse().ok()?;
        let stream = match parts.next()? {
            b"o" => Stream::Stdout,
            b"e" => Stream::Stderr,
            _ => return None,
        };
        Some(LogChunk { stream, time_ms, bytes: parts.next()?.to_vec() })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    Stdout,
    Stderr,
}
