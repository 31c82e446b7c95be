//! Adaptive balancing on a host: reads what the kernel and the proxy have timed, and gives both their weights.

mod exchange;
mod maps;
mod members;
mod pools;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use remuda_abi::load::LOAD_ACCEPTED;
use remuda_agent_dataplane::owner::Dataplane;
use remuda_agent_dataplane::{Kernel, KernelError};
use remuda_agent_model::shown::Shown;
use remuda_agent_model::told::Told;
use remuda_load::Samples;
use remuda_sys::clock::boot_ns;
use remuda_sys::problems::Problems;
use tokio::sync::{Mutex, watch};

pub use self::exchange::{Exchange, Measured};
use self::maps::Maps;
pub use self::members::{Member, have_same_zones, is_adaptive, members};
use self::pools::Pools;

const ABOUT: &str = "adaptive balancing";
const INTERVAL: Duration = Duration::from_millis(250);
/// Loading a program that the kernel rejects holds the dataplane's lock for a while.
const SWITCH_RETRY: Duration = Duration::from_secs(3);

/// This host's ingress proxies.
pub trait Proxies: Send {
    /// Sends the weights that differ from the resting ones, and returns what was timed since the last call.
    fn exchange(
        &mut self,
        assignment: &Told,
        weights: &[(u32, u32)],
    ) -> impl Future<Output = Vec<(u32, [u64; 5])>> + Send;
}

/// The task that keeps map WEIGHTS and the proxies' weights current.
pub struct Balancer<P> {
    pub kernel: Arc<Mutex<Option<Kernel>>>,
    pub shown: watch::Receiver<Arc<Shown>>,
    pub exchange: Arc<Exchange>,
    pub proxies: P,
    pub problems: Problems,
}

impl<P: Proxies> Balancer<P> {
    /// Runs until the agent stops or leaves the fleet. Without an adaptive service, it only follows the assignment.
    pub async fn run(mut self) {
        if self.shown.wait_for(|shown| shown.is_observed && shown.told.is_some()).await.is_err() {
            return;
        }
        let dataplane = Dataplane::new(self.kernel.clone());
        let mut maps = match dataplane.with(|kernel| kernel.load_maps().and_then(Maps::adopt)).await {
            Some(Ok(maps)) => maps,
            Some(Err(error)) => return self.problems.set(ABOUT, problem(&error)),
            None => return,
        };
        let (mut pools, mut is_timing, mut read_ns) = (Pools::default(), None, boot_ns());
        loop {
            let Some(assignment) = self.shown.borrow_and_update().told.clone() else { return };
            pools.follow(&assignment);
            let (is_needed, elapsed) = (!pools.is_empty(), Duration::from_nanos(boot_ns() - read_ns));
            let mut result = Ok(());
            if is_needed || is_timing != Some(false) {
                let is_due = elapsed >= INTERVAL || !is_needed;
                if is_due {
                    read_ns = boot_ns();
                    result = self.read(&mut maps, &mut pools);
                }
                let seconds = if is_due { elapsed.as_secs_f64() } else { 0.0 };
                pools.advance(seconds, &self.exchange.slow_backends(boot_ns()));
                result = result.and(maps.write(pools.weights(), boot_ns()));
                for (id, samples) in self.proxies.exchange(&assignment, &pools.changing_weights()).await {
                    self.add(&mut pools, id, &samples.into());
                }
                self.exchange.show(pools.measured());
            }
            if is_timing != Some(is_needed) {
                let switched = dataplane.with(move |kernel| kernel.time_responses(is_needed)).await.unwrap_or(Ok(()));
                is_timing = switched.is_ok().then_some(is_needed);
                result = result.and(switched);
            }
            match &result {
                Ok(()) => self.problems.clear(ABOUT),
                Err(error) => self.problems.set(ABOUT, problem(error)),
            }
            if is_timing.is_none() {
                tokio::time::sleep(SWITCH_RETRY).await;
            }
            let pause = INTERVAL.saturating_sub(Duration::from_nanos(boot_ns() - read_ns)).max(INTERVAL / 10);
            tokio::select! {
                () = tokio::time::sleep(pause), if is_timing != Some(false) => {}
                changed = self.shown.changed() => if changed.is_err() { return },
            }
        }
    }

    fn read(&self, maps: &mut Maps, pools: &mut Pools) -> Result<(), KernelError> {
        for (key, samples) in maps.read()? {
            self.add(pools, key, &samples);
        }
        maps.tidy(|id| pools.service_of(id).is_some(), pools.local())
    }

    /// Outside clients reach only this host's backends here, so only the leader can compare their times.
    fn add(&self, pools: &mut Pools, key: u32, samples: &Samples) {
        let id = key & !LOAD_ACCEPTED;
        let Some(service_id) = pools.service_of(id) else { return };
        self.exchange.add(id, service_id, samples);
        if key == id {
            pools.add(id, samples);
        }
    }
}

fn problem(error: &KernelError) -> String {
    format!("cannot balance by load, so slow containers may keep their share: {error}")
}
