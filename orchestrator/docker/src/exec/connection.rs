//! Connects a running command to its client.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures::stream;
use http::{HeaderValue, Response, StatusCode, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use remuda_api::link::FrameKind;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};

use super::table::{Execs, Instance, Stage};
use crate::backend::Backend;
use crate::error::{reply, with_headers};
use crate::stream::{STDERR, STDOUT, content_type, frame};

/// Docker's exit code for a command that could not be run. It also stands for one whose end is unknown.
const FAILED: i32 = 126;
/// How long the client may take to close its half. Closing with unread input would reset the connection and lose output.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a command may be silent after the client has closed its half. Only a write shows whether that client is gone.
const SILENCE_MAX_HOURS: u64 = 6;
const INPUT_CHUNK_BYTES: usize = 32 << 10;

/// A started instance. Dropping it ends the command and stores the exit code.
pub(super) struct Running {
    backend: Arc<dyn Backend>,
    execs: Execs,
    id: String,
    instance: Instance,
    output: mpsc::Receiver<FrameKind>,
    exit_code: i32,
}

impl Drop for Running {
    fn drop(&mut self) {
        let stage = Stage::Finished(self.exit_code);
        drop(self.execs.with(&self.id, self.backend.now_ms(), |instance| instance.stage = stage));
    }
}

impl Running {
    pub fn new(
        backend: Arc<dyn Backend>,
        execs: Execs,
        id: &str,
        instance: Instance,
        output: mpsc::Receiver<FrameKind>,
    ) -> Running {
        Running { backend, execs, id: id.to_owned(), instance, output, exit_code: FAILED }
    }

    /// The next bytes for the client, or None at the end.
    async fn next(&mut self) -> Option<Vec<u8>> {
        let Instance { has_tty, has_stdout, has_stderr, .. } = self.instance;
        loop {
            match self.output.recv().await? {
                FrameKind::Stdout(bytes) if has_stdout => return Some(frame(has_tty, STDOUT, &bytes)),
                FrameKind::Stderr(bytes) if has_stderr => return Some(frame(has_tty, STDERR, &bytes)),
                FrameKind::Error(why) => {
                    self.output.close();
                    return Some(frame(has_tty, STDERR, format!("{why}\r\n").as_bytes()));
                }
                FrameKind::Exit(code) => {
                    self.exit_code = code;
                    return None;
                }
                _ => {}
            }
        }
    }

    pub async fn respond(
        mut self,
        input: mpsc::Sender<FrameKind>,
        upgrade: Option<OnUpgrade>,
        is_detached: bool,
    ) -> Response<Body> {
        // A terminal would receive the end of input as Ctrl-D.
        if !self.instance.has_tty && (is_detached || !self.instance.has_stdin) {
            drop(input.send(FrameKind::StdinEnd(true)).await);
        }
        let content_type = content_type(self.instance.has_tty);
        if is_detached {
            tokio::spawn(async move { while self.next().await.is_some() {} });
            return reply(StatusCode::OK, &Value::Null).map(Body::from);
        }
        let Some(upgrade) = upgrade else {
            let frames = stream::unfold(self, |mut running| async move {
                Some((Ok::<_, axum::Error>(running.next().await?), running))
            });
            return with_headers(StatusCode::OK, content_type, Body::from_stream(frames));
        };
        tokio::spawn(self.relay(input, upgrade));
        let mut response = with_headers(StatusCode::SWITCHING_PROTOCOLS, content_type, Body::empty());
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        response.headers_mut().insert(header::UPGRADE, HeaderValue::from_static("tcp"));
        response
    }

    /// The client ends the input by closing its half of the connection.
    async fn relay(mut self, input: mpsc::Sender<FrameKind>, upgrade: OnUpgrade) {
        let Ok(upgraded) = upgrade.await else { return };
        let (mut reader, mut writer) = tokio::io::split(TokioIo::new(upgraded));
        let has_stdin = self.instance.has_stdin;
        let (input_end, mut on_input_end) = oneshot::channel::<()>();
        let copy_input = async move {
            let mut buffer = vec![0; INPUT_CHUNK_BYTES];
            loop {
                // An error drops `input_end`, which ends the relay.
                let Ok(len) = reader.read(&mut buffer).await else { return };
                if len == 0 {
                    break;
                }
                if has_stdin {
                    // Input after the command's end is discarded.
                    drop(input.send(FrameKind::Stdin(buffer[..len].to_vec())).await);
                }
            }
            if input_end.send(()).is_ok() && has_stdin {
                drop(input.send(FrameKind::StdinEnd(true)).await);
            }
        };
        let mut copy_input = tokio::spawn(copy_input);
        let mut is_input_open = true;
        loop {
            let next = tokio::select! {
                next = self.next() => next,
                end = &mut on_input_end, if is_input_open => {
                    is_input_open = false;
                    if end.is_ok() {
                        continue;
                    }
                    None
                }
                () = tokio::time::sleep(Duration::from_secs(SILENCE_MAX_HOURS * 3_600)), if !is_input_open => {
                    self.output.close();
                    let why = format!("the command was ended after {SILENCE_MAX_HOURS} hours without input or output\r\n");
                    Some(frame(self.instance.has_tty, STDERR, why.as_bytes()))
                }
            };
            let Some(bytes) = next else { break };
            if writer.write_all(&bytes).await.is_err() || writer.flush().await.is_err() {
                break;
            }
        }
        // The client asks for the exit code as soon as the output ends.
        drop(self);
        let close = async {
            drop(writer.shutdown().await);
            drop((&mut copy_input).await);
        };
        drop(tokio::time::timeout(CLOSE_TIMEOUT, close).await);
        copy_input.abort();
    }
}
