//! What is counted: map COUNTERS, one u64 per CPU and index. Numbers are never reused.
//!
//! Index of a [`Counter`] is its number, index of a [`DropReason`] is [`DROP_BASE`] + its number.

/// Size of map COUNTERS.
pub const COUNTERS: u32 = 256;
/// Where drop reasons begin.
pub const DROP_BASE: u32 = 64;

macro_rules! numbered {
    ($(#[$doc:meta])* $name:ident { $($(#[doc = $item:literal])+ $variant:ident = $number:literal, $text:literal;)* }) => {
        $(#[$doc])*
        #[repr(u32)]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum $name { $($(#[doc = $item])+ $variant = $number,)* }
        impl $name {
            pub const ALL: &'static [$name] = &[$($name::$variant,)*];
            /// The metric label: stable, lower case, underscores.
            pub const fn name(self) -> &'static str {
                match self { $($name::$variant => $text,)* }
            }
            /// What it means: its own documentation.
            pub const fn meaning(self) -> &'static str {
                match self { $($name::$variant => concat!($($item),+).trim_ascii(),)* }
            }
            /// The checked way from the number.
            pub const fn of(number: u32) -> Option<$name> {
                match number { $($number => Some($name::$variant),)* _ => None }
            }
        }
    };
}
pub(crate) use numbered;

numbered! {
    /// Things that happen and are no loss.
    Counter {
        /// ARP requests answered on an endpoint's interface.
        ArpAnswered = 1, "arp_answered";
        /// Packets delivered to an endpoint on this host, from this host or from the tunnel.
        Delivered = 2, "delivered";
        /// Packets passed to the host's network stack.
        SentToHost = 3, "sent_to_host";
        /// Packets encapsulated and sent into the tunnel.
        Pushed = 4, "pushed";
        /// Packets received from the tunnel and decapsulated.
        Popped = 5, "popped";
        /// Packets to a VIP that were translated on the client's interface.
        VipTranslated = 6, "vip_translated";
        /// Replies that were translated back to a VIP.
        VipReplies = 7, "vip_replies";
        /// Packets from outside to a published port whose backend is on this host.
        PublishedLocal = 8, "published_local";
        /// Packets from outside to a published port that were tunnelled to a backend on another host.
        PublishedPushed = 9, "published_pushed";
        /// Replies sent from this host to an outside client.
        RepliesOut = 10, "replies_out";
        /// Replies tunnelled to the host that received the request.
        RepliesPushed = 11, "replies_pushed";
        /// Conntrack entries created.
        FlowsCreated = 12, "flows_created";
        /// Conntrack entries that could not be written. The packet is forwarded, but its replies are not.
        FlowInsertFailed = 13, "flow_insert_failed";
        /// Client ports that were remapped because the backend already had a flow from that port to another frontend
        /// address.
        PortMoved = 14, "port_moved";
        /// Packets without a conntrack entry that were delivered to the current owner of their Maglev slot.
        UnknownFlowKept = 15, "unknown_flow_kept";
        /// Connections and datagrams redirected from a frontend to a backend at the socket.
        SocketTranslated = 16, "socket_translated";
        /// Connections and datagrams rejected at the socket because the frontend has no backend.
        SocketRefused = 17, "socket_refused";
        /// Socket translations that could not be recorded for getpeername or recvmsg. The connection was not
        /// interrupted.
        SocketNoteFailed = 18, "socket_note_failed";
        // 19 was ports_exhausted.
        /// Packets of unknown flows from outside that were forwarded to a previous owner of their Maglev slot.
        HandedOn = 20, "handed_on";
        /// Packets that no previous owner recognised and that were returned to the current owner of their Maglev slot.
        HandedBack = 21, "handed_back";
        /// Packets from outside that stayed with their backend on this host although their Maglev slot has a new owner.
        SecondChance = 22, "second_chance";
        /// Packets from outside that XDP tunnelled to the backend's host. They are also included in `pushed` and
        /// `published_pushed`.
        XdpPushed = 23, "xdp_pushed";
        /// Packets to a published port that XDP passed to tc because the backend is local or the packet needs a tc
        /// feature.
        XdpPassed = 24, "xdp_passed";
        /// Packets that XDP passed to tc because the next hop to the backend's host was unknown or not usable by XDP.
        XdpNoWay = 25, "xdp_no_way";
        /// Packets sent to another host without encapsulation, probes included.
        NativeSent = 26, "native_sent";
        /// Packets received from another host without encapsulation.
        NativeReceived = 27, "native_received";
        /// Packets that took the tunnel although native routing is on, because no native path to their host is verified.
        NativeFallback = 30, "native_fallback";

        /// Packets from outside without a matching conntrack entry for which the sockets of local backends were
        /// searched.
        SocketsAsked = 28, "sockets_asked";
        /// Socket searches that found the flow at a local backend.
        SocketConfirmed = 29, "socket_confirmed";

        /// Replies sent directly to an outside client whose request arrived at another host (direct server return).
        RepliesDirect = 52, "replies_direct";
        /// Connections sent to the client's previous backend instead of the one that its address now hashes to.
        AffinityKept = 53, "affinity_kept";
        /// Connections that could not be counted for the least-connections policy. They were not interrupted.
        OpenFlowNotCounted = 54, "open_flow_not_counted";
        /// Drop and flow events that were lost because the event buffer was full.
        EventsLost = 57, "events_lost";
        /// DNS queries for fleet names answered in the kernel.
        NamesAnswered = 58, "names_answered";
        /// AAAA queries among the DNS queries answered in the kernel.
        NamesAnswered6 = 62, "names_answered_aaaa";
        /// Connections and datagrams to a dead container that were redirected to another container of the same service.
        SocketRescued = 59, "socket_rescued";
        /// Neighbour solicitations answered on an endpoint's interface.
        NdAnswered = 47, "nd_answered";
        /// Non-first fragments that were translated like the first fragment of their datagram.
        FragmentsFollowed = 34, "fragments_followed";
        /// IPv4 fragments and datagrams that were split because they did not fit the tunnel.
        FragmentsSplit = 40, "fragments_split";
        /// SYNs from containers and outside clients that the agent kept while their service slept, and then delivered.
        SynsReplayed = 41, "syns_replayed";
        /// Echo requests to a VIP that were answered on the client's interface.
        PingAnswered = 35, "ping_answered";
        /// Dropped packets for which a TCP reset or an ICMP error was sent.
        Refused = 36, "refused";
        /// Dropped packets for which no reset or ICMP error was sent because of the per-CPU rate limit.
        RefusalsLimited = 37, "refusals_limited";
        /// ICMP errors that were translated to match a translated flow.
        IcmpTranslated = 38, "icmp_translated";
        /// Packets from a container that reached the same container through a VIP.
        Hairpinned = 39, "hairpinned";
        /// Connections sent to another backend because the chosen one had failed several connections in a row.
        BackendAvoided = 31, "backend_avoided";
        /// Connections sent to a failing backend because more than half of the service's backends were failing.
        BackendAvoidanceLimited = 32, "backend_avoidance_limited";
        /// Connections whose outcome was not counted for their backend because the map was full. They were not
        /// interrupted.
        OutcomesNotRecorded = 33, "outcomes_not_recorded";
        /// Connections that passed although a network policy in audit mode would deny them.
        PolicyAudited = 60, "policy_audited";
        /// Connections that are missing from the connection record because its map was full. They were not interrupted.
        ConnectionsNotRecorded = 61, "connections_not_recorded";
    }
}

numbered! {
    /// Why a packet was dropped.
    DropReason {
        /// The packet is shorter than its headers declare.
        Truncated = 1, "truncated";
        /// The IP version, header length or total length is invalid.
        BadHeader = 2, "bad_header";
        /// The packet came from an interface that is not a registered endpoint.
        UnknownInterface = 3, "unknown_interface";
        /// The frame has a VLAN tag, or is not IPv4, IPv6 or ARP.
        OtherEtherType = 4, "other_ether_type";
        /// The packet is IPv6, but the fleet has no IPv6 prefix.
        Ipv6NotServed = 5, "ipv6_not_served";
        /// The source MAC address does not belong to the sending endpoint.
        SpoofedMac = 6, "spoofed_mac";
        /// The source IP address does not belong to the sending endpoint.
        SpoofedSource = 7, "spoofed_source";
        /// The ARP packet is not a request for IPv4 over Ethernet.
        ArpMalformed = 8, "arp_malformed";
        /// The sender address in the ARP request does not belong to the endpoint.
        ArpSpoofed = 9, "arp_spoofed";
        /// The ARP request is for the sender's own address.
        ArpForItself = 10, "arp_for_itself";
        /// The destination is a loopback, link-local, multicast, broadcast or 0.0.0.0/8 address.
        MartianDestination = 11, "martian_destination";
        /// The destination is an overlay address that is not in any host's address block.
        NoRoute = 12, "no_route";
        /// The destination is in this host's address block, but no endpoint has that address.
        NoSuchEndpoint = 13, "no_such_endpoint";
        /// A container on an internal network sent a packet to another host or to an address outside the fleet.
        EgressForbidden = 14, "egress_forbidden";
        /// The destination is a host port that is closed to containers.
        ClosedPort = 15, "closed_port";
        /// The host routed a packet to its overlay interface, but the destination is not in the overlay.
        HostLoop = 16, "host_loop";
        /// The host sent a packet to an endpoint on another host with a source address outside the overlay, so it was forwarded without masquerading.
        HostSourceRemote = 17, "host_source_remote";
        /// With the tunnel header, the packet exceeds the MTU of the uplink.
        TooBig = 18, "too_big";
        /// The kernel has no route to the destination host.
        NoNextHop = 19, "no_next_hop";
        /// The kernel could not add the tunnel header.
        PushFailed = 20, "push_failed";
        /// The kernel could not remove the tunnel header.
        PopFailed = 21, "pop_failed";
        /// The destination is in the VIP range, but no service has that VIP.
        NoSuchVip = 22, "no_such_vip";
        /// The service has no backend that can accept the connection.
        NoBackend = 23, "no_backend";
        /// The packet is for a published port, but it is not a complete TCP or UDP packet or a fragment of a known
        /// datagram.
        NoPorts = 24, "no_ports";
        /// The kernel could not rewrite an address or a port.
        NatFailed = 25, "nat_failed";
        /// The frontend refers to a Maglev slot, list position or backend that does not exist.
        BrokenFrontend = 26, "broken_frontend";
        /// A tunnelled reply is addressed to an overlay, VIP, loopback, link-local or multicast address, not to an
        /// outside client.
        ReplyToOverlay = 27, "reply_to_overlay";
        /// The service's traffic policy allows only backends on this host, and all its backends are on other hosts.
        NoLocalBackend = 28, "no_local_backend";

        /// The outer header of the tunnel packet has an invalid length, IP options or unexpected VXLAN flags.
        TunnelBadHeader = 40, "tunnel_bad_header";
        /// The tunnel packet was fragmented on the underlay.
        TunnelFragment = 41, "tunnel_fragment";
        /// The tunnel packet uses a wire format version that this host does not support.
        TunnelVersion = 42, "tunnel_version";
        /// The tunnel packet is of a kind that this host does not support.
        TunnelKind = 43, "tunnel_kind";
        /// The tunnel packet belongs to another environment.
        TunnelVni = 44, "tunnel_vni";
        /// The sender of the tunnel packet is not a host of the fleet.
        TunnelStranger = 45, "tunnel_stranger";
        /// The inner packet has an unsupported EtherType.
        TunnelInnerType = 46, "tunnel_inner_type";
        /// The inner packet has an invalid header or length.
        TunnelInnerHeader = 47, "tunnel_inner_header";
        /// The inner source address is not in the address blocks of the sending host.
        TunnelForeignSource = 48, "tunnel_foreign_source";
        /// The inner destination or the endpoint ID does not match an endpoint on this host.
        TunnelNoEndpoint = 49, "tunnel_no_endpoint";
        /// A tunnelled client packet is not addressed to a published port.
        TunnelNoFrontend = 50, "tunnel_no_frontend";
        /// A tunnelled client packet has an overlay, VIP, loopback, link-local or multicast source address.
        TunnelInsideSource = 51, "tunnel_inside_source";
        /// A tunnelled client packet names an ingress host that is unknown or is not the sender.
        TunnelForeignIngress = 52, "tunnel_foreign_ingress";
        /// The source of a tunnelled reply is not a frontend address and port of this host.
        TunnelForeignReply = 53, "tunnel_foreign_reply";
        /// A tunnelled reply came from a host that has no backend of that frontend.
        TunnelNotOwner = 54, "tunnel_not_owner";
        /// A tunnelled client packet was forwarded too often, is a SYN sent to a previous slot owner, or cannot be
        /// returned to the current owner.
        TunnelAstray = 55, "tunnel_astray";
        /// The environment is encrypted, and a tunnel packet in clear text arrived at an uplink or was about to leave.
        ClearText = 56, "clear_text";
        /// The packet is for another host and must be encrypted, but this host has no working WireGuard device.
        NoEncryption = 57, "no_encryption";
        /// A router marked the tunnel packet as congested, and the inner packet does not use ECN (RFC 6040).
        TunnelCongestion = 58, "tunnel_congestion";

        /// A backend sent a TCP reply from a published port, but the flow has no conntrack entry. The client's next packet
        /// or keepalive restores the entry.
        ReplyOfNoFlow = 80, "reply_of_no_flow";
        /// A new flow from outside exceeded the published port's connection rate limit on this CPU.
        FrontendFlooded = 100, "frontend_flooded";
        /// A new flow to a VIP or published port exceeded the container's connection rate limit on this CPU.
        EndpointFloods = 101, "endpoint_floods";
        /// A new flow from outside exceeded the service's `client_rate`.
        ClientRate = 102, "client_rate";
        /// The packet is for a published port, and its source is blocked (`remuda block ls`).
        Blocked = 103, "blocked";

        /// A packet from outside the fleet is addressed to the DNS server, or to an overlay address although its sender is not in `routed-clients`.
        OutsideToOverlay = 60, "outside_to_overlay";
        /// A packet from outside the fleet is addressed to a VIP, and its sender is not in `routed-clients`.
        OutsideToVip = 61, "outside_to_vip";
        /// A packet from outside the fleet has a source address that is valid only inside it. If its port is 8443, a
        /// machine with an address in a pool is trying to join.
        OutsideForgedSource = 62, "outside_forged_source";
        /// A local process or container sent a packet to the tunnel port of another host.
        UnmarkedTunnel = 63, "unmarked_tunnel";

        /// The IPv6 packet has a type 0 routing header, which RFC 5095 deprecates.
        RoutingHeader0 = 111, "routing_header_0";
        /// The IPv6 packet has more than four extension headers.
        TooManyExtensions = 112, "too_many_extensions";
        /// The neighbour discovery packet is not a valid solicitation (RFC 4861).
        NdMalformed = 113, "nd_malformed";
        /// The sender address in the neighbour solicitation does not belong to the endpoint.
        NdSpoofed = 114, "nd_spoofed";
        /// The neighbour solicitation is for the sender's own address (duplicate address detection).
        NdForItself = 115, "nd_for_itself";
        /// An endpoint sent a router advertisement or a redirect.
        NdRouter = 116, "nd_router";
        /// The packet is a router solicitation, neighbour advertisement or multicast listener report, which the overlay
        /// does not use.
        NdNotServed = 117, "nd_not_served";
        /// The backend uses the host network and cannot be reached over IPv6: the client used an IPv6 VIP, or the host
        /// has no IPv6 address.
        NoBackend6 = 118, "no_backend_6";
        /// A packet from a container or to a published port has a source route option (RFC 791, 3.1).
        SourceRouted = 85, "source_routed";
        /// The first fragment of this datagram was not seen, or it arrived too long ago.
        FragmentWithoutFirst = 86, "fragment_without_first";
        /// The first fragment lacks a complete transport header, or a later fragment would overwrite that header.
        FragmentTooSmall = 87, "fragment_too_small";
        /// The packet is addressed to a VIP, but it is not TCP, UDP or ICMP.
        OtherProtocol = 88, "other_protocol";
        /// An ICMP message to a VIP or about a published port does not match a known flow.
        IcmpUnknownFlow = 89, "icmp_unknown_flow";
        /// The ICMP message is a redirect, or an error about a packet that its sender did not receive or its recipient
        /// did not send.
        IcmpForged = 90, "icmp_forged";
        /// An ICMP "packet too big" message reports an MTU below the allowed minimum.
        IcmpBelowFloor = 91, "icmp_below_floor";

        /// The packet needs an eBPF program that the agent has not finished loading.
        StageMissing = 110, "stage_missing";

        /// The service is asleep or starting. A TCP connection attempt wakes it, and succeeds when a container is
        /// ready.
        ServiceAsleep = 140, "service_asleep";

        /// The client is not in the allowed source ranges of the published port.
        SourceNotAllowed = 120, "source_not_allowed";
        /// The destination is an external address of a service, but no service publishes that port.
        ExternalClosed = 121, "external_closed";
        /// The client port of a new flow is already in use at the backend, and so is every port that it could be
        /// remapped to.
        PortsTaken = 122, "ports_taken";

        /// The destination container does not accept the connection, because of its networks or an ingress rule.
        PolicyIngress = 123, "policy_ingress";
        /// The source container may not open the connection, because of its networks or an egress rule.
        PolicyEgress = 124, "policy_egress";
        /// The container's network policy is not in place yet, or it does not fit into the policy map.
        PolicyMissing = 125, "policy_missing";

        /// A packet without encapsulation has an overlay source address, but did not come from the MAC address and link of
        /// the host that owns it, or that host does not use native routing.
        NativeStranger = 130, "native_stranger";
        /// The destination of a packet without encapsulation is not an endpoint on this host.
        NativeNoEndpoint = 131, "native_no_endpoint";
        /// A local process sent a packet for an overlay address directly through an uplink, where a peer could take it for
        /// native container traffic.
        UnmarkedNative = 132, "unmarked_native";

        /// The packet is for a host with which this host has no address family in common: one has only IPv4, and the other
        /// only IPv6.
        NoCommonFamily = 135, "no_common_family";
    }
}

impl Counter {
    /// What XDP pushed is part of it, and is to be added by who reads.
    pub const fn includes_xdp(self) -> bool {
        matches!(self, Counter::Pushed | Counter::PublishedPushed)
    }
    #[inline(always)]
    pub const fn index(self) -> u32 {
        self as u32
    }
}
impl DropReason {
    #[inline(always)]
    pub const fn index(self) -> u32 {
        DROP_BASE + self as u32
    }
}
