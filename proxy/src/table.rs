//! The immutable snapshot that requests are served from. A copy shares almost all its memory with the original.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use remuda_routes::{CompiledRoute, Cookie, EntryPoint, Matcher, Protocol, Settings};

use crate::certificates::Certificates;
use crate::exchange::SideUpstreams;
use crate::metrics::RouteCounters;
use crate::middleware::Step;
use crate::options::HEAD_MAX_BYTES;
use crate::stack::Stack;
use crate::upstream::Upstream;

/// Changing a route copies the pointers of this many routes.
const CHUNK_LEN: usize = 64;

pub(crate) type Target = (Arc<Route>, Option<Arc<Upstream>>);

#[derive(Clone, Default)]
pub(crate) struct Table {
    pub settings: Arc<Settings>,
    /// Finds positions for [`Table::target`].
    pub matcher: Matcher,
    targets: Vec<Arc<Vec<Option<Target>>>>,
    pub certificates: Arc<Certificates>,
    pub challenges: BTreeMap<String, String>,
    /// The backends that receive new clients, each with the number of its upstreams.
    pub active_backends: Arc<HashMap<SocketAddr, usize>>,
    /// The entry points in use, each with the number of its routes.
    pub entry_points: HashMap<EntryPoint, usize>,
    pub side_upstreams: Arc<SideUpstreams>,
}

pub(crate) struct Route {
    pub rule: Arc<CompiledRoute>,
    pub stack: Stack,
    /// `None` if the route is invalid. It then answers 503, so that its requests reach no less protected route.
    pub upstream: Option<Arc<str>>,
    /// The upstreams of its middlewares.
    pub side_upstreams: Box<[Arc<str>]>,
    pub sticky: Option<Box<Cookie>>,
    pub rewrite_host: bool,
    pub counters: Arc<RouteCounters>,
}

impl Table {
    pub(crate) fn trusts(&self, peer: IpAddr) -> bool {
        self.settings.trusted_proxies.iter().any(|network| network.contains(peer))
    }

    pub(crate) fn accepts_proxy_protocol(&self, peer: IpAddr) -> bool {
        self.settings.proxy_protocol_from.iter().any(|network| network.contains(peer))
    }

    /// Whether a route on `port` has one of `protocols`.
    pub(crate) fn serves(&self, port: u16, protocols: &[Protocol]) -> bool {
        protocols.iter().any(|&protocol| self.entry_points.contains_key(&EntryPoint { port, protocol }))
    }

    pub(crate) fn head_max_bytes(&self) -> usize {
        let valid = self.settings.max_header_bytes.filter(|bytes| Settings::HEADER_BYTES.contains(bytes));
        valid.map_or(HEAD_MAX_BYTES, |bytes| bytes as usize)
    }

    pub(crate) fn target(&self, position: usize) -> Option<&Target> {
        self.targets.get(position / CHUNK_LEN)?[position % CHUNK_LEN].as_ref()
    }

    pub(crate) fn target_mut(&mut self, position: usize) -> &mut Option<Target> {
        while self.targets.len() <= position / CHUNK_LEN {
            self.targets.push(Arc::new(vec![None; CHUNK_LEN]));
        }
        &mut Arc::make_mut(&mut self.targets[position / CHUNK_LEN])[position % CHUNK_LEN]
    }

    pub(crate) fn routes(&self) -> impl Iterator<Item = &Route> {
        self.targets.iter().flat_map(|chunk| chunk.iter().flatten()).map(|(route, _)| &**route)
    }
}

impl Route {
    /// The route, unless its rule is invalid, and what is wrong with it.
    pub(crate) fn new(source: remuda_routes::Route, counters: Arc<RouteCounters>) -> (Option<Route>, Option<String>) {
        let rule = match CompiledRoute::new(&source) {
            Ok(rule) => Arc::new(rule),
            Err(problem) => return (None, Some(problem)),
        };
        // A route and its upstream usually have the same name.
        let upstream = if *rule.name == *source.upstream { rule.name.clone() } else { source.upstream.as_str().into() };
        let rewrite_host = source.rewrite_host;
        let side_upstreams = source.middlewares.iter().filter_map(|one| one.upstream().map(Arc::from)).collect();
        let blocked =
            Route { rule, stack: Stack::Forward, upstream: None, side_upstreams, sticky: None, rewrite_host, counters };
        let compile = |middleware| Step::new(middleware).map_err(|error| error.to_string());
        match source.validate_handling().and_then(|()| source.middlewares.into_iter().map(compile).collect()) {
            Ok(steps) => {
                let (upstream, sticky) = (Some(upstream), source.sticky.map(Box::new));
                (Some(Route { stack: Stack::new(steps), upstream, sticky, ..blocked }), None)
            }
            Err(problem) => (Some(blocked), Some(problem)),
        }
    }
}
