//! Gets credentials from the credential helpers that this host's Docker configuration names in `credHelpers`.
//!
//! Cloud registries issue tokens that expire within hours, so each pull asks the helper again.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use remuda_api::image::credentials::{DockerConfig, Helper};
use remuda_api::resource::RegistryLogin;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// A helper may call a cloud API.
const TIMEOUT: Duration = Duration::from_secs(20);

/// `None` if no helper is configured for `registry`, or if the helper has no credentials for it.
pub(super) async fn login(registry: &str) -> Result<Option<RegistryLogin>, String> {
    let home = || PathBuf::from(std::env::var_os("HOME").unwrap_or_else(|| "/root".into())).join(".docker");
    let path = std::env::var_os("DOCKER_CONFIG").map_or_else(home, PathBuf::from).join("config.json");
    let Ok(json) = tokio::fs::read(&path).await else { return Ok(None) };
    let config: DockerConfig = serde_json::from_slice(&json).map_err(|_| format!("{} is invalid", path.display()))?;
    let Some(helper) = config.registry_helper(registry) else { return Ok(None) };
    let output = tokio::time::timeout(TIMEOUT, run(&helper)).await.unwrap_or_else(|late| Err(late.into()));
    let output = output.map_err(|error| format!("cannot run {}: {error}", helper.program))?;
    helper.parse(output.status.success(), &output.stdout, &output.stderr)
}

async fn run(helper: &Helper) -> std::io::Result<std::process::Output> {
    let mut command = Command::new(&helper.program);
    remuda_sys::priority::Normal::prepare().apply_to(command.as_std_mut());
    command.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        // A helper that exits without reading reports the reason in its output.
        let _ = stdin.write_all(helper.address.as_bytes()).await;
    }
    child.wait_with_output().await
}
