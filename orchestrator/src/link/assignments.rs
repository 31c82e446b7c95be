//! The assignment stream of one host: everything first, then deltas, each from what was sent last to the latest. A slow host
//! skips what lies between.
//!
//! Framed here ("gRPC over HTTP2", Length-Prefixed-Message): tonic copies each message into a buffer of its stream, which
//! stays as large as the largest, so 1,000 hosts would hold 1,000 copies of the fleet. These streams share one.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost::Message;
use remuda_api::assignment::buckets::Digests;
use remuda_api::link::{AssignRequest, ResumeRequest};
use remuda_decide::hosts::underlay;
use remuda_decide::publish::Encoded;
use remuda_decide::{report, restore};
use tonic::Status;

use super::{MESSAGE_MAX_BYTES, Refusal, resync};
use crate::fleet::Fleet;
use crate::passwords;
use crate::publisher::Position;

/// The first byte before a message; its length follows, four bytes, big-endian.
const NOT_COMPRESSED: u8 = 0;

/// The call `Assign` of a host that has shown its certificate.
pub(super) async fn answer(fleet: Arc<Fleet>, node_id: u32, request: Body) -> Result<Response, Status> {
    let ResumeRequest { held_generation, facts, digests, .. } = read(request).await?;
    let request = AssignRequest { held_generation, facts };
    resync::admit(&fleet, node_id, &request).await?;
    let AssignRequest { held_generation, facts } = request;
    let is_ahead = fleet.is_newly_ahead(node_id, held_generation);
    if is_ahead || report::is_connection_news(&fleet.state(), node_id, facts.as_ref(), held_generation) {
        let owner = fleet.clone();
        let connected = fleet.change(move |state, now_ms| {
            report::connected(state, node_id, facts.as_ref(), held_generation, now_ms);
            // The store may have been accepted while this change was queued.
            if is_ahead && !state.restore.awaited.contains_key(&node_id) {
                report::rolled_back(state, node_id, held_generation, now_ms);
                restore::detect(state, &owner.opened);
            }
            Ok::<_, Refusal>(())
        });
        connected.await.map_err(|error| Status::unavailable(error.to_string()))?;
    }
    if let Some(ahead @ 1..) = fleet.state().nodes.get(&node_id).map(|node| node.ahead_generation) {
        return Err(Status::failed_precondition(report::RolledBack(ahead).to_string()));
    }
    let state = fleet.state();
    if let Some(node) = state.nodes.get(&node_id) {
        remuda_decide::encryption::may_connect(&state, &node.facts, true).map_err(Status::failed_precondition)?;
        underlay::may_connect(&state, &node.facts, true).map_err(|why| Status::failed_precondition(why.to_string()))?;
    }
    resync::resumed(&fleet).await?;
    if fleet.state().restore.awaited.contains_key(&node_id) {
        return Err(Status::unavailable("the server has started a resync"));
    }
    fleet.note_served(node_id);
    // After a restore, each copy must get a generation of the restored store.
    let is_from_before = held_generation < fleet.state().restore.generation;
    let start = Position::start(digests.map(|digests| if is_from_before { Digests::default() } else { digests }));
    let messages = stream::try_unfold(start, move |position| next(fleet.clone(), node_id, position));
    let frames = messages.flat_map(|message| stream::iter(frames(message))).map(Ok::<_, Infallible>);
    Ok(([(CONTENT_TYPE, "application/grpc")], Body::new(StreamBody::new(frames))).into_response())
}

async fn read(request: Body) -> Result<ResumeRequest, Status> {
    let bytes = axum::body::to_bytes(request, MESSAGE_MAX_BYTES).await;
    let bytes = bytes.map_err(|error| Status::invalid_argument(error.to_string()))?;
    match bytes.split_first_chunk::<5>() {
        Some(([NOT_COMPRESSED, length @ ..], message)) if u32::from_be_bytes(*length) as usize == message.len() => {
            ResumeRequest::decode(message).map_err(|error| Status::invalid_argument(error.to_string()))
        }
        _ => Err(Status::invalid_argument("expected one uncompressed message")),
    }
}

/// The message that follows `position`, and what the host has after it. Asked for when there is room for more.
async fn next(fleet: Arc<Fleet>, node_id: u32, position: Position) -> Result<Option<(Encoded, Position)>, Status> {
    let wanted = position.generation().map_or_else(|| fleet.state().revision, |generation| generation + 1);
    if fleet.watch().wait_for(|state| state.revision >= wanted && !state.restore.is_waiting).await.is_err() {
        return Err(Status::unavailable("the server is stopping"));
    }
    let latest = || passwords::revealed(&fleet.vault, fleet.state());
    let owner = fleet.clone();
    let encrypt = move |name: &str, bytes: &[u8]| owner.vault.seal_bytes(name, bytes);
    fleet.publisher.reach(wanted, latest, encrypt).await.map_err(|fault| Status::internal(fault.to_string()))?;
    match fleet.publisher.next(node_id, position, &fleet.vault, crate::ingress::bundle(&fleet, node_id)).await {
        Some((next, message)) => Ok(Some((message, next))),
        None => Err(Status::permission_denied("this host was removed from the fleet")),
    }
}

/// Of a message, or of why the stream ends.
fn frames(message: Result<Encoded, Status>) -> Vec<Frame<Bytes>> {
    match message {
        Ok(Encoded { own, shared }) => {
            let length = ((own.len() + shared.len()) as u32).to_be_bytes();
            let head = [&[NOT_COMPRESSED][..], &length[..], &own[..]].concat();
            vec![Frame::data(head.into()), Frame::data(shared)]
        }
        Err(status) => {
            let mut trailers = HeaderMap::new();
            if let Err(error) = status.add_header(&mut trailers) {
                tracing::error!(%error, %status, "cannot send the final status of an assignment stream");
            }
            vec![Frame::trailers(trailers)]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_is_one_whole_message_and_all_else_is_refused() {
        let request = AssignRequest { held_generation: 7, facts: None };
        let message = request.encode_to_vec();
        let whole = [&[0, 0, 0, 0, message.len() as u8], &message[..]].concat();
        let released = read(whole.clone().into()).await.expect("it is whole");
        assert_eq!((released.held_generation, released.digests), (7, None));
        let cut = (0..whole.len()).map(|bytes| whole[..bytes].to_vec());
        let (compressed, no_message) = ([&[1], &whole[1..]].concat(), vec![0, 0, 0, 0, 1, 0xff]);
        for bad in cut.chain([whole.repeat(2), compressed, no_message, vec![0, 0xff, 0xff, 0xff, 0xff]]) {
            let refused = read(bad.clone().into()).await.map_err(|status| status.code());
            assert_eq!(refused, Err(tonic::Code::InvalidArgument), "{bad:?}");
        }
    }
}
