//! Relays a volume request between its session and the code that runs it.

use remuda_agent_volumes::{Input, Volumes};
use remuda_api::link::{Frame, FrameKind};
use tokio::sync::mpsc;
use tonic::Streaming;

use super::out::Out;

/// Pieces of an archive in each direction. The session's flow control holds back the rest.
const PIECES_MAX: usize = 4;

pub(super) async fn answer(
    volumes: Option<&Volumes>,
    json: &str,
    mut frames: Streaming<Frame>,
    out: &Out,
) -> Result<i32, String> {
    let volumes = volumes.ok_or("the agent does not use Docker")?;
    // The error of the parser could quote a password.
    let request = serde_json::from_str(json)
        .map_err(|_| "this agent does not support the request: it is older than the server")?;
    let ((to_request, input), (output, mut from_request)) = (mpsc::channel(PIECES_MAX), mpsc::channel(PIECES_MAX));
    let receive = async move {
        while let Ok(Some(frame)) = frames.message().await {
            let piece = match frame.kind {
                Some(FrameKind::Stdin(bytes)) => Input::Bytes(bytes),
                Some(FrameKind::StdinEnd(_)) => Input::End,
                _ => continue,
            };
            // A request that has failed reads no more.
            let _ = to_request.send(piece).await;
        }
        drop(to_request);
        out.closed().await;
    };
    let send = async {
        while let Some(bytes) = from_request.recv().await {
            out.send(FrameKind::Stdout(bytes)).await;
        }
    };
    tokio::select! {
        (outcome, ()) = async { tokio::join!(volumes.answer(request, input, output), send) } => outcome.map(|()| 0),
        () = receive => Err("the client has disconnected".to_owned()),
        () = out.closed() => Err("the client has disconnected".to_owned()),
    }
}
