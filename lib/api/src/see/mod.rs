//! What is asked of a host about its packets and flows, and what it answers.
//!
//! One [`Question`] goes to an agent as JSON: with an order of the orchestrator, or by a line of its admin socket. It
//! answers with JSON lines, one per object: [`Hop`], [`Flow`], [`Drop`], [`Traffic`] or [`AskedName`]. Addresses and ports are text and
//! numbers as people write them.

pub mod doctor;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "ask")]
pub enum Question {
    /// What becomes of a packet; answered by [`Hop`]s.
    Trace(Begin),
    /// The flows this host remembers; answered by [`Flow`]s, with `follow` without end.
    Flows(FlowFilter),
    /// What was dropped, by reason; answered by [`Drop`]s, with `follow` by [`DroppedPacket`]s without end.
    Drops { follow: bool },
    /// How much went to each frontend, of this stack or (empty) of all; answered by [`Traffic`]s.
    Traffic {
        #[serde(default)]
        stack: String,
    },
    /// Which names are asked for most; counted for some seconds from now on, then answered by [`AskedName`]s.
    Names,
    /// Runs the checks of `remuda doctor`; answered by one [`doctor::Checkup`].
    Checkup(doctor::CheckupOptions),
    /// Measures the tunnel to the peers that the host probes, or to the one of them with this underlay address;
    /// answered by [`doctor::Link`]s.
    Links { peer_ip: Option<String> },
    /// Sends a real packet from a container; answered by one [`LiveResult`]. `traced` is [`Trace::first_frame`].
    Send { container: String, packet: Dial, traced: String },
    /// The hits of each block set that has any; answered by [`crate::block::SetHits`].
    BlockHits,
    /// The host's heaviest external clients; answered by at most `limit` [`crate::block::Client`]s.
    Clients { limit: u32 },
}

/// Where a traced packet begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "begin")]
pub enum Begin {
    /// A container of this host dials.
    Container { container: String, packet: Dial },
    /// A client outside sends it to an uplink of this host; `client` is its address.
    Outside { client: String, packet: Dial },
    /// It arrives from another host: the whole packet, hexadecimal, from its Ethernet header on.
    Arrives { packet: String },
}

/// What is dialled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Dial {
    pub to: String,
    /// 0 with protocol `icmp`.
    pub port: u16,
    /// `tcp` (a SYN), `udp` or `icmp` (an echo request).
    pub protocol: String,
    /// 0 = any that is free.
    pub source_port: u16,
}

/// The result of one eBPF program for a traced packet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Hop {
    pub host: String,
    /// The program: `connect4`, `endpoint` or `uplink_ingress`. It is `tunnel` if the packet is lost between hosts.
    pub program: String,
    /// The interface that it is attached to. Empty for a socket hook.
    pub interface: String,
    /// The incoming packet, such as `10.42.0.5:40000 -> 10.43.0.3:80/tcp`.
    pub packet: String,
    pub steps: Vec<Step>,
    pub verdict: TraceVerdict,
    /// The drop reason, or null if the packet was not dropped.
    pub reason: Option<String>,
    /// The network policy rule that denied the packet, would have denied it in audit mode, or allowed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    /// Description of the verdict.
    pub says: String,
    /// Set if the loaded program's result differs from the steps. The program's result is authoritative.
    pub differs: Option<String>,
    /// The packet before the program, in hex. Empty for a socket hook.
    pub bytes_in: String,
    /// The packet after the program, in hex.
    pub bytes_out: String,
    /// Underlay address of the next host, if the verdict is `pushed`.
    pub next_underlay_ip: Option<String>,
}

/// One lookup and its result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Step {
    pub says: String,
    /// The eBPF map that was read, if any.
    pub map: Option<String>,
    /// Description of the map entry's key and value.
    pub entry: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TraceVerdict {
    /// Delivered to a container or to the host's own endpoint.
    Delivered,
    /// Sent through the tunnel to another host.
    Pushed,
    /// Passed to the host's network stack for routing.
    HostStack,
    /// Sent out of an uplink to the external client.
    Left,
    /// Not Remuda's traffic. The kernel handles it unchanged.
    #[default]
    Passed,
    /// The socket was connected to a backend. The next hop shows the packet.
    Translated,
    /// The connection was refused at the socket.
    Refused,
    Dropped,
}

/// The path of a traced packet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Trace {
    pub hops: Vec<Hop>,
    /// Verdict of the last hop.
    pub verdict: TraceVerdict,
    pub reason: Option<String>,
    /// The result of a real packet. Present with `live`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub live: Option<LiveResult>,
}

impl Trace {
    pub fn of(hops: Vec<Hop>) -> Trace {
        let (verdict, reason) = hops.last().map(|last| (last.verdict, last.reason.clone())).unwrap_or_default();
        Trace { hops, verdict, reason, live: None }
    }

    /// The packet as it leaves its source, in hex. Empty if the socket refuses the connection.
    pub fn first_frame(&self) -> String {
        self.hops.iter().map(|hop| &hop.bytes_in).find(|bytes| !bytes.is_empty()).cloned().unwrap_or_default()
    }
}

impl Hop {
    /// The end of a trace that reaches a tunnel which is known not to work.
    pub fn lost_in_tunnel(host: &str, reason: String, why: &str) -> Hop {
        let (host, program, says) = (host.to_owned(), "tunnel".to_owned(), format!("lost: {why}"));
        Hop { host, program, says, verdict: TraceVerdict::Dropped, reason: Some(reason), ..Hop::default() }
    }
}

/// What happened to a real packet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LiveResult {
    pub outcome: LiveOutcome,
    pub message: String,
    /// Time until the reply. Null without one.
    pub rtt_ms: Option<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum LiveOutcome {
    Answered,
    /// The destination rejected the packet.
    Refused,
    /// A UDP datagram got no reply, but the address answers a ping.
    Unconfirmed,
    /// No reply arrived, or the packet could not be sent.
    Failed,
}

/// Which flows; empty = all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FlowFilter {
    /// `stack/service`.
    pub service: String,
    /// Client: an address, or a container's name.
    pub from: String,
    /// Dialled or backend: an address (with or without `:port`), or a container's name.
    pub to: String,
    /// Go on: what is new, changed and ended.
    pub follow: bool,
}

/// A flow in a host's connection tracking table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Flow {
    /// The host that tracks it.
    pub host: String,
    /// `published` for external traffic to a published port, `vip` for internal traffic translated per packet, or `direct`
    /// for any other connection between containers.
    pub kind: String,
    /// `tcp`, `udp` or a protocol number.
    pub protocol: String,
    pub client: String,
    /// Name of the client, if it is a container.
    pub client_name: Option<String>,
    pub dialled: String,
    pub backend: String,
    pub container: Option<String>,
    pub stack: Option<String>,
    pub service: Option<String>,
    /// `new`, `established`, `client-done`, `backend-done`, `closed` or `kept`. Null if no state is tracked.
    pub state: Option<String>,
    /// Seconds since its first packet, if tracked.
    pub age_s: Option<u64>,
    /// Seconds since its last packet.
    pub idle_s: u64,
    /// The host that receives it from outside the fleet. Null for internal flows.
    pub ingress: Option<String>,
    /// The translated client port that the backend sees, if the port had to change.
    pub moved_port: Option<u16>,
    /// Present with `follow`: `is`, `began`, `changed` or `ended`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
}

/// Dropped packets for one reason on one host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Drop {
    pub host: String,
    pub reason: String,
    /// Drops since the programs were first loaded on the host.
    pub count: u64,
    /// Drops in the last second.
    pub per_second: f64,
    /// Description of the reason.
    pub meaning: String,
    /// Sample packets, newest last.
    pub samples: Vec<DroppedPacket>,
}

/// A dropped packet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct DroppedPacket {
    pub host: String,
    /// Time of the drop (RFC 3339).
    pub time: String,
    pub reason: String,
    /// The packet, such as `10.42.0.5:40000 -> 10.43.0.3:80/tcp`.
    pub packet: String,
    /// The receiving interface. Empty if it no longer exists.
    pub interface: String,
    /// Owner of the interface or of the source address, if known.
    pub from: Option<String>,
    pub len_bytes: u32,
    /// The network policy rule that denied the packet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    /// The first bytes of the packet, in hex.
    pub head: String,
}

/// Traffic to one frontend on one host, since the programs were first loaded there.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Traffic {
    pub host: String,
    /// Null in the row that sums up all frontends without their own counters.
    pub stack: Option<String>,
    pub service: Option<String>,
    /// For example `10.43.0.3`, `10.43.0.3:80/tcp` or `published 8080/tcp`.
    pub frontend: String,
    pub flows: u64,
    /// Failed TCP connections, by reason.
    pub failed: Failures,
    pub packets: u64,
    pub bytes: u64,
    /// Number of backends that accept new flows.
    pub backends: u64,
    /// Time of the reading on the host's monotonic clock, in milliseconds. Use it to calculate rates.
    pub read_ms: u64,
}

/// Failed connections to a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Failures {
    /// No backend was available.
    pub no_backend: u64,
    /// The container refused the connection.
    pub refused: u64,
    /// No reply arrived before the client gave up or, on a published port, sent its third SYN.
    pub unanswered: u64,
    /// The container reset an established connection.
    pub broken: u64,
}

impl Failures {
    /// Each reason in words, with its count.
    pub fn reasons(&self) -> [(&'static str, u64); 4] {
        [
            ("no backend", self.no_backend),
            ("refused", self.refused),
            ("unanswered", self.unanswered),
            ("broken", self.broken),
        ]
    }

    pub fn total(&self) -> u64 {
        self.reasons().iter().map(|(_, count)| count).sum()
    }
}

/// Traffic rates of a service on one host or on all hosts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Rate {
    pub host: String,
    /// `stack/service`, or empty for the host's total.
    pub service: String,
    pub flows_per_second: f64,
    pub packets_per_second: f64,
    pub bytes_per_second: f64,
    /// Drops on the host. Null in the row of a service.
    pub drops_per_second: Option<f64>,
    /// The service's containers on this host that have had traffic.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backends: Vec<crate::traffic::BackendTraffic>,
}

/// The combined responses of several hosts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Answers<T> {
    pub rows: Vec<T>,
    /// Hosts that did not respond, each as `host: reason`.
    #[serde(default)]
    pub unanswered: Vec<String>,
}

/// The rate of DNS queries for one name on one host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct AskedName {
    pub host: String,
    /// The queried name in lower case, such as `web.shop` or `example.com`.
    pub name: String,
    /// Record type, such as `A`, `AAAA` or `TYPE65`.
    #[serde(rename = "type")]
    pub kind: String,
    pub per_second: f64,
    /// Number of the host's containers that queried it.
    pub askers: u64,
    /// The most frequent client: a container, or `host NAME` for the host's own processes.
    pub mostly: String,
}
