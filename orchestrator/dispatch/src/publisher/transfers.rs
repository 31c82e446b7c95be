//! Limits how many hosts receive their first message at a time, because all of them ask at once after an outage.

use std::sync::Arc;
use std::time::Duration;

use prost::bytes::Bytes;
use tokio::sync::{Semaphore, oneshot};

/// Enough to fill the server's link with hosts that are far away.
const TRANSFERS_MAX: usize = 32;
/// A transfer that takes longer continues, but no longer holds up another one.
const SLOT_TIME_MAX: Duration = Duration::from_secs(2);

pub(super) struct Transfers(Arc<Semaphore>);

/// Counts as a transfer until it is dropped.
pub(super) struct Slot {
    _release: oneshot::Sender<()>,
}

struct Sending {
    bytes: Bytes,
    _slot: Slot,
}

impl Default for Transfers {
    fn default() -> Transfers {
        Transfers(Arc::new(Semaphore::new(TRANSFERS_MAX)))
    }
}

impl Transfers {
    /// Hosts are admitted in the order of their arrival.
    pub(super) async fn admit(&self) -> Slot {
        let (permit, (release, released)) = (self.0.clone().acquire_owned().await, oneshot::channel());
        tokio::spawn(async move {
            let _ = tokio::time::timeout(SLOT_TIME_MAX, released).await;
            drop(permit);
        });
        Slot { _release: release }
    }
}

impl Slot {
    /// Keeps the slot until the connection has written `bytes` and drops them.
    pub(super) fn until_sent(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Sending { bytes, _slot: self })
    }
}

impl AsRef<[u8]> for Sending {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_host_waits_until_a_transfer_has_ended_or_stalled() {
        let (transfers, began, mut sending) = (Transfers::default(), Instant::now(), Vec::new());
        for _ in 0..TRANSFERS_MAX {
            sending.push(transfers.admit().await.until_sent(Bytes::from_static(b"assignment")));
        }
        sending.pop();
        let _next = transfers.admit().await;
        assert_eq!(began.elapsed(), Duration::ZERO);
        transfers.admit().await;
        assert_eq!(began.elapsed(), SLOT_TIME_MAX);
    }
}
