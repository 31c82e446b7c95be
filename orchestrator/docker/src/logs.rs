//! The logs of services, tasks and containers, converted from the REST API's text to Docker's multiplexed stream.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use futures::future::{BoxFuture, Shared};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use http::{Method, Response, StatusCode};
use remuda_api::moment::{rfc3339, unix_ns};
use remuda_decide::state::{Container, Service, State};

use crate::backend::{Backend, Call};
use crate::error::{Error, Result, with_headers};
use crate::names;
use crate::request::Target;
use crate::stream::{Lines, STDERR, STDOUT, content_type, frame};
use crate::view::task::{self, Task};
use crate::view::{View, task_container};
use crate::wait::{Condition, Waiter};

/// After a container has exited, its followed log ends once nothing has arrived for this long.
const LINGER: Duration = Duration::from_secs(2);

type Chunks = BoxStream<'static, std::result::Result<Bytes, axum::Error>>;

struct Converter {
    service: Arc<Service>,
    source: Source,
    has_tty: bool,
    has_details: bool,
    has_timestamps: bool,
    /// The streams that the client wants.
    streams: Vec<u8>,
    until_ms: Option<u64>,
    lines: Lines,
}

enum Source {
    Service,
    /// The service's log, of which only the lines of the task with this ID are wanted.
    Task(String),
    /// The log of one container, whose lines do not start with its name.
    Container,
}

/// `kind` is `services`, `tasks` or `containers`.
pub(crate) async fn open(
    backend: Arc<dyn Backend>,
    kind: &str,
    wanted: &str,
    target: &Target<'_>,
) -> Result<Response<Body>> {
    let (state, now_ms, until_ms) = (backend.state(), backend.now_ms(), target.time_ms("until")?);
    let view = View::of(&state, &*backend);
    let task = match kind {
        "tasks" => Some(task::find(view, wanted)?),
        "containers" => Some(task_container::find(view, wanted)?),
        _ => None,
    };
    let service = match &task {
        Some(task) => Arc::new(task.service.clone()),
        None => view.service(wanted)?.clone(),
    };
    let of_container = task.as_ref().filter(|_| kind == "containers");
    let (source, object) = match (&task, of_container.and_then(Task::current_record)) {
        (_, Some(container)) => (Source::Container, format!("containers/{}", state.public_name(container))),
        (Some(task), None) => (Source::Task(task.id.clone()), format!("services/{}", service.path())),
        (None, None) => (Source::Service, format!("services/{}", service.path())),
    };
    let follows = target.flag("follow")
        && until_ms.is_none_or(|until_ms| until_ms > now_ms)
        && of_container.is_none_or(|task| task.status(&state) != "exited");
    let call = Call::new(Method::GET, format!("/v1/{object}/logs?follow={follows}&{}", query(target, now_ms)?));
    let mut chunks: Chunks = call.open(&*backend).await?.into_body().into_data_stream().boxed();
    if let Some(task) = of_container.filter(|_| follows) {
        let exit = Waiter::new(&state, task, Condition::NotRunning).start(backend.clone()).await?;
        chunks = until_exit(chunks, exit.map(drop).boxed().shared());
    }
    if let Some(until_ms) = until_ms.filter(|_| follows) {
        chunks = chunks.take_until(tokio::time::sleep(Duration::from_millis(until_ms - now_ms))).boxed();
    }
    let has_tty = of_container.map_or(&service.spec, Task::spec).engine.tty;
    let (has_details, has_timestamps) = (target.flag("details") && of_container.is_none(), target.flag("timestamps"));
    let wanted = [("stdout", STDOUT), ("stderr", STDERR)].into_iter().filter(|(name, _)| target.flag(name));
    let (streams, lines) = (wanted.map(|(_, stream)| stream).collect(), Lines::default());
    let mut converter = Converter { service, source, has_tty, has_details, has_timestamps, streams, until_ms, lines };
    let server = backend.clone();
    let frames = chunks.map_ok(move |chunk| converter.convert(&server.state(), &chunk));
    Ok(with_headers(StatusCode::OK, content_type(has_tty), Body::from_stream(frames)))
}

/// The REST API follows a container until it is removed, but Docker only until it exits.
fn until_exit(chunks: Chunks, exit: Shared<BoxFuture<'static, ()>>) -> Chunks {
    let limited = stream::unfold(chunks, move |mut chunks| {
        let silence = exit.clone().then(|()| tokio::time::sleep(LINGER));
        async move {
            let chunk = tokio::select! {
                chunk = chunks.next() => chunk?,
                () = silence => return None,
            };
            Some((chunk, chunks))
        }
    });
    limited.boxed()
}

fn query(target: &Target, now_ms: u64) -> Result<String> {
    if !target.flag("stdout") && !target.flag("stderr") {
        return Err(Error::invalid("choose at least one stream: pass stdout=1 or stderr=1"));
    }
    let mut since_ms = target.time_ms("since")?.unwrap_or(0);
    let tail = match target.text("tail").filter(|text| *text != "all").map(str::parse::<i32>) {
        Some(Err(_)) => return Err(Error::invalid("tail must be a number or `all`")),
        // For the REST API, 0 means all lines.
        Some(Ok(0)) => {
            since_ms = since_ms.max(now_ms);
            0
        }
        Some(Ok(count)) => count.max(0),
        None => 0,
    };
    Ok(format!("streams=true&timestamps=true&tail={tail}&since={}", rfc3339(since_ms)))
}

impl Converter {
    fn convert(&mut self, state: &State, chunk: &[u8]) -> Bytes {
        self.lines.push(chunk).iter().filter_map(|line| self.frame(state, line)).flatten().collect()
    }

    /// A line is `REPLICA | STREAM TIME TEXT`. An old agent sends no time, and a notice of the server may have no prefix.
    fn frame(&self, state: &State, line: &[u8]) -> Option<Vec<u8>> {
        let is_single = matches!(self.source, Source::Container);
        let named = word(line).filter(|_| !is_single).and_then(|(name, rest)| Some((name, rest.strip_prefix(b"| ")?)));
        let (replica, rest) = named.unwrap_or(("", line));
        let (stream, rest) = match word(rest) {
            Some(("stdout", rest)) => (STDOUT, rest),
            Some(("stderr", rest)) => (STDERR, rest),
            _ => (STDERR, rest),
        };
        let dated = word(rest).and_then(|(time, text)| Some((unix_ns(time)? / 1_000_000, text)));
        let (time_ms, text) = dated.unwrap_or((0, rest));
        if !self.streams.contains(&stream) || self.until_ms.is_some_and(|until_ms| time_ms > until_ms) {
            return None;
        }
        let mut prefix = if self.has_timestamps { rfc3339(time_ms) + " " } else { String::new() };
        if !is_single {
            // The CLI stops at a line whose task it cannot look up.
            let task = writer(state, &self.service, replica, time_ms)?;
            if matches!(&self.source, Source::Task(wanted) if *wanted != task.id) {
                return None;
            }
            if self.has_details {
                let (node, service, task) = (task.node_id, names::service_id(&self.service), task.id);
                prefix += &format!(
                    "com.docker.swarm.node.id={node},com.docker.swarm.service.id={service},com.docker.swarm.task.id={task} "
                );
            }
        }
        Some(frame(self.has_tty, stream, &[prefix.as_bytes(), text].concat()))
    }
}

/// The text before the first space, and the bytes after it.
fn word(line: &[u8]) -> Option<(&str, &[u8])> {
    let at = line.iter().position(|byte| *byte == b' ')?;
    Some((std::str::from_utf8(&line[..at]).ok()?, &line[at + 1..]))
}

/// The task of `replica` that was running at `time_ms`. Without a replica, any task of the service.
fn writer<'a>(state: &'a State, service: &'a Service, replica: &'a str, time_ms: u64) -> Option<Task<'a>> {
    if replica.is_empty() {
        return state.containers_of(service.id).find(|one| one.node_id != 0).map(|one| Task::current(service, one));
    }
    let placed = || state.containers_of_replica(replica).filter(|container| container.node_id != 0);
    let past = || {
        let history = state.histories.get(replica)?;
        let earlier = || history.containers.iter().filter(|past| past.created_ms <= time_ms);
        let past = earlier().find(|past| time_ms <= past.ended_ms).or_else(|| earlier().next_back())?;
        Some(Task::past(service, history.replica, past))
    };
    let has_started = |container: &&Arc<Container>| {
        let started_ns = container.status.as_ref().and_then(|status| unix_ns(&status.started));
        started_ns.is_some_and(|started_ns| started_ns / 1_000_000 <= time_ms)
    };
    let current = |container: &'a Arc<Container>| Task::current(service, container);
    let started = placed().filter(has_started).max_by_key(|container| container.created_ms);
    started.map(current).or_else(past).or_else(|| placed().next().map(current))
}
