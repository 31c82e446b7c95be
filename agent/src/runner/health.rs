//! The faults that only a restart of the agent repairs: a task that has failed, and a step that hangs.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// How long the agent has to return a failure by itself. It cannot while the reconcile loop blocks its thread.
const EXIT_GRACE: Duration = Duration::from_secs(1);
/// Far longer than any operation occupies the dataplane, even on an overloaded host.
pub(super) const HANG_TIME: Duration = Duration::from_secs(300);

/// The health of one runner. Clones share it.
#[derive(Clone)]
pub(crate) struct Health(Arc<State>);

struct State {
    /// The first one.
    failure: watch::Sender<Option<String>>,
    is_stopped: AtomicBool,
    /// When each monitored step that is running began.
    running: Mutex<BTreeMap<&'static str, Instant>>,
    exit: Box<dyn Fn(&str) + Send + Sync>,
}

impl Health {
    /// Ends the process after a failure, unless [`Health::stop`] is called in time.
    pub(crate) fn of_process() -> Health {
        Health::new(|failure| {
            let _ = writeln!(std::io::stderr(), "error: {failure}");
            std::process::exit(1)
        })
    }

    pub(super) fn new(exit: impl Fn(&str) + Send + Sync + 'static) -> Health {
        let (failure, is_stopped) = (watch::Sender::new(None), AtomicBool::new(false));
        Health(Arc::new(State { failure, is_stopped, running: Mutex::default(), exit: Box::new(exit) }))
    }

    /// Why the agent needs a restart. An error that a step returns does not count.
    pub(crate) fn fault(&self) -> Option<String> {
        let failure = self.0.failure.borrow().clone();
        let hanging = self.running().iter().find(|(_, began)| began.elapsed() > HANG_TIME).map(|(name, _)| *name);
        failure.or(hanging.map(|name| format!("the task `{name}` hangs")))
    }

    /// Waits for the first failure of a task.
    pub(crate) async fn failure(&self) -> String {
        let mut failure = self.0.failure.subscribe();
        // This fails only without a sender, and `self` has one.
        let _ = failure.wait_for(Option::is_some).await;
        failure.borrow().clone().unwrap_or_default()
    }

    /// The agent is ending, so tasks may end too.
    pub(crate) fn stop(&self) {
        self.0.is_stopped.store(true, Ordering::Release);
    }

    pub(super) fn fail(&self, failure: String) {
        let record = |first: &mut Option<String>| {
            let is_first = first.is_none();
            first.get_or_insert_with(|| failure.clone());
            is_first
        };
        if self.is_stopped() || !self.0.failure.send_if_modified(record) {
            return;
        }
        let (health, message) = (self.clone(), failure.clone());
        // A thread, because the runtime's workers may be blocked too.
        let timer = std::thread::Builder::new().name("remuda-exit".into()).spawn(move || {
            std::thread::sleep(EXIT_GRACE);
            if !health.is_stopped() {
                (health.0.exit)(&message);
            }
        });
        if timer.is_err() {
            (self.0.exit)(&failure);
        }
    }

    pub(super) fn begin(&self, step: &'static str) {
        self.running().insert(step, Instant::now());
    }

    pub(super) fn end(&self, step: &'static str) {
        self.running().remove(step);
    }

    fn is_stopped(&self) -> bool {
        self.0.is_stopped.load(Ordering::Acquire)
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<&'static str, Instant>> {
        self.0.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
