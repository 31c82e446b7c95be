//! The network policy of one host: the identity of every address, and rule tables for the identities that run here.
//!
//! A table is named by a digest of its contents. A changed policy therefore gets a new table, and writing an endpoint's
//! identity switches the endpoint to it at once. Tables do not depend on endpoints, so scaling a service changes none.

mod dns;
mod forwarded;
mod nodes;
mod outside;
mod ports;
mod table;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use remuda_abi::addr::{DNS_IP_BE, GATEWAY_IP_BE, HAIRPIN_IP_BE, ip_be};
use remuda_abi::netpolicy::{
    IDENTITY_DNS, IDENTITY_HOST, IDENTITY_STRICT, Identity, TABLE_CLOSED, TABLE_ENTRIES_MAX, TABLE_FIRST, TABLE_OPEN,
};
use remuda_api::assignment::{Assignment, Endpoint, Node, Service};
use remuda_policy::Index;
pub use remuda_policy::dns_name_matches;

pub use self::dns::DnsDenial;
use self::nodes::{OtherNodes, overlay_address};
use self::outside::Range;
pub use self::table::{Entry, Table};
use crate::shelf::Shelf;
use crate::told::Told;

/// See the module. The default is a host without policy.
#[derive(Clone, Debug, Default)]
pub struct HostPolicy {
    /// By address, in network order.
    pub identities: Shelf<u32, Identity>,
    pub tables: BTreeMap<u32, Arc<Table>>,
    /// The local containers whose egress rules keep them from the DNS server.
    pub dns_denials: BTreeMap<Ipv4Addr, DnsDenial>,
    /// The identities that run on this host.
    subjects: BTreeMap<u32, Subject>,
    /// Every identity that the policies know.
    known: Arc<BTreeSet<u32>>,
    nodes: Arc<OtherNodes>,
    routed: Arc<[Range]>,
    /// The assignment that it was made from. Absent without policy.
    source: Option<Told>,
}

#[derive(Clone, Debug)]
struct Subject {
    /// The numbers of its ingress, egress and hidden tables.
    tables: [u32; 3],
    /// The services that DNS hides from it.
    hidden: Arc<BTreeSet<u32>>,
    dns_denial: Option<DnsDenial>,
}

impl HostPolicy {
    /// The policy for an assignment. What has not changed since `self` is reused.
    pub fn after(&self, assignment: &Told) -> HostPolicy {
        let rest = assignment.rest();
        if rest.policies.is_empty() {
            return HostPolicy::default();
        }
        let source = self.source.as_ref();
        let mut next = HostPolicy { source: Some(assignment.clone()), ..self.clone() };
        if let Some(before) = source.filter(|before| Arc::ptr_eq(before.rest(), rest)) {
            let touched = assignment.touched(before, &[]);
            let (was, is) = (before.alone(&touched), assignment.alone(&touched));
            for ip_be in was.services.iter().filter_map(vip).chain(was.endpoints.iter().filter_map(address)) {
                next.identities.remove(&ip_be);
                next.dns_denials.remove(&Ipv4Addr::from(ip_be.to_ne_bytes()));
            }
            next.add_subjects(rest, local_identities(is.endpoints.iter(), rest.node_id));
            let added = next.identities_of(is.services.iter(), is.endpoints.iter(), rest);
            next.identities.extend(added);
            next.add_dns_denials(is.endpoints.iter(), rest);
            return next;
        }
        let local = local_identities(assignment.endpoints(), rest.node_id);
        let is_same = |before: &Told| {
            before.rest().policies == rest.policies
                && before.rest().identities == rest.identities
                && dns::server_identity(before.rest()) == dns::server_identity(rest)
                && before.rest().fleet == rest.fleet
        };
        next.nodes = Arc::new(OtherNodes::of(rest));
        next.routed = forwarded::routed_ranges(rest).into();
        if source.is_some_and(is_same)
            && next.routed == self.routed
            && next.nodes.groups == self.nodes.groups
            && next.closed_identities().next().is_none()
        {
            next.subjects.retain(|id, _| local.contains(id));
        } else {
            (next.subjects, next.known) = (BTreeMap::new(), Arc::new(known_identities(rest)));
        }
        let used: BTreeSet<u32> = next.subjects.values().flat_map(|subject| subject.tables).collect();
        next.tables.retain(|number, _| used.contains(number));
        next.add_subjects(rest, local);
        let mut identities = next.identities_of(assignment.services(), assignment.endpoints(), rest);
        identities.extend(infrastructure(rest, &next.nodes));
        identities.extend(forwarded::identities(rest, !next.routed.is_empty()));
        next.identities = identities.into_iter().collect();
        next.dns_denials.clear();
        next.add_dns_denials(assignment.endpoints(), rest);
        next
    }

    pub fn is_on(&self) -> bool {
        self.source.is_some()
    }

    /// Whether the packets of clients outside the fleet need to be checked.
    pub fn restricts_outside(&self) -> bool {
        let restricts = |number: u32| self.tables.get(&number).is_some_and(|table| table.restricts_outside);
        self.subjects
            .values()
            .any(|Subject { tables: [ingress, ..], .. }| *ingress == TABLE_CLOSED || restricts(*ingress))
    }

    /// The local identities whose rules do not fit into the map. All their connections in that direction are denied.
    pub fn closed_identities(&self) -> impl Iterator<Item = u32> {
        self.subjects.iter().filter(|(_, subject)| subject.tables.contains(&TABLE_CLOSED)).map(|(id, _)| *id)
    }

    /// The services that DNS hides from each local container, if it hides any.
    pub fn hidden(&self) -> HashMap<IpAddr, Arc<BTreeSet<u32>>> {
        let Some(assignment) = &self.source else { return HashMap::new() };
        let of = |endpoint_id: u32| {
            let endpoint = assignment.endpoint(endpoint_id).filter(|endpoint| !endpoint.host_network)?;
            let hidden = &self.subjects.get(&endpoint.policy_identity())?.hidden;
            Some((endpoint.ip.parse::<IpAddr>().ok().filter(|_| !hidden.is_empty())?, hidden.clone()))
        };
        assignment.rest().containers.iter().filter_map(|container| of(container.endpoint_id)).collect()
    }

    fn add_subjects(&mut self, rest: &Assignment, mut ids: BTreeSet<u32>) {
        ids.retain(|id| !self.subjects.contains_key(id));
        if ids.is_empty() {
            return;
        }
        let (index, known) = (Index::new(&rest.identities, &rest.policies), self.known.clone());
        let (nodes, routed) = (self.nodes.clone(), self.routed.clone());
        let mut room = TABLE_ENTRIES_MAX.saturating_sub(self.tables.values().map(|table| table.entry_count()).sum());
        for id in ids {
            let [ingress, egress] = [false, true].map(|is_egress| match index.chain(id, is_egress) {
                chain if chain.is_empty() => TABLE_OPEN,
                chain => self.add_table(Table::of_chain(&index, id, &chain, &known, &nodes.groups, &routed), &mut room),
            });
            let hidden: BTreeSet<u32> = known.iter().copied().filter(|other| !index.can_resolve(id, *other)).collect();
            let pings = if hidden.is_empty() {
                TABLE_OPEN
            } else {
                self.add_table(Table::of_hidden(&hidden, &known), &mut room)
            };
            let (hidden, dns_denial) = (Arc::new(hidden), dns::denial(&index, id, rest));
            self.subjects.insert(id, Subject { tables: [ingress, egress, pings], hidden, dns_denial });
        }
    }

    fn add_dns_denials<'a>(&mut self, endpoints: impl Iterator<Item = &'a Endpoint>, rest: &Assignment) {
        for endpoint in endpoints.filter(|endpoint| endpoint.node_id == rest.node_id) {
            let denial = self.subjects.get(&endpoint.policy_identity()).and_then(|subject| subject.dns_denial);
            self.dns_denials.extend(address(endpoint).map(|ip_be| Ipv4Addr::from(ip_be.to_ne_bytes())).zip(denial));
        }
    }

    /// Returns the table's number, or [`TABLE_CLOSED`] if it needs more than `room` entries.
    fn add_table(&mut self, table: Table, room: &mut usize) -> u32 {
        let mut number = (table::digest(&table) as u32).max(TABLE_FIRST);
        while let Some(other) = self.tables.get(&number) {
            if **other == table {
                return number;
            }
            number = number.wrapping_add(1).max(TABLE_FIRST);
        }
        let Some(left) = room.checked_sub(table.entry_count()) else { return TABLE_CLOSED };
        *room = left;
        self.tables.insert(number, Arc::new(table));
        number
    }

    fn identities_of<'a>(
        &self,
        services: impl Iterator<Item = &'a Service>,
        endpoints: impl Iterator<Item = &'a Endpoint>,
        rest: &Assignment,
    ) -> BTreeMap<u32, Identity> {
        let is_strict = rest.environment.as_ref().is_some_and(|environment| environment.is_published_by_identity);
        let flags = if is_strict { IDENTITY_STRICT } else { 0 };
        let peer = |id: u32| Identity { id: if self.known.contains(&id) { id } else { 0 }, ..Identity::default() };
        let of_endpoint = |endpoint: &Endpoint| {
            let id = endpoint.policy_identity();
            if endpoint.node_id != rest.node_id {
                return peer(id);
            }
            let [ingress_table, egress_table, hidden_table] =
                self.subjects.get(&id).map_or([TABLE_CLOSED; 3], |subject| subject.tables);
            Identity { endpoint_id: endpoint.id, flags, ingress_table, egress_table, hidden_table, ..peer(id) }
        };
        let vips = services.filter_map(|service| Some((vip(service)?, peer(service.id))));
        vips.chain(endpoints.filter_map(|endpoint| Some((address(endpoint)?, of_endpoint(endpoint))))).collect()
    }
}

fn parse_be(text: &str) -> Option<u32> {
    text.parse::<Ipv4Addr>().ok().map(|ip| ip_be(ip.octets()))
}

fn vip(service: &Service) -> Option<u32> {
    parse_be(&service.vip)
}

fn address(endpoint: &Endpoint) -> Option<u32> {
    parse_be(&endpoint.ip).filter(|_| !endpoint.host_network && !endpoint.is_backend_only)
}

fn local_identities<'a>(endpoints: impl Iterator<Item = &'a Endpoint>, node_id: u32) -> BTreeSet<u32> {
    let local = endpoints.filter(|endpoint| endpoint.node_id == node_id && address(endpoint).is_some());
    local.map(Endpoint::policy_identity).collect()
}

fn known_identities(rest: &Assignment) -> BTreeSet<u32> {
    let named = rest.policies.iter().flat_map(|policy| &policy.rules).flat_map(|rule| &rule.identities).copied();
    rest.identities.iter().map(|identity| identity.id).chain(named).filter(|id| *id != 0).collect()
}

/// The endpoints of all hosts, the gateway, the DNS server, and the address from which a container appears to reach itself.
fn infrastructure(rest: &Assignment, others: &OtherNodes) -> Vec<(u32, Identity)> {
    let flagged = |flags: u32| Identity { flags, ..Identity::default() };
    let of_host = |node: &Node| {
        let restricted = others.identities.get(&node.id).map(|id| Identity { id: *id, ..Identity::default() });
        Some((ip_be(overlay_address(node)?.octets()), restricted.unwrap_or(flagged(IDENTITY_HOST))))
    };
    let dns_ip_be = rest.fleet.as_ref().and_then(|fleet| parse_be(&fleet.dns_ip)).unwrap_or(DNS_IP_BE);
    let fixed = [(GATEWAY_IP_BE, IDENTITY_HOST), (HAIRPIN_IP_BE, IDENTITY_HOST), (dns_ip_be, IDENTITY_DNS)];
    rest.nodes.iter().filter_map(of_host).chain(fixed.map(|(ip_be, flags)| (ip_be, flagged(flags)))).collect()
}
