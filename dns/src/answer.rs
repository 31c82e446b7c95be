//! What a name means to an asker: every naming rule of the fleet, as data.
//!
//! | Question | Asked by | Answer |
//! |---|---|---|
//! | `service` | its stack; else askers on one of its networks | members (or VIP with `endpoint_mode: vip`) |
//! | an alias | askers on the network that carries it | the same |
//! | `service.stack` | everyone of the environment | the same |
//! | `vip.service[.stack]` | as above | the VIP |
//! | `tasks.service[.stack]` | as above | members, never the VIP; all running containers with `include_unhealthy` |
//! | `peers.service[.stack]` | as above | all running containers, whatever their health |
//! | `stack_service`, also after `tasks.` and the other prefixes | everyone | as `service.stack` |
//! | `name.network` | askers on that network | as `name`, among what is attached to it |
//! | a name with `[.<env>].rancher.internal` or `.discover.internal` | as without | the same |
//! | a container's `hostname` or task name | its stack; else askers on one of its networks | the healthy containers with that name, else the running ones |
//! | `_port._tcp.service[.stack]`, or `_udp` | as above | SRV: each member's own name, or the VIP's, with its address; a port by its number or name |
//! | `_port._https.service[.stack]` | as above | HTTPS: the service's full name, where TLS is spoken at that port |
//! | a link of the asker's | the asker alone | the service it leads to |
//! | a service alias | as a service's | all services it leads to, as if they shared the name |
//! | `sidekick.service[.stack]` | as a service's | the sidekick |
//! | a balancer's name | as a service's | its VIP: it has no members |
//! | an external service's | as a service's | the addresses it leads to, or CNAME and what is found behind that |
//! | `<stack>-<service>-<n>[.stack]` | everyone | that container while it serves |
//! | `<n>.service[.stack]` | as a service's | the same by its number |
//! | any of these with `.stack` and `.<env>.remuda.internal` | everyone | the same |
//! | address in a pool or in the fleet's IPv6 prefix, reversed | everyone | full name of the container or VIP |
//! | `host.remuda.internal` | everyone | the host of who asks, on the overlay |
//! | `remuda.internal`, `dns.remuda.internal` | everyone | TXT: what this host knows, and which version it is |
//! | `localhost`, `*.localhost` | everyone | 127.0.0.1, ::1 |
//! | `invalid`, `*.invalid` | everyone | does not exist |
//! | anything else | everyone | forwarded; does not exist for containers on `internal` networks |
//!
//! In a fleet with an IPv6 prefix every address of a pool has another, which AAAA answers.
//!
//! Members are those that serve, in an order drawn anew for each answer, unless their service asks for another manner
//! ([`Manner`]), which holds for its plain name, its aliases and its ports. A name that exists but has nothing to give
//! (no healthy member, another type) is NODATA with the SOA, never NXDOMAIN: a resolver that caches "no such name"
//! for AAAA would take the A away too. A VIP is answered even while nobody serves behind it: the kernel refuses the
//! connection at once, and the name keeps its one answer.
//!
//! Which foreign-looking names are ours: a stack's own name (exists, empty: RFC 8020, else a resolver that hears
//! NXDOMAIN for `shop` may conclude that `web.shop` is gone too), one label below its services, and the names of hidden
//! and recently removed services. Others are forwarded, so that a stack called `dev` does not take `go.dev` away.

mod cluster;
pub(crate) mod external;
mod meaning;
pub mod prepared;
pub mod ready;
pub mod reply;
mod reverse;
pub(crate) mod whom;
pub(crate) mod why;

use std::net::IpAddr;
use std::sync::Arc;

use self::meaning::{Found, Listed, find};
use self::whom::overlaps_public_name;
use crate::view::manner::Manner;
use crate::view::{Asker, Member, Service, View, Web};
use crate::wire::binding::Binding;
use crate::wire::message::{
    A, AAAA, ANY, AXFR, CLASS_IN, CNAME, HTTPS, IXFR, NS, OPT, PTR, Rcode, SOA, SRV, SVCB, TXT, kind_of,
};
use crate::wire::question::Query;
pub(crate) use crate::wire::record::address;
pub use crate::wire::record::{Answer, Record};

/// What to do with a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Answer(Answer),
    /// Not ours: the host's resolvers know better.
    Forward,
    /// Ours, and leads to this name, without the final dot: what stands there belongs into the answer, too.
    Alias(String),
}

/// The answer to `query` for `asker`; `seed` decides the order of addresses, every order equally likely unless their
/// service asks for another one.
pub fn answer(view: &View, asker: &Asker, query: &Query, seed: u64) -> Decision {
    let mut decision = in_order(view, asker, query);
    if let Decision::Answer(Answer { records, manner, near_count, .. }) = &mut decision {
        manner.arrange(records, *near_count, seed);
        for record in records {
            if let Record::Https(binding) | Record::Svcb(binding) = record {
                binding.arrange(manner, *near_count, seed);
            }
        }
    }
    decision
}

/// The same before its order is drawn, and with all there is.
pub(crate) fn in_order(view: &View, asker: &Asker, query: &Query) -> Decision {
    if let Some(rcode) = refusal(query) {
        return Decision::Answer(Answer::bare(rcode));
    }
    let labels: Vec<&[u8]> = query.name.labels().collect();
    // An alias such as `example.com` replaces the addresses of that name, but not its MX or TXT records.
    let is_for_addresses = [A, AAAA, ANY, CNAME, HTTPS, SVCB].contains(&query.kind);
    if !is_for_addresses && !asker.is_internal && overlaps_public_name(view, asker, &labels) {
        return Decision::Forward;
    }
    let (found, soa_labels) = find(view, asker, &labels);
    match found {
        // We cannot speak for that zone; without SOA nobody caches it (RFC 2308, 5).
        Found::Foreign if asker.is_internal => Decision::Answer(Answer::bare(Rcode::NxDomain)),
        Found::Foreign => Decision::Forward,
        // Who may not learn of the world outside hears the name alone, and nothing of what stands there.
        Found::Alias(name) if ![CNAME, ANY].contains(&query.kind) && !asker.is_internal => {
            Decision::Alias(name.to_owned())
        }
        Found::Missing => Decision::Answer(ours(Rcode::NxDomain, Vec::new(), soa_labels)),
        found => {
            let (manner, near_count) = match &found {
                Found::Members(listed) => (listed.manner, listed.near_count),
                Found::Ports(ports) if let [(_, listed)] = &ports[..] => (listed.manner, listed.near_count),
                Found::Origins(origins) if let [(.., listed)] = &origins[..] => (listed.manner, listed.near_count),
                _ => (Manner::default(), 0),
            };
            let answer = ours(Rcode::NoError, records(view, found, query.kind), soa_labels);
            Decision::Answer(Answer { manner, near_count, ..answer })
        }
    }
}

fn ours(rcode: Rcode, records: Vec<Record>, soa_labels: usize) -> Answer {
    let soa_labels = records.is_empty().then_some(soa_labels);
    Answer { records, soa_labels, is_authoritative: true, ..Answer::bare(rcode) }
}

/// Queries that no name can save.
fn refusal(query: &Query) -> Option<Rcode> {
    match query {
        Query { edns: Some(edns), .. } if edns.version > 0 => Some(Rcode::BadVers),
        Query { kind: OPT, .. } => Some(Rcode::FormErr),
        Query { class, .. } if *class != CLASS_IN => Some(Rcode::Refused),
        Query { kind: AXFR | IXFR, .. } => Some(Rcode::Refused),
        _ => None,
    }
}

fn records(view: &View, found: Found, kind: u16) -> Vec<Record> {
    match (kind, found) {
        (ANY, _) => vec![Record::Minimal],
        (A | AAAA, Found::Addresses(ips)) => {
            both_families(view, ips).map(address).filter(|record| kind_is(record, kind)).collect()
        }
        (A | AAAA, Found::Members(listed)) => {
            records(view, Found::Addresses(listed.members.iter().map(|member| member.ip).collect()), kind)
        }
        (A | AAAA, Found::Server) => records(view, Found::Addresses(view.dns_ip.into_iter().collect()), kind),
        (SRV, Found::Ports(ports)) => ports.iter().flat_map(|(port, listed)| at_port(view, *port, listed)).collect(),
        (HTTPS | SVCB, Found::Members(listed)) => {
            let web = listed.web.filter(|web| kind == SVCB || web.speaks.has_tls());
            let binding = web.and_then(|web| Binding::of_name(web, hints(view, &listed)));
            binding.map(|binding| bound(kind, binding)).into_iter().collect()
        }
        (HTTPS | SVCB, Found::Origins(origins)) => {
            let binding = |(service, web, listed): &(&Service, Web, Listed)| {
                let (stack, name) = service.names();
                Binding::of_port(*web, view.full_name(name, stack).into(), hints(view, listed))
            };
            origins.iter().filter_map(binding).map(|binding| bound(kind, binding)).collect()
        }
        (_, Found::Records(records)) => records.into_iter().filter(|record| kind_of(record) == kind).collect(),
        (_, Found::ClusterService(named)) => records(view, Found::Records(named.records(kind)), kind),
        (_, Found::Alias(name)) => vec![Record::Cname(name.to_owned())],
        (PTR, Found::Name(name)) => vec![Record::Ptr(name.to_owned())],
        (SOA, Found::Apex | Found::Zone) => vec![Record::Soa],
        (NS, Found::Apex | Found::Zone) => vec![Record::Ns],
        (TXT, Found::Apex | Found::Server) => vec![Record::About],
        _ => Vec::new(),
    }
}

fn bound(kind: u16, binding: Binding) -> Record {
    if kind == SVCB { Record::Svcb(binding) } else { Record::Https(binding) }
}

fn hints(view: &View, listed: &Listed) -> impl Iterator<Item = IpAddr> {
    both_families(view, listed.members.iter().map(|member| member.ip))
}

/// Each address, followed by what it is in the fleet's IPv6 prefix.
fn both_families(view: &View, ips: impl IntoIterator<Item = IpAddr>) -> impl Iterator<Item = IpAddr> {
    ips.into_iter().flat_map(|ip| [Some(ip), view.in_prefix6(ip)]).flatten()
}

/// One record for each name; an external service's one leads to several addresses.
fn at_port(view: &View, port: u16, listed: &Listed) -> Vec<Record> {
    let names = listed.members.chunk_by(|one, next| one.name == next.name);
    let record = |(index, same): (usize, &[&Member])| {
        let ips = both_families(view, same.iter().map(|member| member.ip)).collect();
        let priority = listed.manner.priority(index, listed.near_count);
        Some(Record::Srv { priority, port, target: Arc::clone(&same.first()?.name), ips })
    };
    names.enumerate().filter_map(record).collect()
}

fn kind_is(record: &Record, kind: u16) -> bool {
    matches!((record, kind), (Record::A(_), A) | (Record::Aaaa(_), AAAA))
}
