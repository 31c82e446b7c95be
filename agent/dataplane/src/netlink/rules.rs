//! Policy routing for both address families: rules, and the routes of their tables.

use std::io;
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use netlink_packet_route::route::{RouteAttribute, RouteMetric, RouteProtocol, RouteScope};
use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use netlink_packet_route::{AddressFamily, IpProtocol, RouteNetlinkMessage};
use rtnetlink::RouteMessageBuilder;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_REPLACE};

use super::{Netlink, ROUTE_PROTOCOL, ignoring};

/// `RT_TABLE_MAIN`.
pub(crate) const MAIN_TABLE: u8 = 254;
/// Just before the rule for the main table, so that the rules of a VPN client in the container come first.
const PRIORITY: u32 = 32_765;
/// More rules than a fleet has pools.
const RULES_MAX: usize = 1024;

/// A route in any table.
#[derive(Clone, Copy)]
pub(crate) struct TableRoute {
    pub(crate) destination: IpNetwork,
    /// It is taken to be on the link. Without one, the destination is.
    pub(crate) gateway: Option<IpAddr>,
    pub(crate) interface: u32,
    pub(crate) table: u8,
    /// In bytes, if it is less than the interface's.
    pub(crate) mtu: Option<u32>,
    /// The MSS that TCP advertises, if it is less than the MTU allows.
    pub(crate) mss: Option<u32>,
}

impl Netlink {
    /// Adds the route, or replaces the one to the same destination in its table.
    pub(crate) fn add_table_route(&mut self, route: TableRoute) -> io::Result<()> {
        let (network, prefix) = (route.destination.network(), route.destination.prefix());
        let builder = RouteMessageBuilder::<IpAddr>::new_static().destination_prefix(network, prefix);
        let builder = match route.gateway {
            Some(gateway) => builder.gateway(gateway).onlink(),
            None => builder.scope(RouteScope::Link),
        };
        let builder = builder.output_interface(route.interface).table_id(route.table.into());
        let mut message = builder.protocol(RouteProtocol::from(ROUTE_PROTOCOL)).build();
        let metrics: Vec<_> =
            route.mtu.map(RouteMetric::Mtu).into_iter().chain(route.mss.map(RouteMetric::AdvMss)).collect();
        if !metrics.is_empty() {
            message.attributes.push(RouteAttribute::Metrics(metrics));
        }
        self.order(RouteNetlinkMessage::NewRoute(message), NLM_F_CREATE | NLM_F_REPLACE)
    }

    /// Routes TCP for `destination` by `table`.
    pub(crate) fn add_tcp_rule(&mut self, destination: IpNetwork, table: u8) -> io::Result<()> {
        let mut message = rule(destination.ip(), table);
        message.header.dst_len = destination.prefix();
        message.attributes.push(RuleAttribute::Destination(destination.network()));
        self.order(RouteNetlinkMessage::NewRule(message), NLM_F_CREATE)
    }

    /// Deletes what [`Netlink::add_tcp_rule`] added for `table` in the family of `any`.
    pub(crate) fn delete_rules(&mut self, any: IpAddr, table: u8) -> io::Result<()> {
        // Each request deletes one rule, and the last finds none.
        let result = (0..RULES_MAX).try_for_each(|_| self.order(RouteNetlinkMessage::DelRule(rule(any, table)), 0));
        ignoring(&[libc::ENOENT, libc::EOPNOTSUPP, libc::EAFNOSUPPORT], result)
    }
}

fn rule(any: IpAddr, table: u8) -> RuleMessage {
    let mut message = RuleMessage::default();
    (message.header.family, message.header.table, message.header.action) = (family(any), table, RuleAction::ToTable);
    message.attributes = vec![RuleAttribute::Priority(PRIORITY), RuleAttribute::IpProtocol(IpProtocol::Tcp)];
    message
}

fn family(ip: IpAddr) -> AddressFamily {
    if ip.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 }
}
