//! What the agent writes: events, load balancer addresses, and the annotations and the network condition of its node.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use kube::Client;
use remuda_api::moment::rfc3339_seconds;
use remuda_sys::clock::now_ms;
use remuda_sys::problems::Problems;
use serde_json::{Value, json};
use tokio::sync::{mpsc, watch};

use super::{RETRY, cause};
use crate::objects::{KEY_ANNOTATION, ROUTING_ANNOTATION, split};
use crate::translate::{StatusWrite, Warning, digest};

const PATCH_PROBLEM: &str = "Kubernetes node status";
const SERVICE_PROBLEM: &str = "Kubernetes service status";
/// Every node reports the same warnings, so each sends only a few per second.
const EVENT_INTERVAL: Duration = Duration::from_millis(200);
/// The attempts for one event. The warning is also in the log.
const EVENT_ATTEMPTS: usize = 8;
/// With its suffix, the name of an event must fit into 253 bytes.
const NAME_PREFIX_MAX: usize = 200;
/// The time for a patch to come back through the watch.
const PATCH_INTERVAL: Duration = Duration::from_secs(1);

/// Creates an event for each warning, until the sender is dropped.
pub(crate) async fn report(client: Client, node_name: String, mut warnings: mpsc::Receiver<Warning>) {
    while let Some(warning) = warnings.recv().await {
        let (path, event) = event(&warning, &node_name, now_ms());
        let mut backoff = RETRY;
        for attempt in 1..=EVENT_ATTEMPTS {
            let Err(error) = send(&client, Method::POST, &path, &event).await else { break };
            let code = if let kube::Error::Api(status) = &error { status.code } else { 0 };
            // The event exists, usually because another node was first.
            if code == 409 {
                break;
            }
            if attempt == EVENT_ATTEMPTS || ((400..500).contains(&code) && code != 429) {
                tracing::warn!("cannot create an event for {} {}: {}", warning.kind.name(), warning.key, cause(&error));
                break;
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
        tokio::time::sleep(EVENT_INTERVAL).await;
    }
}

/// Returns the path and the body. The name follows from the warning, so all nodes together create one event.
fn event(warning: &Warning, node_name: &str, unix_ms: u64) -> (String, Value) {
    let (object_namespace, name) = split(&warning.key);
    let namespace = if object_namespace.is_empty() { "default" } else { object_namespace };
    let prefix = name.get(..NAME_PREFIX_MAX).unwrap_or(name).trim_end_matches(['.', '-']);
    let (group, now) = (warning.kind.group(), rfc3339_seconds(unix_ms));
    let event = json!({
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": { "name": format!("{prefix}.{:016x}", digest(warning)), "namespace": namespace },
        "involvedObject": {
            "apiVersion": if group.is_empty() { "v1".into() } else { format!("{group}/v1") },
            "kind": warning.kind.name(),
            "namespace": object_namespace,
            "name": name,
            "uid": warning.uid,
        },
        "type": "Warning",
        "reason": format!("{:?}", warning.reason),
        "message": warning.message,
        "source": { "component": "remuda-agent", "host": node_name },
        "count": 1,
        "firstTimestamp": now,
        "lastTimestamp": now,
    });
    (format!("/api/v1/namespaces/{namespace}/events"), event)
}

/// A part of this node's object that the agent maintains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NodePatch {
    /// The public key, in hex. Empty if the node does not encrypt.
    WireguardKey(String),
    RoutesNatively(bool),
    /// Some cloud controllers set `NetworkUnavailable` on a new node and leave it to the network plugin to clear.
    NetworkAvailable,
}

impl NodePatch {
    fn body(&self, unix_ms: u64) -> Value {
        let now = rfc3339_seconds(unix_ms);
        match self {
            // A null removes the annotation.
            NodePatch::WireguardKey(key) => {
                json!({ "metadata": { "annotations": { KEY_ANNOTATION: Some(key).filter(|key| !key.is_empty()) } } })
            }
            NodePatch::RoutesNatively(is_on) => {
                json!({ "metadata": { "annotations": { ROUTING_ANNOTATION: is_on.then_some("native") } } })
            }
            NodePatch::NetworkAvailable => json!({ "status": { "conditions": [{
                "type": "NetworkUnavailable",
                "status": "False",
                "reason": "RemudaIsUp",
                "message": "Remuda has set up the pod network on this node",
                "lastHeartbeatTime": now,
                "lastTransitionTime": now,
            }] } }),
        }
    }

    fn failure(&self) -> &'static str {
        match self {
            NodePatch::WireguardKey(_) => "cannot publish the WireGuard key, so other nodes cannot reach this one",
            NodePatch::RoutesNatively(_) => "cannot publish whether this node routes natively",
            NodePatch::NetworkAvailable => "cannot clear the condition NetworkUnavailable, so no pod is scheduled here",
        }
    }
}

/// Patches the node for as long as `missing` holds something that its object lacks.
pub(crate) async fn patch_node(
    client: Client,
    node_name: String,
    mut missing: watch::Receiver<Vec<NodePatch>>,
    is_ready: Arc<dyn Fn() -> bool + Send + Sync>,
    problems: Problems,
) {
    // The status subresource can change annotations, but not the node's spec.
    let path = format!("/api/v1/nodes/{node_name}/status");
    let mut backoff = RETRY;
    loop {
        let patches = missing.borrow_and_update().clone();
        if patches.is_empty() {
            problems.clear(PATCH_PROBLEM);
            if missing.changed().await.is_err() {
                return;
            }
            continue;
        }
        let mut delay = PATCH_INTERVAL;
        for patch in &patches {
            if matches!(patch, NodePatch::NetworkAvailable | NodePatch::RoutesNatively(true)) && !is_ready() {
                continue;
            }
            if let Err(error) = send(&client, Method::PATCH, &path, &patch.body(now_ms())).await {
                problems.set(PATCH_PROBLEM, format!("{}: {}", patch.failure(), cause(&error)));
                delay = backoff.next_delay();
            }
        }
        tokio::time::sleep(delay).await;
    }
}

/// Makes each write after its delay, and repeats it until the watch shows that it is no longer needed.
pub(crate) async fn patch_services(
    client: Client,
    mut wanted: watch::Receiver<Option<(StatusWrite, Duration)>>,
    problems: Problems,
) {
    while wanted.changed().await.is_ok() {
        let (next, mut backoff) = (wanted.borrow_and_update().clone(), RETRY);
        problems.clear(SERVICE_PROBLEM);
        let Some((StatusWrite { key, version, address }, mut delay)) = next else { continue };
        let (namespace, name) = split(&key);
        let path = format!("/api/v1/namespaces/{namespace}/services/{name}/status");
        let body = json!({
            "metadata": { "resourceVersion": version.to_string() },
            "status": { "loadBalancer": { "ingress": address.map(|ip| [json!({ "ip": ip })]) } },
        });
        while tokio::time::timeout(delay, wanted.clone().changed()).await.is_err() {
            match send(&client, Method::PATCH, &path, &body).await {
                Ok(()) => {}
                // The Service has changed or is gone, usually because another node was first.
                Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
                Err(error) => problems.set(
                    SERVICE_PROBLEM,
                    format!("cannot update {key}, so no load balancer gets an address: {}", cause(&error)),
                ),
            }
            delay = PATCH_INTERVAL.max(backoff.next_delay());
        }
    }
}

async fn send(client: &Client, method: Method, path: &str, body: &Value) -> kube::Result<()> {
    // A plain merge patch would replace all conditions of the node.
    let content_type =
        if method == Method::PATCH { "application/strategic-merge-patch+json" } else { "application/json" };
    let request = http::Request::builder().method(method).uri(path).header(http::header::CONTENT_TYPE, content_type);
    let request = request.body(body.to_string().into_bytes()).map_err(kube::Error::HttpError)?;
    client.request_text(request).await.map(drop)
}
