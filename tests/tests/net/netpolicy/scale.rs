//! 250 policies over 10,000 endpoints on one host. `cargo xtask bench policy` collects the figures.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, ensure};
use remuda_abi::names::{PIN_MAPS, PIN_ROOT, map};
use remuda_api::assignment::{Assignment, Delta, Endpoint, Identity, Policy, PolicyRule, Service};
use remuda_lab::{assignment::bare, memory::Memory};
use remuda_tests::agent_loop::{AgentLoop, UNDERLAY};
use remuda_tests::figure::{self, figure};
use remuda_tests::fleet::Fleet;

use super::{LIMIT, allow};

const SERVICES: u32 = 250;
const REPLICAS: u32 = 40;
const FIRST_ID: u32 = 1000;
const NODE_ID: u16 = 31_022;
const WHAT: &str = "250 policies over 10,000 endpoints, remuda";

/// The host runs one replica of every service, so it needs all policies.
fn with_endpoints(mut assignment: Assignment) -> Assignment {
    let address = |first: [u8; 4], n: u32| Ipv4Addr::from_bits(u32::from_be_bytes(first) + n).to_string();
    let service = |n| Service {
        id: FIRST_ID + n,
        stack: "app".into(),
        name: format!("s{n}"),
        vip: address([10, 43, 0, 1], n),
        ..Service::default()
    };
    let endpoint = |n| Endpoint {
        id: FIRST_ID + n,
        name: format!("app-s{}-{n}", n % SERVICES),
        service_id: FIRST_ID + n % SERVICES,
        node_id: if n < SERVICES { 1 } else { 2 },
        ip: if n < SERVICES { address([10, 42, 1, 1], n) } else { address([10, 42, 64, 2], n) },
        serving: true,
        ..Endpoint::default()
    };
    assignment.nodes[0].blocks.push("10.42.1.0/24".into());
    assignment.nodes[1].blocks.push("10.42.64.0/18".into());
    assignment.services = (0..SERVICES).map(service).collect();
    assignment.endpoints = (0..SERVICES * REPLICAS).map(endpoint).collect();
    assignment
}

fn identities() -> Vec<Identity> {
    (0..SERVICES).map(|n| Identity { id: FIRST_ID + n, sets: vec![format!("team:{}", n % 5)] }).collect()
}

/// Each service accepts a fifth of all services on one port, and ten others on a port each.
fn policies(first_port: u32) -> Vec<Policy> {
    let policy = |n: u32| {
        let team = PolicyRule { shared_kinds: vec!["team".into()], ..allow(&format!("s{n}/team"), first_port) };
        let one = |k| PolicyRule {
            identities: vec![FIRST_ID + (n + k) % SERVICES],
            ..allow(&format!("s{n}/{k}"), first_port + k)
        };
        let rules = (1..=10).map(one).chain([team]).collect();
        Policy {
            name: format!("s{n:03}"),
            subjects: vec![FIRST_ID + n],
            rules,
            otherwise: "deny".into(),
            ..Policy::default()
        }
    };
    (0..SERVICES).map(policy).collect()
}

fn entry_count(name: &str) -> Result<usize> {
    let pin = PathBuf::from(PIN_ROOT).join(NODE_ID.to_string()).join(PIN_MAPS).join(name);
    let trie = aya::maps::Map::LpmTrie(aya::maps::MapData::from_pin(pin)?);
    Ok(match name {
        map::POLICY_IDS => aya::maps::LpmTrie::<_, u32, [u32; 6]>::try_from(trie)?.keys().count(),
        _ => aya::maps::LpmTrie::<_, [u32; 6], u64>::try_from(trie)?.keys().count(),
    })
}

#[test]
fn many_policies_are_applied_replaced_and_removed_without_leftovers() -> Result<()> {
    let mut agent = AgentLoop::start("policies", NODE_ID)?;
    agent.tell(with_endpoints(bare(0, &[UNDERLAY.to_string(), "192.0.2.2".into()], 1450)))?;
    agent.reached(1)?;
    let counts = || Ok::<_, anyhow::Error>((entry_count(map::POLICY_IDS)?, entry_count(map::POLICY_RULES)?));
    ensure!(counts()? == (0, 0));
    let mut generation = 1;
    let mut change = |what: &str, delta: Delta| {
        let began = Instant::now();
        agent.change(Delta { from: generation, to: generation + 1, ..delta })?;
        generation += 1;
        agent.reached(generation)?;
        figure(&format!("{WHAT}: {what}"), began.elapsed().as_secs_f64() * 1e3, "ms");
        counts()
    };
    let first =
        change("first applied", Delta { identities: identities(), policies: policies(8000), ..Delta::default() })?;
    ensure!(first.0 > (SERVICES * REPLICAS) as usize && first.1 > 50 * SERVICES as usize, "{first:?}");
    let replaced = change("all replaced", Delta { policies: policies(9000), ..Delta::default() })?;
    ensure!(replaced == first, "{replaced:?} entries after {first:?}");
    change("one changed", Delta { policies: policies(7000)[..1].into(), ..Delta::default() })?;
    let fewer =
        change("an endpoint removed", Delta { removed_endpoints: vec![FIRST_ID + SERVICES], ..Delta::default() })?;
    ensure!(fewer == (first.0 - 1, first.1), "{fewer:?} entries after {first:?}");
    let removed_policies = policies(0).into_iter().map(|policy| policy.name).collect();
    ensure!(change("all removed", Delta { removed_policies, ..Delta::default() })? == (0, 0));
    Ok(())
}

#[test]
#[ignore = "needs --full"]
fn an_agent_holds_many_policies() -> Result<()> {
    let fleet = Fleet::up("policies", 2)?;
    let assignment = with_endpoints(fleet.lab.assignment("h1")?);
    fleet.lab.assign(
        "h1",
        &Assignment { generation: 2, identities: identities(), policies: policies(8000), ..assignment },
    )?;
    fleet.lab.wait_synced("h1", 2, LIMIT)?;
    figure::memory(&format!("{WHAT}: agent"), &Memory::of(fleet.lab.pid("h1")?)?);
    Ok(())
}
