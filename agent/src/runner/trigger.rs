//! The events that make a step run: watch channels and notifications from the kernel.

use std::io;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use remuda_sys::directory;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::kernel::{Watch, watch_pins};

/// A trigger without notifications fires this often. It is shorter than the steps' intervals, which would preempt it.
const POLL_INTERVAL: Duration = Duration::from_millis(900);

/// A source of events.
pub(crate) trait Trigger: Send + 'static {
    /// Waits for an event since the last reset.
    fn fired(&mut self) -> BoxFuture<'_, ()>;

    /// Discards the events so far, because the step is about to read the current state.
    fn reset(&mut self);
}

/// A closed channel never fires.
impl<T: Send + Sync + 'static> Trigger for watch::Receiver<T> {
    fn fired(&mut self) -> BoxFuture<'_, ()> {
        async move {
            if self.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
        .boxed()
    }

    fn reset(&mut self) {
        self.mark_unchanged();
    }
}

impl<T: Trigger> Trigger for Option<T> {
    fn fired(&mut self) -> BoxFuture<'_, ()> {
        match self {
            Some(trigger) => trigger.fired(),
            None => std::future::pending().boxed(),
        }
    }

    fn reset(&mut self) {
        if let Some(trigger) = self {
            trigger.reset();
        }
    }
}

/// Changes of the host's network.
pub(crate) struct NetlinkEvents(Option<Watch>);

impl NetlinkEvents {
    pub(crate) fn new(watch: io::Result<Watch>) -> NetlinkEvents {
        let warn = |error: &io::Error| tracing::warn!("cannot watch the host's network, so it is polled: {error}");
        NetlinkEvents(watch.inspect_err(warn).ok())
    }
}

impl Trigger for NetlinkEvents {
    fn fired(&mut self) -> BoxFuture<'_, ()> {
        async move {
            let Some(watch) = &self.0 else { return sleep(POLL_INTERVAL).await };
            let received = watch.next().await;
            if let Err(error) = received {
                *self = NetlinkEvents::new(Err(error));
            }
        }
        .boxed()
    }

    fn reset(&mut self) {
        if let Some(watch) = &self.0 {
            watch.discard();
        }
    }
}

/// The removal of one of this host's pins below `/sys/fs/bpf`.
pub(crate) struct PinEvents {
    node_id: u16,
    /// None if a directory is missing or no inotify instance is left.
    watch: Option<directory::Watch>,
}

impl PinEvents {
    pub(crate) fn new(node_id: u16) -> PinEvents {
        PinEvents { node_id, watch: None }
    }
}

impl Trigger for PinEvents {
    fn fired(&mut self) -> BoxFuture<'_, ()> {
        async move {
            let Some(watch) = &self.watch else { return sleep(POLL_INTERVAL).await };
            if watch.changed().await.is_err() {
                sleep(POLL_INTERVAL).await;
            }
        }
        .boxed()
    }

    /// The directories may have been replaced.
    fn reset(&mut self) {
        self.watch = watch_pins(self.node_id).ok();
    }
}
