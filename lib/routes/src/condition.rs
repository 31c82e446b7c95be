//! A rule in the form that is evaluated for each request.

use std::net::IpAddr;
use std::sync::LazyLock;

use http::{HeaderMap, HeaderName, Method};
use ipnetwork::IpNetwork;
use regex::bytes::Regex;

use crate::rule::is_host_name;
use crate::{Rule, path, pattern, query};

/// What rules can ask about a request, apart from its path.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub entry_point: crate::EntryPoint,
    /// In lower case, without a port or a final dot.
    pub host: &'a str,
    pub method: &'a Method,
    pub headers: &'a HeaderMap,
    pub client: IpAddr,
    /// Without the question mark, and not decoded.
    pub query: &'a str,
    /// The application protocols that the TLS handshake of a stream offers.
    pub alpn: &'a [Vec<u8>],
}

impl<'a> Request<'a> {
    /// A GET request without headers or a query.
    pub fn bare(entry_point: crate::EntryPoint, host: &'a str, client: IpAddr) -> Request<'a> {
        static GET: Method = Method::GET;
        static NO_HEADERS: LazyLock<HeaderMap> = LazyLock::new(HeaderMap::new);
        Request { entry_point, host, method: &GET, headers: &NO_HEADERS, client, query: "", alpn: &[] }
    }
}

#[derive(Debug)]
pub(crate) enum Condition {
    Always,
    Host(Box<str>),
    /// Starts with a dot.
    HostSuffix(Box<str>),
    /// Ends with a dot.
    HostPrefix(Box<str>),
    HostRegex(Box<Regex>),
    Path(Box<[u8]>),
    PathPrefix(Box<[u8]>),
    PathRegex(Box<Regex>),
    Method(Box<Method>),
    Header(Box<(HeaderName, String)>),
    HeaderRegex(Box<(HeaderName, Regex)>),
    Query(Box<(String, String)>),
    QueryRegex(Box<(String, Regex)>),
    Alpn(Box<[u8]>),
    ClientIp(IpNetwork),
    Not(Box<Condition>),
    And(Box<[Condition]>),
    Or(Box<[Condition]>),
}

impl Condition {
    pub(crate) fn new(rule: &Rule) -> Result<Condition, String> {
        let all = |rules: &[Rule]| rules.iter().map(Condition::new).collect::<Result<Box<[_]>, _>>();
        let header =
            |name: &str| name.parse::<HeaderName>().map_err(|_| format!("{name:?} is not a valid header name"));
        Ok(match rule {
            Rule::Always => Condition::Always,
            Rule::Host(host) => Condition::host(host)?,
            Rule::HostRegex(text) => Condition::HostRegex(pattern::build(text, true)?.into()),
            Rule::Path(text) => Condition::Path(path::decode_literal(text)?.into()),
            Rule::PathPrefix(text) => Condition::PathPrefix(path::decode_literal(text)?.into()),
            Rule::PathRegex(text) => Condition::PathRegex(pattern::compile(text)?.into()),
            Rule::Method(name) => {
                let method: Method = name.parse().map_err(|_| format!("{name:?} is not a valid method"))?;
                Condition::Method(method.into())
            }
            Rule::Header { name, value } => Condition::Header(Box::new((header(name)?, value.clone()))),
            Rule::HeaderRegex { name, regex } => {
                Condition::HeaderRegex(Box::new((header(name)?, pattern::compile(regex)?)))
            }
            Rule::Query { name, value } => Condition::Query(Box::new((name.clone(), value.clone()))),
            Rule::QueryRegex { name, regex } => {
                Condition::QueryRegex(Box::new((name.clone(), pattern::compile(regex)?)))
            }
            Rule::Alpn(protocol) => Condition::Alpn(protocol.as_bytes().into()),
            Rule::ClientIp(network) => Condition::ClientIp(*network),
            Rule::Not(rule) => Condition::Not(Condition::new(rule)?.into()),
            Rule::And(rules) => Condition::And(all(rules)?),
            Rule::Or(rules) => Condition::Or(all(rules)?),
        })
    }

    fn host(text: &str) -> Result<Condition, String> {
        let host = text.to_ascii_lowercase();
        if host.strip_prefix("*.").is_some_and(is_host_name) {
            Ok(Condition::HostSuffix(host[1..].into()))
        } else if host.strip_suffix(".*").is_some_and(is_host_name) {
            Ok(Condition::HostPrefix(host[..host.len() - 1].into()))
        } else if is_host_name(&host) || host.parse::<IpAddr>().is_ok() {
            Ok(Condition::Host(host.into()))
        } else {
            Err(format!("{text:?} is not a valid host name; use a form like example.com or *.example.com"))
        }
    }

    pub(crate) fn matches(&self, request: &Request<'_>, path: &[u8]) -> bool {
        match self {
            Condition::Always => true,
            Condition::Host(host) => request.host == &**host,
            Condition::HostSuffix(suffix) => request.host.ends_with(&**suffix),
            Condition::HostPrefix(prefix) => request.host.starts_with(&**prefix),
            Condition::HostRegex(regex) => regex.is_match(request.host.as_bytes()),
            Condition::Path(expected) => path == &**expected,
            Condition::PathPrefix(prefix) => path.starts_with(prefix),
            Condition::PathRegex(regex) => regex.is_match(path),
            Condition::Method(method) => *request.method == **method,
            Condition::Header(header) => {
                request.headers.get_all(&header.0).iter().any(|value| value.as_bytes() == header.1.as_bytes())
            }
            Condition::HeaderRegex(header) => {
                request.headers.get_all(&header.0).iter().any(|value| header.1.is_match(value.as_bytes()))
            }
            Condition::Query(pair) => query::values(request.query, &pair.0).any(|value| value == pair.1.as_bytes()),
            Condition::QueryRegex(pair) => query::values(request.query, &pair.0).any(|value| pair.1.is_match(&value)),
            Condition::Alpn(protocol) => request.alpn.iter().any(|offered| **offered == **protocol),
            Condition::ClientIp(network) => network.contains(request.client),
            Condition::Not(condition) => !condition.matches(request, path),
            Condition::And(all) => all.iter().all(|condition| condition.matches(request, path)),
            Condition::Or(any) => any.iter().any(|condition| condition.matches(request, path)),
        }
    }

    /// Whether a stream matches through a condition on its host.
    pub(crate) fn names_host(&self, request: &Request<'_>) -> bool {
        let has_name = match self {
            Condition::Host(_) | Condition::HostSuffix(_) | Condition::HostPrefix(_) | Condition::HostRegex(_) => true,
            Condition::And(parts) | Condition::Or(parts) => parts.iter().any(|part| part.names_host(request)),
            _ => false,
        };
        has_name && self.matches(request, b"/")
    }

    /// Names and dotted suffixes, one of which the host of every matching request has. `None` if any host can match.
    pub(crate) fn host_keys(&self) -> Option<Vec<&str>> {
        match self {
            Condition::Host(key) | Condition::HostSuffix(key) => Some(vec![key]),
            Condition::And(all) => all.iter().find_map(Condition::host_keys),
            Condition::Or(any) => Some(any.iter().map(Condition::host_keys).collect::<Option<Vec<_>>>()?.concat()),
            _ => None,
        }
    }
}
