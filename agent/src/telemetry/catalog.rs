//! Every metric that the agent exposes.

use remuda_sys::metrics::Metric;

pub const GENERATION: Metric = Metric::gauge(
    "remuda_generation",
    &[],
    "Latest generation of the assignment that this host has applied completely.",
);
pub const WANTED_GENERATION: Metric =
    Metric::gauge("remuda_wanted_generation", &[], "Latest generation of the assignment that this host has received.");
pub const PROBLEMS: Metric =
    Metric::gauge("remuda_problems", &[], "Number of problems that the agent currently reports.");
pub const CONTAINERS: Metric = Metric::gauge("remuda_containers", &[], "Number of containers on this host.");
pub const AGENT_RESIDENT_BYTES: Metric =
    Metric::gauge("remuda_agent_resident_bytes", &[], "Resident memory of the agent, in bytes.");
pub const DATAPLANE: Metric =
    Metric::counter("remuda_dataplane_total", &["counter"], "All dataplane event and drop counters, by name.");
pub const DROPS: Metric =
    Metric::counter("remuda_drops_total", &["reason"], "Packets that the dataplane dropped, by reason.");
pub const EVENTS: Metric =
    Metric::counter("remuda_events_total", &["event"], "Dataplane events other than drops, by event.");
pub const SERVICE_FLOWS: Metric = Metric::counter(
    "remuda_service_flows_total",
    &["stack", "service", "frontend"],
    "Connections to a frontend that were opened on this host, or came from outside and were served here.",
);
pub const SERVICE_FAILURES: Metric = Metric::counter(
    "remuda_service_failures_total",
    &["stack", "service", "frontend", "reason"],
    "Failed connections to a frontend, by reason.",
);
pub const SERVICE_PACKETS: Metric = Metric::counter(
    "remuda_service_packets_total",
    &["stack", "service", "frontend"],
    "Packets forwarded to the backends of a frontend. Connections that are balanced at the socket are \
     not counted.",
);
pub const SERVICE_BYTES: Metric = Metric::counter(
    "remuda_service_bytes_total",
    &["stack", "service", "frontend"],
    "Bytes forwarded to the backends of a frontend, including IP headers. Connections that are balanced \
     at the socket are not counted.",
);
pub const SERVICE_BACKENDS: Metric = Metric::gauge(
    "remuda_service_backends",
    &["stack", "service", "frontend"],
    "Number of backends of a frontend that accept new connections.",
);
pub const MAP_REFUSED: Metric = Metric::counter(
    "remuda_map_refused_total",
    &["map", "reason"],
    "Entries that could not be written to an eBPF map, by map and reason.",
);
pub const RING_ARENA_SLOTS: Metric = Metric::gauge(
    "remuda_ring_arena_slots",
    &["which"],
    "Used (taken) and total (all) slots for the Maglev tables of published ports. A slot has 8 bytes.",
);
pub const XDP_MODE: Metric = Metric::gauge(
    "remuda_xdp_mode",
    &["interface", "mode"],
    "XDP mode of each uplink: 1 for the active mode, 0 for the others.",
);
pub const NEW_FLOWS_MAX: Metric = Metric::gauge(
    "remuda_new_flows_max",
    &["of"],
    "Limit on new connections per second and CPU core, for one published port or one container. 0 means no limit.",
);
pub const SNAT_FAILURES: Metric = Metric::counter(
    "remuda_snat_failures_total",
    &[],
    "Connections that the host's conntrack failed to insert, usually because NAT found no free source port.",
);
pub const GOSSIP_SENT: Metric =
    Metric::counter("remuda_gossip_sent_total", &[], "Gossip datagrams sent to other agents.");
pub const GOSSIP_RECEIVED: Metric =
    Metric::counter("remuda_gossip_received_total", &[], "Valid gossip datagrams received from other agents.");
pub const PEER_PROBES_SENT: Metric =
    Metric::counter("remuda_peer_probes_sent_total", &[], "Probes sent to other hosts through the overlay.");
pub const PEER_PROBES_ANSWERED: Metric =
    Metric::counter("remuda_peer_probes_answered_total", &[], "Probes that other hosts answered in time.");
pub const GOSSIP_DROPPED: Metric =
    Metric::counter("remuda_gossip_dropped_total", &["reason"], "Gossip datagrams that were rejected, by reason.");
pub const FLOATING_HELD: Metric = Metric::gauge(
    "remuda_floating_address_held",
    &["address"],
    "1 if this host announces a floating address, and 0 if it is on standby for it.",
);
pub const FLOATING_TAKEOVERS: Metric =
    Metric::counter("remuda_floating_takeovers_total", &[], "Times that this host took a floating address.");
pub const FLOATING_CONFLICTS: Metric = Metric::counter(
    "remuda_floating_conflicts_total",
    &[],
    "Times that this host released a floating address because another host held it too.",
);
pub const FLOATING_ANNOUNCEMENTS: Metric = Metric::counter(
    "remuda_floating_announcements_total",
    &[],
    "Gratuitous ARP requests and unsolicited neighbour advertisements that this host sent.",
);
pub(super) const BALANCE_SHARE: Metric = Metric::gauge(
    "remuda_balance_share_ratio",
    &["backend"],
    "A backend's part of the recent connections and requests from this host to its adaptive service.",
);
pub(super) const BALANCE_RESPONSE_SECONDS: Metric = Metric::gauge(
    "remuda_balance_response_seconds",
    &["backend"],
    "Geometric mean of a backend's recent response times to this host's clients.",
);
pub(super) const BALANCE_WEIGHT: Metric = Metric::gauge(
    "remuda_balance_weight_ratio",
    &["backend", "condition"],
    "A backend's weight on this host, from 0 to 1. The condition, such as `slow` or `other-zone`, explains it.",
);
pub const TUNNEL_FAULT: Metric = Metric::gauge(
    "remuda_tunnel_fault",
    &["peer", "cause"],
    "1 for each probed peer to which the tunnel does not work, with the likely cause as seen from this host.",
);
pub const TUNNEL_MTU_BYTES: Metric = Metric::gauge(
    "remuda_tunnel_mtu_bytes",
    &["peer"],
    "Size of the largest tunnel probe that a peer answers, in bytes.",
);
pub const TUNNEL_RTT_SECONDS: Metric = Metric::gauge(
    "remuda_tunnel_rtt_seconds",
    &["peer"],
    "Round-trip time of the last tunnel probe to a peer, in seconds.",
);
pub const DNS_QUERIES: Metric = Metric::counter(
    "remuda_dns_queries_total",
    &["transport"],
    "Queries received by this host's DNS server, by transport.",
);
pub const DNS_ANSWERS: Metric =
    Metric::counter("remuda_dns_answers_total", &["rcode"], "DNS responses, by response code.");
pub const DNS_ANSWERED_TYPES: Metric =
    Metric::counter("remuda_dns_answered_types_total", &["type"], "DNS responses, by query type.");
pub const DNS_FORWARDS: Metric =
    Metric::counter("remuda_dns_forwards_total", &["result"], "DNS queries for names outside the fleet, by result.");
pub const DNS_UPSTREAM: Metric = Metric::counter(
    "remuda_dns_upstream_total",
    &["event"],
    "Queries sent to upstream resolvers and their failures, by event.",
);
pub const DNS_DROPS: Metric =
    Metric::counter("remuda_dns_drops_total", &["reason"], "DNS queries dropped without a response, by reason.");
pub const DNS_ANSWER_SECONDS: Metric = Metric::histogram(
    "remuda_dns_answer_seconds",
    &["way"],
    "Latency of DNS responses in seconds, by how the response was produced. UDP queries are sampled.",
);
pub const DNS_RESOLVER_UP: Metric = Metric::gauge(
    "remuda_dns_resolver_up",
    &["resolver"],
    "1 if an upstream resolver answered its last query or has not been queried yet, otherwise 0.",
);
pub const NAMES_DELAY_SECONDS: Metric = Metric::histogram(
    "remuda_names_delay_seconds",
    &[],
    "Time from when the agent learns of a change until DNS responses reflect it, in seconds.",
);
pub const FLEET_AGE_SECONDS: Metric = Metric::gauge(
    "remuda_fleet_age_seconds",
    &[],
    "Age of this agent's view of other hosts, in seconds. It is 0 while the agent is connected to the server.",
);

/// All of the above, in the order of the reference page.
pub const ALL: &[Metric] = &[
    GENERATION,
    WANTED_GENERATION,
    PROBLEMS,
    CONTAINERS,
    AGENT_RESIDENT_BYTES,
    DATAPLANE,
    DROPS,
    EVENTS,
    SERVICE_FLOWS,
    SERVICE_FAILURES,
    SERVICE_PACKETS,
    SERVICE_BYTES,
    SERVICE_BACKENDS,
    MAP_REFUSED,
    RING_ARENA_SLOTS,
    XDP_MODE,
    NEW_FLOWS_MAX,
    SNAT_FAILURES,
    GOSSIP_SENT,
    GOSSIP_RECEIVED,
    PEER_PROBES_SENT,
    PEER_PROBES_ANSWERED,
    GOSSIP_DROPPED,
    FLOATING_HELD,
    FLOATING_TAKEOVERS,
    FLOATING_CONFLICTS,
    FLOATING_ANNOUNCEMENTS,
    BALANCE_SHARE,
    BALANCE_RESPONSE_SECONDS,
    BALANCE_WEIGHT,
    TUNNEL_FAULT,
    TUNNEL_MTU_BYTES,
    TUNNEL_RTT_SECONDS,
    DNS_QUERIES,
    DNS_ANSWERS,
    DNS_ANSWERED_TYPES,
    DNS_FORWARDS,
    DNS_UPSTREAM,
    DNS_DROPS,
    DNS_ANSWER_SECONDS,
    DNS_RESOLVER_UP,
    NAMES_DELAY_SECONDS,
    FLEET_AGE_SECONDS,
];

#[cfg(test)]
mod tests {
    use std::path::Path;

    use remuda_sys::metrics::reference;

    use super::*;

    #[test]
    fn every_released_metric_keeps_its_name_type_and_labels() {
        assert_eq!(reference::missing(include_str!("released-metrics.txt"), ALL), [""; 0]);
    }

    #[test]
    fn the_reference_page_is_current() {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/metrics.md");
        reference::check_page(
            &page,
            "agent",
            &[ALL, &remuda_agent_stats::metrics::all(), remuda_proxy::metrics::METRICS].concat(),
        )
        .unwrap();
    }
}
