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
        async move {
            match client.docker_api(request).await {
                Ok(response) => Ok(response.into_inner()),
                Err(status) if status.code() == tonic::Code::Unimplemented => {
                    Ok(ApiResponse::error(501, "the Remuda server is too old to serve the Docker API: upgrade it"))
                }
                Err(status) => Err(words(&status)),
            }
        }
        .boxed()
    })
}
