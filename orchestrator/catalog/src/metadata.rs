//! Rancher's metadata API: a read-only tree of the caller's environment, as plain text or JSON.
//!
//! `scope` decides what a caller sees, and `objects` builds Rancher's objects. Only the requested part is built.

mod objects;
mod scope;

use http::{Response, StatusCode, header};
use percent_encoding::percent_decode_str;
use remuda_api::link::metadata::MetadataRequest;
use remuda_decide::state::State;
use serde_json::{Map, Value, json};

use objects::{Builder, Object};
use scope::Scope;

/// Oldest first. In the first one, lists within objects contain names instead of objects.
const VERSIONS: [&str; 4] = ["2015-07-25", "2015-12-19", "2016-07-29", "latest"];
const COLLECTIONS: [&str; 4] = ["containers", "hosts", "services", "stacks"];
const OWN: [&str; 4] = ["container", "host", "service", "stack"];

/// Answers a request that the agent of host `node_id` relayed.
pub fn answer(state: &State, node_id: u32, request: &MetadataRequest) -> Response<Vec<u8>> {
    let (status, value) = match look_up(state, node_id, request) {
        Ok(value) => (StatusCode::OK, value),
        Err((status, message)) if request.is_json => {
            (status, json!({"type": "error", "code": status.as_u16(), "message": message}))
        }
        Err((status, message)) => (status, format!("{message}\n").into()),
    };
    let (kind, body) = match request.is_json {
        true => ("application/json", value.to_string()),
        false => ("text/plain; charset=utf-8", text(&value)),
    };
    let mut response = Response::new(body.into_bytes());
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, http::HeaderValue::from_static(kind));
    response
}

fn look_up(state: &State, node_id: u32, request: &MetadataRequest) -> Result<Value, (StatusCode, &'static str)> {
    if !state.fleet.settings.metadata {
        return Err((StatusCode::FORBIDDEN, "The metadata API is off in this environment"));
    }
    let scope = Scope::of(state, node_id, &request.container)
        .ok_or((StatusCode::FORBIDDEN, "The client is not a container"))?;
    let segments = request.path.split('/').filter(|segment| !segment.is_empty());
    let decoded: Vec<_> = segments.map(|segment| percent_decode_str(segment).decode_utf8_lossy()).collect();
    let segments: Vec<&str> = decoded.iter().map(|segment| &**segment).collect();
    let Some((version, path)) = segments.split_first() else {
        return Ok(VERSIONS.iter().map(|version| (*version, format!("/{version}"))).collect());
    };
    if !VERSIONS.contains(version) {
        return Err((StatusCode::NOT_FOUND, "Invalid version"));
    }
    let builder = Builder::new(scope, *version == VERSIONS[0]);
    let value = select(&builder, path, !request.is_json).ok_or((StatusCode::NOT_FOUND, "Not found"))?;
    if builder.is_exhausted() {
        return Err((StatusCode::INTERNAL_SERVER_ERROR, "The response is too large: request one stack or service"));
    }
    Ok(value)
}

/// The value at `path`. If `is_listing`, the objects in it need only their names.
fn select(builder: &Builder, path: &[&str], is_listing: bool) -> Option<Value> {
    let build = |object: Object| if is_listing { json!({"name": builder.name(object)}) } else { builder.build(object) };
    let (object, rest) = match *path {
        [] => {
            let keys = COLLECTIONS.into_iter().chain(["self", "version"]);
            let child = |key: &'static str| match is_listing && key != "version" {
                true => Some((key, json!([]))),
                false => Some((key, select(builder, &[key], false)?)),
            };
            return Some(keys.filter_map(child).collect());
        }
        ["version"] => return Some(builder.scope.state.revision.to_string().into()),
        ["self"] => {
            return Some(OWN.into_iter().filter_map(|key| Some((key, build(builder.scope.own(key)?)))).collect());
        }
        ["self", key, ref rest @ ..] => (builder.scope.own(key)?, rest),
        [collection] => return Some(builder.scope.all(collection)?.into_iter().map(build).collect()),
        [collection, key, ref rest @ ..] => (builder.find(&builder.scope.all(collection)?, key)?, rest),
    };
    rest.iter().try_fold(&builder.build(object), |value, key| child(value, key)).cloned()
}

/// An item of a list is found by its index, its name or its UUID.
fn child<'a>(value: &'a Value, key: &str) -> Option<&'a Value> {
    let Value::Array(items) = value else { return value.as_object()?.get(key) };
    let has = |item: &Value, field: &str| item[field].as_str().is_some_and(|own| own.eq_ignore_ascii_case(key));
    match key.parse::<usize>() {
        Ok(index) => items.get(index),
        Err(_) => items.iter().find(|item| has(item, "name") || has(item, "uuid")),
    }
}

/// A scalar as it is. A map or list as the keys of its children, one per line.
fn text(value: &Value) -> String {
    let escape = |key: &str| url::form_urlencoded::byte_serialize(key.as_bytes()).collect::<String>();
    let slash = |child: &Value| if child.is_object() || child.is_array() { "/" } else { "" };
    let keys = |map: &Map<String, Value>| {
        let mut lines: Vec<String> =
            map.iter().map(|(key, child)| format!("{}{}\n", escape(key), slash(child))).collect();
        lines.sort();
        lines.concat()
    };
    let line = |(index, item): (usize, &Value)| match item["name"].as_str() {
        Some(name) => format!("{index}={}\n", escape(name)),
        None => format!("{index}{}\n", slash(item)),
    };
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Object(map) => keys(map),
        Value::Array(items) => items.iter().enumerate().map(line).collect(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}
