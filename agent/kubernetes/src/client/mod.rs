//! The connection to the API server.

mod servers;
mod watch;
mod write;

use std::error::Error;
use std::time::Duration;

use anyhow::Context;
use kube::Config;
use remuda_throttle::Backoff;

pub(crate) use self::servers::Servers;
pub(crate) use self::watch::follow;
pub(crate) use self::write::{NodePatch, patch_node, patch_services, report};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The API server ends each watch after this time, so a connection that is silent for longer is dead.
const WATCH_TIMEOUT_S: u32 = 60;
const READ_TIMEOUT: Duration = Duration::from_secs(WATCH_TIMEOUT_S as u64 + 10);
/// The maximum bounds how long a node stays outdated after the API server has returned.
const RETRY: Backoff = Backoff::jittered_from_millis(200, 4_000);

/// Reads the kubeconfig file or, without one, the pod's service account.
pub(crate) async fn configure() -> anyhow::Result<Config> {
    let help = "cannot find Kubernetes credentials; set KUBECONFIG, or run in a pod with a service account";
    Config::infer().await.context(help)
}

/// `urls` are separated by commas. They replace the URL in `config`.
pub(crate) fn connect(mut config: Config, urls: Option<&str>) -> anyhow::Result<Servers> {
    (config.connect_timeout, config.read_timeout) = (Some(CONNECT_TIMEOUT), Some(READ_TIMEOUT));
    Servers::new(config, urls)
}

/// The innermost cause. The outer ones only name layers of the client.
fn cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
