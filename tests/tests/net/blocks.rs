//! The agent's changes to the maps of blocked networks, as a real client sees them.

use std::net::UdpSocket;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use remuda_agent::action::FrontendKey;
use remuda_agent::kernel::live::LiveMaps;
use remuda_lab::{netns, wait_for};
use remuda_tests::talk::{Mirror, ask_udp};

use crate::pair::{Pair, backend_id, frontend, underlay};

const LIMIT: Duration = Duration::from_secs(60);
const FOR_GOOD: Option<u64> = Some(0);
const CLIENT: &str = "192.0.2.100/32";
const SUBNET: &str = "192.0.2.0/24";

/// Makes the changes as a freshly started agent, and returns the networks that the maps then hold.
fn change(pair: &Pair, changes: &[(&str, Option<u64>)]) -> Result<Vec<String>> {
    let changes: Vec<_> = changes.iter().map(|(network, expiry)| (network.parse().unwrap(), *expiry)).collect();
    let held =
        pair.agent(1, async |mut kernel| kernel.change_blocks(&changes).and_then(|()| kernel.blocked_networks()))??;
    let mut held: Vec<_> = held.iter().map(ToString::to_string).collect();
    held.sort();
    Ok(held)
}

#[test]
fn blocks_count_their_hits_outlive_the_agent_and_expire_without_it() -> Result<()> {
    let pair = Pair::new(161)?;
    // A host that has just booted gets its blocks first.
    assert_eq!(change(&pair, &[(SUBNET, FOR_GOOD), ("2001:db8::/64", FOR_GOOD)])?, [SUBNET, "2001:db8::/64"]);
    pair.up()?;
    let _mirror = Mirror::start(&pair.container(1, 1), "web", "0.0.0.0:80".parse()?)?;
    pair.apply(1, &[frontend(FrontendKey::Published { protocol: 17, port: 8080 }, 8, 80, &[backend_id(1, 1)])])?;
    let (maps, to) = (LiveMaps::of_node(pair.node_id(1)), format!("{}:8080", underlay(1)));
    let client = netns::inside(&pair.client(), || UdpSocket::bind("0.0.0.0:0"))??;
    let send_until = |expected: &[(&str, u64)]| {
        client.send_to(b"?", &to)?;
        wait_for(&format!("the hits are {expected:?}"), LIMIT, || {
            let mut hits: Vec<_> = maps.block_hits()?.iter().map(|(network, n)| (network.to_string(), *n)).collect();
            hits.sort();
            Ok(hits.iter().map(|(network, n)| (network.as_str(), *n)).eq(expected.iter().copied()).then_some(()))
        })
    };
    send_until(&[(SUBNET, 1)])?;
    let in_an_hour_ms = UNIX_EPOCH.elapsed()?.as_millis() as u64 + 3_600_000;
    change(&pair, &[(SUBNET, Some(in_an_hour_ms)), (CLIENT, FOR_GOOD)])?;
    send_until(&[(SUBNET, 1), (CLIENT, 1)])?;

    // A wide removal rebuilds the filter, and removing what is absent leaves the wider block alone.
    let removals = [("192.0.0.0/3", FOR_GOOD), ("192.0.0.0/3", None), (CLIENT, None), ("192.0.2.0/25", None)];
    assert_eq!(change(&pair, &removals)?, [SUBNET, "2001:db8::/64"]);
    send_until(&[(SUBNET, 2)])?;
    let sources = maps.sources()?;
    let found: Vec<_> = sources.iter().map(|one| (one.client.to_string(), one.is_blocked, one.rejected)).collect();
    assert_eq!(found, [(CLIENT.to_owned(), true, 3)]);

    change(&pair, &[(SUBNET, Some(UNIX_EPOCH.elapsed()?.as_millis() as u64 + 1000))])?;
    let answer = wait_for("the block expires", LIMIT, || Ok(ask_udp(&pair.client(), &to).ok()))?;
    assert_eq!(answer.server, "web");
    Ok(())
}
