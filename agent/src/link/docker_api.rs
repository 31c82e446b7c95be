//! Relays the requests of read-only Docker sockets over the server connection.

use std::sync::Arc;

use futures::FutureExt;
use remuda_agent_runtime::Relay;
use remuda_api::link::docker_api::{ApiResponse, BODY_MAX_BYTES};

use super::{Identity, words};

pub(crate) fn relay(identity: Arc<Identity>) -> Relay {
    Box::new(move |request| {
        // Leaves room for the headers.
        let mut client = identity.client().max_decoding_message_size(2 * BODY_MAX_BYTES);
        async move { relayed("Docker API", client.docker_api(request).await) }.boxed()
    })
}

/// The server's response to a request for `api`, or why there is none.
pub(super) fn relayed(
    api: &str,
    result: Result<tonic::Response<ApiResponse>, tonic::Status>,
) -> Result<ApiResponse, String> {
    match result {
        Ok(response) => Ok(response.into_inner()),
        Err(status) if status.code() == tonic::Code::Unimplemented => {
            Ok(ApiResponse::error(501, &format!("the Remuda server is too old to serve the {api}: upgrade it")))
        }
        Err(status) => Err(words(&status)),
    }
}
