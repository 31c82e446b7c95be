//! Receives the backends that the leader finds slow.

use std::sync::Arc;
use std::time::Duration;

use remuda_agent_balance::load::{Exchange, is_adaptive};
use remuda_agent_model::shown::Shown;
use remuda_api::traffic::SlowBackendsRequest;
use remuda_sys::clock::boot_ns;
use tokio::sync::watch;

use super::Identity;

/// How often to look for an adaptive service, and to try again. A host balances by its own measurements meanwhile.
const RETRY: Duration = Duration::from_secs(2);

/// Opens the stream when the environment has its first adaptive service.
pub(crate) async fn run(identity: Arc<Identity>, shown: watch::Receiver<Arc<Shown>>, exchange: Arc<Exchange>) {
    loop {
        let is_needed = shown.borrow().told.as_ref().is_some_and(|assignment| assignment.services().any(is_adaptive));
        if is_needed && let Ok(stream) = identity.client().slow_backends(SlowBackendsRequest::default()).await {
            let mut stream = stream.into_inner();
            while let Ok(Some(slow)) = stream.message().await {
                exchange.set_slow_backends(slow, boot_ns());
            }
        }
        tokio::time::sleep(RETRY).await;
    }
}
