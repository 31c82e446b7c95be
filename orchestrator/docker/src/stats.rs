//! A container's resource usage. Agents report rates, and Docker has counters, so these count from the request on.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures::{StreamExt, stream};
use http::{Method, Response, StatusCode};
use remuda_api::moment::rfc3339;
use remuda_api::stats::{SAMPLE_INTERVAL_MS, UsageRow};
use serde_json::{Value, json};

use crate::backend::{Backend, Call};
use crate::error::{Error, Result, with_headers};
use crate::request::Target;
use crate::view::{View, task_container};

/// Docker sends one message per second.
const INTERVAL: Duration = Duration::from_secs(1);
/// A new container is measured within two of the agent's intervals.
const ATTEMPTS_MAX: u64 = 4 * SAMPLE_INTERVAL_MS / 1_000;
const MESSAGES_PER_SAMPLE: u64 = SAMPLE_INTERVAL_MS.div_ceil(1_000);

struct Meter {
    backend: Arc<dyn Backend>,
    key: String,
    task_id: String,
    /// The fields that do not change.
    identity: Value,
    cores: u64,
    host_memory_bytes: u64,
    totals: Totals,
    /// The last measurement, which is repeated until the next one is due.
    row: Option<UsageRow>,
}

#[derive(Clone, Copy, Default)]
struct Totals {
    seconds: u64,
    cpu_ns: u64,
    rx_bytes: u64,
    tx_bytes: u64,
}

pub(crate) async fn open(backend: Arc<dyn Backend>, wanted: &str, target: &Target<'_>) -> Result<Response<Body>> {
    let state = backend.state();
    let task = task_container::find(View::of(&state, &*backend), wanted)?;
    let host = state.nodes.get(&task.node_id).map(|node| &node.facts);
    let mut meter = Meter {
        key: task.current_record().map(|container| container.name.clone()).unwrap_or_default(),
        task_id: task.id.clone(),
        identity: json!({"id": task.container_id(), "name": format!("/{}", task.name())}),
        cores: host.map_or(1, |host| host.cpu_milli.div_ceil(1_000).max(1)),
        host_memory_bytes: host.map_or(0, |host| host.memory_bytes),
        totals: Totals::default(),
        row: None,
        backend: backend.clone(),
    };
    // As in Docker, a container that is not running has a message without figures.
    let first = meter.next().await?.unwrap_or_else(|| format!("{}\n", meter.identity));
    if target.text("stream").is_some() && !target.flag("stream") {
        return Ok(with_headers(StatusCode::OK, "application/json", Body::from(first)));
    }
    let rest = stream::try_unfold(meter, |mut meter| async move {
        tokio::time::sleep(INTERVAL).await;
        let message = meter.next().await.map_err(|error| axum::Error::new(error.message))?;
        Ok::<_, axum::Error>(message.map(|message| (message, meter)))
    });
    Ok(with_headers(StatusCode::OK, "application/json", Body::from_stream(stream::iter([Ok(first)]).chain(rest))))
}

impl Meter {
    /// None if the container is not running.
    async fn next(&mut self) -> Result<Option<String>> {
        for _ in 0..ATTEMPTS_MAX {
            let Some(name) = self.running_name() else { return Ok(None) };
            let is_due = self.totals.seconds < 2 || self.totals.seconds.is_multiple_of(MESSAGES_PER_SAMPLE);
            if is_due {
                let call = Call::new(Method::GET, format!("/v1/stats?container={name}"));
                let answer = call.send(&*self.backend).await?;
                self.row = serde_json::from_value(answer["rows"][0].clone()).ok();
            }
            if let Some(row) = self.row.take() {
                let message = self.message(&row);
                self.row = Some(row);
                return Ok(Some(format!("{message}\n")));
            }
            tokio::time::sleep(INTERVAL).await;
        }
        let message = "the container's host reports no measurement: `remuda stats` shows why".to_owned();
        Err(Error { status: StatusCode::SERVICE_UNAVAILABLE, message })
    }

    fn running_name(&self) -> Option<String> {
        let state = self.backend.state();
        let task = task_container::follow(&state, &self.key, &self.task_id)?;
        let container = task.current_record().filter(|_| task.status(&state) == "running")?;
        Some(state.public_name(container).into_owned())
    }

    /// Adds one second at the rates of `row`.
    fn message(&mut self, row: &UsageRow) -> Value {
        let (before, usage, now_ms) = (self.totals, &row.usage, self.backend.now_ms());
        self.totals = Totals {
            seconds: before.seconds + 1,
            cpu_ns: before.cpu_ns.saturating_add((usage.cpu_cores * 1e9) as u64),
            rx_bytes: before.rx_bytes.saturating_add(usage.rx_bytes_per_second),
            tx_bytes: before.tx_bytes.saturating_add(usage.tx_bytes_per_second),
        };
        let cpu = |totals: Totals| {
            let system_ns = totals.seconds.saturating_mul(self.cores).saturating_mul(1_000_000_000);
            json!({"cpu_usage": {"total_usage": totals.cpu_ns}, "system_cpu_usage": system_ns, "online_cpus": self.cores})
        };
        json!({
            "id": self.identity["id"],
            "name": self.identity["name"],
            "read": rfc3339(now_ms),
            "preread": rfc3339(now_ms.saturating_sub(1_000)),
            "cpu_stats": cpu(self.totals),
            "precpu_stats": cpu(before),
            "memory_stats": {"usage": usage.memory_bytes, "limit": row.memory_limit_bytes.unwrap_or(self.host_memory_bytes)},
            "networks": {"eth0": {"rx_bytes": self.totals.rx_bytes, "tx_bytes": self.totals.tx_bytes}},
            "pids_stats": {},
            "blkio_stats": {},
        })
    }
}
