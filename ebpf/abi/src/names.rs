//! Names of maps and programs, and where they are pinned. User space takes every name from here.

/// Pins live under `PIN_ROOT/<node id>/{maps,progs,links}`.
pub const PIN_ROOT: &str = "/sys/fs/bpf/remuda";
pub const PIN_MAPS: &str = "maps";
pub const PIN_PROGS: &str = "progs";
pub const PIN_LINKS: &str = "links";

/// Maps. The layout of each is stated beside its value type in this crate.
pub mod map {
    /// Array of 1: [`crate::host::Host`].
    pub const HOST: &str = "HOST";
    /// Hash: ifindex (u32) -> [`crate::endpoint::Endpoint`].
    pub const ENDPOINTS: &str = "ENDPOINTS";
    /// Hash: [`crate::endpoint::LocalKey`] -> [`crate::endpoint::Local`].
    pub const LOCAL4: &str = "LOCAL4";
    /// Hash: endpoint id (u32) -> [`crate::endpoint::LocalKey`]; local endpoints only.
    pub const LOCAL_IDS: &str = "LOCAL_IDS";
    /// LPM trie: prefix_len, [`crate::route::RouteKey`] -> [`crate::route::Route`].
    pub const ROUTES4: &str = "ROUTES4";
    /// Hash: node_underlay_ip_be (u32) -> [`crate::route::Node`].
    pub const NODES: &str = "NODES";
    /// Hash: node id (u32) -> node_underlay_ip_be (u32).
    pub const NODE_ADDRESSES: &str = "NODE_ADDRESSES";
    /// Array of [`crate::next_hop::NEXT_HOPS`]: [`crate::next_hop::next_hop_slot`] -> [`crate::next_hop::NextHop`].
    pub const NEXT_HOPS: &str = "NEXT_HOPS";
    /// Hash: node_underlay_ip_be (u32) -> [`crate::native::NativePeer`].
    pub const NATIVE_PEERS: &str = "NATIVE_PEERS";
    /// Hash: node_underlay_ip_be (u32) -> [`crate::tunnel6::Peer6`].
    pub const PEERS6: &str = "PEERS6";
    /// Hash: a peer's IPv6 tunnel address ([`crate::addr::Ip6`]) -> node_underlay_ip_be (u32).
    pub const NODES6: &str = "NODES6";
    /// Hash: one of this host's frontend addresses, `_be` (u32) -> u32 (1).
    pub const OWN4: &str = "OWN4";
    /// Array: [`crate::own::own_near`], u32.
    pub const OWN_NEAR: &str = "OWN_NEAR";
    /// Per-CPU array: [`crate::counter`] index -> u64.
    pub const COUNTERS: &str = "COUNTERS";
    /// Hash: [`crate::frontend::FrontendKey`] -> [`crate::frontend::Frontend`].
    pub const FRONTENDS4: &str = "FRONTENDS4";
    /// Array: [`crate::frontend::published_word`] -> u64, one bit per port.
    pub const PUBLISHED: &str = "PUBLISHED";
    /// Array, memory-mappable: [`crate::port_ring::port_index`] -> [`crate::port_ring::PortRing`] (u64).
    pub const PORT_RINGS: &str = "PORT_RINGS";
    /// Array, memory-mappable: [`crate::frontend::Frontend::traffic`] -> [`crate::port_rules::PortRules`].
    pub const PORT_RULES: &str = "PORT_RULES";
    /// Array: backend id -> [`crate::frontend::Backend`].
    pub const BACKENDS: &str = "BACKENDS";
    /// Array: position -> backend id (u32).
    pub const LISTS: &str = "LISTS";
    /// Array, memory-mappable: position -> [`crate::frontend::RingSlot`] (u64).
    pub const RINGS: &str = "RINGS";
    /// Hash: [`crate::frontend::OwnerKey`] -> u32 (1).
    pub const OWNERS: &str = "OWNERS";
    /// Hash: [`crate::frontend::LocalsKey`] -> backend id (u32).
    pub const LOCALS: &str = "LOCALS";
    /// Hash: [`crate::frontend::ServedKey`] -> frontend id (u32).
    pub const SERVED: &str = "SERVED";
    /// Hash: [`crate::flow::FlowKey`] -> [`crate::flow::Conntrack`].
    pub const CONNTRACK4: &str = "CONNTRACK4";
    /// Hash: [`crate::flow::FlowKey`] -> [`crate::flow::Original`].
    pub const ORIGINALS4: &str = "ORIGINALS4";
    /// Hash: [`crate::flow::FlowKey`] -> [`crate::flow::VipFlow`].
    pub const VIPFLOWS4: &str = "VIPFLOWS4";
    /// Hash: [`crate::flow::FlowKey`] of the reply to an outbound flow whose source port is now published -> u32 (1).
    pub const OUTBOUND4: &str = "OUTBOUND4";
    /// Hash: [`crate::handover::HandoverKey`] -> u32, 1 = the connection belongs to the host's stack.
    pub const HANDOVER_OPEN: &str = "HANDOVER_OPEN";
    /// LRU hash: the same for recent connections, with [`crate::handover::HANDOVER_CLOSED`].
    pub const HANDOVER: &str = "HANDOVER";
    /// Array of [`crate::flow::VIP_USERS`]: endpoint id modulo that -> u32, 1 = has had VIPFLOWS4 entries.
    pub const VIPUSERS: &str = "VIPUSERS";
    /// Hash: network namespace cookie (u64) -> [`crate::socket::SocketEndpoint`].
    pub const NETNS: &str = "NETNS";
    /// Array of [`crate::socket::SEEN_SLOTS`]: [`crate::socket::Seen`], direct mapped by socket cookie.
    pub const SEEN: &str = "SEEN";
    /// Socket storage: [`crate::socket::Peer`].
    pub const PEER: &str = "PEER";
    /// LRU hash: [`crate::socket::RevKey`] -> [`crate::socket::Dialled`].
    pub const REV: &str = "REV";
    /// Hash: [`crate::frontend::address_id_be`] of a host's IPv6 address -> [`crate::addr::Ip6`].
    pub const DIALLED6: &str = "DIALLED6";
    /// Hash: a member's address (u32, `_be`) -> [`crate::rescue::Rescue`].
    pub const RESCUES4: &str = "RESCUES4";
    /// LRU hash: [`crate::policy::AffinityKey`] -> [`crate::policy::Affinity`].
    pub const AFFINITY: &str = "AFFINITY";
    /// Array, memory-mappable: [`crate::clients::ClientKey::set_index`] -> [`crate::clients::ClientSet`].
    pub const CLIENTS: &str = "CLIENTS";
    /// LPM trie: prefix_len, [`crate::policy::RangeKey`] -> u32 (1).
    pub const RANGES4: &str = "RANGES4";
    /// ... with IPv6 ranges.
    pub const RANGES6: &str = "RANGES6";
    /// LPM tries: [`crate::block::BlockKey`] -> [`crate::block::Block`].
    pub const BLOCKS4: &str = "BLOCKS4";
    pub const BLOCKS6: &str = "BLOCKS6";
    /// Array of [`crate::block::FILTER_WORDS`], memory-mappable: u64.
    pub const BLOCK_FILTER: &str = "BLOCK_FILTER";
    /// Array of [`crate::sources::SOURCE_SETS`]: [`crate::sources::SourceSet`].
    pub const SOURCES: &str = "SOURCES";
    /// Hash: backend id (u32) -> open connections of this host's endpoints (i64).
    pub const OPEN_FLOWS: &str = "OPEN_FLOWS";
    /// Socket storage: the backend id (u32) under which the socket is counted in OPEN_FLOWS; 0 = not.
    pub const COUNTED: &str = "COUNTED";
    /// Per-CPU array of [`crate::traffic::TRAFFIC_CELLS`]: [`crate::traffic::Traffic`].
    pub const TRAFFIC: &str = "TRAFFIC";
    /// Array of [`crate::traffic::FAILURES`]: [`crate::traffic::failure_index`] -> u64.
    pub const FAILURES: &str = "FAILURES";
    /// Ring buffer of [`crate::event::EVENTS_BYTES`]: [`crate::event::Event`].
    pub const EVENTS: &str = "EVENTS";
    /// Per-CPU array of [`crate::event::SHARES`]: [`crate::event::Share`].
    pub const SHARES: &str = "SHARES";

    /// Hash: [`crate::endpoint::LocalKey`] of an IPv6 address -> [`crate::route::Route`]: the fleet's hosts' own, and external ones.
    pub const HOSTS6: &str = "HOSTS6";
    /// CONNTRACK4, ORIGINALS4 and VIPFLOWS4 for IPv6 flows.
    pub const CONNTRACK6: &str = "CONNTRACK6";
    pub const ORIGINALS6: &str = "ORIGINALS6";
    pub const VIPFLOWS6: &str = "VIPFLOWS6";
    /// Hash: `flow_table::chunk_key` -> `flow_table::Chunk`, the keys of the three tables of one address family.
    pub const FLOW_SLOTS4: &str = "FLOW_SLOTS4";
    pub const FLOW_SLOTS6: &str = "FLOW_SLOTS6";
    /// Array: the number of a table -> `flow_table::Usage`.
    pub const FLOW_USAGE: &str = "FLOW_USAGE";
    /// Per-CPU array of 1: the state of the search for a slot.
    pub const FLOW_INSERTION: &str = "FLOW_INSERTION";
    /// Per-CPU, of one: what the programs hand to the kernel by address.
    pub const KEY6: &str = "KEY6";
    pub const ENTRY6: &str = "ENTRY6";
    pub const FIB: &str = "FIB";
    pub const SCRATCH: &str = "SCRATCH";
    pub const TOLD_WAYS: &str = "TOLD_WAYS";
    pub const CLOCK: &str = "CLOCK";
    /// LRU hash: [`crate::flow::FragmentKey`] -> [`crate::flow::Fragment`].
    pub const FRAGMENTS4: &str = "FRAGMENTS4";
    /// ... of IPv6 datagrams.
    pub const FRAGMENTS6: &str = "FRAGMENTS6";
    /// LRU hash: fragments that arrived before the first one. Only the programs know its layout.
    pub const HELD_FRAGMENTS: &str = "HELD_FRAGMENTS";
    /// Per-CPU array of 1: the fragment that is being held, or that releases one.
    pub const FRAGMENT_COPY: &str = "FRAGMENT_COPY";
    /// Per-CPU array of 1: tick (high half) and packets answered in it (low half), u64.
    pub const ANSWERS: &str = "ANSWERS";

    /// Hash: an endpoint's address (u32, `_be`) -> whose bare names it sees (u32, [`crate::dns::NameKey::scope`]).
    pub const DNS_ASKERS: &str = "DNS_ASKERS";
    /// Hash: [`crate::dns::NameKey`] -> [`crate::dns::NameAnswer`].
    pub const DNS_NAMES: &str = "DNS_NAMES";
    /// Array of 1: [`crate::dns::Zone`].
    pub const DNS_ZONE: &str = "DNS_ZONE";

    /// LPM trie: [`crate::netpolicy::IdentityPrefix`] -> [`crate::netpolicy::Identity`].
    pub const POLICY_IDS: &str = "POLICY_IDS";
    /// LPM trie: [`crate::netpolicy::RulePrefix`] -> a class or a [`crate::netpolicy::Ruling`] (u64).
    pub const POLICY_RULES: &str = "POLICY_RULES";
    /// Array of 1: u32, raised after each change of the two maps above.
    pub const POLICY_EPOCH: &str = "POLICY_EPOCH";
    /// Hash: [`crate::netpolicy::PolicyFlowKey`] -> [`crate::netpolicy::PolicyFlow`].
    pub const POLICY_FLOWS4: &str = "POLICY_FLOWS4";
    pub const POLICY_FLOWS6: &str = "POLICY_FLOWS6";
    /// Array: recently allowed flows and verdicts. Each agent starts with empty ones, and only the programs know its layout.
    pub const POLICY_CACHE4: &str = "POLICY_CACHE4";
    pub const POLICY_CACHE6: &str = "POLICY_CACHE6";
    /// Per-CPU array of 1: the verdict that one policy stage leaves for the next to cache.
    pub const POLICY_VERDICT: &str = "POLICY_VERDICT";
    /// Hash: [`crate::connection::ConnectionKey`] -> [`crate::connection::ConnectionCounts`].
    pub const CONNECTIONS: &str = "CONNECTIONS";
    /// Array of [`crate::connection::ATTEMPT_SLOTS`]: [`crate::connection::Attempt`].
    pub const ATTEMPTS: &str = "ATTEMPTS";
    /// Hash: a backend's address (u32, `_be`) -> the first value of its entries in [`OUTCOMES`].
    pub const WATCHED: &str = "WATCHED";
    /// Hash: [`crate::outcome::OutcomeKey`] -> [`crate::outcome::Outcomes`].
    pub const OUTCOMES: &str = "OUTCOMES";
    /// Hash: backend id (u32) -> [`crate::load::Weight`].
    pub const WEIGHTS: &str = "WEIGHTS";
    /// Hash: backend id (u32), with or without [`crate::load::LOAD_ACCEPTED`] -> [`crate::load::Load`].
    pub const LOADS: &str = "LOADS";
    /// Array of [`crate::load::OPENING_SLOTS`]: [`crate::load::Opening`].
    pub const OPENINGS: &str = "OPENINGS";

    /// Program array: [`crate::stage::Stage`] -> its program.
    pub const STAGES: &str = "STAGES";

    /// Per-CPU array: [`crate::admission::cell`] -> u64, when the next flow is due (ns since boot).
    pub const ADMISSION: &str = "ADMISSION";

    /// Ring buffer of the decision log. aya-log defines its name and record format.
    pub const AYA_LOGS: &str = "AYA_LOGS";
    /// Per-CPU array of 1: the decision that is about to be logged.
    pub const LOG_DECISION: &str = "LOG_DECISION";
    /// Program array of 1: [`super::program::LOG_TC`], or empty if the log is off.
    pub const LOG_TC: &str = "LOG_TC";
    /// Program array of 1: [`super::program::LOG_XDP`], or empty if the log is off.
    pub const LOG_XDP: &str = "LOG_XDP";

    /// Every map of the object. All are pinned by name under [`super::PIN_MAPS`].
    pub const ALL: &[&str] = &[
        HOST,
        ENDPOINTS,
        LOCAL4,
        LOCAL_IDS,
        ROUTES4,
        NODES,
        NODE_ADDRESSES,
        NEXT_HOPS,
        NATIVE_PEERS,
        PEERS6,
        NODES6,
        OWN4,
        OWN_NEAR,
        COUNTERS,
        FRONTENDS4,
        PUBLISHED,
        PORT_RINGS,
        PORT_RULES,
        BACKENDS,
        LISTS,
        RINGS,
        OWNERS,
        LOCALS,
        SERVED,
        CONNTRACK4,
        ORIGINALS4,
        VIPFLOWS4,
        OUTBOUND4,
        HANDOVER_OPEN,
        HANDOVER,
        VIPUSERS,
        NETNS,
        SEEN,
        PEER,
        REV,
        DIALLED6,
        RESCUES4,
        FRAGMENTS4,
        ANSWERS,
        AFFINITY,
        CLIENTS,
        RANGES4,
        RANGES6,
        BLOCKS4,
        BLOCKS6,
        BLOCK_FILTER,
        SOURCES,
        OPEN_FLOWS,
        COUNTED,
        ADMISSION,
        STAGES,
        DNS_ASKERS,
        DNS_NAMES,
        DNS_ZONE,
        TRAFFIC,
        FAILURES,
        EVENTS,
        SHARES,
        HOSTS6,
        CONNTRACK6,
        ORIGINALS6,
        VIPFLOWS6,
        FLOW_SLOTS4,
        FLOW_SLOTS6,
        FLOW_USAGE,
        FLOW_INSERTION,
        FRAGMENTS6,
        HELD_FRAGMENTS,
        FRAGMENT_COPY,
        KEY6,
        ENTRY6,
        FIB,
        SCRATCH,
        TOLD_WAYS,
        CLOCK,
        POLICY_IDS,
        POLICY_RULES,
        POLICY_EPOCH,
        POLICY_FLOWS4,
        POLICY_FLOWS6,
        POLICY_CACHE4,
        POLICY_CACHE6,
        POLICY_VERDICT,
        CONNECTIONS,
        ATTEMPTS,
        WATCHED,
        OUTCOMES,
        WEIGHTS,
        LOADS,
        OPENINGS,
        AYA_LOGS,
        LOG_DECISION,
        LOG_TC,
        LOG_XDP,
    ];
}

/// Read-only data of the programs, which user space sets before it loads them.
pub mod global {
    /// u32, 1 = XDP sends nothing to other hosts and leaves everything to tc: for fleets that encrypt what their hosts send
    /// each other, which only the kernel's stack can do.
    pub const XDP_LOCAL_ONLY: &str = "XDP_LOCAL_ONLY";
    /// u32, 1 = the programs log each decision ([`crate::log`]). With 0, the verifier removes that code.
    pub const BPF_LOG: &str = "BPF_LOG";
    /// u32, the size of maps POLICY_CACHE4 and POLICY_CACHE6 less one ([`crate::netpolicy::cache_sets`]).
    pub const POLICY_CACHE_MASK: &str = "POLICY_CACHE_MASK";
    /// u32, the size of maps CONNTRACK4, ORIGINALS4 and VIPFLOWS4, and of those for IPv6.
    pub const FLOW_CAPACITY: &str = "FLOW_CAPACITY";
    /// u32, 1 = the kernel can clear a packet's tunnel GSO type when it removes the tunnel header.
    pub const CLEARS_TUNNEL_GSO: &str = "CLEARS_TUNNEL_GSO";
}

/// Programs.
pub mod program {
    /// tc, ingress of every endpoint's host-side veth, and of `remuda0`'s peer.
    pub const ENDPOINT: &str = "endpoint";
    /// XDP, every uplink that takes it.
    pub const UPLINK_XDP: &str = "uplink_xdp";
    /// tc, egress of every uplink.
    pub const UPLINK_EGRESS: &str = "uplink_egress";
    /// tc, in place of [`UPLINK_INGRESS`] and [`UPLINK_EGRESS`] on an uplink without an Ethernet header.
    pub const UPLINK_INGRESS_L3: &str = "uplink_ingress_l3";
    pub const UPLINK_EGRESS_L3: &str = "uplink_egress_l3";
    /// tc, on the WireGuard devices of an encrypted fleet. They are loaded only there.
    pub const WIREGUARD_INGRESS: &str = "wireguard_ingress";
    pub const WIREGUARD_EGRESS: &str = "wireguard_egress";
    macro_rules! define {
        ($($(#[$doc:meta])* $stage:ident = $index:literal, $program:ident, $constant:ident, $flags:tt;)*) => {
            $(
                /// tc: a [stage](crate::stage::Stage). Only `uplink_ingress` is also attached, to every uplink.
                pub const $constant: &str = stringify!($program);
            )*
        };
    }
    crate::stage_table!(define);
    /// tc and XDP, never attached: they write the decision log and are loaded only if it is on.
    pub const LOG_TC: &str = "log_tc";
    pub const LOG_XDP: &str = "log_xdp";
    /// cgroup sock_addr programs, each named as its attach type, at the cgroup v2 root.
    pub const SOCKET: [&str; 8] =
        ["connect4", "connect6", "sendmsg4", "sendmsg6", "recvmsg4", "recvmsg6", "getpeername4", "getpeername6"];
    /// cgroup sock program, at the same place: a socket is closed.
    pub const SOCK_RELEASE: &str = "sock_release";
    /// cgroup sock_ops program, at the same place: follows handshakes. It is loaded only while a service is watched.
    pub const SOCK_HANDSHAKE: &str = "sock_handshake";
    /// cgroup programs, at the same place: they time responses, and are loaded only while a service is adaptive.
    pub const RESPONSES: [&str; 3] = ["timing_accept", "timing_ingress", "timing_egress"];
    /// BTF tracepoint [`TCP_RECEIVE_RESET`], all of the host: a socket's connection is reset by its peer.
    pub const SOCK_RESET: &str = "sock_reset";
    pub const TCP_RECEIVE_RESET: &str = "tcp_receive_reset";
}
