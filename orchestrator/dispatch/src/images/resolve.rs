//! Resolves tags to digests through the hosts' engines, which have the proxies and certificates that pulls use.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::stream::{self, FuturesUnordered, StreamExt};
use remuda_api::image::{Resolution, ResolveOrder, Resolved, is_digest};
use remuda_api::link::{FrameKind, OrderKind};
use remuda_api::resource::HostState;
use remuda_decide::state::{Node, State};
use tokio::time::{Instant, sleep, timeout_at};

use super::pin::supports_images;
use crate::orders::Orders;

/// A deployment waits this long for one tag.
const TAG_TIMEOUT: Duration = Duration::from_secs(6);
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
) -> BTreeMap<String, Result<Resolved, String>> {
    let capable: Vec<&Node> = state.nodes.values().map(|node| &**node).filter(|node| supports_images(node)).collect();
    if !capable.iter().any(|node| remuda_decide::runtime::has_engine(node)) {
        return BTreeMap::new();
    }
    let is_ready = |node: &&Node| {
        !node.facts.engine.is_empty() && state.live.get(&node.id).is_some_and(|live| live.state == HostState::Ready)
    };
    let hosts: Vec<(u32, String)> =
        capable.into_iter().filter(is_ready).take(HOSTS_MAX).map(|node| (node.id, node.name.clone())).collect();
    let (hosts, deadline) = (&hosts, Instant::now() + STACK_TIMEOUT);
    let resolve = |tag: ResolveOrder| async move {
        let result = timeout_at(deadline.min(Instant::now() + TAG_TIMEOUT), on_any(orders, hosts, &tag)).await;
        (tag.image, result.unwrap_or_else(|_| Err("the registry did not respond in time".into())))
    };
    stream::iter(tags).map(resolve).buffer_unordered(CONCURRENT_MAX).collect().await
}

async fn on_any(orders: &Orders, hosts: &[(u32, String)], tag: &ResolveOrder) -> Result<Resolved, String> {
    let (mut hosts, mut asked) = (hosts.iter(), FuturesUnordered::new());
    let mut error = "no host with Docker is ready".to_owned();
    loop {
        if let Some(host) = hosts.next() {
            asked.push(on_host(orders, host, tag));
        }
        tokio::select! {
            result = asked.next() => match result {
                Some(Ok(definite)) => return definite,
                Some(Err(why)) => error = why,
                None => return Err(error),
            },
            () = sleep(NEXT_HOST_DELAY) => {}
        }
    }
}

/// The outer error means that another host may do better.
async fn on_host(
    orders: &Orders,
    (node_id, name): &(u32, String),
    tag: &ResolveOrder,
) -> Result<Result<Resolved, String>, String> {
    let failed = |why: String| format!("host {name}: {why}");
    let session = orders.open(*node_id, OrderKind::Resolve(tag.clone())).await;
    let json = match session.map_err(|error| failed(error.to_string()))?.next().await {
        Some(FrameKind::Stdout(json)) => json,
        Some(FrameKind::Error(why)) => return Err(failed(why)),
        _ => return Err(failed("the agent disconnected".into())),
    };
    match serde_json::from_slice(&json).map_err(|error| failed(error.to_string()))? {
        Resolution::Found(found) if is_digest(&found.digest) => Ok(Ok(found)),
        Resolution::Found(_) => Ok(Err("the registry did not return a SHA-256 digest".into())),
        Resolution::Rejected(why) => Ok(Err(why)),
        Resolution::Local => Ok(Err(format!(
            "it was built or loaded on host {name}; use `remuda image push` to send one image to all hosts"
        ))),
    }
}
