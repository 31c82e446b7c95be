//! Runs work while containers are stopped. They start again whatever happens to the work, the task or the agent.

use std::time::{Duration, Instant};

use anyhow::{Error, Result, anyhow, bail};
use remuda_api::volume::report::Outcome;

use crate::job::Job;

/// Returns the outcome of `work`, and how long the containers did not run, in milliseconds. `limit` includes the stop.
pub(crate) async fn run(
    job: &Job,
    containers: &[String],
    limit: Duration,
    work: impl Future<Output = Result<Outcome>>,
) -> Result<(Outcome, u64)> {
    let mut suspension = job.host.storage.suspension(containers).await;
    let began = Instant::now();
    let stopped_work = async {
        suspension.stop(containers).await.map_err(Error::msg)?;
        work.await
    };
    let outcome = tokio::time::timeout(limit, stopped_work).await.unwrap_or_else(|_| {
        Err(anyhow!("the containers had to be stopped for more than {}", remuda_api::units::duration(limit)))
    });
    match (outcome, suspension.resume().await) {
        (Err(error), Err(start)) => bail!("{start}; before that: {error:#}"),
        // A service that does not start needs its backup most. The server reports the container's error.
        (outcome, _) => Ok((outcome?, u64::try_from(began.elapsed().as_millis())?)),
    }
}
