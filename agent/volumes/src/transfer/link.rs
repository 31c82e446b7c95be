//! The frames on the connection of a transfer: a kind in one byte, a length in three, and the payload.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::listener::Connection;
use crate::pass::plan::{Contents, Summary};
use crate::pass::rsync::Step;
use crate::sandbox::Exit;

const HEADER_BYTES: usize = 4;
const PAYLOAD_MAX_BYTES: usize = 256 << 10;
/// Each side sends a heartbeat this often, also while it lists files or flushes.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
const SILENCE_LIMIT: Duration = Duration::from_secs(15);

const HEARTBEAT: u8 = 0;
const MESSAGE: u8 = 1;
/// The output of rsync, and its end.
const DATA: u8 = 2;
const END: u8 = 3;

/// The sender's requests, each followed by the receiver's response.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Message {
    Begin {
        task: String,
        volumes: Vec<String>,
    },
    /// For each volume. None if this task has already completed the copy.
    Ready(Option<Vec<Contents>>),
    Plan(Vec<Summary>),
    Accepted,
    /// The streams of both rsync processes follow.
    Run {
        volume: usize,
        step: Step,
        uses_deltas: bool,
    },
    Exited(Exit),
    /// With the point in time of the data, if the copy is complete now.
    Finish {
        time_ms: Option<u64>,
    },
    Flushed,
    /// From the receiver, at any time.
    Failed(String),
}

/// A failure of the connection, after which another attempt may succeed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Broken(pub String);

impl From<std::io::Error> for Broken {
    fn from(error: std::io::Error) -> Broken {
        let is_closed = error.kind() == std::io::ErrorKind::UnexpectedEof;
        Broken(if is_closed { "the other host closed the connection".into() } else { error.to_string() })
    }
}

pub(super) struct Link {
    reader: Reader,
    writer: Writer,
    heartbeats: AbortHandle,
}

struct Reader {
    stream: ReadHalf<Connection>,
    buffer: Vec<u8>,
    heard: Option<Instant>,
}

#[derive(Clone)]
struct Writer(Arc<Mutex<WriteHalf<Connection>>>);

impl Drop for Link {
    fn drop(&mut self) {
        self.heartbeats.abort();
    }
}

impl Writer {
    /// `frame` begins with room for the header.
    async fn write(&self, kind: u8, frame: &mut [u8]) -> Result<(), Broken> {
        let header = (u32::from(kind) << 24) | (frame.len() - HEADER_BYTES) as u32;
        frame[..HEADER_BYTES].copy_from_slice(&header.to_be_bytes());
        let mut stream = self.0.lock().await;
        stream.write_all(frame).await?;
        Ok(stream.flush().await?)
    }
}

impl Reader {
    /// The next frame that is not a heartbeat.
    async fn next(&mut self) -> Result<(u8, &[u8])> {
        loop {
            self.fill(HEADER_BYTES).await?;
            let kind = self.buffer[0];
            let len_bytes = u32::from_be_bytes([0, self.buffer[1], self.buffer[2], self.buffer[3]]) as usize;
            if len_bytes > PAYLOAD_MAX_BYTES {
                bail!("the other host sent an invalid frame");
            }
            self.fill(len_bytes).await?;
            if kind != HEARTBEAT {
                return Ok((kind, &self.buffer[..len_bytes]));
            }
        }
    }

    async fn fill(&mut self, len_bytes: usize) -> Result<(), Broken> {
        let mut filled = 0;
        while filled < len_bytes {
            let read = timeout(SILENCE_LIMIT, self.stream.read(&mut self.buffer[filled..len_bytes])).await;
            match read.map_err(|_| silence())?? {
                0 => return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into()),
                count => filled += count,
            }
        }
        self.heard = Some(Instant::now());
        Ok(())
    }
}

fn silence() -> Broken {
    Broken("the other host does not respond".into())
}

fn parse(kind: u8, payload: &[u8]) -> Result<Message> {
    match serde_json::from_slice(payload) {
        Ok(Message::Failed(error)) if kind == MESSAGE => bail!("on the receiving host: {error}"),
        Ok(message) if kind == MESSAGE => Ok(message),
        _ => Err(unexpected()),
    }
}

pub(super) fn unexpected() -> anyhow::Error {
    anyhow!("the other host sent an unexpected message: run the same version of Remuda on both")
}

impl Link {
    pub fn new(mut connection: Connection) -> Link {
        // The default limit would split each frame into several writes.
        if let Connection::Client(stream) = &mut connection {
            stream.get_mut().1.set_buffer_limit(Some(2 * PAYLOAD_MAX_BYTES));
        }
        let (stream, writer) = tokio::io::split(connection);
        let writer = Writer(Arc::new(Mutex::new(writer)));
        let beating = writer.clone();
        let heartbeats = tokio::spawn(async move {
            while beating.write(HEARTBEAT, &mut [0; HEADER_BYTES]).await.is_ok() {
                tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            }
        });
        let reader = Reader { stream, buffer: vec![0; PAYLOAD_MAX_BYTES], heard: None };
        Link { reader, writer, heartbeats: heartbeats.abort_handle() }
    }

    /// When the last frame arrived.
    pub fn heard(&self) -> Option<Instant> {
        self.reader.heard
    }

    pub async fn send(&self, message: &Message) -> Result<()> {
        let mut frame = vec![0; HEADER_BYTES];
        serde_json::to_writer(&mut frame, message)?;
        Ok(timeout(SILENCE_LIMIT, self.writer.write(MESSAGE, &mut frame)).await.map_err(|_| silence())??)
    }

    pub async fn receive(&mut self) -> Result<Message> {
        let (kind, payload) = self.reader.next().await?;
        parse(kind, payload)
    }

    pub async fn ask(&mut self, message: &Message) -> Result<Message> {
        self.send(message).await?;
        self.receive().await
    }

    /// Sends an error. Closing the connection with unread data could destroy it, so this waits for the peer to close.
    pub async fn fail(mut self, error: &anyhow::Error) {
        if self.send(&Message::Failed(format!("{error:#}"))).await.is_ok() {
            let _ = timeout(SILENCE_LIMIT, tokio::io::copy(&mut self.reader.stream, &mut tokio::io::sink())).await;
        }
    }

    /// Connects a local rsync to the peer's until both have ended. `sent` gets the length of each outgoing frame.
    pub async fn relay(&mut self, rsync: UnixStream, sent: impl Fn(u64)) -> Result<()> {
        let ((mut output, mut input), Link { reader, writer, .. }) = (rsync.into_split(), self);
        let outgoing = async {
            let mut frame = vec![0; HEADER_BYTES + PAYLOAD_MAX_BYTES];
            while let Ok(count @ 1..) = output.read(&mut frame[HEADER_BYTES..]).await {
                writer.write(DATA, &mut frame[..HEADER_BYTES + count]).await?;
                sent(count as u64);
            }
            writer.write(END, &mut frame[..HEADER_BYTES]).await
        };
        let incoming = async {
            loop {
                match reader.next().await? {
                    // If rsync has ended, its exit code explains why.
                    (DATA, bytes) => _ = input.write_all(bytes).await,
                    (END, _) => break,
                    (kind, payload) => return Err(parse(kind, payload).err().unwrap_or_else(unexpected)),
                }
            }
            let _ = input.shutdown().await;
            Ok(())
        };
        tokio::pin!(outgoing, incoming);
        tokio::select! {
            ended = &mut outgoing => {
                ended?;
                incoming.await
            }
            ended = &mut incoming => {
                ended?;
                Ok(timeout(SILENCE_LIMIT, outgoing).await.map_err(|_| silence())??)
            }
        }
    }
}
