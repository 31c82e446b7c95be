//! Finds the route of a request among many.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use crate::condition::Condition;
use crate::path::Path;
use crate::{EntryPoint, Protocol, Request, Route};

/// The part of a route that matching needs. Matchers share it, so a change compiles only the routes that changed.
#[derive(Debug)]
pub struct CompiledRoute {
    pub name: Arc<str>,
    pub priority: i64,
    pub entry_points: Box<[EntryPoint]>,
    condition: Condition,
}

impl CompiledRoute {
    pub fn new(route: &Route) -> Result<CompiledRoute, String> {
        Ok(CompiledRoute {
            name: route.name.as_str().into(),
            priority: route.priority,
            entry_points: route.entry_points.as_slice().into(),
            condition: Condition::new(&route.rule)?,
        })
    }

    /// The route with the lowest rank wins.
    fn rank(&self) -> (Reverse<i64>, &str) {
        (Reverse(self.priority), &self.name)
    }

    pub(crate) fn matches(&self, request: &Request<'_>, path: &[u8]) -> bool {
        self.entry_points.contains(&request.entry_point) && self.condition.matches(request, path)
    }

    pub(crate) fn could_match_host(&self, host: &str) -> bool {
        self.condition.host_keys().is_none_or(|keys| keys_of(host).any(|key| keys.contains(&key)))
    }
}

/// Backends could read the path in two ways that belong to different routes, so the request must be rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AmbiguousPath;

/// A change copies one of this many parts of the index.
const SHARDS: usize = 256;

/// Routes with their positions, best first.
type Ranked = Vec<(usize, Arc<CompiledRoute>)>;

/// An index of routes by host. It identifies a route by a position that the caller chooses.
/// A copy shares the parts that do not change, so it is cheap to derive the next index from one that is in use.
#[derive(Clone, Debug, Default)]
pub struct Matcher {
    /// Empty, or [`SHARDS`] long.
    by_host: Vec<Arc<HashMap<Box<str>, Ranked>>>,
    any_host: Arc<Ranked>,
    wildcard_count: usize,
}

impl Matcher {
    /// The position of each route is its place in `routes`.
    pub fn new(routes: impl IntoIterator<Item = Arc<CompiledRoute>>) -> Matcher {
        let mut matcher = Matcher::default();
        routes.into_iter().enumerate().for_each(|(position, route)| matcher.insert(position, &route));
        matcher
    }

    pub fn insert(&mut self, position: usize, route: &Arc<CompiledRoute>) {
        let insert = |list: &mut Ranked| {
            let at = list.partition_point(|(_, other)| other.rank() <= route.rank());
            list.insert(at, (position, route.clone()));
        };
        let Some(keys) = route.condition.host_keys() else { return insert(Arc::make_mut(&mut self.any_host)) };
        self.by_host.resize_with(SHARDS, Arc::default);
        for key in keys {
            self.wildcard_count += usize::from(key.starts_with('.'));
            let shard = Arc::make_mut(&mut self.by_host[shard_of(key)]);
            insert(shard.entry(key.into()).or_insert_with(|| Vec::with_capacity(1)));
        }
    }

    /// The arguments must be those of an earlier [`Matcher::insert`].
    pub fn remove(&mut self, position: usize, route: &CompiledRoute) {
        let remove = |list: &mut Ranked| {
            list.retain(|(other, _)| *other != position);
            list.is_empty()
        };
        let Some(keys) = route.condition.host_keys() else {
            remove(Arc::make_mut(&mut self.any_host));
            return;
        };
        for key in keys {
            self.wildcard_count -= usize::from(key.starts_with('.'));
            let shard = Arc::make_mut(&mut self.by_host[shard_of(key)]);
            if shard.get_mut(key).is_some_and(remove) {
                shard.remove(key);
            }
        }
    }

    /// The position of the best route that matches.
    pub fn find(&self, request: &Request<'_>, path: &Path<'_>) -> Result<Option<usize>, AmbiguousPath> {
        let found = self.find_decoded(request, &path.decoded);
        match &path.lenient {
            Some(lenient) if self.find_decoded(request, lenient) != found => Err(AmbiguousPath),
            _ => Ok(found),
        }
    }

    /// Like [`Matcher::find`], for a path that has only one reading.
    pub fn find_decoded(&self, request: &Request<'_>, path: &[u8]) -> Option<usize> {
        self.best(request, path, |_| true).map(|(position, _)| *position)
    }

    /// The best `sni` or `tls` route for a TLS handshake on the port of `request`, or `None` if it is to be HTTPS.
    /// A route that does not name the host leaves out the names that `https` routes of the port ask for.
    pub fn find_tls_stream(&self, request: &Request<'_>) -> Option<(Protocol, usize)> {
        let on = |protocol| EntryPoint { port: request.entry_point.port, protocol };
        let is_https =
            self.lists_for(request.host).flatten().any(|(_, other)| other.entry_points.contains(&on(Protocol::Https)));
        let may_take = |route: &CompiledRoute| !is_https || route.condition.names_host(request);
        let find =
            |protocol| Some((protocol, self.best(&Request { entry_point: on(protocol), ..*request }, b"/", may_take)?));
        let found = [Protocol::Sni, Protocol::Tls].into_iter().filter_map(find);
        let (protocol, (position, _)) = found.min_by_key(|(_, (_, route))| Reverse(route.priority))?;
        Some((protocol, *position))
    }

    /// The routes that ask for `host` by name or by wildcard.
    fn lists_for(&self, host: &str) -> impl Iterator<Item = &Ranked> {
        let keys = keys_of(host).take(if self.wildcard_count > 0 { usize::MAX } else { 1 });
        keys.filter_map(|key| self.by_host.get(shard_of(key))?.get(key))
    }

    fn best(
        &self,
        request: &Request<'_>,
        path: &[u8],
        is_eligible: impl Fn(&CompiledRoute) -> bool,
    ) -> Option<&(usize, Arc<CompiledRoute>)> {
        let mut best: Option<&(usize, Arc<CompiledRoute>)> = None;
        for list in self.lists_for(request.host).chain([&*self.any_host]) {
            let mut better =
                list.iter().take_while(move |(_, route)| best.is_none_or(|(_, b)| route.rank() < b.rank()));
            best = better.find(|(_, route)| route.matches(request, path) && is_eligible(route)).or(best);
        }
        best
    }
}

/// It only spreads the names. Each shard has a keyed hash of its own.
fn shard_of(key: &str) -> usize {
    key.bytes().fold(0_usize, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into())) % SHARDS
}

/// `a.example.com`, `.example.com` and `.com`.
fn keys_of(host: &str) -> impl Iterator<Item = &str> {
    std::iter::once(host).chain(host.match_indices('.').map(move |(dot, _)| &host[dot..]))
}

/// The host of an authority in the form that [`Request::host`] needs, or `None` if the authority is not valid.
pub fn host_of(authority: &str) -> Option<std::borrow::Cow<'_, str>> {
    let (host, port) = match authority.strip_prefix('[') {
        Some(rest) => rest.split_once(']').filter(|(address, _)| address.parse::<std::net::Ipv6Addr>().is_ok())?,
        None => {
            let is_name = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
            let (host, port) = authority.split_at(authority.bytes().take_while(is_name).count());
            (host.trim_end_matches('.'), port)
        }
    };
    let is_port = |digits: &str| digits.len() <= 5 && digits.bytes().all(|byte| byte.is_ascii_digit());
    if host.len() > 253 || !(port.is_empty() || port.strip_prefix(':').is_some_and(is_port)) {
        return None;
    }
    let has_upper_case = host.bytes().any(|byte| byte.is_ascii_uppercase());
    Some(if has_upper_case { host.to_ascii_lowercase().into() } else { host.into() })
}
