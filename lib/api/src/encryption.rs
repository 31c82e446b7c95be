//! Encryption of the tunnel between hosts: the setting, what hosts are asked to do, and what they report.
//!
//! A WireGuard device has one private key, so a key rotation runs a second device beside the first. An *epoch* numbers
//! one set of keys, and its parity selects the device and the UDP port.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// In [`crate::link::HostFacts::features`]: the agent follows a [`Plan`].
pub const FEATURE: &str = "wireguard";
/// The UDP ports of odd and of even epochs.
pub const PORTS: [u16; 2] = [8446, 8447];
/// The command that enables encryption, for messages.
pub const ENABLE_COMMAND: &str = "remuda env set encryption=wireguard";

/// What WireGuard adds to a packet: IPv4 and UDP headers, its own header and the authentication tag.
const OVERHEAD_BYTES: u32 = 60;
/// WireGuard pads each packet to a multiple of this.
const PADDING_BYTES: u32 = 16;

/// The index into [`PORTS`], which also identifies the device.
pub const fn slot(epoch: u32) -> usize {
    epoch.is_multiple_of(2) as usize
}

/// The largest tunnel packet that fits an uplink with this MTU after encryption.
pub const fn inner_mtu(uplink_mtu_bytes: u32) -> u32 {
    uplink_mtu_bytes.saturating_sub(OVERHEAD_BYTES) / PADDING_BYTES * PADDING_BYTES
}

/// How traffic between hosts is encrypted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Encryption {
    #[default]
    Off,
    Wireguard,
}

impl Encryption {
    pub const fn name(self) -> &'static str {
        match self {
            Encryption::Off => "off",
            Encryption::Wireguard => "wireguard",
        }
    }
}

impl std::str::FromStr for Encryption {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "off" | "none" => Ok(Encryption::Off),
            "wireguard" => Ok(Encryption::Wireguard),
            _ => Err(format!("encryption must be `wireguard` or `off`, not `{}`", text.escape_debug())),
        }
    }
}

/// What every host of an environment must do. The default is no encryption.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct Plan {
    /// The epochs that have a device, oldest first: one, or two during a rotation.
    #[prost(uint32, repeated, tag = "1")]
    pub epochs: Vec<u32>,
    /// The epoch whose device carries outgoing traffic. 0 means that hosts send clear text.
    #[prost(uint32, tag = "2")]
    pub send_epoch: u32,
    /// Tunnel packets in clear text are dropped.
    #[prost(bool, tag = "3")]
    pub is_required: bool,
}

/// A host's public key for one epoch.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct PublicKey {
    #[prost(uint32, tag = "1")]
    pub epoch: u32,
    /// 32 bytes in lower-case hex.
    #[prost(string, tag = "2")]
    pub key: String,
}

/// The state of one host. Every report has it while the host follows a [`Plan`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HostReport {
    /// The plan that the dataplane follows. Absent while the host is between two plans.
    #[prost(message, optional, tag = "1")]
    pub applied: Option<Plan>,
    /// `kernel` or `wireguard-go`. Empty without a device.
    #[prost(string, tag = "2")]
    pub implementation: String,
    #[prost(message, repeated, tag = "3")]
    pub keys: Vec<PublicKey>,
    /// Node ids of the peers without a session on the device in use.
    #[prost(uint32, repeated, tag = "4")]
    pub unconnected: Vec<u32>,
    /// During a rotation: the peers that have a session on the device in use, but not on the next one.
    #[prost(uint32, repeated, tag = "5")]
    pub unprepared: Vec<u32>,
    /// The peers whose packets arrive from an address that is not theirs, because they are behind NAT.
    #[prost(uint32, repeated, tag = "6")]
    pub translated: Vec<u32>,
    /// The latest handshake with any peer, in Unix milliseconds. 0 if there was none.
    #[prost(uint64, tag = "7")]
    pub last_handshake_ms: u64,
    /// Why the host cannot encrypt. Empty if it can.
    #[prost(string, tag = "8")]
    pub error: String,
}

/// The progress of an environment towards its encryption setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = EncryptionPhase)]
pub enum Phase {
    #[default]
    Off,
    /// Hosts exchange keys. Traffic is still in clear text.
    Preparing,
    /// Hosts start to send encrypted traffic, and still accept clear text.
    Switching,
    /// All traffic is encrypted, and clear text is dropped.
    On,
    /// As `on`, while hosts change to new keys.
    Rotating,
    /// Hosts return to clear text.
    Disabling,
}

impl Phase {
    pub const fn name(self) -> &'static str {
        match self {
            Phase::Off => "off",
            Phase::Preparing => "preparing",
            Phase::Switching => "switching",
            Phase::On => "on",
            Phase::Rotating => "rotating",
            Phase::Disabling => "disabling",
        }
    }

    /// Whether no host sends or accepts clear text.
    pub const fn is_encrypted(self) -> bool {
        matches!(self, Phase::On | Phase::Rotating)
    }
}

/// The state of encryption in an environment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EncryptionStatus {
    pub setting: Encryption,
    pub phase: Phase,
    /// The number of the keys in use, which each rotation raises. 0 while traffic is in clear text.
    pub epoch: u32,
    /// What the next step waits for, one sentence each.
    pub waiting_for: Vec<String>,
    /// Hosts that cannot encrypt, each with the reason.
    pub errors: Vec<String>,
    /// Pairs of running hosts that have no WireGuard session.
    pub unconnected: Vec<UnconnectedPair>,
    /// Hosts whose probes through WireGuard fail, each with the likely cause. A session outlasts its path by minutes.
    #[serde(default)]
    pub failed_paths: Vec<String>,
    /// Traffic that bypasses the tunnel, one sentence each. Empty while encryption is off.
    #[serde(default)]
    pub clear_text_paths: Vec<String>,
}

/// Two hosts that cannot exchange encrypted traffic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UnconnectedPair {
    pub hosts: Vec<String>,
    /// The likely cause and its fix.
    pub reason: String,
}

/// How a host's traffic reaches other hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HostPath {
    /// `vxlan`, `wireguard`, `native` if it reaches any peer without the tunnel, or `none` if the host must encrypt and cannot.
    pub kind: String,
    /// `kernel` or `wireguard-go`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub implementation: Option<String>,
    /// The latest WireGuard handshake with any peer, in RFC 3339 format. It can lag by a minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_handshake: Option<String>,
    /// Whether other hosts see it behind masquerading NAT.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_behind_nat: bool,
    /// Present with native routing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peers: Option<crate::tunnel::native::PeerCounts>,
}
