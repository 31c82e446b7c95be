//! Stages: programs another program hands a packet to by tail call (map STAGES), so that what is rare or of another
//! address width costs the main programs neither time nor stack. A stage parses the packet afresh.

use crate::names::program;

/// Index in map STAGES. User space puts each stage's program there after loading, before links are renewed.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// What an endpoint seldom sends.
    EndpointRare = 0,
    /// What the underlay seldom sends.
    UplinkRare = 1,
    /// IPv6 from an endpoint.
    EndpointV6 = 2,
    /// IPv6 from the underlay as it is.
    UplinkIngressV6 = 3,
    /// IPv6 on its way out.
    UplinkEgressV6 = 4,
    /// IPv6 in a tunnel packet: kinds overlay and reply.
    TunnelV6 = 5,
    /// ... and kind ingress.
    HandedV6 = 6,
    /// A client's packet of a flow that is not known for sure: the backends' sockets are asked.
    UplinkChance = 7,
    /// ... and have been.
    UplinkAsked = 8,
    /// ICMP from an endpoint.
    EndpointIcmp = 9,
    /// ICMP for this host's addresses or in the tunnel.
    UplinkIcmp = 10,
    /// What this host seldom sends.
    UplinkEgressRare = 11,
    /// The answer to a packet that was dropped.
    Refuse = 12,
    /// From outside to a frontend of policy [`crate::frontend::Policy::Source`].
    UplinkSource = 13,
    /// As their namesakes above, for IPv6: extension headers and fragments, ICMPv6, answers.
    EndpointRareV6 = 14,
    UplinkRareV6 = 15,
    EndpointIcmpV6 = 16,
    UplinkIcmpV6 = 17,
    RefuseV6 = 18,
    /// A query to the name server.
    EndpointDns = 19,
    /// As [`Stage::UplinkChance`], for IPv6; what it learns, the program that asked reads with the packet again.
    UplinkChanceV6 = 20,
    /// As [`Stage::HandedV6`], for packets with extension headers, and parts.
    HandedRareV6 = 21,
    /// The uplink's main program, for a packet from an interface without an Ethernet header that was just given one.
    UplinkIngress = 22,
    /// From outside to a frontend with one of the flags [`crate::frontend::FRONTEND_GUARDED`].
    UplinkGuarded = 23,
    /// The part of [`Stage::UplinkRareV6`] for packets that are not in the tunnel.
    OutsideRareV6 = 24,
    /// Forwards a packet whose flow network policy has allowed.
    PolicyCheck = 25,
    /// Evaluates network policy for any other packet.
    PolicyDecide = 26,
    PolicyCheckV6 = 27,
    PolicyDecideV6 = 28,
    /// Sends an endpoint's packet to another host, without the tunnel if that path is verified.
    NativeSend = 29,
    /// Checks and delivers a packet that arrived without the tunnel.
    NativeReceive = 30,
    NativeSendV6 = 31,
    NativeReceiveV6 = 32,
    /// Gives a tunnel packet an outer IPv6 header, whatever the family of the packet inside.
    SendOverV6 = 33,
    /// IPv6 from the underlay, on a host with IPv6 tunnels: gives a tunnel packet an outer IPv4 header.
    ReceiveOverV6 = 34,
    /// As [`Stage::UplinkGuarded`], for IPv6.
    UplinkGuardedV6 = 35,
}

/// Size of map STAGES.
pub const STAGES: u32 = 48;

impl Stage {
    pub const ALL: [Stage; 36] = [
        Stage::EndpointRare,
        Stage::UplinkRare,
        Stage::EndpointV6,
        Stage::UplinkIngressV6,
        Stage::UplinkEgressV6,
        Stage::TunnelV6,
        Stage::HandedV6,
        Stage::UplinkChance,
        Stage::UplinkAsked,
        Stage::EndpointIcmp,
        Stage::UplinkIcmp,
        Stage::UplinkEgressRare,
        Stage::Refuse,
        Stage::UplinkSource,
        Stage::EndpointRareV6,
        Stage::UplinkRareV6,
        Stage::EndpointIcmpV6,
        Stage::UplinkIcmpV6,
        Stage::RefuseV6,
        Stage::EndpointDns,
        Stage::UplinkChanceV6,
        Stage::HandedRareV6,
        Stage::UplinkIngress,
        Stage::UplinkGuarded,
        Stage::OutsideRareV6,
        Stage::PolicyCheck,
        Stage::PolicyDecide,
        Stage::PolicyCheckV6,
        Stage::PolicyDecideV6,
        Stage::NativeSend,
        Stage::NativeReceive,
        Stage::NativeSendV6,
        Stage::NativeReceiveV6,
        Stage::SendOverV6,
        Stage::ReceiveOverV6,
        Stage::UplinkGuardedV6,
    ];

    #[inline(always)]
    pub const fn index(self) -> u32 {
        self as u32
    }
    /// Its program's name in the object.
    pub const fn program(self) -> &'static str {
        match self {
            Stage::EndpointRare => program::ENDPOINT_RARE,
            Stage::UplinkRare => program::UPLINK_RARE,
            Stage::EndpointV6 => program::ENDPOINT_V6,
            Stage::UplinkIngressV6 => program::UPLINK_INGRESS_V6,
            Stage::UplinkEgressV6 => program::UPLINK_EGRESS_V6,
            Stage::TunnelV6 => program::TUNNEL_V6,
            Stage::HandedV6 => program::HANDED_V6,
            Stage::UplinkChance => program::UPLINK_CHANCE,
            Stage::UplinkAsked => program::UPLINK_ASKED,
            Stage::EndpointIcmp => program::ENDPOINT_ICMP,
            Stage::UplinkIcmp => program::UPLINK_ICMP,
            Stage::UplinkEgressRare => program::UPLINK_EGRESS_RARE,
            Stage::Refuse => program::REFUSE,
            Stage::UplinkSource => program::UPLINK_SOURCE,
            Stage::EndpointRareV6 => program::ENDPOINT_RARE_V6,
            Stage::UplinkRareV6 => program::UPLINK_RARE_V6,
            Stage::EndpointIcmpV6 => program::ENDPOINT_ICMP_V6,
            Stage::UplinkIcmpV6 => program::UPLINK_ICMP_V6,
            Stage::RefuseV6 => program::REFUSE_V6,
            Stage::EndpointDns => program::ENDPOINT_DNS,
            Stage::UplinkChanceV6 => program::UPLINK_CHANCE_V6,
            Stage::HandedRareV6 => program::HANDED_RARE_V6,
            Stage::UplinkIngress => program::UPLINK_INGRESS,
            Stage::UplinkGuarded => program::UPLINK_GUARDED,
            Stage::OutsideRareV6 => program::OUTSIDE_RARE_V6,
            Stage::PolicyCheck => program::POLICY_CHECK,
            Stage::PolicyDecide => program::POLICY_DECIDE,
            Stage::PolicyCheckV6 => program::POLICY_CHECK_V6,
            Stage::PolicyDecideV6 => program::POLICY_DECIDE_V6,
            Stage::NativeSend => program::NATIVE_SEND,
            Stage::NativeReceive => program::NATIVE_RECEIVE,
            Stage::NativeSendV6 => program::NATIVE_SEND_V6,
            Stage::NativeReceiveV6 => program::NATIVE_RECEIVE_V6,
            Stage::SendOverV6 => program::SEND_OVER_V6,
            Stage::ReceiveOverV6 => program::RECEIVE_OVER_V6,
            Stage::UplinkGuardedV6 => program::UPLINK_GUARDED_V6,
        }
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
        matches!(self, Stage::NativeSend | Stage::NativeReceive | Stage::NativeSendV6 | Stage::NativeReceiveV6)
    }
    /// Needed only on a host with network policy.
    #[inline(always)]
    pub const fn is_policy(self) -> bool {
        matches!(self, Stage::PolicyCheck | Stage::PolicyDecide | Stage::PolicyCheckV6 | Stage::PolicyDecideV6)
    }
    /// Asked for only where the fleet has an IPv6 prefix.
    pub const fn is_v6(self) -> bool {
        matches!(self, Stage::EndpointV6 | Stage::EndpointRareV6 | Stage::EndpointIcmpV6 | Stage::RefuseV6)
            || matches!(self, Stage::UplinkIngressV6 | Stage::UplinkRareV6 | Stage::UplinkIcmpV6)
            || matches!(self, Stage::UplinkEgressV6 | Stage::TunnelV6 | Stage::HandedV6)
            || matches!(self, Stage::UplinkChanceV6 | Stage::HandedRareV6 | Stage::OutsideRareV6)
            || matches!(self, Stage::PolicyCheckV6 | Stage::PolicyDecideV6)
            || matches!(self, Stage::NativeSendV6 | Stage::NativeReceiveV6 | Stage::UplinkGuardedV6)
    }
    /// Is it an endpoint's, or for what is dropped anyway? Where such a stage is missing its packets are dropped; at an uplink they pass.
    #[inline(always)]
    pub const fn is_endpoints(self) -> bool {
        matches!(self, Stage::EndpointRare | Stage::EndpointIcmp | Stage::EndpointDns | Stage::Refuse)
            || self.is_policy()
            || self.is_native()
            || matches!(self, Stage::SendOverV6)
            || matches!(self, Stage::EndpointV6 | Stage::EndpointRareV6 | Stage::EndpointIcmpV6 | Stage::RefuseV6)
    }
}
