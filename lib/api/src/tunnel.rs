//! The results of the probes that hosts send to each other through the tunnel, and the causes of a failure.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub mod family;
pub mod native;

/// What the tunnel adds to a packet: outer IPv4, UDP and VXLAN headers, and the inner Ethernet header.
pub const OVERHEAD_BYTES: u32 = 50;

/// The path from the reporting host to one peer. Each report has every path that the host probes.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PeerPath {
    #[prost(uint32, tag = "1")]
    pub node_id: u32,
    #[prost(enumeration = "PathState", tag = "2")]
    pub state: i32,
    /// Size of a full probe on the underlay, in bytes. Sizes count an outer IPv4 header, even on an IPv6 path.
    #[prost(uint32, tag = "3")]
    pub probed_mtu: u32,
    /// The largest probe that passed, in bytes on the underlay. 0 if unknown.
    #[prost(uint32, tag = "4")]
    pub path_mtu: u32,
    /// Round-trip time. 0 if unknown.
    #[prost(uint32, tag = "5")]
    pub rtt_us: u32,
    /// The peer answers gossip or ping on the underlay although the tunnel fails.
    #[prost(bool, tag = "6")]
    pub is_reachable: bool,
    /// The address from which the peer's tunnel packets arrive, if it is not the peer's own.
    #[prost(string, tag = "7")]
    pub translated_source: String,
    /// The largest packet that reaches the peer on the underlay, with the real headers. It is measured only while the
    /// fleet's MTU is lowered. 0 if unknown.
    #[prost(uint32, tag = "8")]
    pub underlay_mtu: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum PathState {
    /// There is no result yet.
    Pending = 0,
    /// Full-size probes are answered.
    Works = 1,
    /// Only probes up to `path_mtu` are answered.
    Narrow = 2,
    /// No probe is answered, but the peer's own probes arrive. The tunnel works in one direction only, or the peer
    /// ignores echo requests.
    Unanswered = 3,
    /// Nothing arrives from the peer.
    Silent = 4,
}

impl PeerPath {
    /// The likely cause, judged from this end alone. None unless the path is known to fail.
    pub fn cause(&self) -> Option<Cause> {
        match self.state() {
            PathState::Narrow => Some(Cause::PathMtu),
            PathState::Silent if !self.translated_source.is_empty() => Some(Cause::Nat),
            PathState::Silent if self.is_reachable => Some(Cause::BlockedPort),
            PathState::Silent => Some(Cause::Unreachable),
            PathState::Pending | PathState::Works | PathState::Unanswered => None,
        }
    }

    /// The same result with the sizes that its packets have in `family`.
    pub fn on_underlay(&self, family: family::Family) -> PeerPath {
        let size = |bytes: u32| if bytes == 0 { 0 } else { bytes.saturating_add(family.extra_bytes()) };
        PeerPath { probed_mtu: size(self.probed_mtu), path_mtu: size(self.path_mtu), ..self.clone() }
    }

    /// Explains [`PeerPath::cause`] for the peer with this name.
    pub fn explain(&self, peer: &str, tunnel_port: u32) -> Option<String> {
        Some(match self.cause()? {
            Cause::Nat => format!("NAT rewrites the source address of {peer} to {}", self.translated_source),
            Cause::PathMtu => {
                format!("the path MTU is {} bytes, and the tunnel needs {}", self.path_mtu, self.probed_mtu)
            }
            Cause::BlockedPort => format!("other traffic passes, so UDP port {tunnel_port} is probably blocked"),
            Cause::Unreachable => "ping and gossip between the hosts get no reply either".to_owned(),
        })
    }
}

/// Why the tunnel between two hosts does not work. The order is from the least to the most specific.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = TunnelCause)]
pub enum Cause {
    /// No traffic at all passes between the hosts.
    Unreachable,
    /// Other traffic passes, and tunnel packets do not.
    BlockedPort,
    /// Small packets pass, and full-size packets do not.
    PathMtu,
    /// Tunnel packets arrive from an address that is not the sender's.
    Nat,
}

impl Cause {
    pub const ALL: [Cause; 4] = [Cause::Unreachable, Cause::BlockedPort, Cause::PathMtu, Cause::Nat];

    /// The value of the `cause` label of metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Cause::Unreachable => "unreachable",
            Cause::BlockedPort => "blocked-port",
            Cause::PathMtu => "path-mtu",
            Cause::Nat => "nat",
        }
    }

    /// The kind of a host's condition with this cause.
    pub fn condition_kind(self) -> String {
        format!("tunnel-{}", self.name())
    }

    /// What the operator should do.
    pub fn fix(self, tunnel_port: u32) -> String {
        match self {
            Cause::Unreachable => format!(
                "check that both hosts are running and have a route to each other, and allow UDP ports {tunnel_port} \
                 and 8445 between them"
            ),
            Cause::BlockedPort => format!(
                "allow UDP port {tunnel_port} between the hosts, in both directions, in every firewall and security group"
            ),
            Cause::PathMtu => "raise the MTU of the network between the hosts, or start an agent with --mtu".to_owned(),
            Cause::Nat => "connect the hosts without address translation, for example over a VPN, give the host a 1:1 \
                           NAT address and pass it as --advertise, or run `remuda env set encryption=wireguard`"
                .to_owned(),
        }
    }
}
