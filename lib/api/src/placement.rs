//! Where a service's containers may run and would best run, and why one is where it is.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Most labels that one service is spread over, one within the other.
pub const SPREAD_MAX: usize = 4;
/// Most rules of one service about hosts and their containers.
pub const AFFINITIES_MAX: usize = 64;

/// Hosts that are named of those that one filter left out.
pub const NAMED_MAX: usize = 5;

/// A condition that a host must meet to run the service, such as `node.labels.zone == a`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Constraint {
    /// `node.id`, `node.hostname`, `node.ip`, `node.role`, `node.platform.{os,arch}`, `node.labels.KEY` or
    /// `engine.labels.KEY`.
    pub key: String,
    pub equal: bool,
    /// Compared case-insensitively. For `node.ip` it can be a CIDR range.
    pub value: String,
}

impl Constraint {
    /// What is wrong with it, read after its key; None = hosts can be judged by it.
    pub fn fault(&self) -> Option<String> {
        let is_network = |text: &str| {
            let (ip, prefix) = text.split_once('/').unwrap_or((text, "32"));
            let Ok(ip) = ip.parse::<std::net::IpAddr>() else { return false };
            prefix.parse::<u8>().is_ok_and(|bits| bits <= if ip.is_ipv4() { 32 } else { 128 })
        };
        match self.key.as_str() {
            "node.ip" if !is_network(&self.value) => {
                Some("must be compared with an IP address or a network such as 10.0.0.0/8".to_owned())
            }
            // Whoever asks for another one would wait for ever.
            "node.platform.os" if self.equal != self.value.eq_ignore_ascii_case("linux") => {
                Some("is linux on every host".to_owned())
            }
            ROLE if !["manager", "worker"].iter().any(|role| self.value.eq_ignore_ascii_case(role)) => {
                Some("must be compared with `manager` or `worker`".to_owned())
            }
            key if is_property(key) => None,
            _ => Some(format!(
                "is not a known host property: use {}, {ROLE}, node.labels.<key> (set with `remuda host label`) or \
                 engine.labels.<key>",
                PROPERTIES.join(", ")
            )),
        }
    }
}

impl std::fmt::Display for Constraint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}{}", self.key, if self.equal { "==" } else { "!=" }, self.value)
    }
}

/// Properties of hosts without a name of their own, in Swarm's words; labels are `node.labels.KEY` and
/// `engine.labels.KEY`.
pub const PROPERTIES: [&str; 5] = ["node.id", "node.hostname", "node.ip", "node.platform.os", "node.platform.arch"];

/// The property that is `manager` on hosts that run a server, and `worker` on the others.
pub const ROLE: &str = "node.role";

/// Hosts have this property, or can have it.
pub fn is_property(key: &str) -> bool {
    PROPERTIES.contains(&key) || key == ROLE || is_label(key)
}

/// `node.labels.KEY` or `engine.labels.KEY`.
pub fn is_label(key: &str) -> bool {
    let label = key.strip_prefix("node.labels.").or_else(|| key.strip_prefix("engine.labels."));
    label.is_some_and(|label| !label.is_empty())
}

/// Placement preferences and affinity rules of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct PlacementSpec {
    /// Up to 4 host labels, such as `node.labels.zone`. Containers are spread evenly over the values of the first
    /// label, then over those of the next label within each value.
    pub spread: Vec<String>,
    /// Up to 64 rules. If soft rules conflict, the last ones are dropped first.
    pub affinities: Vec<Affinity>,
}

impl PlacementSpec {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// An affinity rule, evaluated when a container is scheduled. Matches Rancher's `io.rancher.scheduler.affinity`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Affinity {
    pub to: Beside,
    /// If false, this is an anti-affinity rule.
    #[serde(default = "yes")]
    pub equal: bool,
    /// If true, the rule is dropped when no host satisfies it.
    #[serde(default)]
    pub soft: bool,
}

fn yes() -> bool {
    true
}

/// Every container of a service has this label in Rancher, `STACK/SERVICE` being its value.
pub const SERVICE_LABEL: &str = "io.rancher.stack_service.name";
/// ... and this one, with the stack's name.
pub const STACK_LABEL: &str = "io.rancher.stack.name";

/// The target of an affinity rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case", tag = "kind", deny_unknown_fields)]
pub enum Beside {
    HostLabel {
        label: String,
        value: String,
    },
    /// A container on the host has this label.
    ContainerLabel {
        label: String,
        value: String,
    },
    Container {
        name: String,
    },
}

/// The scheduling strategy of an environment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Placement {
    /// Prefer the least loaded host.
    #[default]
    Spread,
    /// Prefer the most loaded host that fits. Replicas of one service still go to different hosts.
    Binpack,
}

impl Placement {
    pub fn name(self) -> &'static str {
        match self {
            Self::Spread => "spread",
            Self::Binpack => "binpack",
        }
    }
}

/// Why a container was scheduled on its host, or why it is pending.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Why {
    pub container: String,
    /// Null if it has no host.
    pub host: Option<String>,
    /// Time of the scheduling decision (RFC 3339). Null while it is pending.
    pub decided: Option<String>,
    /// Details of the decision. Null while it is pending, or if an older server scheduled it.
    pub decision: Option<Decision>,
    /// Why it is pending.
    pub reason: Option<String>,
    /// The smallest set of steps that would let it be scheduled. Empty if it is not pending or no step would help.
    pub change: Vec<String>,
    /// Why it has failed on its host. Omitted unless its state is `failed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Its connections, failures and ejection. Omitted if none were recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic: Option<crate::traffic::BackendTraffic>,
}

/// One scheduling decision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Decision {
    /// Number of hosts considered.
    pub hosts: u32,
    /// Rejected hosts, grouped by the first filter that they failed.
    pub refused: Vec<Refused>,
    /// The best hosts, starting with the chosen one.
    pub scores: Vec<Score>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Refused {
    pub hosts: u32,
    pub reason: String,
    /// Names of up to 5 of these hosts.
    pub names: Vec<String>,
}

/// The criteria that rank eligible hosts, in order of priority. Lower values win.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Score {
    pub host: String,
    /// Soft rules that this host does not satisfy.
    pub given_up: Vec<String>,
    /// For each spread label, the service's containers on hosts with the same value.
    pub spread: Vec<u32>,
    /// The service's containers on this host.
    pub of_service: u32,
    /// Reserved share of CPU or memory, whichever is higher, in thousandths. With `binpack`, higher values win here and
    /// in `containers`.
    pub reserved_permille: u32,
    /// Containers of all services on this host.
    pub containers: u32,
    /// Whether the host already has the image.
    pub has_image: bool,
    /// Whether `remuda rebalance` chose this host.
    pub is_rebalanced: bool,
}

/// Request body of `POST /v1/rebalance`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Rebalance {
    /// Report the moves without making them.
    pub dry_run: bool,
}

/// The moves that were started, or planned in a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Rebalanced {
    /// Fleet generation after the change.
    pub generation: u64,
    pub moves: Vec<Move>,
}

/// A container that moves to another host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Move {
    pub container: String,
    pub stack: String,
    pub service: String,
    /// Its current host. It keeps serving there until its replacement is ready.
    pub from: String,
    /// The host of its replacement, if that host still has capacity.
    pub to: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_swarms_and_labels_have_a_name() {
        for known in ["node.hostname", "node.platform.arch", "node.labels.zone", "engine.labels.a.b"] {
            assert!(is_property(known), "{known}");
        }
        for unknown in ["node.labels.", "engine.labels", "zone", "node.name", ""] {
            assert!(!is_property(unknown), "{unknown}");
        }
    }

    #[test]
    fn what_no_host_can_ever_meet_is_a_fault() {
        let fault = |key: &str, equal, value: &str| {
            Constraint { key: key.into(), equal, value: value.into() }.fault().is_some()
        };
        assert!(fault("node.platform.os", true, "windows") && fault("node.platform.os", false, "linux"));
        assert!(!fault("node.platform.os", true, "Linux") && !fault("node.platform.os", false, "windows"));
        assert!(fault("node.ip", true, "h1") && fault("node.ip", true, "10.0.0.0/33") && fault("node.role", true, "x"));
        assert!(!fault("node.ip", false, "10.0.0.0/8") && !fault("node.ip", true, "10.0.0.1"));
        assert!(!fault("node.ip", true, "2001:db8::/64") && fault("node.ip", true, "2001:db8::/129"));
    }
}
