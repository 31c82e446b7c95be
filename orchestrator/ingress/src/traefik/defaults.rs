//! Applies the settings of entry points to a route from any source.

use remuda_routes::EntryPoint;

use super::lookup::{Lookup, Scope};
use super::middleware;
use crate::entry::{Entry, Source, Standing};
use crate::entry_points;
use crate::index::Kind;

/// Puts the default middlewares before the route's own. If its ports have different ones, it becomes several routes.
pub(super) fn apply(lookup: &mut Lookup, mut entry: Entry) -> Vec<Entry> {
    entry.record_redirect();
    let (settings, route) = (lookup.settings(), &entry.route);
    if entry.standing != Standing::Active {
        return vec![entry];
    }
    // Traefik stacks often keep a router whose own redirect the entry point has made redundant.
    let is_hidden =
        route.entry_points.iter().all(|point| entry_points::is_redirected(settings, *point, route.priority));
    if is_hidden && entry.source != Source::Traefik {
        lookup.warn(format!("route {} gets no request, because its entry point redirects all of them", route.name));
    }
    let mut groups: Vec<(Vec<&str>, Vec<EntryPoint>)> = Vec::new();
    for point in &route.entry_points {
        let names = entry_points::middlewares(settings, *point);
        match groups.iter_mut().find(|(known, _)| *known == names) {
            Some((_, points)) => points.push(*point),
            None => groups.push((names, vec![*point])),
        }
    }
    if groups.iter().all(|(names, _)| names.is_empty()) {
        return vec![entry];
    }
    let is_split = groups.len() > 1;
    let mut entries = Vec::new();
    for (names, points) in groups {
        let mut one = entry.clone();
        if is_split {
            one.route.name = format!("{}.{}", route.name, points[0]);
            one.route.upstream.clone_from(&one.route.name);
        }
        one.route.entry_points = points;
        let expanded = middleware::expand(lookup, Scope::Settings, Kind::Middleware, &names, &mut one.helpers);
        one.invalid_middleware = lookup.invalid.take();
        let at = usize::from(one.requires_tls);
        let compiled = expanded.map(|first| drop(one.route.middlewares.splice(at..at, first)));
        entries.push(one.checked(compiled.map_err(|error| format!("default {error}"))));
    }
    entries
}
