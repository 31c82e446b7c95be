//! Keeps the values of imported definitions, which can be tokens, from those who may not read them.

use remuda_api::ingress::{IngressSettings, STACK};
use remuda_decide::ownership::Kind;
use remuda_routes::Middleware;

use super::lookup::{Lookup, Scope};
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

/// Removes the values from an error about a definition of `author`, if it is imported. Every caller can see such errors.
///
/// Quoted text stays only if it is a part of a key, because the keys of the definitions are public.
pub(super) fn hide_values(settings: &IngressSettings, author: Scope, error: String) -> String {
    if author.service().is_some() {
        return error;
    }
    let is_in_key = |text: &str| {
        let part = format!(".{}.", text.strip_suffix("@file").unwrap_or(text)).to_ascii_lowercase();
        settings.definitions.keys().any(|key| format!("{key}.").to_ascii_lowercase().contains(&part))
    };
    let (mut shown, mut rest) = (String::new(), error.as_str());
    while let Some((before, quoted)) = rest.split_once('"') {
        let mut is_escaped = false;
        let end = quoted.find(|next: char| {
            let is_end = next == '"' && !is_escaped;
            is_escaped = next == '\\' && !is_escaped;
            is_end
        });
        let (text, after) = end.map_or((quoted, ""), |end| (&quoted[..end], &quoted[end + 1..]));
        shown.extend([before, "\"", if is_in_key(text) { text } else { "***" }, "\""]);
        rest = after;
    }
    shown + rest
}
