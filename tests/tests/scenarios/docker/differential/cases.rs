//! The table of behaviours, and the cases that result from their paths and address families.

use std::fmt;
use std::io::{self, ErrorKind};

use super::paths::GENERAL;
use super::paths::Path::{self, *};
use super::route::{LONG_WAIT, Route, SHORT_WAIT, SILENCE};
use super::system::{Family, System};
use super::{datagrams, names, streams};

/// Begins the observation of a case that ended with an error that no behaviour expects.
pub const ERROR: &str = "error";

type SocketBehaviour = fn(&Route) -> io::Result<String>;

const OUTBOUND: &[Path] = &[Outbound, OutboundFromPublishedPort];

const SOCKETS: &[(&str, &[Path], SocketBehaviour)] = &[
    ("TCP echo", GENERAL, streams::echo),
    ("TCP bulk", GENERAL, streams::bulk),
    ("TCP half-close", GENERAL, streams::half_close),
    ("TCP reset by the server", GENERAL, streams::reset_by_server),
    ("TCP reset by the client", GENERAL, streams::reset_by_client),
    ("TCP closed port", GENERAL, streams::closed_port),
    ("TCP port reuse", GENERAL, streams::port_reuse),
    ("TCP peer name", GENERAL, streams::peer_name),
    ("TCP client address", GENERAL, streams::client_address),
    ("TCP source port", OUTBOUND, streams::source_port),
    ("TCP connect", &[UnusedAddress], streams::closed_port),
    ("UDP connected", GENERAL, datagrams::connected),
    ("UDP unconnected", GENERAL, datagrams::unconnected),
    ("UDP empty", GENERAL, datagrams::empty),
    ("UDP fragmented", GENERAL, datagrams::fragmented),
    ("UDP fragmented, repeated", &[OutsideToForwardedPort, Outbound], datagrams::fragmented_until_it_arrives),
    ("UDP full size without DF", GENERAL, datagrams::full_size_without_df),
    ("UDP closed port", GENERAL, datagrams::closed_port),
    ("UDP client address", GENERAL, datagrams::client_address),
    ("UDP source port", OUTBOUND, datagrams::source_port),
    ("UDP traffic class", GENERAL, datagrams::traffic_class),
    ("multicast", &[SameHost, OtherHost], datagrams::multicast),
    ("broadcast", &[SameHost, OtherHost], datagrams::broadcast),
    (
        "ping",
        &[SameHost, OtherHost, VipOnOtherHost, HostToContainer, ContainerToHost, Gateway, Outbound],
        datagrams::ping,
    ),
    ("interface MTU", &[SameHost], datagrams::interface_mtu),
];

pub struct Case {
    pub behaviour: &'static str,
    kind: Kind,
}

enum Kind {
    Socket(Path, Family, SocketBehaviour),
    Resolver(names::Behaviour),
}

pub fn all(families: &[Family]) -> Vec<Case> {
    let mut cases = Vec::new();
    for &(behaviour, paths, run) in SOCKETS {
        for &path in paths {
            cases.extend(families.iter().map(|&family| Case { behaviour, kind: Kind::Socket(path, family, run) }));
        }
    }
    // The host's socket replies from the address that faces the container, so on both systems the client ignores it.
    cases.retain(|case| !matches!((case.behaviour, case.path()), ("UDP connected", Some((ContainerToHost, _)))));
    cases.extend(names::BEHAVIOURS.iter().map(|&(behaviour, run)| Case { behaviour, kind: Kind::Resolver(run) }));
    cases
}

impl Case {
    /// `None` for a resolver behaviour.
    pub fn path(&self) -> Option<(Path, Family)> {
        match self.kind {
            Kind::Socket(path, family, _) => Some((path, family)),
            Kind::Resolver(_) => None,
        }
    }

    /// Runs the case once. It is never repeated, so that the loss of a first packet shows.
    pub fn observe(&self, system: &System, expects_silence: bool) -> String {
        let wait = if expects_silence { SHORT_WAIT } else { remuda_lab::extended(LONG_WAIT) };
        let result = match self.kind {
            Kind::Socket(path, family, run) => run(&path.route(system, family, wait)),
            Kind::Resolver(run) => run(system),
        };
        result.unwrap_or_else(|error| match error.kind() {
            ErrorKind::TimedOut | ErrorKind::WouldBlock => SILENCE.to_owned(),
            ErrorKind::ConnectionRefused => "refused".to_owned(),
            ErrorKind::ConnectionReset => "reset".to_owned(),
            ErrorKind::HostUnreachable => "unreachable".to_owned(),
            _ => format!("{ERROR}: {error}"),
        })
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path() {
            Some((path, family)) => write!(f, "{}, {path:?}, {family:?}", self.behaviour),
            None => f.write_str(self.behaviour),
        }
    }
}
