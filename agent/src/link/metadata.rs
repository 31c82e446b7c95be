//! Connects the metadata API of this host to the server.

use std::sync::Arc;

use futures::FutureExt;
use remuda_agent_metadata::Ask;
use remuda_agent_model::shown::Shown;
use remuda_api::link::docker_api::BODY_MAX_BYTES;
use tokio::sync::watch;

use super::Identity;
use super::docker_api::relayed;
use crate::problems::Problems;

pub(crate) async fn run(identity: Arc<Identity>, shown: watch::Receiver<Arc<Shown>>, problems: Problems) {
    let ask: Ask = Box::new(move |request| {
        let mut client = identity.client().max_decoding_message_size(2 * BODY_MAX_BYTES);
        async move { relayed("metadata API", client.metadata(request).await) }.boxed()
    });
    remuda_agent_metadata::run(shown, ask, problems).await;
}
