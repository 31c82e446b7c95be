//! Collects everything that is wrong with an assignment, naming record and field.

use std::fmt::{self, Display};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

use ipnetwork::{IpNetwork, Ipv4Network, Ipv6Network};
use remuda_api::assignment::Assignment;
use remuda_api::names::check_label;

use super::Problem;

/// Endpoint ids are 24 bits on the wire.
const ENDPOINT_ID_MAX: u32 = (1 << 24) - 1;
/// More would flood a log and help nobody.
const PROBLEMS_MAX: usize = 100;

/// The problems so far.
#[derive(Default)]
pub(super) struct Checker {
    problems: Vec<Problem>,
}

/// What a record is called: put into words only if something is wrong with it.
#[derive(Clone, Copy)]
pub(super) enum Name<'a> {
    Text(&'a str),
    /// A kind of record, and which.
    Of(&'static str, &'a str),
    /// Its name and its stack's.
    Service(&'a str, &'a str),
}

impl<'a> From<&'a str> for Name<'a> {
    fn from(text: &'a str) -> Name<'a> {
        Name::Text(text)
    }
}

impl Display for Name<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Name::Text(text) => f.write_str(text),
            Name::Of(kind, name) => write!(f, "{kind} {name}"),
            Name::Service(name, stack) => write!(f, "service {name}.{stack}"),
        }
    }
}

/// Checks the fields of one record. A field that is wrong yields a harmless value: the whole is refused anyway.
pub(super) struct Record<'a> {
    checker: &'a mut Checker,
    name: Name<'a>,
}

impl Checker {
    pub(super) fn record<'a>(&'a mut self, name: impl Into<Name<'a>>) -> Record<'a> {
        Record { checker: self, name: name.into() }
    }

    pub(super) fn done(self) -> Result<(), Vec<Problem>> {
        if self.problems.is_empty() { Ok(()) } else { Err(self.problems) }
    }

    /// No two records of a kind may share their key, and no two endpoints an overlay address.
    pub(super) fn unique_keys(&mut self, assignment: &Assignment) {
        self.unique("nodes", "id", assignment.nodes.iter().map(|r| r.id));
        self.unique("nodes", "underlay_ip", assignment.nodes.iter().map(|r| &r.underlay_ip));
        self.unique("services", "id", assignment.services.iter().map(|r| r.id));
        let vips = assignment.services.iter().map(|r| &r.vip).filter(|vip| !vip.is_empty());
        self.unique("services", "vip", vips);
        self.unique("endpoints", "id", assignment.endpoints.iter().map(|r| r.id));
        self.unique("endpoints", "name", assignment.endpoints.iter().map(|r| &r.name));
        let owners = assignment.endpoints.iter().filter(|r| !r.host_network && !r.is_backend_only);
        let own_ips = owners.map(|r| &r.ip).filter(|ip| !ip.is_empty());
        self.unique("endpoints", "ip", own_ips);
        self.unique("checks", "endpoint_id", assignment.checks.iter().map(|r| r.endpoint_id));
        self.unique("rings", "frontend_id", assignment.rings.iter().map(|r| r.frontend_id));
        self.unique("containers", "name", assignment.containers.iter().map(|r| &r.name));
        let ips = assignment.containers.iter().map(|r| &r.ip).filter(|ip| !ip.is_empty());
        self.unique("containers", "ip", ips);
    }

    fn unique<K: Ord + Display>(&mut self, records: &str, field: &'static str, keys: impl Iterator<Item = K>) {
        let mut keys: Vec<K> = keys.collect();
        keys.sort_unstable();
        for twice in keys.windows(2).filter(|two| two[0] == two[1]) {
            self.record(records).problem(field, format!("{} occurs twice", twice[0]));
        }
    }
}

impl Record<'_> {
    pub(super) fn problem(&mut self, field: &'static str, what: impl Into<String>) {
        if self.checker.problems.len() < PROBLEMS_MAX {
            self.checker.problems.push(Problem { record: self.name.to_string(), field, what: what.into() });
        }
    }

    pub(super) fn ip(&mut self, field: &'static str, text: &str) -> Ipv4Addr {
        match text.parse::<Ipv4Addr>() {
            Ok(ip) if !ip.is_unspecified() => ip,
            _ => {
                self.problem(field, format!("is {text:?}: expected an IPv4 address such as 10.42.0.5"));
                Ipv4Addr::UNSPECIFIED
            }
        }
    }

    /// Of either family.
    pub(super) fn address(&mut self, field: &'static str, text: &str) -> IpAddr {
        match text.parse::<IpAddr>() {
            Ok(ip) if !ip.is_unspecified() => ip,
            _ => {
                self.problem(field, format!("is {text:?}: expected an address such as 192.0.2.5 or 2001:db8::5"));
                IpAddr::V4(Ipv4Addr::UNSPECIFIED)
            }
        }
    }

    /// The fleet's IPv6 prefix; empty = none.
    pub(super) fn prefix6(&mut self, field: &'static str, text: &str) -> Option<Ipv6Addr> {
        if text.is_empty() {
            return None;
        }
        let network = text.parse::<Ipv6Network>().ok();
        let fits = network.filter(|n| n.prefix() == 96 && n.network() == n.ip() && n.ip().segments()[0] != 0);
        if fits.is_none() {
            self.problem(
                field,
                format!("is {text:?}: expected a /96 such as fd52:454d:5544::/96, with no host bits set"),
            );
        }
        fits.map(|network| network.ip())
    }

    pub(super) fn network(&mut self, field: &'static str, text: &str) -> Ipv4Network {
        match text.parse::<Ipv4Network>() {
            Ok(network) if network.network() == network.ip() && text.contains('/') => network,
            _ => {
                self.problem(
                    field,
                    format!("is {text:?}: expected a CIDR block such as 10.42.0.0/26, with no host bits set"),
                );
                Ipv4Network::from(Ipv4Addr::UNSPECIFIED)
            }
        }
    }

    /// A block of either family.
    pub(super) fn block(&mut self, field: &'static str, text: &str) -> IpNetwork {
        match text.parse::<IpNetwork>() {
            Ok(network) if network.network() == network.ip() && text.contains('/') => network,
            _ => {
                let message = "expected a CIDR block such as 192.0.2.0/24 or 2001:db8::/32, with no host bits set";
                self.problem(field, format!("is {text:?}: {message}"));
                IpNetwork::from(IpAddr::V4(Ipv4Addr::UNSPECIFIED))
            }
        }
    }

    pub(super) fn range(&mut self, field: &'static str, value: u32, range: RangeInclusive<u32>) -> u32 {
        if range.contains(&value) {
            return value;
        }
        self.problem(field, format!("is {value}: must be between {} and {}", range.start(), range.end()));
        *range.start()
    }

    /// A time that must pass.
    pub(super) fn positive(&mut self, field: &'static str, value_ms: u64) -> u64 {
        if value_ms == 0 {
            self.problem(field, "is 0: must be at least 1 millisecond");
        }
        value_ms.max(1)
    }

    pub(super) fn node_id(&mut self, field: &'static str, value: u32) -> u16 {
        self.range(field, value, 1..=u32::from(remuda_abi::route::NODE_ID_MAX)) as u16
    }

    pub(super) fn endpoint_id(&mut self, field: &'static str, value: u32) -> u32 {
        self.range(field, value, 1..=ENDPOINT_ID_MAX)
    }

    pub(super) fn port(&mut self, field: &'static str, value: u32) -> u16 {
        self.range(field, value, 1..=u32::from(u16::MAX)) as u16
    }

    /// The IP protocol number of `tcp` or `udp`.
    pub(super) fn protocol(&mut self, field: &'static str, name: &str) -> u8 {
        self.word(field, name, &[("tcp", 6), ("udp", 17)], 6)
    }

    /// One of a few words, and what it stands for.
    pub(super) fn word<T: Copy>(&mut self, field: &'static str, word: &str, known: &[(&str, T)], otherwise: T) -> T {
        if let Some((_, meaning)) = known.iter().find(|(name, _)| *name == word) {
            return *meaning;
        }
        let words: Vec<_> = known.iter().map(|(name, _)| *name).collect();
        self.problem(field, format!("is {word:?}: must be one of {}", words.join(", ")));
        otherwise
    }

    pub(super) fn label(&mut self, field: &'static str, name: &str) {
        if let Err(error) = check_label(name) {
            self.problem(field, format!("{name:?} {error}"));
        }
    }
}
