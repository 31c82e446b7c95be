//! Native routing: the setting, and what hosts report about it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// In [`crate::link::HostFacts::features`]: the agent follows [`crate::assignment::Node::routes_natively`].
pub const FEATURE: &str = "native-routing";
/// Why an environment cannot have both settings.
pub const ENCRYPTION_CONFLICT: &str = "native routing sends packets in clear text, so it cannot be combined with \
                                       encryption: set routing=vxlan or encryption=off";

/// How container traffic travels between hosts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Routing {
    /// Always through the tunnel.
    #[default]
    Vxlan,
    /// Without encapsulation between hosts on one subnet whose network permits it, and through the tunnel elsewhere.
    Native,
}

impl Routing {
    pub const fn name(self) -> &'static str {
        match self {
            Routing::Vxlan => "vxlan",
            Routing::Native => "native",
        }
    }
}

impl std::str::FromStr for Routing {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "vxlan" | "tunnel" => Ok(Routing::Vxlan),
            "native" => Ok(Routing::Native),
            _ => Err(format!("routing must be `native` or `vxlan`, not `{}`", text.escape_debug())),
        }
    }
}

/// The number of peers that a host reaches by each path.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message, Serialize, Deserialize, ToSchema)]
pub struct PeerCounts {
    /// Peers to which it sends container traffic without encapsulation.
    #[prost(uint32, tag = "1")]
    pub native: u32,
    /// Peers to which it sends container traffic through the tunnel.
    #[prost(uint32, tag = "2")]
    pub tunnel: u32,
}
