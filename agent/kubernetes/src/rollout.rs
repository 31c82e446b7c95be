//! Waits for a DaemonSet. The Helm chart uses this to wait until every node is clean.

use std::time::Duration;

use kube::{Client, Config};
use serde_json::Value;

const POLL: Duration = Duration::from_millis(500);

/// Returns when all pods of the DaemonSet `name`, in this pod's namespace, are ready.
pub async fn await_daemon_set(name: &str, api_server: &str) -> anyhow::Result<()> {
    // The variant that reads the environment would fail if the kubelet has not listed the services yet.
    let mut config = Config::incluster_dns()?;
    config.cluster_url = api_server.parse()?;
    let path = format!("/apis/apps/v1/namespaces/{}/daemonsets/{name}", config.default_namespace);
    let client = Client::try_from(config)?;
    let mut last = None;
    loop {
        let text = client.request_text(http::Request::get(&path).body(Vec::new())?).await?;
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
