//! Starts a server on this host, through the command `remuda promote-host`.

use std::path::Path;
use std::process::Stdio;

use remuda_api::servers::PromoteOrder;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// The new server must not notify the agent's service manager.
const SERVICE_VARIABLES: [&str; 3] = ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"];

pub(super) async fn promote(data_dir: &Path, order: &PromoteOrder) -> Result<i32, String> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("remuda").arg("promote-host").arg("--agent-dir").arg(data_dir).args([
        format!("--join={}", order.join_address),
        format!("--name={}", order.name),
        format!("--advertise={}", order.advertise),
    ]);
    for variable in SERVICE_VARIABLES {
        command.env_remove(variable);
    }
    let ended = async {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        if let Some(mut input) = child.stdin.take() {
            input.write_all(order.token.as_bytes()).await?;
        }
        child.wait_with_output().await
    };
    let output = ended.await.map_err(|error| format!("cannot run `remuda promote-host`: {error}"))?;
    let text = String::from_utf8_lossy(&output.stderr);
    if output.status.success() {
        tracing::info!("started a server on this host");
        for line in text.lines() {
            tracing::warn!("{line}");
        }
        return Ok(0);
    }
    let error = text.split_once("error: ").map_or(&*text, |(_, error)| error);
    Err(error.lines().map(str::trim).collect::<Vec<_>>().join("; "))
}
