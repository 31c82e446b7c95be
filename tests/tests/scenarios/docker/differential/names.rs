//! Resolver behaviours. Each returns what a program would observe.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Result, ensure};
use hickory_proto::op::Message;
use hickory_proto::rr::RecordType::{self, A, AAAA, MX, TXT};
use hickory_proto::rr::{RData, Record};
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::RcvBufForce;

use super::dns::{self, getent, over_tcp, over_udp, query};
use super::fleet::Policy;
use super::route::SHORT_WAIT;
use super::system::{Container, Family, System};
use super::upstream::{self, Upstreams};

pub type Behaviour = fn(&System) -> io::Result<String>;
type Transport = fn(&Container, IpAddr, &Message) -> io::Result<Message>;

const DOCKER_SERVER: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11));
/// Docker's server drops what exceeds its socket's default buffer, which holds about 250 queries.
const BURST: usize = 200;

pub const BEHAVIOURS: &[(&str, Behaviour)] = &[
    ("service name", |s| look_up(s, &s.client, "far")),
    ("service name in capitals", |s| look_up(s, &s.client, "FAR")),
    ("service name with a final dot", |s| look_up(s, &s.client, "far.")),
    ("own service name", |s| look_up(s, &s.client, "client")),
    ("service name with replicas", |s| look_up(s, &s.client, "pool")),
    ("alias", |s| look_up(s, &s.client, "api")),
    ("container name", |s| look_up(s, &s.client, "dev-far-1")),
    ("host name", |s| look_up(s, &s.client, "box")),
    ("own host name", |s| look_up(s, &s.client, dns::read_file(&s.client, "/etc/hostname")?.trim())),
    ("localhost", |s| look_up(s, &s.client, "localhost")),
    ("SERVICE.NETWORK", |s| look_up(s, &s.client, "far.dev_default")),
    ("ALIAS.NETWORK", |s| look_up(s, &s.client, "api.dev_default")),
    ("CONTAINER.NETWORK", |s| look_up(s, &s.client, "dev-far-1.dev_default")),
    ("reverse name", |s| reverse(s, s.far.place.addresses[0])),
    ("reverse name resolves back", reverse_and_forward),
    ("unknown name", |s| raw(s, &s.client, over_udp, "missing.", A)),
    ("unknown external name", |s| raw(s, &s.client, over_udp, "missing.test.", A)),
    ("AAAA of a service", |s| raw(s, &s.client, over_udp, "near.", AAAA)),
    ("MX of a service", |s| raw(s, &s.client, over_udp, "far.", MX)),
    ("TXT of a service", |s| raw(s, &s.client, over_udp, "far.", TXT)),
    ("TTL of a service", time_to_live),
    ("service name over TCP", |s| raw(s, &s.client, over_tcp, "far.", A)),
    ("external name", |s| look_up(s, &s.client, &fresh("www"))),
    ("external TXT", |s| raw(s, &s.client, over_udp, &fresh("www"), TXT)),
    ("external name over TCP", |s| raw(s, &s.client, over_tcp, &fresh("www"), A)),
    ("large external answer", |s| Ok(addresses(&s.client, &fresh("large"))?.len().to_string())),
    ("name in the host's search domain", |s| look_up(s, &s.client, "intranet")),
    ("public name below the stack's name", |s| look_up(s, &s.client, "public.dev")),
    ("burst", |s| burst(&s.client)),
    ("dns: external name", |s| look_up(s, &s.custom, &fresh("www"))),
    ("dns: external name over TCP", |s| raw(s, &s.custom, over_tcp, &fresh("www"), A)),
    ("dns: large external answer", |s| Ok(addresses(&s.custom, &fresh("large"))?.len().to_string())),
    ("dns: service name", |s| look_up(s, &s.custom, "far")),
    ("dns: name that another container has resolved", separate_caches),
    ("dns: burst", |s| burst(&s.custom)),
    ("127.0.0.11 over UDP", |s| Ok(describe(s, &over_udp(&s.client, DOCKER_SERVER, &query("far.", A))?))),
    ("127.0.0.11 over TCP", |s| Ok(describe(s, &over_tcp(&s.client, DOCKER_SERVER, &query("far.", A))?))),
    ("server in resolv.conf", |s| Ok(dns::server(&s.client)?.to_string())),
    ("search list in resolv.conf", search_list),
];

/// An external name that no cache has.
fn fresh(prefix: &str) -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    format!("{prefix}{}.example.test.", COUNT.fetch_add(1, Ordering::Relaxed))
}

/// The result of `getaddrinfo()`.
fn addresses(container: &Container, name: &str) -> io::Result<BTreeSet<IpAddr>> {
    let output = getent(container, "ahosts", &[name])?;
    Ok(output.lines().filter_map(|line| line.split_whitespace().next()?.parse().ok()).collect())
}

fn look_up(system: &System, container: &Container, name: &str) -> io::Result<String> {
    let describe = |ip| format!("{} {:?}", system.describe(ip), Family::of(ip));
    let found: BTreeSet<String> = addresses(container, name)?.into_iter().map(describe).collect();
    Ok(if found.is_empty() { "not found".to_owned() } else { Vec::from_iter(found).join(", ") })
}

fn raw(system: &System, container: &Container, ask: Transport, name: &str, kind: RecordType) -> io::Result<String> {
    Ok(describe(system, &ask(container, dns::server(container)?, &query(name, kind))?))
}

fn describe(system: &System, response: &Message) -> String {
    let data = |record: &Record| match &record.data {
        RData::A(ip) => system.describe(ip.0.into()),
        RData::AAAA(ip) => system.describe(ip.0.into()),
        other => other.to_string(),
    };
    let answers: Vec<String> = response.answers.iter().map(data).collect();
    format!("{:?} [{}]", response.metadata.response_code, answers.join(", "))
}

fn reverse(system: &System, ip: IpAddr) -> io::Result<String> {
    let output = getent(&system.client, "hosts", &[&ip.to_string()])?;
    Ok(output.split_whitespace().nth(1).unwrap_or("not-found").to_owned())
}

fn reverse_and_forward(system: &System) -> io::Result<String> {
    let check = |ip: &IpAddr| look_up(system, &system.client, &reverse(system, *ip)?);
    Ok(system.far.place.addresses.iter().map(check).collect::<io::Result<Vec<_>>>()?.join("; "))
}

fn time_to_live(system: &System) -> io::Result<String> {
    let response = over_udp(&system.client, dns::server(&system.client)?, &query("far.", A))?;
    Ok(response.answers.iter().map(|record| format!("{} s", record.ttl)).collect())
}

fn search_list(system: &System) -> io::Result<String> {
    let file = dns::read_file(&system.client, "/etc/resolv.conf")?;
    Ok(file.lines().find_map(|line| line.strip_prefix("search ")).unwrap_or("none").to_owned())
}

fn separate_caches(system: &System) -> io::Result<String> {
    let name = fresh("www");
    let results = [&system.client, &system.custom, &system.client].map(|from| look_up(system, from, &name));
    Ok(results.into_iter().collect::<io::Result<Vec<_>>>()?.join(", "))
}

/// Sends all queries before it reads a response.
fn burst(container: &Container) -> io::Result<String> {
    let socket = dns::udp_socket(container, dns::server(container)?)?;
    socket2::SockRef::from(&socket).set_recv_buffer_size(1 << 20)?;
    (0..BURST).try_for_each(|_| dns::send(&socket, &query(&fresh("slow"), A)))?;
    let responses = (0..BURST).map(|_| dns::receive(&socket)).collect::<io::Result<Vec<_>>>()?;
    Ok(format!("{} answers", responses.iter().filter(|response| !response.answers.is_empty()).count()))
}

/// Checks a burst that Docker cannot answer, during which another container of the host resolves an external name.
pub fn check_large_burst(system: &System) -> Result<()> {
    const QUERIES: usize = 1000;
    let socket = dns::udp_socket(&system.client, dns::server(&system.client)?)?;
    setsockopt(&socket, RcvBufForce, &(4 << 20))?;
    (0..QUERIES).try_for_each(|_| dns::send(&socket, &query(&fresh("slow"), A)))?;
    // Unlike a resolver, this query is not repeated.
    let other = over_udp(&system.near, dns::server(&system.near)?, &query(&fresh("www"), A))?;
    ensure!(!other.answers.is_empty(), "the burst starved another container: {other:?}");
    let responses = std::iter::from_fn(|| dns::receive(&socket).ok()).take(QUERIES);
    let answered: BTreeSet<_> = responses.filter_map(|response| Some(response.answers.first()?.name.clone())).collect();
    ensure!(answered.len() == QUERIES, "only {} of {QUERIES} queries were answered", answered.len());
    Ok(())
}

/// Docker has no policy to compare with. The replicas have `dns:`, and their policy allows no egress.
pub fn check_policy_of_own_upstream(system: &System, upstreams: &Upstreams, policy: Policy) -> Result<()> {
    for replica in &system.replicas {
        let name = fresh("www");
        if policy == Policy::Off {
            ensure!(addresses(replica, &name)? == [upstream::CUSTOM.into()].into(), "{name} did not use `dns:`");
            continue;
        }
        let socket = dns::udp_socket(replica, dns::server(replica)?)?;
        socket.set_read_timeout(Some(SHORT_WAIT))?;
        dns::send(&socket, &query(&name, A))?;
        let response = dns::receive(&socket);
        ensure!(!response.is_ok_and(|response| !response.answers.is_empty()), "{name} resolved despite the policy");
        ensure!(!addresses(replica, "far")?.is_empty(), "a service name needs no egress rule");
        ensure!(!upstreams.has_seen(&name), "the query for {name} left the container despite the policy");
    }
    Ok(())
}
