//! Finds what the routes of one stack take from other stacks: host names, ports and Traefik definitions.
//!
//! A host name has one owner, whatever the path. Priorities and expressions can make any path overlap any other, and
//! all paths of a name share its cookies and its certificate.

use std::sync::Arc;

use remuda_api::ingress::{IngressSettings, STACK};
use remuda_decide::ownership::{Kind, Reference, Target, overlaps};
use remuda_routes::{CompiledRoute, EntryPoint, Matcher, Protocol, Request, Route, Rule};

use crate::entry::{Entry, Standing};
use crate::table::{Borrowed, SETTINGS_ID, Table};

const ANY_HOST: Target = Target::Environment("a route without a fixed host name on the ingress's HTTP or HTTPS port");
const IMPORTED_SERVICE: Target = Target::Environment("a service of the imported Traefik configuration");
const IMPORTED_HEADERS: Target = Target::Environment("an imported Traefik middleware that sets request headers");
/// An expression that matches this name is a fallback for all names, and owns none.
const UNUSED_HOST: &str = "unused.invalid";

/// The host names and ports that the routes of a table hold.
pub struct Claims {
    table: Arc<Table>,
    shared_ports: [u16; 2],
    all: Vec<Claim>,
}

struct Claim {
    stack: String,
    hosts: Hosts,
    ports: Vec<u16>,
    is_https: bool,
    /// If stored routes overlap, the lowest one is the owner: an exact name, then the shortest path, then the oldest.
    rank: (bool, usize, u32),
}

pub(crate) enum Hosts {
    /// A name or a wildcard, in lower case.
    Name(String),
    Expression(Matcher),
    Any,
}

/// Covers every host that `rule` can match.
pub(crate) fn hosts(rule: &Rule) -> Vec<Hosts> {
    match rule {
        Rule::Host(name) => vec![Hosts::Name(name.to_ascii_lowercase())],
        Rule::HostRegex(_) => {
            let route = Route { rule: rule.clone(), entry_points: vec![EntryPoint::HTTP], ..Route::default() };
            let matcher = Matcher::new(CompiledRoute::new(&route).map(Arc::new));
            vec![if matches(&matcher, UNUSED_HOST) { Hosts::Any } else { Hosts::Expression(matcher) }]
        }
        Rule::Or(rules) => rules.iter().flat_map(hosts).collect(),
        Rule::And(rules) => {
            let breadth = |one: &Hosts| match one {
                Hosts::Name(name) => u8::from(name.contains('*')),
                Hosts::Expression(_) => 2,
                Hosts::Any => 3,
            };
            let narrowest = rules.iter().map(hosts).min_by_key(|all| all.iter().map(breadth).max());
            narrowest.unwrap_or_else(|| vec![Hosts::Any])
        }
        _ => vec![Hosts::Any],
    }
}

pub(crate) fn matches(matcher: &Matcher, host: &str) -> bool {
    let request = Request::bare(EntryPoint::HTTP, host, std::net::Ipv4Addr::UNSPECIFIED.into());
    matcher.find_decoded(&request, b"/").is_some()
}

fn claims(entry: &Entry) -> Vec<Claim> {
    let Route { rule, entry_points, .. } = &entry.route;
    // It has no valid rule. A rule without entry points counts, because a setting of the ingress can activate it.
    if *rule == Rule::Always && entry_points.is_empty() {
        return Vec::new();
    }
    let path_len_bytes = rule.claims().iter().map(|claim| claim.path.len()).min().unwrap_or(0);
    let claim = |hosts: Hosts| Claim {
        rank: (!matches!(&hosts, Hosts::Name(name) if !name.contains('*')), path_len_bytes, entry.service_id),
        stack: entry.stack.clone(),
        ports: entry_points.iter().map(|point| point.port).collect(),
        is_https: entry_points.iter().any(|point| point.protocol == Protocol::Https),
        hosts,
    };
    hosts(rule).into_iter().map(claim).collect()
}

/// A certificate for `tls.domains` needs the same right as a route for those names, and reserves none of them.
fn domains(entry: &Entry) -> Vec<Claim> {
    let claim = |domain: &String| Claim {
        stack: entry.stack.clone(),
        hosts: Hosts::Name(domain.clone()),
        ports: Vec::new(),
        is_https: false,
        rank: Default::default(),
    };
    entry.own_domains.iter().map(claim).collect()
}

fn borrowed(one: &Borrowed) -> Target {
    match (one.stack == STACK, one.kind) {
        (true, Kind::Middleware) => IMPORTED_HEADERS,
        (true, _) => IMPORTED_SERVICE,
        (false, kind) => Target::owned(kind, &one.name, &one.stack),
    }
}

impl Claims {
    pub fn new(table: Arc<Table>, settings: &IngressSettings) -> Claims {
        let held = table.entries().filter(|entry| !matches!(entry.standing, Standing::Conflict { .. }));
        // The redirect of an entry point does not make its port private.
        let is_open = |claim: &Claim| claim.rank.2 == SETTINGS_ID && matches!(claim.hosts, Hosts::Any);
        let all = held.flat_map(claims).filter(|claim| !is_open(claim)).collect();
        Claims { table, shared_ports: [settings.http_port, settings.https_port], all }
    }

    /// What the routes of `stack` in `table` take from the stacks that hold these claims.
    pub fn references(&self, table: &Table, stack: &str) -> Vec<Reference> {
        let mut found = Vec::new();
        for routes in table.services.values().filter(|routes| routes.stack == stack) {
            let service = routes.path.rsplit('/').next().unwrap_or_default();
            let wanted = routes.entries.iter().flat_map(|entry| claims(entry).into_iter().chain(domains(entry)));
            let taken = wanted.flat_map(|claim| self.taken_by(&claim));
            let borrowed = routes.borrowed.iter().map(borrowed);
            found.extend(taken.chain(borrowed).map(|target| Reference { service: service.to_owned(), target }));
        }
        // A definition decides what another stack's router does. A new one is confined, so no such router finds it.
        for (id, routes) in &self.table.services {
            let remains = |one| table.services.get(id).is_some_and(|next| next.borrowed.contains(one));
            let definitions = routes.borrowed.iter().filter(|one| one.stack == stack && one.is_definition);
            found.extend(definitions.filter(|one| remains(*one)).map(|one| Reference {
                service: one.service.clone(),
                target: Target::owned(one.kind, &one.name, &routes.stack),
            }));
        }
        found
    }

    fn taken_by(&self, wanted: &Claim) -> Vec<Target> {
        let is_shared = |port: &u16| self.shared_ports.contains(port);
        if !matches!(wanted.hosts, Hosts::Name(_)) && (wanted.ports.is_empty() || wanted.ports.iter().any(is_shared)) {
            return vec![ANY_HOST];
        }
        let is_held = |own: &&Claim| match (&own.hosts, &wanted.hosts) {
            _ if own.stack != wanted.stack => false,
            (Hosts::Name(own), Hosts::Name(wanted)) => own == wanted,
            (Hosts::Any, Hosts::Any) => own.ports == wanted.ports,
            _ => false,
        };
        let rank = self.all.iter().filter(is_held).map(|own| own.rank).min();
        let seniors = self.all.iter().filter(|one| one.stack != wanted.stack && rank.is_none_or(|own| one.rank < own));
        let overlap = |other: &Claim| match (&wanted.hosts, &other.hosts) {
            (Hosts::Name(own), Hosts::Name(name)) => {
                let narrower = if own.contains('*') { name } else { own };
                overlaps(own, name).then(|| Target::owned(Kind::Host, narrower, &other.stack))
            }
            (Hosts::Name(own), Hosts::Expression(matcher)) => {
                matches(matcher, &own.replace('*', "a")).then(|| Target::owned(Kind::Host, own, &other.stack))
            }
            // On any port, the proxy presents the certificate of the name that the client asks for.
            (Hosts::Any | Hosts::Expression(_), Hosts::Name(name)) if wanted.is_https => {
                Some(Target::owned(Kind::Host, name, &other.stack))
            }
            _ => {
                let port = wanted.ports.iter().find(|port| !is_shared(port) && other.ports.contains(port))?;
                Some(Target::owned(Kind::Port, &port.to_string(), &other.stack))
            }
        };
        seniors.filter_map(overlap).collect()
    }
}
