//! Routes on hosts whose agents lack [`remuda_routes::FEATURE`].
//!
//! Such an agent cannot read the newer routes. Leaving them out would send their requests to broader routes, so it gets a
//! substitute that takes at least the same requests and has no backend.

use remuda_api::ingress::IngressSettings;
use remuda_decide::state::State;
use remuda_routes::{FEATURE, Protocol, Route, Rule};

use crate::service;

/// The names of the selected hosts that lack the feature, as a list. None if there are none.
pub(crate) fn hosts(state: &State, settings: &IngressSettings) -> Option<String> {
    let outdated = service::hosts(state, settings).filter(|node| !state.has_feature(node.id, FEATURE));
    Some(outdated.map(|node| node.name.as_str()).collect::<Vec<_>>().join(", ")).filter(|names| !names.is_empty())
}

/// Why a route that needs the feature is not served by `hosts`.
pub(crate) fn reason(hosts: &str) -> String {
    format!("the agents on {hosts} are too old to serve it and reject its requests: upgrade them")
}

/// None for a plain TCP route, whose connections no older route can take.
pub(crate) fn substitute(route: &Route) -> Option<Route> {
    let entry_points: Vec<_> = route.entry_points.iter().copied().filter(|one| one.protocol != Protocol::Tcp).collect();
    (!entry_points.is_empty()).then(|| Route {
        name: route.name.clone(),
        entry_points,
        rule: widened(&route.rule),
        priority: route.priority,
        upstream: route.upstream.clone(),
        ..Route::default()
    })
}

/// A rule without newer matchers that matches everything that `rule` matches.
fn widened(rule: &Rule) -> Rule {
    match rule {
        _ if !rule.needs_feature() => rule.clone(),
        Rule::And(rules) => Rule::and(rules.iter().map(widened).collect()),
        Rule::Or(rules) => Rule::or(rules.iter().map(widened).collect()),
        _ => Rule::Always,
    }
}
