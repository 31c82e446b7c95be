//! Evaluates a connection against the egress table of its client and the ingress table of its server.
//!
//! Only the endpoints of this host have tables, so the sender's host enforces egress and the receiver's host ingress.

use crate::{
    lb,
    packet::{ETH_IPV4, parse::Flow, width::Width},
    tables::{Addresses, PolicyFlows, TablesOf},
};
use remuda_abi::{
    addr::{GATEWAY_IP_BE, Ip6, PROTO_ICMP, RELAY_IP_BE},
    connection::{CONNECTION_INGRESS, CONNECTION_V6, ConnectionKey},
    counter::DropReason,
    flow::{FlowKey, KEY_REPLY},
    host::Host,
    netpolicy::*,
    route::RouteKind,
};

/// A flow from its client to its server.
pub(super) struct Connection<W: Width> {
    client_be: W::Addr,
    server_be: W::Addr,
    client_port_be: u16,
    server_port_be: u16,
    /// ICMPv6 is [`PROTO_ICMP`].
    proto: u8,
    is_published: bool,
}

impl<W: Width> Connection<W> {
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub(super) fn of(flow: &Flow<W>, is_reply: bool, is_published: bool) -> Connection<W> {
        let (src, dst) = ((flow.ip.src_be, flow.src_port_be()), (flow.ip.dst_be, flow.dst_port_be()));
        let ((client_be, client_port_be), (server_be, server_port_be)) = if is_reply { (dst, src) } else { (src, dst) };
        let proto = if flow.ip.proto == W::ICMP { PROTO_ICMP } else { flow.ip.proto };
        Connection { client_be, server_be, client_port_be, server_port_be, proto, is_published }
    }
}

/// The strictest ruling about a connection, and whose it is.
pub struct Outcome {
    pub(super) ruling: Ruling,
    endpoint_id: u32,
    pub(super) is_client_local: bool,
    /// Both ends are in map POLICY_IDS.
    has_identities: bool,
    is_ingress: bool,
    pub(super) is_client_outside: bool,
    /// The client is neither a container nor a host, so the connection record omits its address.
    is_client_unnamed: bool,
    pub(super) is_published: bool,
    /// One end is the DNS server. Its flows are too many and too short to store.
    pub(super) is_dns: bool,
}

impl Outcome {
    /// Whether it allows without a record, and follows only from data that cannot change within an epoch. Routes and
    /// the addresses of DNS names can.
    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub(super) fn is_repeatable(&self) -> bool {
        self.has_identities & !self.is_published & (self.ruling.action() == ACTION_ALLOW)
    }

    #[cfg_attr(target_arch = "bpf", inline(always))]
    pub(super) fn drop_reason(&self) -> DropReason {
        match (self.ruling.action(), self.is_ingress) {
            (ACTION_MISSING, _) => DropReason::PolicyMissing,
            (_, true) => DropReason::PolicyIngress,
            (_, false) => DropReason::PolicyEgress,
        }
    }
}

/// In [`Identity::flags`], never stored: the address is outside the overlay.
const OUTSIDE: u32 = 1 << 16;
/// Likewise: it is an address of this host.
const THIS_HOST: u32 = 1 << 17;
/// Likewise: it is in the overlay, but has no identity.
const UNLISTED: u32 = 1 << 18;

/// `is_ping`: the server is a VIP, for which this host answers.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn judge<W: Width, T: TablesOf<W> + PolicyFlows<W>>(
    t: &T,
    host: &Host,
    c: &Connection<W>,
    is_ping: bool,
) -> Outcome {
    let (client, server) = (identity::<W, T>(t, host, c.client_be), identity::<W, T>(t, host, c.server_be));
    let mut outcome = Outcome {
        ruling: Ruling::OPEN,
        endpoint_id: client.endpoint_id,
        is_client_local: client.endpoint_id != 0,
        has_identities: (client.flags | server.flags) & (OUTSIDE | UNLISTED) == 0,
        is_ingress: false,
        is_client_outside: client.flags & OUTSIDE != 0,
        is_client_unnamed: client.flags & (OUTSIDE | IDENTITY_FORWARDED) != 0,
        is_published: c.is_published,
        is_dns: (client.flags | server.flags) & IDENTITY_DNS != 0,
    };
    if outcome.is_dns {
        return outcome;
    }
    let (mut dialled_be, mut dialled_port_be) = (c.server_be, c.server_port_be);
    if client.endpoint_id != 0
        && t.has_vip_flows(client.endpoint_id)
        && let Some(shown) = Addresses::<W>::vip_flow(t, &reply_key(host, c))
        && (W::last_word(shown.ip_be) == RELAY_IP_BE
            || lb::is_host_address(Addresses::<W>::route(t, host.vni, shown.ip_be)))
    {
        // Rules name the host by its own address, so the gateway must not evade an exception for that.
        let is_gateway = W::ETHER_TYPE == ETH_IPV4 && W::fold(shown.ip_be) == GATEWAY_IP_BE;
        dialled_be = if is_gateway { W::of_host(host) } else { shown.ip_be };
        (dialled_port_be, outcome.is_published) = (shown.port_be, true);
    }
    if client.egress_table != TABLE_OPEN {
        let is_outside = outcome.is_published | (server.flags & OUTSIDE != 0);
        let port = port_number(c.proto, u16::from_be(dialled_port_be));
        outcome.ruling = look_up::<W, T>(t, client.egress_table, server.id, is_outside, dialled_be, port);
        if outcome.is_published & (server.flags & OUTSIDE == 0) {
            let by_identity = ruling_by_identity(t, client.egress_table, server.id, c);
            outcome.ruling = Ruling::at_published_port(outcome.ruling, by_identity, client.flags);
        }
    }
    let table = if is_ping { client.hidden_table } else { server.ingress_table };
    // Except at a published port, any other outside source was forwarded by the host, and is a peer that no rule names.
    let is_from_host = (client.flags & IDENTITY_HOST != 0) | ((client.flags & THIS_HOST != 0) & !outcome.is_published);
    if table != TABLE_OPEN && !is_from_host && outcome.ruling.is_allowed() {
        let peer_id = if is_ping { server.id } else { client.id };
        let port = port_number(c.proto, u16::from_be(c.server_port_be));
        let mut ruling = look_up::<W, T>(t, table, peer_id, outcome.is_published, c.client_be, port);
        if outcome.is_published & !outcome.is_client_unnamed {
            ruling = Ruling::at_published_port(ruling, ruling_by_identity(t, table, peer_id, c), server.flags);
        }
        if ruling.action() <= outcome.ruling.action() {
            (outcome.ruling, outcome.endpoint_id, outcome.is_ingress) = (ruling, server.endpoint_id, true);
        }
    }
    outcome
}

/// The ruling that the connection would get if the client had dialled the server directly.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn ruling_by_identity<W: Width, T: TablesOf<W>>(t: &T, table: u32, peer_id: u32, c: &Connection<W>) -> Ruling {
    let class = t.rule(&RuleKey::identity(table, peer_id));
    Ruling(t.rule(&RuleKey::port(table, class, port_number(c.proto, u16::from_be(c.server_port_be)))))
}

/// Counts a denied or audited connection for the endpoint whose rule decided.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn record<W: Width, T: TablesOf<W> + PolicyFlows<W>>(t: &T, c: &Connection<W>, outcome: &Outcome) {
    if outcome.endpoint_id == 0 {
        return;
    }
    let peer_be = match (outcome.is_ingress, outcome.is_client_unnamed) {
        (false, _) => c.server_be,
        (true, false) => c.client_be,
        (true, true) => W::NONE,
    };
    let family = if W::ETHER_TYPE == ETH_IPV4 { 0 } else { CONNECTION_V6 };
    let key = ConnectionKey {
        endpoint_id: outcome.endpoint_id,
        port_be: c.server_port_be,
        proto: c.proto,
        flags: family | (u8::from(outcome.is_ingress) * CONNECTION_INGRESS),
        peer_be: <T as PolicyFlows<W>>::widen(peer_be),
    };
    t.record_ruling(&key, outcome.ruling);
}

/// A local container without an identity gets closed tables, so it is never open before its policy is in place.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn identity<W: Width, T: TablesOf<W>>(t: &T, host: &Host, ip_be: W::Addr) -> Identity {
    if let Some(found) = W::inside(host, ip_be).and_then(|ip_be| t.identity(ip_be)) {
        return found;
    }
    let (mut flags, mut table) = (OUTSIDE, TABLE_OPEN);
    let route = Addresses::<W>::route(t, host.vni, ip_be);
    if lb::is_this_host(host, route) {
        flags |= THIS_HOST;
    }
    if let Some(route) = route
        && matches!(route.kind(), RouteKind::Block | RouteKind::Pool | RouteKind::Vip)
    {
        flags = UNLISTED;
        if route.node_id == host.node_id {
            table = TABLE_CLOSED;
        }
    }
    Identity { id: 0, flags, endpoint_id: 0, ingress_table: table, egress_table: table, hidden_table: table }
}

/// The key under which a flow that is translated per packet has the address that its client dialled.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(super) fn reply_key<W: Width>(host: &Host, c: &Connection<W>) -> FlowKey<W::Addr> {
    FlowKey {
        vni: host.vni,
        src_be: c.server_be,
        dst_be: c.client_be,
        src_port_be: c.server_port_be,
        dst_port_be: c.client_port_be,
        proto: c.proto,
        direction: KEY_REPLY,
        pad: 0,
    }
}

/// Finds the peer's class in a table, by its identity or by its outside address, and then the ruling for the port.
#[cfg_attr(target_arch = "bpf", inline(always))]
fn look_up<W: Width, T: TablesOf<W> + PolicyFlows<W>>(
    t: &T,
    table: u32,
    peer_id: u32,
    is_outside: bool,
    peer_be: W::Addr,
    port: u32,
) -> Ruling {
    let (named, range) =
        if W::ETHER_TYPE == ETH_IPV4 { (KIND_NAMED4, KIND_RANGE4) } else { (KIND_NAMED6, KIND_RANGE6) };
    let data: Ip6 = <T as PolicyFlows<W>>::widen(peer_be);
    let mut class =
        t.rule(&if is_outside { RuleKey { table, kind: named, data } } else { RuleKey::identity(table, peer_id) });
    if class == 0 && is_outside {
        class = t.rule(&RuleKey { table, kind: range, data });
    }
    Ruling(t.rule(&RuleKey::port(table, class, port)))
}
