//! Waits for a DaemonSet. The Helm chart uses this to wait until every node is clean.

use std::time::Duration;

use kube::Config;
use serde_json::Value;

use crate::client;

const POLL: Duration = Duration::from_millis(500);

/// Returns when all pods of the DaemonSet `name`, in this pod's namespace, are ready.
///
/// `api_server` has one or more URLs, separated by commas. It fails if each of them has failed in turn.
pub async fn await_daemon_set(name: &str, api_server: &str) -> anyhow::Result<()> {
    // The variant that reads the environment would fail if the kubelet has not listed the services yet.
    let config = Config::incluster_dns()?;
    let path = format!("/apis/apps/v1/namespaces/{}/daemonsets/{name}", config.default_namespace);
    let client = client::connect(config, Some(api_server))?.client();
    let (mut last, mut failures) = (None, 0);
    loop {
        let response = client.request_text(http::Request::get(&path).body(Vec::new())?).await;
        failures = if response.is_ok() { 0 } else { failures + 1 };
        if (1..api_server.split(',').count()).contains(&failures) {
            continue;
        }
        let text = response?;
        let object: Value = serde_json::from_str(&text)?;
        let number = |field: &str| object["status"][field].as_u64();
        let progress = number("observedGeneration").and(number("numberReady").zip(number("desiredNumberScheduled")));
        if let Some((ready, desired)) = progress.filter(|_| progress != last) {
            println!("{name}: {ready} of {desired} nodes are done");
            if ready >= desired {
                return Ok(());
            }
        }
        last = progress;
        tokio::time::sleep(POLL).await;
    }
}
