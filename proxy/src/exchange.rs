//! A request that has found its route.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use http::request::Parts;

use crate::backend::{Retry, Upload};
use crate::headers::Hop;
use crate::middleware::Encoder;
use crate::record::Record;
use crate::upstream::Upstream;

/// The upstreams that middlewares send requests to, by name.
pub(crate) type SideUpstreams = HashMap<Arc<str>, Arc<Upstream>>;

/// What forwarding needs besides the request and its record.
pub(crate) struct Routed {
    pub upstream: Option<Arc<Upstream>>,
    /// The peer, or the client that a trusted peer names.
    pub client: IpAddr,
    pub hop: Hop,
    pub retry: Retry,
    /// From the same table as the route. `None` if the route uses none.
    pub side_upstreams: Option<Arc<SideUpstreams>>,
}

/// A request on its way through the layers. It comes back with the response, because layers need both.
pub(crate) struct Exchange {
    pub record: Record,
    pub routed: Routed,
    pub request: Parts,
    /// `None` if there is no body, and once it has been forwarded.
    pub upload: Option<Box<Upload>>,
    pub encoder: Option<Box<Encoder>>,
}

impl Routed {
    pub(crate) fn side_upstream(&self, name: &str) -> Option<&Upstream> {
        self.side_upstreams.as_ref()?.get(name).map(Arc::as_ref)
    }
}
