//! `/events`: the stored and new events of the REST API, as Docker's.

mod convert;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures::{StreamExt, TryStreamExt, future, stream};
use http::{Method, Response, StatusCode};
use remuda_api::moment::unix_ns;
use remuda_api::resource::Event;
use remuda_decide::state::State;
use serde_json::json;

use self::convert::Message;
use crate::backend::{Backend, Call};
use crate::error::{Error, Result, with_headers};
use crate::json::map;
use crate::request::{Filters, Target};
use crate::stream::Lines;
use crate::view::task_container::is_same_image;

/// The filters that take the name or ID of an object.
const OBJECTS: [&str; 7] = ["container", "service", "node", "secret", "config", "network", "volume"];
/// An event follows the removal of its object, which is then found in one of this many earlier snapshots.
const SNAPSHOTS_MAX: usize = 4;

struct Converter {
    filters: Filters,
    since_ms: u64,
    until_ms: u64,
    /// Newest first.
    snapshots: VecDeque<Arc<State>>,
}

pub(crate) async fn open(backend: Arc<dyn Backend>, target: &Target<'_>) -> Result<Response<Body>> {
    let filters = target.filters(&[&OBJECTS[..], &["event", "image", "label", "scope", "type"]].concat())?;
    let (since, until, state) = (target.time_ms("since")?, target.time_ms("until")?, backend.state());
    let (since_ms, until_ms) = (since.unwrap_or(0), until.unwrap_or(u64::MAX));
    if since_ms > until_ms {
        return Err(Error::invalid("`since` must not be after `until`"));
    }
    let mut last_id = state.events.back().map_or(0, |event| event.id);
    let mut converter = Converter { filters, since_ms, until_ms, snapshots: [state].into() };
    let mut stored = String::new();
    if since.or(until).is_some() {
        let listed = Call::new(Method::GET, "/v1/events".to_owned()).send(&*backend).await?;
        let events: Vec<Event> = serde_json::from_value(listed).map_err(|why| Error::internal(why.to_string()))?;
        last_id = events.last().map_or(last_id, |event| event.id.max(last_id));
        stored = converter.convert(backend.state(), &events);
    }
    let remaining_ms = until_ms.saturating_sub(backend.now_ms());
    let mut chunks = stream::iter([Ok::<_, axum::Error>(stored)]).boxed();
    if remaining_ms > 0 {
        let call = Call::new(Method::GET, format!("/v1/events?follow=true&since={last_id}"));
        let (source, mut lines) = (call.open(&*backend).await?.into_body().into_data_stream(), Lines::default());
        let new = source.map_ok(move |chunk| {
            let parse = |line: &Vec<u8>| serde_json::from_slice(line.strip_prefix(b"data:")?).ok();
            converter.convert(backend.state(), &lines.push(&chunk).iter().filter_map(parse).collect::<Vec<Event>>())
        });
        chunks = chunks.chain(new.take_until(tokio::time::sleep(Duration::from_millis(remaining_ms)))).boxed();
    }
    let body = Body::from_stream(chunks.try_filter(|chunk| future::ready(!chunk.is_empty())));
    Ok(with_headers(StatusCode::OK, "application/json", body))
}

impl Converter {
    /// One line of JSON for each message that the filters select.
    fn convert(&mut self, state: Arc<State>, events: &[Event]) -> String {
        if self.snapshots.front().is_none_or(|newest| newest.revision != state.revision) {
            self.snapshots.push_front(state);
            self.snapshots.truncate(SNAPSHOTS_MAX);
        }
        let (snapshots, mut text) = (self.snapshots.iter().map(|state| &**state).collect::<Vec<_>>(), String::new());
        for event in events {
            let time_ms = unix_ns(&event.time).unwrap_or(0) / 1_000_000;
            if (self.since_ms..=self.until_ms).contains(&time_ms) {
                let messages = convert::messages(&snapshots, event, time_ms);
                text.extend(messages.iter().filter(|one| self.is_wanted(one)).map(|one| line(one, time_ms)));
            }
        }
        text
    }

    fn is_wanted(&self, message: &Message) -> bool {
        let (filters, attribute) = (&self.filters, |key: &str| message.attributes.get(key).map_or("", String::as_str));
        let is_object = |wanted: &str| message.id.starts_with(wanted) || attribute("name").starts_with(wanted);
        filters.equals("type", message.kind)
            && filters.equals("scope", scope(message))
            && filters
                .any("event", &|wanted| wanted == message.action || message.action.split(':').next() == Some(wanted))
            && filters.any("image", &|wanted| message.kind == "container" && is_same_image(wanted, attribute("image")))
            && filters.has_labels("label", &message.attributes)
            && OBJECTS.iter().all(|kind| filters.any(kind, &|wanted| *kind == message.kind && is_object(wanted)))
    }
}

fn scope(message: &Message) -> &'static str {
    if matches!(message.kind, "container" | "volume") { "local" } else { "swarm" }
}

fn line(message: &Message, time_ms: u64) -> String {
    let mut shown = json!({
        "Type": message.kind,
        "Action": message.action,
        "Actor": {"ID": message.id, "Attributes": map(&message.attributes)},
        "scope": scope(message),
        "time": time_ms / 1_000,
        "timeNano": time_ms * 1_000_000,
    });
    // The fields that older clients read.
    if message.kind == "container" {
        shown["status"] = message.action.into();
        shown["id"] = message.id.as_str().into();
        shown["from"] = message.attributes.get("image").cloned().unwrap_or_default().into();
    }
    format!("{shown}\n")
}
