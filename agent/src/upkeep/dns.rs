//! Notices that a thread or task of the containers' DNS server has ended. The reconcile loop starts that server.

use std::sync::Arc;

use tokio::sync::Mutex;

use crate::names::Names;
use crate::runner::{Next, Outcome, Step};

/// The step that checks the server.
pub(crate) struct Monitor(pub(crate) Arc<Mutex<Names>>);

impl Step for Monitor {
    async fn run(&mut self) -> Outcome {
        let has_stopped = self.0.lock().await.has_server_stopped();
        Ok(if has_stopped { Next::Restart("one of its threads or tasks has ended") } else { Next::Wait })
    }
}
