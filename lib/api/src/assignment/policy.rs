//! Network policy as hosts receive it.
//!
//! Every endpoint has an [`Identity`], which belongs to named sets. A [`Policy`] applies to some identities in one
//! direction. Membership is stored with the identity, so a new service changes one record and no policy.
//!
//! A new connection must pass the egress policies of its client and the ingress policies of its server. For each of the two:
//!
//! 1. The policies that apply are taken in the order of `(priority, name)`.
//! 2. In a policy, the first rule that matches the peer and the port gives the action. If none does, `otherwise` gives it.
//! 3. `allow` and `deny` end the evaluation, and `pass` continues with the next policy. A `deny` in a policy with
//!    `is_audit` is counted and then treated as `pass`.
//! 4. After the last policy, the connection is allowed.
//!
//! A connection between containers through a published port is evaluated twice, with the peer's identity and as if the
//! peer were outside. [`crate::policy::PublishedPolicy`] says which result counts.
//!
//! No policy applies to replies, to an endpoint's connections to itself or to the fleet's DNS server, or to connections
//! that a host opens to an endpoint, such as health checks. On Kubernetes, that holds only for the endpoint's own host.

use serde::{Deserialize, Serialize};

/// A group of endpoints that policy treats alike. An assignment without policies has no identities.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Identity {
    /// The key, never 0. See [`super::Endpoint::policy_identity`].
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// The sets that it belongs to, sorted. A set is named `KIND:VALUE`, and its kind contains no colon or slash.
    #[prost(string, repeated, tag = "2")]
    pub sets: Vec<String>,
}

/// An ordered list of rules for one direction of some identities.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Policy {
    /// The key. It is also reported as the deciding rule if `otherwise` decides.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Lower values are evaluated first.
    #[prost(uint32, tag = "2")]
    pub priority: u32,
    /// Whether it applies to the connections that its subjects open, rather than to those that they accept.
    #[prost(bool, tag = "3")]
    pub is_egress: bool,
    /// It applies to these identities and to the members of `subject_sets`.
    #[prost(uint32, repeated, tag = "4")]
    pub subjects: Vec<u32>,
    #[prost(string, repeated, tag = "5")]
    pub subject_sets: Vec<String>,
    #[prost(message, repeated, tag = "6")]
    pub rules: Vec<PolicyRule>,
    /// The [`PolicyAction`] if no rule matches, by name.
    #[prost(string, tag = "7")]
    pub otherwise: String,
    /// Count the connections that it would deny, and let them continue.
    #[prost(bool, tag = "8")]
    pub is_audit: bool,
    /// DNS hides a subject's names from the clients that this ingress policy denies on every port.
    #[prost(bool, tag = "9")]
    pub hides_names: bool,
}

/// A rule matches a connection if any of its peer fields matches the peer and any of its ports matches the server's port.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PolicyRule {
    /// The complete name to report when the rule decides.
    #[prost(string, tag = "1")]
    pub name: String,
    /// A [`PolicyAction`], by name.
    #[prost(string, tag = "2")]
    pub action: String,
    #[prost(uint32, repeated, tag = "3")]
    pub identities: Vec<u32>,
    /// Matches the members of these sets.
    #[prost(string, repeated, tag = "4")]
    pub sets: Vec<String>,
    /// Matches the identities that share a set of one of these kinds with the subject. The form `A/B` matches a peer in
    /// the set `A:VALUE` if the subject is in `B:VALUE`.
    #[prost(string, repeated, tag = "5")]
    pub shared_kinds: Vec<String>,
    /// Matches every address in the overlay, including one whose identity the host does not know yet.
    #[prost(bool, tag = "6")]
    pub any_endpoint: bool,
    /// Matches every address outside the overlay.
    #[prost(bool, tag = "7")]
    pub any_outside: bool,
    /// Matches addresses outside the overlay, which include the underlay addresses of hosts.
    #[prost(message, repeated, tag = "8")]
    pub cidrs: Vec<PolicyCidr>,
    /// Egress only: matches the outside addresses that the fleet's DNS server returned for these names. They are in lower
    /// case and have no final dot. `*.example.com` matches every name below `example.com`.
    #[prost(string, repeated, tag = "9")]
    pub dns_names: Vec<String>,
    /// Empty matches every protocol and port.
    #[prost(message, repeated, tag = "10")]
    pub ports: Vec<PolicyPorts>,
}

/// An IPv4 or IPv6 range in CIDR notation, without the ranges in `except`.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PolicyCidr {
    #[prost(string, tag = "1")]
    pub cidr: String,
    #[prost(string, repeated, tag = "2")]
    pub except: Vec<String>,
}

/// An inclusive range of ports. A whole protocol is 0 to 65535, and a protocol without ports has the port 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PolicyPorts {
    /// IP protocol number. 1 stands for both ICMP and ICMPv6.
    #[prost(uint32, tag = "1")]
    pub protocol: u32,
    #[prost(uint32, tag = "2")]
    pub first: u32,
    #[prost(uint32, tag = "3")]
    pub last: u32,
}

/// What a rule or a policy does with a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PolicyAction {
    Allow,
    Deny,
    /// Continue with the next policy.
    Pass,
}

impl PolicyAction {
    pub fn name(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
            Self::Pass => "pass",
        }
    }

    /// An unknown name denies, so that an action from a newer server never opens anything.
    pub fn from_name(name: &str) -> Self {
        match name {
            "allow" => Self::Allow,
            "pass" => Self::Pass,
            _ => Self::Deny,
        }
    }
}

impl super::Endpoint {
    /// The ID of its [`Identity`]: `identity` if that is set, and otherwise the ID of its service.
    pub fn policy_identity(&self) -> u32 {
        if self.identity == 0 { self.service_id } else { self.identity }
    }
}
