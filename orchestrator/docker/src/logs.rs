//! Service and task logs, converted from the REST API's text to Docker's multiplexed stream.

use std::sync::Arc;

use axum::body::{Body, Bytes};
use futures::StreamExt;
use http::{Method, Response, StatusCode};
use remuda_api::moment::{rfc3339, unix_ns};
use remuda_decide::state::{Container, Service, State};

use crate::backend::{Backend, Call};
use crate::error::{Error, Result, with_headers};
use crate::names;
use crate::request::Target;
use crate::view::View;
use crate::view::task::{self, Task};

/// Stream numbers in the header of a frame.
const STDOUT: u8 = 1;
const STDERR: u8 = 2;

struct Converter {
    service: Arc<Service>,
    /// Only this task's lines are wanted.
    task_id: Option<String>,
    has_details: bool,
    has_timestamps: bool,
    /// The start of a line. The REST API limits the length of lines.
    partial: Vec<u8>,
}

/// `kind` is `services` or `tasks`.
pub(crate) async fn open(
    backend: Arc<dyn Backend>,
    kind: &str,
    wanted: &str,
    target: &Target<'_>,
) -> Result<Response<Body>> {
    let state = backend.state();
    let view = View { state: &state, caller: Some(&*backend) };
    let (service, task_id) = match kind {
        "tasks" => task::find(view, wanted).map(|task| (Arc::new(task.service.clone()), Some(task.id)))?,
        _ => (view.service(wanted)?.clone(), None),
    };
    let path = format!("/v1/services/{}/logs?{}", service.path(), query(target, backend.now_ms())?);
    let lines = Call::new(Method::GET, path).open(&*backend).await?.into_body().into_data_stream();
    let content_type = match service.spec.engine.tty {
        true => "application/vnd.docker.raw-stream",
        false => "application/vnd.docker.multiplexed-stream",
    };
    let (has_details, has_timestamps) = (target.flag("details"), target.flag("timestamps"));
    let mut converter = Converter { service, task_id, has_details, has_timestamps, partial: Vec::new() };
    let frames = lines.map(move |chunk| chunk.map(|chunk| converter.convert(&backend.state(), &chunk)));
    Ok(with_headers(StatusCode::OK, content_type, Body::from_stream(frames)))
}

fn query(target: &Target, now_ms: u64) -> Result<String> {
    if !target.flag("stdout") {
        return Err(Error::invalid("pass stdout=1: a container's stdout and stderr are stored as one stream"));
    }
    let since_ms = target.text("since").map(|text| {
        let seconds = text.parse::<f64>().ok().filter(|seconds| seconds.is_finite() && *seconds >= 0.0);
        let invalid = || Error::invalid(format!("since must be a Unix time, not {text:?}"));
        seconds.map(|seconds| (seconds * 1_000.0) as u64).ok_or_else(invalid)
    });
    let mut since_ms = since_ms.transpose()?.unwrap_or(0);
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
    Ok(format!("timestamps=true&follow={}&tail={tail}&since={}", target.flag("follow"), rfc3339(since_ms)))
}

impl Converter {
    fn convert(&mut self, state: &State, chunk: &[u8]) -> Bytes {
        self.partial.extend_from_slice(chunk);
        let whole = self.partial.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let lines: Vec<u8> = self.partial.drain(..whole).collect();
        let frames = lines.split_inclusive(|byte| *byte == b'\n').filter_map(|line| self.frame(state, line));
        frames.flatten().collect()
    }

    /// A line is `REPLICA | TIME TEXT`. An old agent sends no time, and a notice of the server has neither prefix.
    fn frame(&self, state: &State, line: &[u8]) -> Option<Vec<u8>> {
        let named = word(line).and_then(|(replica, rest)| Some((replica, rest.strip_prefix(b"| ")?)));
        let (replica, rest) = named.unwrap_or(("", line));
        let dated = word(rest).and_then(|(time, text)| Some((unix_ns(time)? / 1_000_000, text)));
        let (time_ms, text) = dated.unwrap_or((0, rest));
        // The CLI stops at a line whose task it cannot look up.
        let task = writer(state, &self.service, replica, time_ms)?;
        if self.task_id.as_ref().is_some_and(|wanted| *wanted != task.id) {
            return None;
        }
        let mut prefix = if self.has_timestamps { rfc3339(time_ms) + " " } else { String::new() };
        if self.has_details {
            let (node, service, task) = (task.node_id, names::service_id(&self.service), task.id);
            prefix += &format!(
                "com.docker.swarm.node.id={node},com.docker.swarm.service.id={service},com.docker.swarm.task.id={task} "
            );
        }
        let len_bytes = u32::try_from(prefix.len() + text.len()).ok()?;
        let header = [[if named.is_some() { STDOUT } else { STDERR }, 0, 0, 0], len_bytes.to_be_bytes()].concat();
        Some([if self.service.spec.engine.tty { &[] } else { &header[..] }, prefix.as_bytes(), text].concat())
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
