//! The framing of streamed responses.

/// Stream numbers in the header of a frame.
pub(crate) const STDOUT: u8 = 1;
pub(crate) const STDERR: u8 = 2;

pub(crate) fn content_type(has_tty: bool) -> &'static str {
    if has_tty { "application/vnd.docker.raw-stream" } else { "application/vnd.docker.multiplexed-stream" }
}

/// A terminal has one stream, and its output has no headers. `bytes` is one line or one message of an agent.
pub(crate) fn frame(has_tty: bool, stream: u8, bytes: &[u8]) -> Vec<u8> {
    let header = [[stream, 0, 0, 0], (bytes.len() as u32).to_be_bytes()].concat();
    [if has_tty { &[] } else { &header[..] }, bytes].concat()
}

/// Collects whole lines from the chunks of a response. The REST API limits their length.
#[derive(Default)]
pub(crate) struct Lines(Vec<u8>);

impl Lines {
    /// The lines that `chunk` completes, with their newlines.
    pub fn push(&mut self, chunk: &[u8]) -> Vec<Vec<u8>> {
        self.0.extend_from_slice(chunk);
        let whole = self.0.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let lines: Vec<u8> = self.0.drain(..whole).collect();
        lines.split_inclusive(|byte| *byte == b'\n').map(<[u8]>::to_vec).collect()
    }
}
