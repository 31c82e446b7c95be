//! Work per second of CPU time of the whole machine, which includes the client and the server.

use std::fs;

use anyhow::{Context, Result, ensure};
use remuda_lab::netns;

use super::listening::number_before;

/// The unit of /proc/stat.
const TICKS_PER_SECOND: f64 = 100.0;

/// HTTP requests per CPU-second, from a namespace, over 64 connections.
pub fn http_requests(client: &str, url: &str) -> Result<f64> {
    per_second(|| {
        let text = netns::output(client, &["taskset", "-c", "0", "wrk", "-t1", "-c64", "-d1s", url])?;
        let requests = number_before(&text, " requests in")?;
        ensure!(
            requests > 0.0 && !text.contains("Non-2xx") && !text.contains("Socket errors"),
            "{url} failed:\n{text}"
        );
        Ok(requests)
    })
}

/// What `work` returns, divided by the CPU time that passed meanwhile.
pub fn per_second(work: impl FnOnce() -> Result<f64>) -> Result<f64> {
    let before = busy_seconds()?;
    let done = work()?;
    Ok(done / (busy_seconds()? - before))
}

fn busy_seconds() -> Result<f64> {
    let stat = fs::read_to_string("/proc/stat")?;
    let ticks: Vec<f64> = stat.split_whitespace().skip(1).map_while(|word| word.parse().ok()).collect();
    let [user, nice, system, _idle, _iowait, irq, softirq] =
        *ticks.first_chunk().context("/proc/stat is incomplete")?;
    Ok((user + nice + system + irq + softirq) / TICKS_PER_SECOND)
}
