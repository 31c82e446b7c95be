//! The latency of a client with a valid key while others send 1,000 wrong credentials per second.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::task::JoinSet;

use super::world::{World, status};

const RATE_PER_S: u32 = 1_000;
const CLIENTS: u8 = 50;
const PHASE: Duration = Duration::from_secs(2);

/// In the format of `remuda_tests::figure`.
fn figure(name: &str, value: f64, unit: &str) {
    let _ = writeln!(std::io::stderr(), "\nremuda-figure: {name}\t{value:.2}\t{unit}");
}

async fn p99_ms(world: &World) -> f64 {
    let (began, mut samples) = (Instant::now(), Vec::new());
    while began.elapsed() < PHASE {
        let sent = Instant::now();
        assert_eq!(status(&world.fleet.api, "GET", "/v1/stacks").await, 200);
        samples.push(sent.elapsed());
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    samples.sort();
    samples[samples.len() * 99 / 100].as_secs_f64() * 1000.0
}

/// Alternates between a wrong password and a wrong key.
async fn guess(client: reqwest::Client, base: String, index: u8, count: Arc<AtomicU32>) {
    let gap = Duration::from_secs(1) / RATE_PER_S;
    let mut ticks = tokio::time::interval_at((Instant::now() + gap * index.into()).into(), gap * CLIENTS.into());
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let mut requests = JoinSet::new();
    for is_password in [true, false].into_iter().cycle() {
        ticks.tick().await;
        let request = match is_password {
            true => client.post(format!("{base}/v1/login")).json(&json!({"user": "ann", "password": "wrong"})),
            false => client.get(format!("{base}/v1/stacks")).bearer_auth("remuda_key_wrong"),
        };
        requests.spawn(request.send());
        while let Some(response) = requests.try_join_next() {
            assert!([401, 429].contains(&response.unwrap().unwrap().status().as_u16()));
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_valid_key_is_served_during_a_flood_of_wrong_credentials() {
    let world = World::start().await;
    world.add_user("ann", "member").await;
    let quiet_ms = p99_ms(&world).await;
    figure("API p99 without a flood", quiet_ms, "ms");
    for (name, sources) in [("one address", 1), ("50 addresses", CLIENTS)] {
        let (count, mut flood) = (Arc::new(AtomicU32::new(0)), JoinSet::new());
        for index in 0..CLIENTS {
            let client = world.client_at([127, 3, sources, 1 + index % sources]);
            flood.spawn(guess(client, world.fleet.api.base.clone(), index, count.clone()));
        }
        // The clients connect meanwhile.
        p99_ms(&world).await;
        count.store(0, Ordering::Relaxed);
        let flooded_ms = p99_ms(&world).await;
        assert!(flood.try_join_next().is_none(), "a wrong credential was not rejected");
        figure(
            &format!("wrong credentials from {name}"),
            f64::from(count.load(Ordering::Relaxed)) / PHASE.as_secs_f64(),
            "/s",
        );
        figure(&format!("API p99 in a flood from {name}, relative"), flooded_ms / quiet_ms, "x");
    }
}
