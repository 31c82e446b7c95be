//! Stages: programs another program hands a packet to by tail call (map STAGES), so that what is rare or of another
//! address width costs the main programs neither time nor stack. A stage parses the packet afresh.

/// Expands the macro `$define` with one row for each stage. Everything that lists the stages derives from it.
///
/// A row has the variant and its index, the name of its program and of its function in `remuda_ebpf::stages`, the constant
/// in [`crate::names::program`], and its flags. An index never changes, because programs of two builds share the map.
#[doc(hidden)]
#[macro_export]
macro_rules! stage_table {
    ($define:ident) => {
        $define! {
            /// What an endpoint seldom sends.
            EndpointRare = 0, endpoint_rare, ENDPOINT_RARE, [DROPS];
            /// What the underlay seldom sends.
            UplinkRare = 1, uplink_rare, UPLINK_RARE, [];
            /// IPv6 from an endpoint.
            EndpointV6 = 2, endpoint_v6, ENDPOINT_V6, [V6, DROPS];
            /// IPv6 from the underlay as it is.
            UplinkIngressV6 = 3, uplink_ingress_v6, UPLINK_INGRESS_V6, [V6];
            /// IPv6 on its way out.
            UplinkEgressV6 = 4, uplink_egress_v6, UPLINK_EGRESS_V6, [V6];
            /// IPv6 in a tunnel packet: kinds overlay and reply.
            TunnelV6 = 5, tunnel_v6, TUNNEL_V6, [V6];
            /// ... and kind ingress.
            HandedV6 = 6, handed_v6, HANDED_V6, [V6];
            /// A client's packet of a flow that is not known for sure: the backends' sockets are asked.
            UplinkChance = 7, uplink_chance, UPLINK_CHANCE, [];
            /// ... and have been.
            UplinkAsked = 8, uplink_asked, UPLINK_ASKED, [];
            /// ICMP from an endpoint.
            EndpointIcmp = 9, endpoint_icmp, ENDPOINT_ICMP, [DROPS];
            /// ICMP for this host's addresses or in the tunnel.
            UplinkIcmp = 10, uplink_icmp, UPLINK_ICMP, [];
            /// What this host seldom sends.
            UplinkEgressRare = 11, uplink_egress_rare, UPLINK_EGRESS_RARE, [];
            /// The answer to a packet that was dropped.
            Refuse = 12, refuse, REFUSE, [DROPS];
            /// From outside to a frontend of policy `Source`.
            UplinkSource = 13, uplink_source, UPLINK_SOURCE, [];
            /// As their namesakes above, for IPv6: extension headers and fragments, ICMPv6, answers.
            EndpointRareV6 = 14, endpoint_rare_v6, ENDPOINT_RARE_V6, [V6, DROPS];
            UplinkRareV6 = 15, uplink_rare_v6, UPLINK_RARE_V6, [V6];
            EndpointIcmpV6 = 16, endpoint_icmp_v6, ENDPOINT_ICMP_V6, [V6, DROPS];
            UplinkIcmpV6 = 17, uplink_icmp_v6, UPLINK_ICMP_V6, [V6];
            RefuseV6 = 18, refuse_v6, REFUSE_V6, [V6, DROPS];
            /// A query to the name server.
            EndpointDns = 19, endpoint_dns, ENDPOINT_DNS, [DROPS];
            /// As [`Stage::UplinkChance`], for IPv6; what it learns, the program that asked reads with the packet again.
            UplinkChanceV6 = 20, uplink_chance_v6, UPLINK_CHANCE_V6, [V6];
            /// As [`Stage::HandedV6`], for packets with extension headers, and parts.
            HandedRareV6 = 21, handed_rare_v6, HANDED_RARE_V6, [V6];
            /// The uplink's main program, for a packet from an interface without an Ethernet header that was just given one.
            UplinkIngress = 22, uplink_ingress, UPLINK_INGRESS, [];
            /// From outside to a frontend with one of the flags `FRONTEND_GUARDED`.
            UplinkGuarded = 23, uplink_guarded, UPLINK_GUARDED, [];
            /// The part of [`Stage::UplinkRareV6`] for packets that are not in the tunnel.
            OutsideRareV6 = 24, outside_rare_v6, OUTSIDE_RARE_V6, [V6];
            /// Forwards a packet whose flow network policy has allowed.
            PolicyCheck = 25, policy_check, POLICY_CHECK, [POLICY, DROPS];
            /// Evaluates network policy for any other packet.
            PolicyDecide = 26, policy_decide, POLICY_DECIDE, [POLICY, DROPS];
            PolicyCheckV6 = 27, policy_check_v6, POLICY_CHECK_V6, [V6, POLICY, DROPS];
            PolicyDecideV6 = 28, policy_decide_v6, POLICY_DECIDE_V6, [V6, POLICY, DROPS];
            /// Sends an endpoint's packet to another host, without the tunnel if that path is verified.
            NativeSend = 29, native_send, NATIVE_SEND, [NATIVE, DROPS];
            /// Checks and delivers a packet that arrived without the tunnel.
            NativeReceive = 30, native_receive, NATIVE_RECEIVE, [NATIVE, DROPS];
            NativeSendV6 = 31, native_send_v6, NATIVE_SEND_V6, [V6, NATIVE, DROPS];
            NativeReceiveV6 = 32, native_receive_v6, NATIVE_RECEIVE_V6, [V6, NATIVE, DROPS];
            /// Gives a tunnel packet an outer IPv6 header, whatever the family of the packet inside.
            SendOverV6 = 33, send_over_v6, SEND_OVER_V6, [DROPS];
            /// IPv6 from the underlay, on a host with IPv6 tunnels: gives a tunnel packet an outer IPv4 header.
            ReceiveOverV6 = 34, receive_over_v6, RECEIVE_OVER_V6, [];
            /// As [`Stage::UplinkGuarded`], for IPv6.
            UplinkGuardedV6 = 35, uplink_guarded_v6, UPLINK_GUARDED_V6, [V6];
            /// An IPv4 packet that does not fit the tunnel: it is fragmented or rejected.
            Oversized = 36, oversized, OVERSIZED, [DROPS];
            /// Precedes [`Stage::UplinkRare`] for packets from outside, and puts their fragments in order.
            Reorder = 37, reorder, REORDER, [];
            ReorderV6 = 38, reorder_v6, REORDER_V6, [V6];
            /// Sends an endpoint's direct packet that has the ports of a translated flow.
            PortConflict = 39, port_conflict, PORT_CONFLICT, [DROPS];
            PortConflictV6 = 40, port_conflict_v6, PORT_CONFLICT_V6, [V6, DROPS];
        }
    };
}

/// It is loaded only if the fleet has an IPv6 prefix.
const V6: u8 = 1;
/// It is loaded only on a host with network policy.
const POLICY: u8 = 2;
/// It is loaded only with native routing.
const NATIVE: u8 = 4;
/// If it is missing, its packets are dropped. Those of other stages pass to the host.
const DROPS: u8 = 8;

macro_rules! define {
    ($($(#[$doc:meta])* $stage:ident = $index:literal, $program:ident, $constant:ident, [$($flag:ident),*];)*) => {
        /// Index in map STAGES. User space puts each stage's program there after loading, before links are renewed.
        #[repr(u32)]
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Stage {
            $($(#[$doc])* $stage = $index,)*
        }

        impl Stage {
            const DECLARED: &[Stage] = &[$(Stage::$stage),*];

            /// The stages of release ab5e4d23, whose number is part of this type. Use [`Stage::all`].
            pub const ALL: [Stage; 36] = *Self::DECLARED.first_chunk().unwrap();

            /// Every stage, in the order of their indexes.
            pub fn all() -> impl Iterator<Item = Stage> {
                Self::DECLARED.iter().copied()
            }

            /// Its program's name in the object.
            pub const fn program(self) -> &'static str {
                match self {
                    $(Stage::$stage => stringify!($program),)*
                }
            }

            /// VERIFIER: a mask, because a `match` would become a table in read-only data.
            #[inline(always)]
            #[expect(clippy::bad_bit_mask, reason = "some rows have no flags")]
            const fn has(self, flag: u8) -> bool {
                let mut stages = 0u64;
                $(stages |= (((0 $(| $flag)*) & flag != 0) as u64) << $index;)*
                stages >> self.index() & 1 != 0
            }
        }
    };
}
stage_table!(define);

/// Size of map STAGES.
pub const STAGES: u32 = 48;

impl Stage {
    #[inline(always)]
    pub const fn index(self) -> u32 {
        self as u32
    }
    pub const fn is_needed(self, has_v6: bool, has_policy: bool) -> bool {
        (has_v6 || !self.is_v6()) && (has_policy || !self.is_policy()) && !self.is_on_demand()
    }
    /// Loaded only when its feature is switched on.
    pub const fn is_on_demand(self) -> bool {
        self.is_native()
    }
    /// Needed only with native routing.
    #[inline(always)]
    pub const fn is_native(self) -> bool {
        self.has(NATIVE)
    }
    /// Needed only on a host with network policy.
    #[inline(always)]
    pub const fn is_policy(self) -> bool {
        self.has(POLICY)
    }
    /// Asked for only where the fleet has an IPv6 prefix.
    pub const fn is_v6(self) -> bool {
        self.has(V6)
    }
    /// Is it an endpoint's, or for what is dropped anyway? Where such a stage is missing its packets are dropped; at an uplink they pass.
    #[inline(always)]
    pub const fn is_endpoints(self) -> bool {
        self.has(DROPS)
    }
}
