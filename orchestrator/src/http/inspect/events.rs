//! `/v1/events` and `/v1/watch`: what happened, and that something did.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::response::sse::{Event as Message, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::{Stream, StreamExt, stream};
use remuda_api::resource::Event;
use remuda_decide::state;
use remuda_status::events::Filter;
use tokio::sync::watch;

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::Refusal;
use crate::http::request::query::{Query, wrong};

/// A sign of life for proxies and for clients that wait.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
const PARAMETERS: [&str; 12] = [
    "since",
    "since_time",
    "until_time",
    "last",
    "follow",
    "kind",
    "object",
    "stack",
    "service",
    "host",
    "limit",
    "after",
];

/// List or follow events
///
/// With `follow=true`, existing and new events are streamed as server-sent events. `object`, `stack`, `service` and
/// `host` can be repeated, and an event needs to match only one of them all.
#[utoipa::path(get, path = "/v1/events", tag = "events", operation_id = "list_events",
    params(("since" = Option<u64>, Query, description = "Return only events with a greater ID."), ("follow" = Option<bool>, Query,),
        ("kind" = Option<Vec<String>>, Query, description = "Repeat to match any of several values."),
        ("object" = Option<String>, Query, description = "Return only events for this object."),
        ("stack" = Option<String>, Query, description = "A stack, with its services and containers."),
        ("service" = Option<String>, Query, description = "`STACK/SERVICE`, with its containers."),
        ("host" = Option<String>, Query,), ("since_time" = Option<String>, Query, description = "An RFC 3339 time."),
        ("until_time" = Option<String>, Query, description = "An RFC 3339 time."),
        ("last" = Option<usize>, Query, description = "Start with this many of the newest events that match."), Paged),
    responses((status = 200, body = [Event], description = "An array of events, or a text/event-stream of events with follow=true.")))]
pub async fn list(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Response, Refusal> {
    let (query, state, owner) = (query.only(&PARAMETERS)?, fleet.state(), fleet.clone());
    let all = |key: &'static str| query.all(key).map(str::to_owned).collect();
    let filter = Filter {
        kinds: all("kind"),
        objects: all("object"),
        stacks: all("stack"),
        services: all("service"),
        hosts: all("host"),
        since: query.time("since_time")?,
        until: query.time("until_time")?,
        ..Filter::default()
    };
    let filter = filter.with_owners(&state);
    let is_wanted = move |event: &Arc<Event>| {
        filter.matches(event)
            && (!caller.is_limited() || remuda_access::scope::may_see_event(&caller, &owner.state(), event))
    };
    let mut since: u64 = query.number("since")?;
    if query.text("last").is_some() {
        let skipped = state.events.iter().rev().filter(|event| is_wanted(event)).nth(query.number("last")?);
        since = skipped.map_or(since, |event| event.id.max(since));
    }
    if query.flag("follow")? {
        if query.text("until_time").is_some() {
            return Err(wrong("until_time", "cannot be combined with follow=true"));
        }
        if query.text("limit").or(query.text("after")).is_some() {
            return Err(wrong("limit", "cannot be combined with follow=true, because a stream has no pages"));
        }
        let events = follow(fleet.watch(), since).filter(move |event| std::future::ready(is_wanted(event)));
        let messages = events.map(|event| Ok::<_, Infallible>(message(&event)));
        return Ok(Sse::new(messages).keep_alive(KeepAlive::new().interval(KEEP_ALIVE)).into_response());
    }
    let events = after(&state, since).into_iter().filter(is_wanted);
    page(&query, events, |event| Place::number(event.id), |event| event)
}

fn after(state: &state::State, since: u64) -> Vec<Arc<Event>> {
    let mut newest: Vec<_> = state.events.iter().rev().take_while(|event| event.id > since).cloned().collect();
    newest.reverse();
    newest
}

fn follow(states: watch::Receiver<Arc<state::State>>, since: u64) -> impl Stream<Item = Arc<Event>> {
    let batches = stream::unfold((states, since, true), |(mut states, since, is_first)| async move {
        if !is_first {
            states.changed().await.ok()?;
        }
        let batch = after(&states.borrow_and_update().clone(), since);
        let last = batch.last().map_or(since, |event| event.id);
        Some((stream::iter(batch), (states, last, false)))
    });
    batches.flatten()
}

fn message(event: &Event) -> Message {
    let message = Message::default().id(event.id.to_string());
    message.json_data(event).unwrap_or_default()
}

/// Watch for changes
///
/// Sends `{"generation": N}` immediately and after each change. Changes are combined if the client reads slowly.
#[utoipa::path(get, path = "/v1/watch", tag = "events", operation_id = "watch_changes",
    responses((status = 200, content_type = "text/event-stream", description = "data: {\"generation\": N}")))]
pub async fn watch(Extension(fleet): Extension<Arc<Fleet>>) -> Response {
    let ticks = stream::unfold((fleet.watch(), true), |(mut states, is_first)| async move {
        if !is_first {
            states.changed().await.ok()?;
        }
        let generation = states.borrow_and_update().revision;
        let message = Message::default().data(format!("{{\"generation\":{generation}}}"));
        Some((Ok::<_, Infallible>(message), (states, false)))
    });
    Sse::new(ticks).keep_alive(KeepAlive::new().interval(KEEP_ALIVE)).into_response()
}
