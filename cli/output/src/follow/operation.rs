//! Follows volume operations: a progress bar on a terminal, and one line per change elsewhere.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use remuda_api::volume::operation::{OperationKind, OperationState, OperationStep, VolumeOperation};
use remuda_throttle::Backoff;
use serde::de::DeserializeOwned;

use crate::client::{Client, PollError};
use crate::common::escape::{self, errln};
use crate::common::failure::Failure;
use crate::common::quantity::{duration_words, memory_words};
use crate::output::confirm::listed;
use crate::output::listing::{plain, word};

/// The pause between two requests. Short operations end within the first few.
pub const POLL: Backoff = Backoff::from_millis(50, 400);
const RETRY: Backoff = Backoff::from_millis(100, 2_000);
/// An election or a restart of the server takes much less.
const OUTAGE_LIMIT: Duration = Duration::from_secs(120);
/// Without a terminal, the progress within one step is printed this often.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// Shows the progress of one operation at a time on standard error.
#[derive(Default)]
pub struct Display {
    bar: Option<ProgressBar>,
    /// The last line without its amounts, and when it was printed.
    last: Option<(String, Instant)>,
}

impl Display {
    pub fn show(&mut self, operation: &VolumeOperation) {
        let (volumes, step) = (subject(operation), step_words(operation));
        let message = operation.message.as_deref().map(|text| format!(" ({})", plain(text))).unwrap_or_default();
        let line = format!("{volumes}: {step}{}{message}", amounts(operation));
        if std::io::stderr().is_terminal() {
            let bar = self.bar.get_or_insert_with(bar);
            bar.set_length(operation.total_bytes.max(1));
            bar.set_position(if operation.total_bytes == 0 { 0 } else { operation.done_bytes });
            bar.set_message(escape::line(&line));
            return;
        }
        let gist = format!("{} {step}{message}", operation.id);
        let is_due = |at: &Instant| operation.done_bytes > 0 && at.elapsed() >= LINE_INTERVAL;
        if self.last.as_ref().is_none_or(|(last, at)| *last != gist || is_due(at)) {
            errln!("{line}");
            self.last = Some((gist, Instant::now()));
        }
    }

    /// Removes the bar, so that other output can follow.
    pub fn clear(&mut self) {
        self.bar = None;
    }
}

fn bar() -> ProgressBar {
    let style = ProgressStyle::with_template("[{bar:24}] {wide_msg}").unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(1).with_style(style.progress_chars("=> ")).with_finish(ProgressFinish::AndClear)
}

/// The volumes of an operation, or the target of one that has none.
fn subject(operation: &VolumeOperation) -> String {
    match &operation.target {
        Some(target) if operation.volumes.is_empty() => format!("target {target}"),
        _ => listed(&operation.volumes),
    }
}

fn amounts(operation: &VolumeOperation) -> String {
    match (operation.done_bytes, operation.total_bytes) {
        (0, 0) => String::new(),
        (done, 0) => format!(", {}", memory_words(done)),
        (done, total) => format!(", {} of {}", memory_words(done), memory_words(total)),
    }
}

fn step_words(operation: &VolumeOperation) -> String {
    let to = operation.to.as_ref().or(operation.target.as_ref()).map(|to| format!(" to {to}")).unwrap_or_default();
    let is_move = operation.kind == OperationKind::Move;
    match operation.step {
        OperationStep::Copying if is_move => return format!("copying{to} while the containers run"),
        OperationStep::Uploading => return format!("uploading{to}"),
        OperationStep::Queued => "queued",
        OperationStep::BeforeCommand => "running the `before` command",
        OperationStep::Copying => "copying while the containers run",
        OperationStep::Receiving => "writing a new copy",
        OperationStep::Stopping => "stopping the containers",
        OperationStep::LastPass => "copying the last changes",
        OperationStep::AfterCommand => "running the `after` command",
        OperationStep::Pruning if operation.kind == OperationKind::Forget => "deleting the snapshots",
        OperationStep::Pruning => "removing old snapshots",
        OperationStep::Checking if operation.kind == OperationKind::Verify => "testing the service on that copy",
        OperationStep::Checking => "checking the repository",
        OperationStep::Ready => "ready for the download",
        OperationStep::Switching => "switching to the new copy",
        OperationStep::Starting => "starting the containers",
        OperationStep::Done => "finishing",
    }
    .to_owned()
}

/// Sends a GET, and repeats it while the server is unavailable.
pub async fn fetch<T: DeserializeOwned>(
    client: &Client,
    path: &[&str],
    query: &[(&str, &str)],
    display: &mut Display,
) -> Result<T, Failure> {
    let (began, mut backoff) = (Instant::now(), RETRY);
    loop {
        match client.poll(path, query).await {
            Ok(value) => return Ok(value),
            Err(PollError::Temporary(_)) if began.elapsed() < OUTAGE_LIMIT => {}
            Err(PollError::Temporary(failure) | PollError::Final(failure)) => return Err(failure),
        }
        if !backoff.is_retrying() {
            display.clear();
            errln!("lost the connection to the server; retrying");
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// Shows the operation until it has ended or `is_reached` accepts it.
pub async fn until(
    client: &Client,
    mut operation: VolumeOperation,
    is_reached: impl Fn(&VolumeOperation) -> bool,
) -> Result<VolumeOperation, Failure> {
    let (mut display, mut backoff, id) = (Display::default(), POLL, operation.id.clone());
    let path = ["volume-operations", id.as_str()];
    while operation.state == OperationState::Running && !is_reached(&operation) {
        display.show(&operation);
        tokio::time::sleep(backoff.next_delay()).await;
        let lost = |failure: Failure| failure.advice(format!("the operation may still be running; {}", how_to(&id)));
        operation = fetch(client, &path, &[], &mut display).await.map_err(lost)?;
    }
    Ok(operation)
}

/// What the user can do with an operation that continues in the background.
pub fn how_to(id: &str) -> String {
    format!("wait for it with `remuda volume wait {id}`, or cancel it with `remuda volume cancel {id}`")
}

/// The error of an operation that has failed or was cancelled.
pub fn failure(operation: &VolumeOperation) -> Option<Failure> {
    let ending = match operation.state {
        OperationState::Running | OperationState::Succeeded => return None,
        OperationState::Failed => "failed",
        OperationState::Cancelled => "was cancelled",
    };
    let kind = match operation.kind {
        OperationKind::Standby => "standby copy of".into(),
        OperationKind::Verify => "drill of".into(),
        OperationKind::Forget => "deletion in".into(),
        kind => format!("{} of", word(&kind)),
    };
    let why = operation.message.as_deref().map(|text| format!(": {}", plain(text))).unwrap_or_default();
    Some(Failure::multiline(&format!("the {kind} {} {ending}{why}", subject(operation))))
}

/// The result of an operation that has succeeded, as one line.
pub fn summary(operation: &VolumeOperation) -> String {
    let name = |name: &Option<String>| name.clone().unwrap_or_else(|| "-".to_owned());
    let (from, to, target) = (name(&operation.from), name(&operation.to), name(&operation.target));
    let snapshot = short_id(operation.snapshot.as_deref().unwrap_or("-"));
    let result = match operation.kind {
        OperationKind::Move => format!("moved from {from} to {to}"),
        OperationKind::Backup => format!("backed up to {target} as snapshot {snapshot}"),
        OperationKind::Restore if operation.snapshot.is_none() => format!("reverted to an old copy on {to}"),
        OperationKind::Restore => format!("restored on {to} from snapshot {snapshot}"),
        OperationKind::Export => "exported".to_owned(),
        OperationKind::Import => format!("imported on {to}"),
        OperationKind::Standby => format!("copied to {to}"),
        OperationKind::Failover => format!("failed over from {from} to {to}"),
        OperationKind::Verify => {
            let took = duration_words(Duration::from_millis(operation.recovery_ms.unwrap_or(0)));
            format!("snapshot {snapshot} passed the drill on {to}; the recovery took {took}")
        }
        OperationKind::Check => format!("checked on {from}; nothing is missing or damaged"),
        OperationKind::Forget => "deleted the snapshots".to_owned(),
    };
    let interruption = operation.interruption_ms.map(|ms| duration_words(Duration::from_millis(ms)));
    let interruption = interruption.map(|time| format!("; the containers were interrupted for {time}"));
    format!("{}: {result}{}", subject(operation), interruption.unwrap_or_default())
}

/// The start of a snapshot's ID, as restic shows it.
pub fn short_id(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}
