//! The route model of the HTTP ingress, with its rule parser and matcher. This crate does no I/O.
//!
//! Every route source compiles to a [`Route`]. A [`Config`] adds what a proxy needs to serve routes: listeners,
//! backends and certificates. The proxy and `remuda trace` use the same [`Matcher`], so they agree on every request.
//!
//! The serialised names of these types are stored and sent between versions, so they never change.

mod condition;
mod config;
mod explain;
mod matcher;
mod middleware;
pub mod part;
pub mod path;
pub mod pattern;
mod query;
mod route;
mod rule;
mod stored;
pub mod traefik;

pub use condition::Request;
pub use config::{
    AdaptiveBackend, Backend, BackendProtocol, BackendTls, Certificate, Changes, Config, NamedBackend, Settings,
    Touched, Update, Upstream,
};
pub use explain::{Candidate, Explanation};
pub use matcher::{AmbiguousPath, CompiledRoute, Matcher, host_of};
pub use middleware::{
    Buffering, Cors, ErrorPages, ForwardAuth, Headers, IpStrategy, Middleware, PasswordScheme, Source, StatusRange,
    User,
};
pub use route::{Cookie, EntryPoint, NOOP_UPSTREAM, Protocol, Route, SameSite};
pub use rule::{Claim, Rule};
use stored::is_default;

/// In a host's features: its agent and proxy serve everything for which a `needs_feature` method returns true.
///
/// An agent without it rejects all parts if one has an unknown variant, and it ignores unknown fields. So whatever
/// protects a route is added as a variant, never as a field.
pub const FEATURE: &str = "ingress-routes-2";
