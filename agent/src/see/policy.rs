//! Network policy in a trace: the steps that its look-ups stand for, and the rule that decides.

use std::net::Ipv4Addr;

use remuda_abi::addr::{Ip6, PROTO_ICMP, ip_be};
use remuda_abi::names::map;
use remuda_abi::netpolicy::{
    ACTION_ALLOW, ACTION_AUDIT, ACTION_DENY, IDENTITY_DNS, IDENTITY_FORWARDED, IDENTITY_HOST, Identity, IdentityPrefix,
    KIND_IDENTITY, KIND_NAMED4, KIND_NAMED6, KIND_PORT, KIND_RANGE4, RuleKey, RulePrefix, Ruling, TABLE_CLOSED,
    TABLE_OPEN, port_number,
};
use remuda_ebpf::live::{Live, Note, value_of};
use remuda_ebpf::tables::PolicyTables as _;

use super::names::{Names, ip_of};
use crate::kernel::live::LiveMaps;

/// Whether policy denies a container's pings to outside addresses that no rule names.
pub(super) fn restricts_egress(node_id: u16, ip: Ipv4Addr) -> bool {
    let maps = Live::new(LiveMaps::of_node(node_id));
    let table = maps.identity(ip_be(ip.octets())).map_or(TABLE_OPEN, |identity| identity.egress_table);
    let class = maps.rule(&RuleKey { table, kind: KIND_RANGE4, data: Ip6::NONE });
    table != TABLE_OPEN && !Ruling(maps.rule(&RuleKey::port(table, class, port_number(PROTO_ICMP, 0)))).is_allowed()
}

/// Whether the note is bookkeeping that does not explain the verdict.
pub(super) fn is_silent(note: &Note) -> bool {
    match note {
        Note::Asked { map: map::POLICY_RULES, key, value } => {
            match value_of::<RulePrefix>(key).map(|prefix| prefix.key.kind) {
                Some(KIND_PORT) => false,
                Some(KIND_NAMED4 | KIND_NAMED6) => value.is_none(),
                _ => true,
            }
        }
        Note::Wrote { map, .. } => [map::POLICY_FLOWS4, map::POLICY_FLOWS6, map::CONNECTIONS].contains(map),
        _ => false,
    }
}

/// The description of a look-up in one of the policy maps.
pub(super) fn step(name: &str, key: &[u8], value: Option<&[u8]>, names: &Names) -> Option<String> {
    if name == map::POLICY_IDS {
        let address = names.address(ip_of(value_of::<IdentityPrefix>(key)?.ip_be));
        return Some(format!("{address} {}", value.and_then(value_of).map_or("has no policy identity", identity)));
    }
    if name != map::POLICY_RULES {
        return None;
    }
    if value_of::<RulePrefix>(key)?.key.kind != KIND_PORT {
        return Some("DNS returned this address for a name in a rule".to_owned());
    }
    Some(describe(Ruling(value.and_then(value_of).unwrap_or(0)), names))
}

fn identity(identity: Identity) -> &'static str {
    let tables = [identity.egress_table, identity.ingress_table];
    match (identity.flags, tables) {
        (IDENTITY_HOST, _) => "is a host, whose connections no ingress rule restricts",
        (IDENTITY_DNS, _) => "is the DNS server, to which no rule applies",
        (IDENTITY_FORWARDED, _) => "stands for clients that a host forwards",
        _ if identity.endpoint_id == 0 => "has a policy identity; its own rules are not enforced here",
        _ if tables.contains(&TABLE_CLOSED) => "has rules that do not fit into the policy map",
        (_, [TABLE_OPEN, TABLE_OPEN]) => "has no rules",
        (_, [TABLE_OPEN, _]) => "has ingress rules",
        (_, [_, TABLE_OPEN]) => "has egress rules",
        _ => "has ingress and egress rules",
    }
}

pub(super) fn describe(ruling: Ruling, names: &Names) -> String {
    match (ruling.action(), names.rule(ruling.rule_id())) {
        (ACTION_ALLOW, None) => "no rule of this direction denies the connection".to_owned(),
        (ACTION_ALLOW, Some(rule)) => format!("allowed by rule {rule}"),
        (ACTION_AUDIT, Some(rule)) => format!("rule {rule} would deny the connection, but is in audit mode"),
        (ACTION_DENY, Some(rule)) => format!("denied by rule {rule}"),
        _ => "the policy map has no entry for the connection".to_owned(),
    }
}

/// The strictest ruling that names a rule. Of equal ones, the last counts.
pub(super) fn deciding(notes: &[Note]) -> Option<Ruling> {
    let (mut rulings, mut flags) = (Vec::new(), 0);
    // Whether the last class was found by an identity, and whether the one before was found by an address.
    let (mut is_by_identity, mut follows_address) = (true, false);
    for note in notes {
        let Note::Asked { map, key, value } = note else { continue };
        if *map == map::POLICY_IDS {
            flags |= value.as_deref().and_then(value_of).map_or(0, |identity: Identity| identity.flags);
        }
        let Some(prefix) = value_of::<RulePrefix>(key).filter(|_| *map == map::POLICY_RULES) else { continue };
        if prefix.key.kind != KIND_PORT {
            is_by_identity = prefix.key.kind == KIND_IDENTITY;
            continue;
        }
        let ruling = Ruling(value.as_deref().and_then(value_of).unwrap_or(0));
        // At a published port, a table is consulted by address and then by identity.
        let by_address = rulings.pop_if(|_| follows_address && is_by_identity);
        rulings.push(by_address.map_or(ruling, |by_address| Ruling::at_published_port(by_address, ruling, flags)));
        follows_address = !is_by_identity;
    }
    rulings.into_iter().rev().filter(|ruling| ruling.rule_id() != 0).min_by_key(|ruling| ruling.action())
}
