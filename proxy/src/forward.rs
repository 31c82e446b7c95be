//! Sends a request to the backends of its route.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{self, HeaderValue};
use http::request::Parts;
use http::{Response, StatusCode, Version};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use remuda_routes::NOOP_UPSTREAM;

use crate::backend::{Failure, Outgoing, Payload, Transport, Upload, plain};
use crate::blocks::unless_blocked;
use crate::exchange::{Origin, Routed};
use crate::headers;
use crate::middleware::Permit;
use crate::record::{Client, Record};
use crate::relay::relay;
use crate::socket::Socket;

pub(crate) async fn forward(
    record: &mut Record,
    routed: &Routed,
    request: &mut Parts,
    upload: Option<Box<Upload>>,
) -> Response<Payload> {
    let Routed { upstream, hop, .. } = routed;
    let (Some(route), Some(upstream)) = (&record.route, upstream) else { return without_upstream(record) };
    let upgrade = hop.upgrade.as_ref().filter(|_| upload.is_none());
    let upgrade = upgrade.and_then(|protocols| Some((protocols, request.extensions.remove::<OnUpgrade>()?)));
    let upgrade = upgrade.map(|(protocols, upgraded)| {
        request.headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        request.headers.insert(header::UPGRADE, protocols.clone());
        upgraded
    });
    if hop.accepts_trailers {
        request.headers.insert(header::TE, HeaderValue::from_static("trailers"));
    }
    if hop.expects_continue && upload.is_some() && request.version != Version::HTTP_10 {
        request.headers.insert(header::EXPECT, HeaderValue::from_static("100-continue"));
    }
    let own_host = route.rewrite_host.then(|| request.headers.get(header::HOST).cloned()).flatten();
    let mut outgoing = Outgoing {
        owner: record.client.logins.owner(routed.client, &request.headers),
        is_grpc: request.version == Version::HTTP_2 && headers::is_grpc(&request.headers),
        parts: request,
        upload,
        is_upgrade: upgrade.is_some(),
        rewrite_host: route.rewrite_host,
        retry: routed.retry,
        tunnel: None,
    };
    let result = outgoing.send(upstream, route.sticky.as_deref(), || record.upstream()).await;
    if let Some(host) = own_host {
        // Middlewares still need it for the response.
        outgoing.parts.headers.insert(header::HOST, host);
    }
    let (mut response, address) = match result {
        Ok(answered) => answered,
        Err(failure) => return failed(record, failure),
    };
    record.backend = Some(address);
    if response.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED {
        response.headers_mut().remove(header::PROXY_AUTHENTICATE);
    }
    if let (Some(upgraded), Some(backend)) = (upgrade, outgoing.tunnel) {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        let permits = std::mem::take(&mut record.permits);
        tokio::spawn(tunnel(upgraded, *backend, (record.client.clone(), routed.client), permits));
    }
    response
}

fn without_upstream(record: &mut Record) -> Response<Payload> {
    let is_noop = record.route.as_ref().is_some_and(|route| route.upstream.as_deref() == Some(NOOP_UPSTREAM));
    if is_noop { plain(StatusCode::IM_A_TEAPOT) } else { failed(record, Failure::NoBackend) }
}

/// Logs the failure, and returns the response for it.
pub(crate) fn failed(record: &mut Record, failure: Failure) -> Response<Payload> {
    if let Failure::Backend(address, _) = failure {
        record.backend = Some(address);
    }
    record.reject(&failure)
}

/// The permits count the tunnel as a request in progress. `original` is the client of that request.
async fn tunnel(
    upgraded: OnUpgrade,
    (mut backend, from_backend): (Transport, Bytes),
    (owner, original): (Arc<Client>, IpAddr),
    _permits: Vec<Permit>,
) {
    let Ok(Ok(parts)) = upgraded.await.map(|upgraded| upgraded.downcast::<TokioIo<Socket>>()) else { return };
    let mut client = parts.io.into_inner();
    client.stop_scanning();
    let relayed = relay((&mut client, parts.read_buf), (&mut backend, from_backend));
    if unless_blocked(&owner.shared().blocks, owner.named(original), relayed).await.is_none() {
        owner.log_blocked(owner.blocked(original).unwrap_or(original));
    }
}
