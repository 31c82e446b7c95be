//! Runs the command before or after a point-in-time copy.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use remuda_agent_runtime::{ExecInput, ExecOutput};

use crate::job::Job;

/// How much of the end of a failed command's error output is reported. Its standard output may be a dump.
const STDERR_KEPT_BYTES: usize = 300;

pub(crate) async fn run(job: &Job, container: &str, argv: &[String], limit: Duration) -> Result<()> {
    let program = argv.first().context("the command is empty")?;
    let mut stderr = Vec::new();
    // Dropping the session ends the command.
    let exit = async {
        let mut session = job.host.runtimes.exec(container, argv, None).await?;
        let _ = session.input.send(ExecInput::End).await;
        loop {
            match session.output.recv().await.context("the container has disappeared")? {
                ExecOutput::Stdout(_) => {}
                ExecOutput::Stderr(bytes) => {
                    stderr.extend(bytes);
                    stderr.drain(..stderr.len().saturating_sub(STDERR_KEPT_BYTES));
                }
                ExecOutput::Exited(code) => return anyhow::Ok(code),
            }
        }
    };
    let Ok(code) = tokio::time::timeout(limit, exit).await else {
        bail!("{program} in {container} did not end within {}", remuda_api::units::duration(limit));
    };
    match (code.with_context(|| format!("run {program} in {container}"))?, String::from_utf8_lossy(&stderr).trim()) {
        (0, _) => Ok(()),
        (code, "") => bail!("{program} in {container} exited with code {code}"),
        (code, output) => bail!("{program} in {container} exited with code {code}: {output}"),
    }
}
