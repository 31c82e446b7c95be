//! The connection to the API server.

mod watch;
mod write;

use std::error::Error;
use std::time::Duration;

use anyhow::Context;
use kube::{Client, Config};

pub(crate) use self::watch::follow;
pub(crate) use self::write::{publish_key, report};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The API server ends each watch after this time, so a connection that is silent for longer is dead.
const WATCH_TIMEOUT_S: u32 = 60;
const READ_TIMEOUT: Duration = Duration::from_secs(WATCH_TIMEOUT_S as u64 + 10);
const RETRY_FIRST: Duration = Duration::from_millis(200);
/// This bounds how long a node stays outdated after the API server has returned.
const RETRY_MAX: Duration = Duration::from_secs(4);

/// Reads the kubeconfig file or, without one, the pod's service account.
pub(crate) async fn configure(api_server: Option<&str>) -> anyhow::Result<Config> {
    let help = "cannot find Kubernetes credentials; set KUBECONFIG, or run in a pod with a service account";
    let mut config = Config::infer().await.context(help)?;
    if let Some(url) = api_server {
        let parsed = url.parse::<http::Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("https" | "http")));
        config.cluster_url =
            parsed.with_context(|| format!("API server {url:?} is not a URL such as https://192.0.2.1:6443"))?;
    }
    Ok(config)
}

pub(crate) fn connect(mut config: Config) -> anyhow::Result<Client> {
    (config.connect_timeout, config.read_timeout) = (Some(CONNECT_TIMEOUT), Some(READ_TIMEOUT));
    Client::try_from(config).context("cannot use the Kubernetes credentials")
}

/// The pauses between attempts.
#[derive(Default)]
struct Backoff(Duration);

impl Backoff {
    async fn wait(&mut self) {
        self.0 = (self.0 * 2).clamp(RETRY_FIRST, RETRY_MAX);
        // The jitter keeps the nodes of a cluster from retrying together.
        let percent = 50 + (remuda_sys::clock::boot_ns() / 1000 % 51) as u32;
        tokio::time::sleep(self.0 * percent / 100).await;
    }
}

/// The innermost cause. The outer ones only name layers of the client.
fn cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
