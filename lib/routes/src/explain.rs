//! Explains which route takes a URL, and why the others do not.

use std::cmp::Reverse;
use std::net::Ipv4Addr;
use std::sync::Arc;

use http::Uri;
use serde::{Deserialize, Serialize};

use crate::{CompiledRoute, EntryPoint, Matcher, Protocol, Request, Route, host_of, path};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Explanation {
    pub entry_point: EntryPoint,
    pub host: String,
    /// After normalisation.
    pub path: String,
    /// The name of the route that takes the request.
    pub route: Option<String>,
    /// The routes that are not limited to other hosts, best first.
    pub candidates: Vec<Candidate>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidate {
    pub route: String,
    pub priority: i64,
    pub rule: String,
    pub is_match: bool,
    pub reason: String,
}

impl Matcher {
    /// Explains a GET request without headers from an unknown address. Routes with invalid rules are left out.
    pub fn explain_url(routes: &[Route], url: &str) -> Result<Explanation, String> {
        let uri: Uri = url.parse().map_err(|error| format!("{url:?} is not a valid URL: {error}"))?;
        // HTTP is the last, because the proxy tries streams first.
        let (protocols, default_port): (&[Protocol], u16) = match uri.scheme_str() {
            Some("http" | "ws") => (&[Protocol::Tcp, Protocol::Http], 80),
            Some("https" | "wss") => (&[Protocol::Tcp, Protocol::Sni, Protocol::Tls, Protocol::Https], 443),
            _ => return Err(format!("{url:?} must start with http:// or https://")),
        };
        let host = uri.host().and_then(host_of).ok_or_else(|| format!("{url:?} has no valid host"))?;
        let path = path::normalize(uri.path()).map_err(|problem| format!("the proxy rejects this URL: {problem}"))?;
        let mut compiled: Vec<_> =
            routes.iter().filter_map(|route| Some((route, Arc::new(CompiledRoute::new(route).ok()?)))).collect();
        compiled.retain(|(_, route)| route.could_match_host(&host));
        compiled.sort_by(|(a, _), (b, _)| (Reverse(a.priority), &a.name).cmp(&(Reverse(b.priority), &b.name)));
        let matcher = Matcher::new(compiled.iter().map(|(_, route)| route.clone()));

        let (port, query) = (uri.port_u16().unwrap_or(default_port), uri.query().unwrap_or_default());
        let on = |protocol| EntryPoint { port, protocol };
        let request = |protocol| Request { query, ..Request::bare(on(protocol), &host, Ipv4Addr::UNSPECIFIED.into()) };
        let requests: Vec<_> = protocols.iter().copied().map(request).collect();
        let http = &requests[requests.len() - 1];
        let found = matcher.find(http, &path).map_err(
            |_| "the proxy rejects this URL: backends can read its path in two ways that belong to different routes",
        )?;
        let is_shared = |point: &EntryPoint| point.port == port && point.protocol != Protocol::Tcp;
        let stream = if default_port == 443 && routes.iter().flat_map(|route| &route.entry_points).any(is_shared) {
            matcher.find_tls_stream(http)
        } else {
            matcher.find_decoded(&request(Protocol::Tcp), b"/").map(|position| (Protocol::Tcp, position))
        };
        let winner = stream.or(found.map(|position| (http.entry_point.protocol, position)));
        let winner = winner.map(|(protocol, position)| (on(protocol), compiled[position].0.name.as_str()));
        let entry_point = winner.map_or(http.entry_point, |(entry_point, _)| entry_point);
        let candidate = |(route, compiled): &(&Route, Arc<CompiledRoute>)| {
            let is_match = requests.iter().any(|request| compiled.matches(request, &path.decoded));
            let reason = match winner {
                Some((_, name)) if name == route.name => "selected".to_owned(),
                Some((_, name)) if is_match => format!("{name} takes precedence"),
                _ if requests.iter().any(|request| route.entry_points.contains(&request.entry_point)) => {
                    "the rule does not match".to_owned()
                }
                _ => format!("not served on {entry_point}"),
            };
            let (name, rule) = (route.name.clone(), route.rule.to_string());
            Candidate { route: name, priority: route.priority, rule, is_match, reason }
        };
        Ok(Explanation {
            entry_point,
            host: host.to_string(),
            path: path.forwarded.to_string(),
            route: winner.map(|(_, name)| name.to_owned()),
            candidates: compiled.iter().map(candidate).collect(),
        })
    }
}
