//! Network policy: identities, rule tables and the flows that they have allowed.
//!
//! Map POLICY_IDS gives each overlay address an [`Identity`]. The identity of a local endpoint names its rule tables.
//! A table in map POLICY_RULES maps a peer to a class, and a class and a port to a [`Ruling`]. A key that a table lacks
//! denies, so an incomplete table never opens anything.

use crate::{
    addr::{Ip6, PROTO_TCP},
    plain::plain,
};

/// In [`crate::host::Host::flags`]: the packets of endpoints pass the policy stages.
pub const HOST_POLICY: u16 = 1 << 10;
/// In [`crate::host::Host::flags`]: so do the packets of clients outside the fleet, because a local endpoint restricts them.
pub const HOST_POLICY_OUTSIDE: u16 = 1 << 11;

/// The endpoint id in the label of an overlay packet whose sender dialled a published port.
pub const LABEL_PUBLISHED: u32 = 1;

/// Size of map POLICY_IDS. A trie takes no memory for unused entries.
pub const IDENTITIES_MAX: usize = 1 << 20;
/// The most entries in all rule tables of a host.
pub const TABLE_ENTRIES_MAX: usize = 1 << 17;
/// Size of map POLICY_RULES. It holds the old and the new tables during a change, and the addresses of DNS names.
pub const RULES_MAX: usize = 4 * TABLE_ENTRIES_MAX;

/// The value of map POLICY_IDS. The agent replaces it whole, which makes a change atomic for the endpoint.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// What rules know the address as. 0 is a peer that no rule names.
    pub id: u32,
    /// [`IDENTITY_HOST`], [`IDENTITY_DNS`], [`IDENTITY_FORWARDED`], [`IDENTITY_STRICT`].
    pub flags: u32,
    /// Set only for an endpoint of this host, like the tables.
    pub endpoint_id: u32,
    pub ingress_table: u32,
    pub egress_table: u32,
    /// Says which services DNS hides from the endpoint. Their VIPs do not answer its pings.
    pub hidden_table: u32,
}
plain!(Identity = 24 / 4);

/// A host's own endpoint. No ingress rule applies to the connections that it opens.
pub const IDENTITY_HOST: u32 = 1;
/// The fleet's DNS server, to which no rule applies.
pub const IDENTITY_DNS: u32 = 2;
/// The source of the connections that a host forwards. At a published port, it is an outside client.
pub const IDENTITY_FORWARDED: u32 = 4;
/// Of a local endpoint: in a connection between containers through a published port, only the identities count.
pub const IDENTITY_STRICT: u32 = 8;

/// The table of a direction without policy.
pub const TABLE_OPEN: u32 = 0;
/// A table without entries, for an endpoint whose rules do not fit into the map.
pub const TABLE_CLOSED: u32 = 1;
/// Holds the addresses of DNS names for the next agent. The programs never read it.
pub const TABLE_NAMES: u32 = 2;
/// The lowest number of an ordinary table.
pub const TABLE_FIRST: u32 = 16;

/// The key of map POLICY_RULES, after its prefix length.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct RuleKey {
    pub table: u32,
    /// One of the `KIND_` constants.
    pub kind: u32,
    pub data: Ip6,
}
plain!(RuleKey = 24 / 4);

/// `data` starts with an identity. The value is a class.
pub const KIND_IDENTITY: u32 = 1;
/// `data` starts with an IPv4 address outside the overlay. The value is a class.
pub const KIND_RANGE4: u32 = 2;
pub const KIND_RANGE6: u32 = 3;
/// Like [`KIND_RANGE4`], for an address that the DNS server returned for a name in a rule. It takes precedence.
pub const KIND_NAMED4: u32 = 4;
pub const KIND_NAMED6: u32 = 5;
/// `data` is a class and a [`port_number`]. The value is a [`Ruling`].
pub const KIND_PORT: u32 = 6;

/// The prefix length that covers `table` and `kind`.
pub const RULE_HEAD_BITS: u32 = 64;
/// The prefix length of a look-up.
pub const RULE_KEY_BITS: u32 = RULE_HEAD_BITS + 128;

/// Protocol and port as one number of 24 bits. Protocol 1 stands for both ICMP and ICMPv6.
#[inline(always)]
pub const fn port_number(proto: u8, port: u16) -> u32 {
    (proto as u32) << 16 | port as u32
}

impl RuleKey {
    #[inline(always)]
    pub const fn identity(table: u32, id: u32) -> RuleKey {
        RuleKey { table, kind: KIND_IDENTITY, data: Ip6::of_words_be([id, 0, 0, 0]) }
    }

    #[inline(always)]
    pub const fn port(table: u32, class: u64, port_number: u32) -> RuleKey {
        let low = Ip6::of_words_be([0, 0, port_number.to_be(), 0]).low;
        RuleKey { table, kind: KIND_PORT, data: Ip6 { high: class, low } }
    }
}

/// A [`RuleKey`] with its prefix length, as the kernel stores it.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct RulePrefix {
    pub len_bits: u32,
    pub key: RuleKey,
}
plain!(RulePrefix = 28 / 4);

/// The key of map POLICY_IDS with its prefix length, which is always 32.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct IdentityPrefix {
    pub len_bits: u32,
    pub ip_be: u32,
}
plain!(IdentityPrefix = 8 / 4);

impl IdentityPrefix {
    pub const fn of(ip_be: u32) -> IdentityPrefix {
        IdentityPrefix { len_bits: 32, ip_be }
    }
}

/// An action in the high half and the [`rule_id`] of the deciding rule in the low half. Zero means that an entry is missing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ruling(pub u64);

pub const ACTION_MISSING: u32 = 0;
pub const ACTION_DENY: u32 = 1;
/// Allow, and count as a connection that the rule would deny.
pub const ACTION_AUDIT: u32 = 2;
pub const ACTION_ALLOW: u32 = 3;

impl Ruling {
    pub const MISSING: Ruling = Ruling(0);
    /// Allowed because no rule decides.
    pub const OPEN: Ruling = Ruling::new(ACTION_ALLOW, 0);

    #[inline(always)]
    pub const fn new(action: u32, rule_id: u32) -> Ruling {
        Ruling((action as u64) << 32 | rule_id as u64)
    }
    #[inline(always)]
    pub const fn action(self) -> u32 {
        (self.0 >> 32) as u32
    }
    #[inline(always)]
    pub const fn rule_id(self) -> u32 {
        self.0 as u32
    }
    #[inline(always)]
    pub const fn is_allowed(self) -> bool {
        self.action() >= ACTION_AUDIT
    }
    /// Combines the two rulings about a container that dialled a published port. Unless the local endpoint has
    /// [`IDENTITY_STRICT`] in `flags`, what only the rules for addresses allow is audited.
    #[inline(always)]
    pub const fn at_published_port(by_address: Ruling, by_identity: Ruling, flags: u32) -> Ruling {
        let is_tolerated = (flags & IDENTITY_STRICT == 0) & by_address.is_allowed() & !by_identity.is_allowed();
        if is_tolerated { Ruling::new(ACTION_AUDIT, by_identity.rule_id()) } else { by_identity }
    }
}

/// The number by which the maps refer to a rule: the FNV-1a hash of its name, and never 0.
pub fn rule_id(name: &str) -> u32 {
    name.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)).max(1)
}

/// The key of maps POLICY_FLOWS4 and POLICY_FLOWS6. The ends are sorted, so both directions have the same key.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct PolicyFlowKey<A = u32> {
    pub first_be: A,
    pub second_be: A,
    /// The ports of `first_be` and `second_be` as they lie in a packet; 0 if the protocol has none.
    pub ports_be: u32,
    pub proto: u32,
}
plain!(PolicyFlowKey = 16 / 4, PolicyFlowKey<Ip6> = 40 / 4);

/// A flow that policy has allowed. Written by the programs.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PolicyFlow {
    /// The value of map POLICY_EPOCH when it was allowed. With another value, it is evaluated again.
    pub epoch: u32,
    /// The monotonic clock at its last packet, in units of 2^30 ns.
    pub seen_tick: u32,
    /// [`FLOW_SECOND_IS_CLIENT`], [`FLOW_PUBLISHED`], [`FLOW_HOST_SOCKET`], [`FLOW_CLOSED`], [`FLOW_ESTABLISHED`].
    pub flags: u32,
}
plain!(PolicyFlow = 12 / 4);

impl PolicyFlow {
    /// Whether the entry is of no more use, because its flow has ended and no longer keeps a resolved address allowed.
    #[inline(always)]
    pub const fn is_removable(&self, proto: u32, now_tick: u32) -> bool {
        let is_open = (proto == PROTO_TCP as u32) & (self.flags & (FLOW_ESTABLISHED | FLOW_CLOSED) == FLOW_ESTABLISHED);
        now_tick.wrapping_sub(self.seen_tick) as i32 > if is_open { OPEN_KEPT_TICKS } else { FLOW_KEPT_TICKS } as i32
    }
}

pub const FLOW_SECOND_IS_CLIENT: u32 = 1;
/// The client dialled a published port.
pub const FLOW_PUBLISHED: u32 = 2;
/// The client is a TCP socket of this host, whatever source address netfilter has given it. The cache omits this flag.
pub const FLOW_HOST_SOCKET: u32 = 4;
/// The first end of the key has sent a FIN. The next bit is that of the second end.
pub const FLOW_FIN: u32 = 1 << 8;
/// Both ends have sent a FIN, or one a reset.
pub const FLOW_CLOSED: u32 = FLOW_FIN | FLOW_FIN << 1;
/// The TCP handshake is complete. Other protocols ignore it. Builds before ABI 17 never set it.
pub const FLOW_ESTABLISHED: u32 = 1 << 10;
/// Just over an hour: how long an ended flow keeps the resolved address of its server allowed.
pub const FLOW_KEPT_TICKS: u32 = 3_600;
/// Five days, as in netfilter. A peer can vanish without closing its connections.
const OPEN_KEPT_TICKS: u32 = 402_000;
/// After this idle time (three minutes), replies no longer pass. Those of TCP pass for as long as the entry is kept
/// ([`PolicyFlow::is_removable`]), because each SYN is evaluated.
pub const FLOW_IDLE_TICKS: u32 = 168;

/// The entries in one value of maps POLICY_CACHE4 and POLICY_CACHE6.
pub const CACHE_WAYS: usize = 4;
/// In [`PolicyFlowKey::proto`] of a cache entry: the key is a client, a server and a TCP port that the rules allow.
pub const PROTO_VERDICT: u32 = 1 << 8;
/// The index of a set replaces this many values of a key, so a cache cannot be smaller.
pub const CACHE_SETS_MIN: u32 = 1 << 12;
/// 4 MiB for IPv4 and 16 MiB for IPv6. More would not stay in a CPU's cache.
const CACHE_SETS_MAX: u32 = 1 << 16;

/// The size of each cache, a power of two, for flow maps of this size.
pub fn cache_sets(flows: u32) -> u32 {
    1 << (flows / 2).clamp(CACHE_SETS_MIN, CACHE_SETS_MAX).ilog2()
}
