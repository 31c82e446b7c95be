//! Waits for a container to exit or to be removed.

use std::sync::Arc;

use axum::body::Body;
use futures::{FutureExt, StreamExt, stream};
use http::{Method, Response, StatusCode};
use remuda_decide::state::State;
use serde_json::json;

use crate::backend::{Backend, Call};
use crate::error::{Error, Result, with_headers};
use crate::request::Target;
use crate::view::task::Task;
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
    task_id: String,
    condition: Condition,
    restarts: u32,
    /// It had already exited at the start, and that exit does not count.
    awaits_start: bool,
    exit_code: i32,
}

/// The exit code, or why it is unknown.
type Outcome = std::result::Result<i32, &'static str>;

fn restarts(task: &Task) -> u32 {
    task.current_record().and_then(|container| container.status.as_ref()).map_or(0, |status| status.restarts)
}

impl Waiter {
    pub fn new(state: &State, task: &Task, condition: Condition) -> Waiter {
        Waiter {
            key: task.current_record().map(|container| container.name.clone()).unwrap_or_default(),
            task_id: task.id.clone(),
            condition,
            restarts: restarts(task),
            awaits_start: condition == Condition::NextExit && task.status(state) == "exited",
            exit_code: task.exit_code(),
        }
    }

    fn observe(&mut self, state: &State) -> Option<Outcome> {
        let Some(task) = task_container::follow(state, &self.key, &self.task_id) else {
            return Some(Ok(self.exit_code));
        };
        let status = task.status(state);
        let has_restarted = restarts(&task) > std::mem::replace(&mut self.restarts, restarts(&task));
        self.exit_code = task.exit_code();
        match status {
            _ if self.condition == Condition::Removed => None,
            "dead" => Some(Err("the container's host is dead")),
            "exited" if has_restarted || !self.awaits_start => Some(Ok(self.exit_code)),
            _ if has_restarted && !std::mem::take(&mut self.awaits_start) => {
                Some(Err("the container was restarted before its host reported the exit code"))
            }
            _ => None,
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
