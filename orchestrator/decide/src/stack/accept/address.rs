//! External addresses: what may be one. Everything wrong with a wish, at once.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::IpNetwork;
use remuda_api::assignment::floating::{ADDRESSES_MAX as FLOATING_MAX, FEATURE};
use remuda_api::resource::FieldError;

use super::{Faults, shown};
use crate::network::floating::subnet_of;
use crate::publish::DNS_IP;
use crate::state::State;

/// A bound on what every host holds.
const ADDRESSES_MAX: usize = 1_000;

/// The addresses, or what is wrong with each.
pub fn add(state: &State, wanted: &[String]) -> Result<BTreeSet<IpAddr>, Vec<FieldError>> {
    check(state, wanted, free)
}

/// The same for floating addresses. These may be external addresses already.
pub fn announce(state: &State, wanted: &[String]) -> Result<BTreeSet<IpAddr>, Vec<FieldError>> {
    let mut faults = Faults::default();
    if state.fleet.floating_ips.len() + wanted.len() > FLOATING_MAX {
        faults.add("addresses", format!("the limit is {FLOATING_MAX} announced addresses: remove some first"));
    }
    if !state.nodes.is_empty() && !state.nodes.keys().any(|id| state.has_feature(*id, FEATURE)) {
        faults.add("announce", "no host can announce an address: upgrade the agents first");
    }
    if faults.list.is_empty() { check(state, wanted, free_to_announce) } else { Err(faults.list) }
}

fn free_to_announce(state: &State, ip: IpAddr) -> Result<(), String> {
    if ip.is_ipv4() && !state.nodes.is_empty() && state.nodes.values().all(|node| node.is_ipv6_only()) {
        return Err(format!("no host can announce {ip}, because every host has only IPv6: use an IPv6 address"));
    }
    if state.fleet.floating_ips.contains(&ip) {
        return Err(format!("{ip} is already announced; `remuda address ls` shows by which host"));
    }
    // RFC 3021: a /31 has neither a network nor a broadcast address.
    let is_reserved = |subnet: &IpNetwork| {
        ip.is_ipv4() && subnet.prefix() < 31 && [subnet.network(), subnet.broadcast()].contains(&ip)
    };
    match state.nodes.values().find_map(|node| subnet_of(node, ip).filter(is_reserved)) {
        Some(subnet) => Err(format!("{ip} is the network or broadcast address of {subnet}: use a host address")),
        None if state.fleet.external_ips.contains(&ip) => Ok(()),
        None => free(state, ip),
    }
}

fn check(
    state: &State,
    wanted: &[String],
    free: fn(&State, IpAddr) -> Result<(), String>,
) -> Result<BTreeSet<IpAddr>, Vec<FieldError>> {
    let mut faults = Faults::default();
    let mut accepted = BTreeSet::new();
    if wanted.is_empty() {
        faults.add("addresses", "is empty: list at least one address");
    }
    if state.fleet.external_ips.len() + wanted.len() > ADDRESSES_MAX {
        faults.add("addresses", format!("the limit is {ADDRESSES_MAX} external addresses: remove some first"));
        return Err(faults.list);
    }
    for (index, text) in wanted.iter().enumerate() {
        let judged = parse(text).and_then(|ip| free(state, ip).map(|()| ip));
        match judged {
            Ok(ip) if accepted.insert(ip) => {}
            Ok(ip) => faults.add(format!("addresses[{index}]"), format!("{ip} is listed twice")),
            Err(why) => faults.add(format!("addresses[{index}]"), why),
        }
    }
    if faults.list.is_empty() { Ok(accepted) } else { Err(faults.list) }
}

/// An address that somebody outside can dial. Errors in words.
pub fn parse(text: &str) -> Result<IpAddr, String> {
    let ip: IpAddr = text.trim().parse().map_err(|_| {
        format!("`{}` is not an IP address: use a value such as 203.0.113.10 or 2001:db8::10", shown(text))
    })?;
    let is_dialled = match ip {
        IpAddr::V4(ip) => is_dialled(ip),
        IpAddr::V6(ip) => is_dialled6(ip),
    };
    if is_dialled {
        Ok(ip)
    } else {
        Err(format!("{ip} is not reachable by external clients: use a routable unicast address"))
    }
}

fn is_dialled(ip: Ipv4Addr) -> bool {
    let first = ip.octets()[0];
    first != 0 && first < 224 && !ip.is_loopback() && !ip.is_link_local()
}

/// `::/32` holds loopback, and IPv4 addresses in disguise.
fn is_dialled6(ip: Ipv6Addr) -> bool {
    ip.segments()[..2] != [0, 0] && !ip.is_multicast() && !ip.is_unicast_link_local()
}

/// Nobody of the fleet has it.
fn free(state: &State, ip: IpAddr) -> Result<(), String> {
    if state.fleet.external_ips.contains(&ip) {
        return Err(format!("{ip} is already an external address; `remuda address ls` lists them"));
    }
    if ip.is_ipv6() && state.fleet.prefix6.is_none() {
        return Err(format!("{ip}: IPv6 is not enabled in this fleet: start the server with `--ipv6-prefix auto`"));
    }
    let of = |pools: &[ipnetwork::Ipv4Network]| pools.iter().copied().map(IpNetwork::from).collect::<Vec<_>>();
    let prefix6 = state.fleet.prefix6.into_iter().map(IpNetwork::from).collect();
    let pools = [
        ("overlay pool", of(&state.fleet.overlay_pools)),
        ("VIP pool", of(&state.fleet.vip_pools)),
        ("IPv6 prefix", prefix6),
    ];
    for (kind, pools) in pools {
        if let Some(pool) = pools.iter().find(|pool| pool.contains(ip)) {
            return Err(format!(
                "{ip} is in the {kind} {pool}, which is internal to the fleet: use an address outside it"
            ));
        }
    }
    if ip.to_string() == DNS_IP {
        return Err(format!("{ip} is the address of the DNS server on every host"));
    }
    let text = ip.to_string();
    let holder =
        state.nodes.values().find(|node| node.facts.underlay_ip == text || node.facts.frontend_ips.contains(&text));
    match holder {
        Some(node) => Err(format!(
            "{ip} is an address of host {} and already serves published ports: use an address that no host has \
             (add a floating address before assigning it to a host)",
            node.name
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use remuda_api::link::HostFacts;

    use super::*;
    use crate::state::{FleetRecord, Node};

    fn fleet() -> State {
        let facts = HostFacts {
            underlay_ip: "192.0.2.1".into(),
            frontend_ips: vec!["198.51.100.1".into(), "2001:db8:9::1".into()],
            ..HostFacts::default()
        };
        let node = Node { id: 1, name: "h1".into(), facts, ..Node::default() };
        State {
            fleet: Arc::new(FleetRecord {
                overlay_pools: vec!["10.42.0.0/16".parse().expect("a pool")],
                vip_pools: vec!["10.43.0.0/16".parse().expect("a pool")],
                external_ips: [Ipv4Addr::new(203, 0, 113, 9).into()].into(),
                prefix6: Some("fd52:454d:5544::/96".parse().expect("a prefix")),
                ..FleetRecord::default()
            }),
            nodes: [(1, Arc::new(node))].into(),
            ..State::default()
        }
    }

    fn judged(addresses: &[&str]) -> Result<usize, Vec<String>> {
        let wanted: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        let in_words = |faults: Vec<FieldError>| faults.into_iter().map(|fault| fault.message).collect();
        add(&fleet(), &wanted).map(|accepted| accepted.len()).map_err(in_words)
    }

    #[test]
    fn an_external_address_is_one_that_nobody_of_the_fleet_has() {
        assert_eq!(judged(&["203.0.113.10", "203.0.113.11", "2001:db8::10"]), Ok(3));
        for (taken, why) in [
            ("10.42.7.7", "overlay pool 10.42.0.0/16"),
            ("10.43.0.1", "VIP pool 10.43.0.0/16"),
            ("192.0.2.1", "an address of host h1"),
            ("198.51.100.1", "an address of host h1"),
            ("203.0.113.9", "already an external address"),
            ("127.0.0.1", "not reachable by external clients"),
            ("169.254.169.250", "not reachable by external clients"),
            ("224.0.0.1", "not reachable by external clients"),
            ("0.0.0.0", "not reachable by external clients"),
            ("fd52:454d:5544::a2a:5", "IPv6 prefix fd52:454d:5544::/96"),
            ("2001:db8:9:0::1", "an address of host h1"),
            ("::1", "not reachable by external clients"),
            ("::ffff:203.0.113.10", "not reachable by external clients"),
            ("fe80::1", "not reachable by external clients"),
            ("ff02::1", "not reachable by external clients"),
            ("web", "not an IP address"),
        ] {
            let said = judged(&[taken]).expect_err(taken);
            assert!(said[0].contains(why), "{taken}: {said:?}");
        }
    }

    #[test]
    fn a_floating_address_needs_an_upgraded_host_and_may_be_external_already() {
        let mut state = fleet();
        let error = |state: &State, ip: &str| announce(state, &[ip.to_owned()]).err().map(|all| all[0].message.clone());
        assert!(error(&state, "192.0.2.9").unwrap().contains("upgrade"));
        let facts = &mut Arc::make_mut(state.nodes.get_mut(&1).unwrap()).facts;
        (facts.features, facts.subnets) = (vec![FEATURE.into()], vec!["192.0.2.0/24".into()]);
        assert_eq!((error(&state, "192.0.2.9"), error(&state, "203.0.113.9")), (None, None));
        assert!(error(&state, "192.0.2.255").unwrap().contains("broadcast"));
        assert!(error(&state, "192.0.2.1").unwrap().contains("host h1"));
    }

    #[test]
    fn a_fleet_without_ipv6_serves_no_ipv6_address() {
        let mut state = fleet();
        Arc::make_mut(&mut state.fleet).prefix6 = None;
        let said = add(&state, &["2001:db8::10".to_owned()]).expect_err("nobody would answer there");
        assert!(said[0].message.contains("--ipv6-prefix"), "{said:?}");
    }

    #[test]
    fn all_that_is_wrong_is_said_at_once_and_nothing_is_taken() {
        let said = judged(&["203.0.113.10", "203.0.113.10", "10.42.0.1"]).expect_err("two are wrong");
        assert_eq!(said.len(), 2, "{said:?}");
        assert_eq!(judged(&[]).expect_err("nothing is named").len(), 1);
    }
}
