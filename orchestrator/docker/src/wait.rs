//! Waits for a container to exit or to be removed.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::body::Body;
use futures::{FutureExt, StreamExt, stream};
use http::{Method, Response, StatusCode};
use remuda_decide::state::State;
use remuda_decide::view::shown_state;
use serde_json::json;

use crate::backend::{Backend, Call};
use crate::error::{Error, Result, with_headers};
use crate::request::Target;
use crate::view::task::{Record, Task};
use crate::view::{View, task_container};

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Condition {
    NotRunning,
    NextExit,
    Removed,
}

/// A container, as far as it has been observed.
pub(crate) struct Waiter {
    key: String,
    node_id: u32,
    task_id: String,
    condition: Condition,
    /// The start of the run that is awaited. Empty until the host has reported one.
    started: String,
    restarts: u32,
    /// It had already exited at the start, and that exit does not count.
    awaits_start: bool,
    exit_code: Option<i32>,
}

/// The exit code, or why it is unknown.
type Outcome = std::result::Result<i32, &'static str>;

const HOST_IS_DEAD: &str = "the container's host is dead";
const UNREPORTED: &str = "the container's host has not reported an exit code";

fn restarts(task: &Task) -> u32 {
    task.current_record().and_then(|container| container.status.as_ref()).map_or(0, |status| status.restarts)
}

/// The start of the run that the host last reported for `task`. An update in place reuses the record.
fn started(state: &State, key: &str, task: &Task) -> Option<String> {
    let record = state.containers.get(key).filter(|record| record.created_ms == task.created_ms)?;
    let status = record.status.as_ref().filter(|status| !status.started.is_empty())?;
    [0, task.spec_revision].contains(&status.spec_revision).then(|| status.started.clone())
}

impl Waiter {
    pub fn new(state: &State, task: &Task, condition: Condition) -> Waiter {
        let key = match task.record {
            Record::Current(container) => container.name.clone(),
            Record::Past(past) => past.name.clone(),
        };
        Waiter {
            started: started(state, &key, task).unwrap_or_default(),
            key,
            node_id: task.node_id,
            task_id: task.id.clone(),
            condition,
            restarts: restarts(task),
            awaits_start: condition == Condition::NextExit && task.status(state) == "exited",
            exit_code: task.known_exit_code(state),
        }
    }

    fn reported_exit_code(&self, state: &State) -> Option<i32> {
        task_container::recent_exit_code(state, self.node_id, &self.key, &self.started)
    }

    fn observe(&mut self, state: &State) -> Option<Outcome> {
        let awaited = self.reported_exit_code(state);
        let Some(task) = task_container::follow(state, &self.key, &self.task_id) else {
            return self.observe_removed(state, awaited);
        };
        let status = task.status(state);
        let has_restarted = restarts(&task) > std::mem::replace(&mut self.restarts, restarts(&task));
        if let Some(started) = started(state, &self.key, &task).filter(|started| *started != self.started) {
            (self.started, self.exit_code) = (started, None);
        }
        self.exit_code = task.known_exit_code(state).or(self.exit_code);
        match status {
            _ if self.condition == Condition::Removed => None,
            "dead" => Some(Err(HOST_IS_DEAD)),
            _ if has_restarted && !std::mem::take(&mut self.awaits_start) => Some(
                awaited.or(self.exit_code).ok_or("the container was restarted before its host reported the exit code"),
            ),
            "exited" if !self.awaits_start => Some(self.reported_exit_code(state).or(self.exit_code).ok_or(UNREPORTED)),
            _ => None,
        }
    }

    /// The task has no record any more. After an update in place, its process can still be running.
    fn observe_removed(&self, state: &State, awaited: Option<i32>) -> Option<Outcome> {
        let stored = || task_container::past(state, &self.key, &self.task_id)?.known_exit_code(state);
        let code = awaited.or(self.exit_code).or_else(stored);
        let record = state.containers.get(&self.key).filter(|record| {
            let is_same_run = record.status.as_ref().is_some_and(|status| status.started == self.started);
            record.node_id == self.node_id && record.is_alive() && is_same_run
        });
        match record {
            None => Some(code.ok_or(UNREPORTED)),
            Some(record) if shown_state(state, record) != record.state() => Some(code.ok_or(HOST_IS_DEAD)),
            Some(_) => code.filter(|_| self.condition != Condition::Removed).map(Ok),
        }
    }

    /// Subscribes to changes, and returns the future that completes with the condition.
    pub async fn start(mut self, backend: Arc<dyn Backend>) -> Result<impl Future<Output = Outcome> + Send + use<>> {
        let watch = Call::new(Method::GET, "/v1/watch".to_owned()).open(&*backend).await?;
        let mut changes = watch.into_body().into_data_stream();
        Ok(async move {
            while let Some(Ok(_)) = changes.next().await {
                if let Some(outcome) = self.observe(&backend.state()) {
                    return outcome;
                }
            }
            Err("the server stopped watching the container")
        })
    }
}

/// As in Docker, the headers are sent at once, so that a client knows that it will not miss the exit.
pub(crate) async fn open(backend: Arc<dyn Backend>, wanted: &str, target: &Target<'_>) -> Result<Response<Body>> {
    let condition = match target.text("condition").unwrap_or("not-running") {
        "not-running" => Condition::NotRunning,
        "next-exit" => Condition::NextExit,
        "removed" => Condition::Removed,
        _ => return Err(Error::invalid("condition must be `not-running`, `next-exit` or `removed`")),
    };
    let state = backend.state();
    let waiter = Waiter::new(&state, &task_container::find(View::of(&state, &*backend), wanted)?, condition);
    let body = waiter.start(backend).await?.map(|outcome| {
        let body = match outcome {
            Ok(code) => json!({"StatusCode": code}),
            Err(why) => json!({"StatusCode": -1, "Error": {"Message": why}}),
        };
        Ok::<_, axum::Error>(format!("{body}\n"))
    });
    Ok(with_headers(StatusCode::OK, "application/json", Body::from_stream(stream::once(body))))
}
