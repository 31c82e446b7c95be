//! Nobody's change is lost: what is shown bears an `ETag`, and a change that names it in `If-Match` is refused when
//! another one came first. A tag is of what people declare, not of what runs.

use std::fmt::Display;

use axum::Json;
use axum::extract::FromRequestParts;
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{HeaderValue, StatusCode, header};
use remuda_api::environment::EnvironmentSettings;
use remuda_api::policy::EnvironmentPolicy;
use remuda_decide::state::{Blob, Node, Service, State};
use remuda_decide::view;
use serde::Serialize;

use super::problem::Refusal;
use crate::pki::token::digest_of;

/// Digits of a digest that stands for a whole content: two that differ have the same one in 2^64 tries.
const DIGEST_DIGITS: usize = 16;

/// What a thing is now.
pub struct Tag {
    text: String,
    /// What it is about: `service shop/web`.
    what: String,
    /// What somebody should know who thought it was another one.
    now: String,
}

impl Tag {
    pub fn stack(state: &State, name: &str) -> Tag {
        let is_about = |object: &str| object.split('/').next() == Some(name);
        let text = view::stack_index(state, name).to_string();
        Tag { text, what: format!("stack `{name}`"), now: last_word(state, is_about) }
    }

    pub fn service(state: &State, service: &Service) -> Tag {
        Tag::services(state, [service])
    }

    /// Of several: the last that changed counts.
    pub fn services<'a>(state: &State, services: impl IntoIterator<Item = &'a Service>) -> Tag {
        let services: Vec<&Service> = services.into_iter().collect();
        let paths: Vec<String> = services.iter().map(|service| service.path()).collect();
        let is_about = |object: &str| {
            services.iter().any(|service| service.stack == object) || paths.iter().any(|path| path == object)
        };
        let text = services.iter().map(|service| service.generation).max().unwrap_or(0).to_string();
        Tag { text, what: format!("service {}", paths.join(", ")), now: last_word(state, is_about) }
    }

    /// Labels and availability.
    pub fn host(node: &Node) -> Tag {
        let labels: Vec<String> = node.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let labels = if labels.is_empty() { "no labels".to_owned() } else { labels.join(" ") };
        let availability = format!("{:?}", node.availability).to_lowercase();
        let text = short(&format!("{availability} {:?}", node.labels));
        Tag { text, what: format!("host {}", node.name), now: format!("availability {availability}, {labels}") }
    }

    pub fn environment(settings: &EnvironmentSettings) -> Tag {
        let now = settings.to_string();
        Tag { text: short(&now), what: "the environment".into(), now }
    }

    /// The content and labels of one version of a secret or config.
    pub fn blob(blob: &Blob) -> Tag {
        // The version is a keyed hash, so the tag reveals nothing about the content.
        let text = short(&format!("{} {:?}", blob.version, blob.labels));
        Tag { text, what: format!("{} `{}`", blob.kind.name(), blob.name), now: format!("version {}", blob.version) }
    }

    /// The environment's default action and rules. The rules of a service belong to the service's tag.
    pub fn policy(state: &State) -> Tag {
        let unset = EnvironmentPolicy::default();
        let policy = state.fleet.policy.as_deref().unwrap_or(&unset);
        let text = short(&serde_json::to_string(policy).unwrap_or_default());
        let now = format!("default {}, rules: {}", policy.default_action.name(), policy.rules.len());
        Tag { text, what: "the network policy".into(), now }
    }

    /// This with the resource it is of.
    pub fn on<T: Serialize>(&self, resource: T) -> Response {
        let mut response = Json(resource).into_response();
        if let Ok(value) = HeaderValue::from_str(&format!("\"{}\"", self.text)) {
            response.headers_mut().insert(header::ETAG, value);
        }
        response
    }
}

fn short(text: &str) -> String {
    digest_of(text)[..DIGEST_DIGITS].to_owned()
}

/// The newest event about it.
fn last_word(state: &State, is_about: impl Fn(&str) -> bool) -> String {
    let last = state.events.iter().rev().find(|event| is_about(&event.object));
    last.map_or_else(|| "no event is recorded".into(), |event| format!("{} at {}", event.message, event.time))
}

/// How a request says what it goes by.
#[derive(utoipa::IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "only described here; `Known` reads it")]
pub struct IfMatch {
    /// An `ETag` from an earlier response. The request fails with 412 if the resource has changed since.
    #[param(rename = "If-Match")]
    if_match: Option<String>,
}

/// The tags in `If-Match`: a change goes by one of them. None = it takes things as they are.
#[derive(Clone, Debug, Default)]
pub struct Known(Option<Vec<String>>);

impl<S: Send + Sync> FromRequestParts<S> for Known {
    type Rejection = Refusal;
    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Refusal> {
        let Some(given) = parts.headers.get(header::IF_MATCH) else { return Ok(Known(None)) };
        let tags = given.to_str().unwrap_or_default().split(',').map(str::trim);
        let tags: Option<Vec<String>> = tags.map(parse).collect();
        let why = "If-Match must be a quoted ETag from an earlier response, such as \"57\"";
        tags.map(|tags| Known(Some(tags))).ok_or_else(|| Refusal::new(StatusCode::BAD_REQUEST, why))
    }
}

/// `"57"`, or `*`: anything, as long as it is there.
fn parse(tag: &str) -> Option<String> {
    let text = tag.strip_prefix('"').and_then(|tag| tag.strip_suffix('"')).filter(|text| !text.contains('"'));
    text.or((tag == "*").then_some(tag)).map(str::to_owned)
}

impl Known {
    /// Refuses a change of what is another thing by now.
    pub fn check(&self, tag: &Tag) -> Result<(), Refusal> {
        let Some(known) = &self.0 else { return Ok(()) };
        // `*` is whatever is there; what is not has tag 0.
        if known.iter().any(|known| *known == tag.text || (known == "*" && tag.text != "0")) {
            return Ok(());
        }
        let Tag { text, what, now } = tag;
        Err(changed(what, &format!("its ETag is \"{text}\", not {}", quoted(known)), now))
    }
}

fn quoted(tags: &[String]) -> String {
    tags.iter().map(|tag| format!("\"{tag}\"")).collect::<Vec<_>>().join(" or ")
}

/// 412: whose change came first, and what to do.
pub fn changed(what: &str, difference: &str, now: impl Display) -> Refusal {
    let why =
        format!("{what} has changed: {difference} (latest: {now}). No changes were applied: read it again and retry");
    Refusal::new(StatusCode::PRECONDITION_FAILED, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_is_quoted_and_a_weak_one_is_none() {
        assert_eq!(parse("\"57\"").as_deref(), Some("57"));
        assert_eq!(parse("*").as_deref(), Some("*"));
        for wrong in ["57", "W/\"57\"", "\"57", "\"5\"7\"", ""] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_host_has_another_tag_when_what_people_say_of_it_changes_and_else_the_same() {
        let node = Node { name: "h1".into(), ..Node::default() };
        let mut labelled = node.clone();
        labelled.labels.insert("zone".into(), "a".into());
        let moved = Node { ahead_generation: 9, ..node.clone() };
        assert_ne!(Tag::host(&node).text, Tag::host(&labelled).text);
        assert_eq!(Tag::host(&node).text, Tag::host(&moved).text);
        let refused = Known(Some(vec![Tag::host(&node).text])).check(&Tag::host(&labelled));
        assert!(format!("{refused:?}").contains("latest: availability active, zone=a"), "{refused:?}");
    }
}
