//! Network policy: the agent's tables in the loaded programs and in the library.

mod cache;
mod cost;
mod eviction;
mod flows;
mod forwarded;
mod many_flows;
mod published;
mod random;
mod rules;

use crate::{datapath::*, frame::*, raw, world::*};
use aya::maps::{Array, lpm_trie};
use remuda_abi::{
    counter::DropReason,
    names::map,
    netpolicy::{HOST_POLICY, HOST_POLICY_OUTSIDE, PolicyFlow, PolicyFlowKey},
    tunnel::Kind,
};
use remuda_agent::{netpolicy::HostPolicy, told::Told};
use remuda_api::assignment::{Assignment, Endpoint, Identity, Node, Policy, PolicyPorts, PolicyRule, Service};
use std::net::Ipv4Addr;

const SYN: u8 = 0x02;
const SYN_ACK: u8 = 0x12;
const TCP: u32 = 6;
const UDP: u32 = 17;

/// The identities of C1, C2, ON_H2 and ON_H3.
const ONE: u32 = 1;
const TWO: u32 = 2;
const REMOTE: u32 = 3;
const OTHER: u32 = 4;

fn assignment(policies: Vec<Policy>) -> Assignment {
    let text = |ip: Ip| Ipv4Addr::from(ip).to_string();
    let all = [(ONE, C1_ID, 1, C1), (TWO, C2_ID, 1, C2), (REMOTE, ON_H2_ID, 2, ON_H2), (OTHER, 30, 3, ON_H3)];
    let endpoint =
        |(service_id, id, node_id, ip)| Endpoint { id, service_id, node_id, ip: text(ip), ..Endpoint::default() };
    let service = |(id, vip)| Service { id, vip: text(vip), ..Service::default() };
    let identity = |id: u32| Identity { id, sets: vec![format!("parity:{}", id % 2)] };
    let node = |id| Node { id, blocks: vec![format!("10.42.{id}.0/26")], host_endpoint_id: id, ..Node::default() };
    Assignment {
        node_id: 1,
        nodes: (1..=3).map(node).collect(),
        services: [(ONE, VIP_C1), (TWO, VIP_C2), (REMOTE, VIP_H2)].map(service).into(),
        endpoints: all.map(endpoint).into(),
        identities: (ONE..=OTHER).map(identity).collect(),
        policies,
        ..Assignment::default()
    }
}

/// A policy of one identity that denies what its rules do not allow.
fn only(subject: u32, is_egress: bool, rules: Vec<PolicyRule>) -> Policy {
    let name = format!("{subject}/{}", if is_egress { "egress" } else { "ingress" });
    Policy { name, is_egress, subjects: vec![subject], rules, otherwise: "deny".into(), ..Policy::default() }
}

/// Allows these peers on one TCP and UDP port.
fn allow(peers: &[u32], port: u32) -> PolicyRule {
    let ports = [TCP, UDP].map(|protocol| PolicyPorts { protocol, first: port, last: port }).into();
    PolicyRule {
        name: format!("port {port}"),
        action: "allow".into(),
        identities: peers.into(),
        ports,
        ..Default::default()
    }
}

fn with_policies(policies: Vec<Policy>) -> Datapath {
    let mut d = Datapath::load();
    enforce(&mut d, assignment(policies));
    d
}

/// Replaces the policy in the model and in the maps. Flows stay.
fn enforce(d: &mut Datapath, assignment: Assignment) -> HostPolicy {
    let policy = HostPolicy::default().after(&Told::from(assignment));
    d.model.policy.identities = policy.identities.iter().map(|(ip, identity)| (*ip, *identity)).collect();
    d.model.policy.rules = policy.tables.iter().flat_map(|(number, table)| table.entries(*number)).collect();
    d.model.host.flags &= !(HOST_POLICY | HOST_POLICY_OUTSIDE);
    d.model.host.flags |= if policy.is_on() { HOST_POLICY } else { 0 };
    d.model.host.flags |= if policy.restricts_outside() { HOST_POLICY_OUTSIDE } else { 0 };
    write_policy(d);
    policy
}

fn write_policy(d: &mut Datapath) {
    d.model.policy.epoch += 1;
    [map::POLICY_IDS, map::POLICY_RULES].iter().for_each(|name| raw::clear(d.ebpf.map(name).unwrap()));
    let mut identities =
        lpm_trie::LpmTrie::<_, u32, Raw<_>>::try_from(d.ebpf.map_mut(map::POLICY_IDS).unwrap()).unwrap();
    for (ip_be, identity) in &d.model.policy.identities {
        identities.insert(&lpm_trie::Key::new(32, *ip_be), Raw(*identity), 0).unwrap();
    }
    let mut rules = lpm_trie::LpmTrie::<_, Raw<_>, u64>::try_from(d.ebpf.map_mut(map::POLICY_RULES).unwrap()).unwrap();
    for (prefix, value) in &d.model.policy.rules {
        rules.insert(&lpm_trie::Key::new(prefix.len_bits, Raw(prefix.key)), value, 0).unwrap();
    }
    let mut epoch = Array::<_, u32>::try_from(d.ebpf.map_mut(map::POLICY_EPOCH).unwrap()).unwrap();
    epoch.set(0, d.model.policy.epoch, 0).unwrap();
    Array::<_, Raw<_>>::try_from(d.ebpf.map_mut(map::HOST).unwrap()).unwrap().set(0, Raw(d.model.host), 0).unwrap();
}

/// Does what eviction does to every flow.
fn forget_flows(d: &mut Datapath) {
    d.model.policy.flows.borrow_mut().clear();
    d.model.policy.flows6.borrow_mut().clear();
    [map::POLICY_FLOWS4, map::POLICY_FLOWS6].iter().for_each(|name| raw::clear(d.ebpf.map(name).unwrap()));
    clear_caches(d);
}

fn clear_caches(d: &Datapath) {
    [map::POLICY_CACHE4, map::POLICY_CACHE6].iter().for_each(|name| raw::clear(d.ebpf.map(name).unwrap()));
}

fn age_flows(d: &mut Datapath, ticks: u32) {
    clear_caches(d);
    let age = |flow: &mut PolicyFlow| flow.seen_tick = flow.seen_tick.wrapping_sub(ticks);
    d.model.policy.flows.borrow_mut().values_mut().for_each(age);
    d.rewrite::<PolicyFlowKey, _>(map::POLICY_FLOWS4, age).unwrap();
}

/// Sends an Ethernet frame from the endpoint or host that has `source`. An outside address sends through the host's stack.
fn send(d: &mut Datapath, source: Ip, frame: impl Into<Vec<u8>>) -> Case {
    let mut frame = frame.into();
    let (c1, c2, host) = (d.at.c1, d.at.c2, d.at.remuda0_peer);
    match source {
        C1 => d.from(c1, frame),
        C2 => d.from(c2, frame),
        [10, 42, 2, _] => d.arrives(tunnel(H2, H1, Kind::Overlay, frame[14..].to_vec()).bytes()),
        [10, 42, 3, _] => d.arrives(tunnel(H3, H1, Kind::Overlay, frame[14..].to_vec()).bytes()),
        _ => {
            frame[6..12].copy_from_slice(&d.model.host.endpoint_mac.bytes());
            d.from(host, frame)
        }
    }
}

/// Why the packet was dropped, or `None` if it was forwarded.
#[track_caller]
fn fate(case: &Case) -> Option<DropReason> {
    let reason = DropReason::ALL.iter().copied().find(|reason| case.outcome.counters.contains_key(reason.name()));
    assert_eq!(case.outcome.code, if reason.is_some() { DROPPED } else { REDIRECTED }, "{:?}", case.outcome.counters);
    reason
}

#[track_caller]
fn sent(d: &mut Datapath, frame: Frame) -> Option<DropReason> {
    fate(&send(d, frame.src, frame))
}

fn syn(src: Ip, src_port: u16, dst: Ip, dst_port: u16) -> Frame {
    tcp(src, src_port, dst, dst_port).flags(SYN)
}

const PASSES: Option<DropReason> = None;
const INGRESS: Option<DropReason> = Some(DropReason::PolicyIngress);
const EGRESS: Option<DropReason> = Some(DropReason::PolicyEgress);
