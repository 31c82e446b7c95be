//! `/metrics`, `/healthz` and `/readyz`: text over HTTP/1.1, by default on the loopback address.

mod balance;
mod catalog;
mod endpoint;
mod floating;
mod metrics;
mod snapshot;
mod tunnel;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use anyhow::Context;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::StatusCode;
use remuda_abi::addr::METRICS_PORT;
use remuda_agent_model::shown::Shown;
use remuda_sys::metrics::Scrape;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_stream::wrappers::TcpListenerStream;

use self::endpoint::{Page, text};
use self::snapshot::Snapshot;
use crate::admin::rss_bytes;
use crate::handles::Agent;
use crate::reconcile::Parts;
use crate::see;

/// Returns the resource usage, and the task that measures it.
pub(crate) fn measure(
    shown: watch::Receiver<Arc<Shown>>,
    parts: &Parts,
) -> (remuda_agent_stats::Latest, BoxFuture<'static, ()>) {
    let ((publish, latest), runtimes) = (watch::channel(Arc::default()), parts.runtimes.clone());
    let oom_exits = Box::new(move |name: &str| runtimes.oom_exits(name));
    (latest, remuda_agent_stats::run(shown, parts.uplinks.clone(), oom_exits, publish).boxed())
}

/// All metrics of this agent.
pub(crate) async fn scrape(agent: &Agent) -> Scrape {
    let shown = agent.shown.borrow().clone();
    let stats = crate::ingress::stats(&shown, &agent.parts.runtimes).await;
    let mut scrape = snapshot(agent).await.scrape();
    stats.iter().for_each(|stats| stats.write(&mut scrape));
    remuda_agent_stats::metrics::add(&mut scrape, &agent.stats.borrow());
    scrape
}

/// Binds the address that the operator chose.
pub(crate) async fn listen(address: SocketAddr) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address} (--metrics-listen)"))
}

/// Serves on the default address until the agent ends. If the port is in use, the agent reports a problem and runs on.
pub async fn serve(agent: Agent) {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, METRICS_PORT));
    match TcpListener::bind(address).await {
        Ok(listener) => serve_on(listener, agent).await,
        Err(error) => {
            let what = format!(
                "cannot listen on {address}: {error}; free the port or set --metrics-listen, then restart the agent"
            );
            agent.parts.problems.set("metrics", what);
        }
    }
}

/// Serves on `listener` until the agent ends.
pub(crate) async fn serve_on(listener: TcpListener, agent: Agent) {
    endpoint::serve(TcpListenerStream::new(listener), move |path| answer(path, agent.clone())).await;
}

/// Serves the probes of an agent that is alive but has no dataplane. `status` explains why it is not ready.
pub(crate) async fn serve_probes(
    address: SocketAddr,
    status: impl Fn() -> String + Clone + Send + 'static,
) -> anyhow::Result<()> {
    let answer = move |path: String| {
        std::future::ready(match path.as_str() {
            "/healthz" => text(StatusCode::OK, "ok\n"),
            _ => text(StatusCode::SERVICE_UNAVAILABLE, status() + "\n"),
        })
    };
    endpoint::serve(TcpListenerStream::new(listen(address).await?), answer).await;
    Ok(())
}

async fn answer(path: String, agent: Agent) -> Page {
    match path.as_str() {
        "/metrics" => endpoint::metrics(scrape(&agent).await),
        "/healthz" => match agent.health.fault() {
            None => text(StatusCode::OK, "ok\n"),
            Some(fault) => text(StatusCode::SERVICE_UNAVAILABLE, fault + "\n"),
        },
        "/readyz" => {
            let (status, body) = ready(&agent);
            text(status, body)
        }
        _ => text(StatusCode::NOT_FOUND, "try /metrics, /healthz or /readyz\n"),
    }
}

/// Ready: everything this host was told is done.
fn ready(agent: &Agent) -> (StatusCode, String) {
    let shown = agent.shown.borrow();
    // A node that cannot connect new pods must stop a rolling upgrade.
    if let Some(problem) = agent.parts.problems.get(crate::cni::INSTALL_PROBLEM) {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("{}: {problem}\n", crate::cni::INSTALL_PROBLEM));
    }
    // The same holds for an agent that has not reached the API server since it started.
    let is_current = shown.synced || !agent.options.is_kubernetes();
    let is_ready = is_current && shown.desired.is_some() && shown.generation == shown.wanted_generation;
    let text = format!("generation {} of {}\n", shown.generation, shown.wanted_generation);
    (if is_ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, text)
}

async fn snapshot(agent: &Agent) -> Snapshot {
    let shown = agent.shown.borrow().clone();
    // In its own statement, so that the lock is released before `refusals` takes it.
    let dns = agent.parts.names.lock().await.stats();
    Snapshot {
        shown,
        problems: agent.parts.problems.lines().len(),
        resident_bytes: rss_bytes(),
        counters: agent.counters().await.unwrap_or_default().into_iter().collect(),
        traffic: see::all_traffic(&agent.observer()).await,
        refusals: agent.refusals().await,
        ring_arena: agent.ring_arena().await,
        uplinks: agent.xdp().await,
        flow_rates: agent.flow_rates,
        snat_failures: crate::kernel::nat_failures().ok(),
        peers: agent.peers.clone(),
        balance: agent.loads.measured(),
        dns,
        freshness: agent.parts.freshness.clone(),
    }
}
