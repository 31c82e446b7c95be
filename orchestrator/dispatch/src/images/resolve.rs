//! Resolves tags and checks credentials through the hosts' engines, which have the proxies and certificates that pulls use.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::stream::{self, FuturesUnordered, StreamExt};
use remuda_api::assignment::Registry;
use remuda_api::image::{LoginCheck, Resolution, ResolveOrder, Resolved, is_digest};
use remuda_api::link::{FrameKind, OrderKind};
use remuda_api::resource::HostState;
use remuda_decide::state::{Node, State};
use tokio::time::{Instant, sleep, sleep_until};

use super::pin::{Unresolved, supports_images};
use crate::orders::Orders;

/// A deployment waits this long for one tag.
const TAG_TIMEOUT: Duration = Duration::from_secs(6);
/// A login waits this long for the registry.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(15);
/// The limit for all tags of a stack. Clients wait 30 s for a response.
const STACK_TIMEOUT: Duration = Duration::from_secs(20);
/// If a host has no result after this long, the next one is asked as well.
const NEXT_HOST_DELAY: Duration = Duration::from_millis(2_500);
/// Hosts asked per tag. Each request can count against the registry's rate limit.
const HOSTS_MAX: usize = 3;
/// Tags resolved concurrently. An agent serves 64 sessions.
const CONCURRENT_MAX: usize = 16;

/// The digest of each image, or why there is none. Empty if no agent of the fleet can resolve tags.
pub async fn all(
    orders: &Orders,
    state: &State,
    tags: Vec<ResolveOrder>,
) -> BTreeMap<String, Result<Resolved, Unresolved>> {
    if !state.nodes.values().any(|node| supports_images(node) && remuda_decide::runtime::has_engine(node)) {
        return BTreeMap::new();
    }
    let (hosts, deadline) = (&hosts(state), Instant::now() + STACK_TIMEOUT);
    let resolve = |tag: ResolveOrder| async move {
        let order = OrderKind::Resolve(tag.clone());
        let answer = on_any(orders, hosts, &order, deadline.min(Instant::now() + TAG_TIMEOUT)).await;
        (tag.image, resolved(answer))
    };
    stream::iter(tags).map(resolve).buffer_unordered(CONCURRENT_MAX).collect().await
}

/// Asks the registry whether it accepts the credentials. Fails if no host gets an answer from it.
pub async fn check_login(orders: &Orders, state: &State, login: Registry) -> Result<LoginCheck, String> {
    let order = OrderKind::CheckLogin(login);
    let (_, json) = on_any(orders, &hosts(state), &order, Instant::now() + LOGIN_TIMEOUT).await?;
    serde_json::from_slice(&json).map_err(|error| error.to_string())
}

/// The node IDs and names of the hosts to ask.
fn hosts(state: &State) -> Vec<(u32, String)> {
    let is_ready = |node: &&Node| {
        !node.facts.engine.is_empty() && state.live.get(&node.id).is_some_and(|live| live.state == HostState::Ready)
    };
    let capable = state.nodes.values().map(|node| &**node).filter(|node| supports_images(node));
    capable.filter(is_ready).take(HOSTS_MAX).map(|node| (node.id, node.name.clone())).collect()
}

/// The name of a host, and its answer as JSON.
type Answer = Result<(String, Vec<u8>), String>;

fn resolved(answer: Answer) -> Result<Resolved, Unresolved> {
    let (host, json) = answer?;
    match serde_json::from_slice(&json).map_err(|error| format!("host {host}: {error}"))? {
        Resolution::Found(found) if is_digest(&found.digest) => Ok(found),
        Resolution::Found(_) => Err("the registry did not return a SHA-256 digest".into()),
        Resolution::Rejected(why) => Err(why.into()),
        Resolution::Unauthorized(why) => Err(Unresolved { why, is_unauthorized: true }),
        Resolution::Local => Err(Unresolved::from(format!(
            "it was built or loaded on host {host}; use `remuda image push` to send one image to all hosts, or \
             `pull_policy: always` to use the registry's image"
        ))),
    }
}

async fn on_any(orders: &Orders, hosts: &[(u32, String)], order: &OrderKind, deadline: Instant) -> Answer {
    let (mut hosts, mut asked) = (hosts.iter(), FuturesUnordered::new());
    let mut error = "no host with Docker is ready".to_owned();
    loop {
        if let Some(host) = hosts.next() {
            asked.push(on_host(orders, host, order));
        }
        tokio::select! {
            result = asked.next() => match result {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(why)) => error = why,
                None => return Err(error),
            },
            () = sleep(NEXT_HOST_DELAY) => {}
            () = sleep_until(deadline) => return Err("the registry did not respond in time".into()),
        }
    }
}

/// An error means that another host may do better.
async fn on_host(orders: &Orders, (node_id, name): &(u32, String), order: &OrderKind) -> Answer {
    let failed = |why: String| format!("host {name}: {why}");
    let session = orders.open(*node_id, order.clone()).await;
    match session.map_err(|error| failed(error.to_string()))?.next().await {
        Some(FrameKind::Stdout(json)) => Ok((name.clone(), json)),
        Some(FrameKind::Error(why)) => Err(failed(why)),
        _ => Err(failed("the agent disconnected".into())),
    }
}
