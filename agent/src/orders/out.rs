//! The sending half of a session.

use remuda_api::link::{Frame, FrameKind};
use tokio::sync::mpsc;

/// Where frames for the user go.
pub(super) struct Out(pub(super) mpsc::Sender<Frame>);

impl Out {
    /// False when the user is gone.
    pub(super) async fn send(&self, kind: FrameKind) -> bool {
        self.0.send(Frame { order_id: String::new(), kind: Some(kind) }).await.is_ok()
    }

    pub(super) async fn close(self, outcome: Result<i32, String>) {
        self.send(outcome.map_or_else(FrameKind::Error, FrameKind::Exit)).await;
        self.closed().await;
    }

    /// Resolves when the user is gone.
    pub(super) async fn closed(&self) {
        self.0.closed().await;
    }
}
