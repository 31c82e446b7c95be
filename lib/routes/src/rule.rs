//! The condition under which a route takes a request.

use std::fmt;

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

/// `&&` over `||` multiplies, so the number of claims needs a limit.
const CLAIMS_MAX: usize = 1024;

/// Hosts are compared in lower case and without a port. Paths are compared after [`crate::path::normalize`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Rule {
    #[default]
    Always,
    /// A name, or one with a wildcard at one end: `*.example.com` or `shop.*`. The wildcard matches one or more labels.
    Host(String),
    /// Not anchored, unless the expression is.
    HostRegex(String),
    Path(String),
    /// A prefix of the text: `/api` also matches `/apis`. See [`Rule::subtree`].
    PathPrefix(String),
    PathRegex(String),
    Method(String),
    Header {
        name: String,
        value: String,
    },
    HeaderRegex {
        name: String,
        regex: String,
    },
    /// A query parameter has this value after decoding. `?name` and `?name=` have the empty value.
    Query {
        name: String,
        value: String,
    },
    QueryRegex {
        name: String,
        regex: String,
    },
    /// The client's TLS handshake offers this application protocol. Only for `tls` and `sni` routes.
    Alpn(String),
    ClientIp(IpNetwork),
    Not(Box<Rule>),
    And(Vec<Rule>),
    Or(Vec<Rule>),
}

/// One combination of host and path that a rule asks for. Two routes with an equal claim conflict.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Claim {
    /// A name or wildcard in lower case, or `~` and an expression. Empty for any host.
    pub host: String,
    /// A path or prefix without its final slash, or `~` and an expression. Empty for any path.
    pub path: String,
}

impl Rule {
    /// `path` and everything below it: `/api` matches `/api` and `/api/v1`, but not `/apis`.
    pub fn subtree(path: &str) -> Rule {
        match path.trim_end_matches('/') {
            "" => Rule::PathPrefix("/".into()),
            path => Rule::Or(vec![Rule::Path(path.into()), Rule::PathPrefix(format!("{path}/"))]),
        }
    }

    /// All of `rules`, in the simplest form.
    pub fn and(mut rules: Vec<Rule>) -> Rule {
        rules.retain(|rule| *rule != Rule::Always);
        if rules.len() > 1 { Rule::And(rules) } else { rules.pop().unwrap_or_default() }
    }

    /// Any of `rules`, in the simplest form.
    pub fn or(mut rules: Vec<Rule>) -> Rule {
        if rules.len() == 1 { rules.remove(0) } else { Rule::Or(rules) }
    }

    /// The names and wildcards that the rule asks for, in lower case and sorted.
    pub fn hosts(&self) -> Vec<String> {
        let mut hosts = match self {
            Rule::Host(host) => vec![host.to_ascii_lowercase()],
            Rule::And(rules) | Rule::Or(rules) => rules.iter().flat_map(Rule::hosts).collect(),
            _ => Vec::new(),
        };
        hosts.sort();
        hosts.dedup();
        hosts
    }

    /// The combinations of host and path that the rule asks for, sorted. Other conditions are ignored.
    pub fn claims(&self) -> Vec<Claim> {
        let host = |host| vec![Claim { host, path: String::new() }];
        let path = |path| vec![Claim { host: String::new(), path }];
        let mut claims = match self {
            Rule::Host(name) => host(name.to_ascii_lowercase()),
            Rule::HostRegex(pattern) => host(format!("~{pattern}")),
            Rule::Path(text) | Rule::PathPrefix(text) => path(text.trim_end_matches('/').to_owned()),
            Rule::PathRegex(pattern) => path(format!("~{pattern}")),
            Rule::Or(rules) => rules.iter().flat_map(Rule::claims).take(CLAIMS_MAX).collect(),
            Rule::And(rules) => rules.iter().fold(vec![Claim::default()], |all, rule| product(&all, &rule.claims())),
            _ => vec![Claim::default()],
        };
        claims.sort();
        claims.dedup();
        claims
    }

    /// A priority for sources that have none: names before wildcards before any host, and then longer paths first.
    /// The result is in `0..1 << 26`.
    pub fn specificity(&self) -> i64 {
        let score = |claim: &Claim| {
            let host = match claim.host.as_str() {
                "" => 0,
                host if host.starts_with('~') => 1,
                host if host.contains('*') => 1 + host.len().min(255),
                _ => 512,
            };
            (host << 16 | claim.path.len().min(0xffff)) as i64
        };
        self.claims().iter().map(score).max().unwrap_or(0)
    }

    /// Whether only an agent with [`crate::FEATURE`] can read it.
    pub fn needs_feature(&self) -> bool {
        self.has(&|rule| {
            matches!(rule, Rule::HeaderRegex { .. } | Rule::Query { .. } | Rule::QueryRegex { .. } | Rule::Alpn(_))
        })
    }

    pub(crate) fn needs_http(&self) -> bool {
        self.has(&|rule| {
            !matches!(rule, Rule::Always | Rule::Host(_) | Rule::HostRegex(_) | Rule::ClientIp(_) | Rule::Alpn(_))
        })
    }

    /// Whether `is_wanted` holds for one of the rule's matchers.
    pub(crate) fn has(&self, is_wanted: &dyn Fn(&Rule) -> bool) -> bool {
        match self {
            Rule::Not(rule) => rule.has(is_wanted),
            Rule::And(rules) | Rule::Or(rules) => rules.iter().any(|rule| rule.has(is_wanted)),
            matcher => is_wanted(matcher),
        }
    }
}

/// Each claim of `left` narrowed by each claim of `right`.
fn product(left: &[Claim], right: &[Claim]) -> Vec<Claim> {
    let longer = |a: &String, b: &String| if b.len() > a.len() { b.clone() } else { a.clone() };
    let pairs = left.iter().flat_map(|a| right.iter().map(move |b| (a, b))).take(CLAIMS_MAX);
    pairs.map(|(a, b)| Claim { host: longer(&a.host, &b.host), path: longer(&a.path, &b.path) }).collect()
}

pub(crate) fn is_host_name(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len()) && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
    };
    name.len() <= 253 && name.split('.').all(is_label)
}

/// Prints the rule in the notation of Traefik v3.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operand = |rule: &Rule| match rule {
            Rule::And(_) | Rule::Or(_) => format!("({rule})"),
            _ => rule.to_string(),
        };
        let join = |rules: &[Rule], operator| rules.iter().map(operand).collect::<Vec<_>>().join(operator);
        match self {
            Rule::Always => f.write_str("Host(`*`)"),
            Rule::Host(host) => write!(f, "Host(`{host}`)"),
            Rule::HostRegex(pattern) => write!(f, "HostRegexp(`{pattern}`)"),
            Rule::Path(path) => write!(f, "Path(`{path}`)"),
            Rule::PathPrefix(path) => write!(f, "PathPrefix(`{path}`)"),
            Rule::PathRegex(pattern) => write!(f, "PathRegexp(`{pattern}`)"),
            Rule::Method(method) => write!(f, "Method(`{method}`)"),
            Rule::Header { name, value } => write!(f, "Header(`{name}`, `{value}`)"),
            Rule::HeaderRegex { name, regex } => write!(f, "HeaderRegexp(`{name}`, `{regex}`)"),
            Rule::Query { name, value } => write!(f, "Query(`{name}`, `{value}`)"),
            Rule::QueryRegex { name, regex } => write!(f, "QueryRegexp(`{name}`, `{regex}`)"),
            Rule::Alpn(protocol) => write!(f, "ALPN(`{protocol}`)"),
            Rule::ClientIp(network) => write!(f, "ClientIP(`{network}`)"),
            Rule::Not(rule) => write!(f, "!{}", operand(rule)),
            Rule::And(rules) => f.write_str(&join(rules, " && ")),
            Rule::Or(rules) => f.write_str(&join(rules, " || ")),
        }
    }
}
