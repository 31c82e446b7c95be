//! Keeps the values of imported definitions, which can be tokens, from those who may not read them.

use remuda_api::ingress::{IngressSettings, STACK};
use remuda_decide::ownership::Kind;
use remuda_routes::Middleware;

use super::lookup::Lookup;
use crate::table::Borrowed;
use crate::{entry, entry_points};

/// Whether the imported middleware `name` runs on the routes of a port that every stack can use.
pub(super) fn is_default(settings: &IngressSettings, name: &str) -> bool {
    let name = name.strip_suffix("@file").unwrap_or(name);
    let points = [entry::http(settings), entry::https(settings)];
    let mut defaults = points.into_iter().flat_map(|point| entry_points::middlewares(settings, point));
    defaults.any(|default| default.strip_suffix("@file") == Some(name))
}

/// A backend can read the request headers that `steps` set, so a limited key cannot attach those of the import.
pub(super) fn check_headers(lookup: &mut Lookup, name: &str, steps: &[Middleware]) -> Result<(), String> {
    let has_secret = |step: &Middleware| match step {
        Middleware::Headers(headers) => headers.request.iter().any(|(name, value)| !is_public(name, value)),
        _ => false,
    };
    if !steps.iter().any(has_secret) {
        return Ok(());
    }
    lookup.borrowed.push(Borrowed {
        kind: Kind::Middleware,
        name: name.into(),
        stack: STACK.into(),
        service: String::new(),
        is_definition: true,
    });
    match lookup.owner.confined_to {
        Some(_) => Err("a limited key cannot use an imported middleware that sets request headers".into()),
        None => Ok(()),
    }
}

/// An empty value removes the header.
fn is_public(name: &str, value: &str) -> bool {
    let is_constant =
        |word: &str| matches!(word, "http" | "https" | "ws" | "wss" | "on" | "off") || word.parse::<u16>().is_ok();
    value.is_empty() || (name.starts_with("x-forwarded-") && value.split(',').map(str::trim).all(is_constant))
}
