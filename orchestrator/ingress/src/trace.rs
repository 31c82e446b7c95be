//! Explains what the ingress does with a URL. It uses the same matcher as the proxy.

use remuda_api::ingress::RouteTrace;
use remuda_routes::{Explanation, Matcher, Middleware, Protocol, Route};

use crate::entry::Entry;
use crate::view::View;

/// Fails if `url` is not an HTTP or HTTPS URL.
pub fn url(view: &View, url: &str) -> Result<RouteTrace, String> {
    let installed = || view.table.entries().filter(|entry| entry.is_installed());
    let routes: Vec<Route> = installed().map(|entry| entry.route.clone()).collect();
    let explanation = Matcher::explain_url(&routes, url)?;
    let named = |name: &String| installed().find(|entry| entry.route.name == *name);
    let mut trace = RouteTrace { url: url.to_owned(), ..RouteTrace::default() };
    for candidate in &explanation.candidates {
        let (name, priority) = (&candidate.route, candidate.priority);
        trace.steps.push(format!("route {name}, {}, priority {priority}: {}", candidate.rule, candidate.reason));
        trace.matches.extend(named(name).filter(|_| candidate.is_match).map(|entry| view.route(entry)));
    }
    trace.matches.sort_by_key(|route| Some(&route.name) != explanation.route.as_ref());
    let for_host = |entry: &&Entry| !entry.is_installed() && entry.route.rule.hosts().contains(&explanation.host);
    for entry in view.table.entries().filter(for_host) {
        trace.steps.push(format!("route {} is disabled: {}", entry.route.name, entry.error().unwrap_or_default()));
    }
    let point = explanation.entry_point;
    match explanation.route.as_ref().and_then(named) {
        Some(entry) => trace.is_served = follow(view, entry, &explanation, &mut trace.steps),
        None if view.table.ports(&view.state.ingress.settings).contains(&point.port) => {
            trace.steps.push(format!("no route matches {}{} on {point}: 404", explanation.host, explanation.path));
        }
        None => trace.steps.push(format!("the ingress does not listen on port {}", point.port)),
    }
    if !view.is_running {
        trace.is_served = false;
        trace.steps.push(match view.state.ingress.is_enabled {
            true => "no proxy is serving: see `remuda ingress status`".into(),
            false => "the ingress is off: run `remuda ingress enable`".into(),
        });
    }
    Ok(trace)
}

/// Describes the handling of a request that `entry` takes. Returns whether it is redirected or forwarded.
fn follow(view: &View, entry: &Entry, request: &Explanation, steps: &mut Vec<String>) -> bool {
    if let Some(error) = view.error(entry) {
        steps.push(format!("the route is disabled, so the response is 503: {error}"));
        return false;
    }
    let (protocol, mut is_trusted) = (request.entry_point.protocol, true);
    if matches!(protocol, Protocol::Https | Protocol::Tls) {
        let condition = view.condition(&request.host);
        is_trusted = matches!(condition, "valid" | "expiring");
        let effect = if is_trusted { "" } else { ", so clients that verify it fail: see `remuda cert ls`" };
        steps.push(format!("certificate for {}: {condition}{effect}", request.host));
    }
    for middleware in &entry.route.middlewares {
        match middleware {
            Middleware::RedirectScheme { scheme, .. } if scheme != protocol.as_str() => {
                steps.push(format!("redirects to {scheme}"));
                return is_trusted;
            }
            Middleware::RedirectScheme { .. } => {}
            other => {
                let helpers = entry.helper(other).map(|targets| view.targets(targets)).unwrap_or_default();
                let helpers = helpers.iter().map(|one| format!(", with {} port {}", one.service, one.port));
                steps.push(format!("applies {}{}", other.kind(), helpers.collect::<Vec<_>>().concat()));
            }
        }
    }
    if view.lacks_auth_server(entry) {
        steps.push("the authentication server has no healthy container, so the response is 500".into());
        return false;
    }
    let may_redirect = |middleware: &Middleware| matches!(middleware, Middleware::RedirectRegex { .. });
    if entry.is_noop && !entry.route.middlewares.iter().any(may_redirect) {
        steps.push("its service is noop@internal, so the response is 418".into());
        return false;
    }
    let route = view.route(entry);
    for target in route.targets.iter().filter(|target| !target.backends.is_empty()) {
        steps.push(format!("forwards to {} port {}: {}", target.service, target.port, target.backends.join(", ")));
    }
    for (target, _) in route.targets.iter().zip(&entry.targets.services).filter(|(_, target)| view.wakes(target)) {
        steps.push(format!("{} is sleeping: a request starts it and waits for it", target.service));
    }
    if route.state == "no-backends" {
        steps.push("no healthy container is behind the route, so the response is 503".into());
    }
    is_trusted && route.state == "active"
}
