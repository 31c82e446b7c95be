//! Measures the CPU, memory, network and OOM kills of a host and its containers.
//!
//! [`run`] is the agent's task. `sampler` turns counters into rates, `source` reads the counters from `cgroup` and `procfs`,
//! and [`metrics`] exports the result.

mod cgroup;
pub mod freezer;
pub mod metrics;
mod procfs;
mod sampler;
mod source;

use std::sync::Arc;
use std::time::{Duration, Instant};

use remuda_agent_model::observed::UnitState;
use remuda_agent_model::shown::Shown;
use remuda_api::stats::SAMPLE_INTERVAL_MS;
use tokio::sync::watch;

use self::sampler::Sampler;
pub use self::sampler::Snapshot;
use self::source::{Kernel, OomExits, Run, Target};

/// Between two measurements, the task checks this often for containers that have started or ended.
const TICK_MS: u64 = 1000;

/// The latest measurement.
pub type Latest = watch::Receiver<Arc<Snapshot>>;
/// Returns how many runs of a container ended in an OOM kill, and the start of the last of them in Unix milliseconds.
pub type OomLookup = Box<dyn Fn(&str) -> (u64, u64) + Send + Sync>;

/// Measures until the agent ends. The host's network traffic is that of `uplinks`.
pub async fn run(
    shown: watch::Receiver<Arc<Shown>>,
    uplinks: Vec<String>,
    oom_exits: OomLookup,
    latest: watch::Sender<Arc<Snapshot>>,
) {
    let (mut sampler, mut kernel, mut seen) = (Sampler::default(), Kernel::new(uplinks), 0);
    for tick in 0_u64.. {
        let current = shown.borrow().clone();
        let is_regular = tick.is_multiple_of(SAMPLE_INTERVAL_MS / TICK_MS);
        let digest = digest_of_runs(&current);
        if is_regular || digest != seen || sampler.has_new_runs() {
            let targets = targets(&current, &oom_exits);
            // A read can wait for a kernel lock, for example while the host is short of memory.
            let measured = tokio::task::spawn_blocking(move || {
                let snapshot = sampler.measure(&mut kernel, targets, Instant::now(), is_regular);
                (sampler, kernel, snapshot)
            });
            let Ok(result) = measured.await else { return };
            (sampler, kernel, seen) = (result.0, result.1, digest);
            latest.send_replace(Arc::new(result.2));
        }
        drop(current);
        tokio::time::sleep(Duration::from_millis(TICK_MS)).await;
    }
}

/// A number that changes whenever a container starts or ends.
fn digest_of_runs(shown: &Shown) -> u64 {
    shown
        .observed
        .units
        .values()
        .fold(0, |sum: u64, unit| sum.wrapping_add(unit.started_ms).wrapping_add(unit.exited_ms))
}

fn targets(shown: &Shown, oom_exits: &OomLookup) -> Vec<Target> {
    let assigned = shown.told.iter().flat_map(|assignment| &assignment.rest().containers);
    let targets = assigned.filter_map(|container| {
        let unit = shown.observed.units.get(&container.name)?;
        let run = match unit.state {
            UnitState::Running { pid } | UnitState::Stopping { pid } if pid != 0 => {
                Some(Run { pid, started_ms: unit.started_ms })
            }
            _ => None,
        };
        let (count, last_started_ms) = oom_exits(&container.name);
        Some(Target {
            name: container.name.clone(),
            stack: container.stack.clone(),
            service: container.service.clone(),
            spec_revision: unit.spec_revision,
            is_docker: container.runtime == "docker",
            has_own_network: container.network_mode == "managed",
            limit_cpu_milli: container.limit_cpu_milli,
            limit_memory_bytes: container.limit_memory_bytes,
            run,
            restarts: unit.restarts,
            oom_exits: OomExits { count, last_started_ms },
        })
    });
    targets.collect()
}
