//! The checks that `remuda doctor --fleet` runs on each host.

use std::net::{Ipv6Addr, SocketAddr};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::tunnel::family::Family;
use crate::tunnel::{Cause, PathState, PeerPath};

/// What an agent should check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CheckupOptions {
    /// Limits the number of peers to which the tunnel is measured.
    pub peers_max: usize,
    /// A container connects here over TCP. By default, it pings the host's gateway.
    pub egress: Option<SocketAddr>,
    /// A container resolves this name. By default, it asks the host's resolvers for the root zone.
    pub resolve: Option<String>,
}

/// The results of one host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Checkup {
    pub host: String,
    pub checks: Vec<Check>,
    /// The host's row of the connectivity matrix.
    pub links: Vec<Link>,
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = DoctorCheck)]
pub struct Check {
    pub section: String,
    pub check: String,
    pub verdict: CheckVerdict,
    pub message: String,
    /// The suggested fix. Null if the check passed.
    pub cure: Option<String>,
}

impl Check {
    pub fn new(section: &str, check: &str, verdict: CheckVerdict, message: impl Into<String>) -> Check {
        Check { section: section.into(), check: check.into(), verdict, message: message.into(), cure: None }
    }

    pub fn with_fix(self, fix: impl Into<String>) -> Check {
        Check { cure: Some(fix.into()), ..self }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum CheckVerdict {
    Ok,
    /// It works only in part, or could not be verified.
    Warn,
    Fail,
}

/// The tunnel from one host to a peer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = TunnelLink)]
pub struct Link {
    pub peer: String,
    /// The underlay address to which the host sends the peer's packets.
    pub peer_ip: String,
    pub verdict: CheckVerdict,
    /// Null unless the verdict is `fail`.
    pub cause: Option<Cause>,
    /// The largest packet that passed, in bytes on the underlay. No probe is larger than the fleet's MTU.
    pub path_mtu: Option<u32>,
    pub rtt_ms: Option<f64>,
    pub message: String,
    /// The suggested fix. Null if the tunnel works.
    pub cure: Option<String>,
}

impl Link {
    pub fn of(path: &PeerPath, peer: &str, peer_ip: String, tunnel_port: u32) -> Link {
        let path = path.on_underlay(if peer_ip.parse::<Ipv6Addr>().is_ok() { Family::Ipv6 } else { Family::Ipv4 });
        let link = Link {
            peer: peer.to_owned(),
            peer_ip,
            verdict: CheckVerdict::Ok,
            cause: None,
            path_mtu: Some(path.path_mtu).filter(|mtu| *mtu != 0),
            rtt_ms: (path.rtt_us != 0).then(|| f64::from(path.rtt_us) / 1000.0),
            message: format!("the tunnel to {peer} carries packets of {} bytes", path.path_mtu),
            cure: None,
        };
        if let Some((cause, why)) = path.cause().zip(path.explain(peer, tunnel_port)) {
            return link.failed(cause, &why, tunnel_port);
        }
        let (why, fix) = match path.state() {
            PathState::Works => return link,
            PathState::Unanswered => (
                "its probes arrive here, but it answers none",
                format!("allow UDP port {tunnel_port} and, on remuda0, ICMP echo requests on {peer}"),
            ),
            _ => ("the measurement did not finish", "check for packet loss, and run the command again".to_owned()),
        };
        let message = format!("the tunnel to {peer} is not verified: {why}");
        Link { verdict: CheckVerdict::Warn, message, cure: Some(fix), ..link }
    }

    /// The same link with a failure that `why` explains.
    pub fn failed(self, cause: Cause, why: &str, tunnel_port: u32) -> Link {
        let message = format!("the tunnel to {} does not work: {why}", self.peer);
        Link { verdict: CheckVerdict::Fail, cause: Some(cause), message, cure: Some(cause.fix(tunnel_port)), ..self }
    }

    pub fn check(&self) -> Check {
        Check { cure: self.cure.clone(), ..Check::new("fleet", "tunnel", self.verdict, &self.message) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_mtu_includes_the_outer_header_of_the_peers_family() {
        let path = PeerPath { state: PathState::Works.into(), path_mtu: 1480, ..PeerPath::default() };
        let sizes = ["192.0.2.2", "2001:db8::2"].map(|ip| Link::of(&path, "h2", ip.into(), 4789).path_mtu);
        assert_eq!(sizes, [Some(1480), Some(1500)]);
    }

    #[test]
    fn only_a_path_that_carries_full_size_packets_is_ok() {
        for (state, verdict) in [
            (PathState::Works, CheckVerdict::Ok),
            (PathState::Pending, CheckVerdict::Warn),
            (PathState::Unanswered, CheckVerdict::Warn),
            (PathState::Narrow, CheckVerdict::Fail),
            (PathState::Silent, CheckVerdict::Fail),
        ] {
            let link = Link::of(&PeerPath { state: state.into(), ..PeerPath::default() }, "h2", String::new(), 4789);
            assert_eq!((link.verdict, link.cure.is_none()), (verdict, verdict == CheckVerdict::Ok), "{state:?}");
        }
    }
}
