//! Reads the kernel's counts per backend for the host's reports, and finds backends to eject.
//!
//! The connect hook avoids a failing backend by itself. Ejecting it from the whole fleet needs more evidence, so the agent
//! first probes it and some other backends of its service.

#[cfg(test)]
mod eject_tests;
mod explain;
mod pending;
mod probe;
mod reading;
mod targets;

use std::sync::Arc;
use std::time::Duration;

use remuda_agent_dataplane::owner::Dataplane;
use remuda_agent_dataplane::{Kernel, KernelError, OutcomeMaps};
use remuda_agent_model::shown::Shown;
use remuda_api::traffic::BackendCounts;
use remuda_sys::clock::boot_ns;
use remuda_sys::problems::Problems;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

pub use self::explain::{explain, outcomes_in_words};
pub use self::pending::Pending;
use self::reading::Reader;
use self::targets::Targets;

const ABOUT: &str = "backends";
/// The time between readings: if a service ejects, if one is watched, and otherwise.
const READ_EJECTING: Duration = Duration::from_millis(100);
const READ_WATCHING: Duration = Duration::from_millis(250);
const READ_IDLE: Duration = Duration::from_secs(1);
/// Limits the probes in progress, each of which opens up to five sockets.
const PROBES_MAX: usize = 16;

/// The task that keeps maps WATCHED and OUTCOMES in step with the assignment and reads them.
pub struct Watcher {
    pub kernel: Arc<Mutex<Option<Kernel>>>,
    pub shown: watch::Receiver<Arc<Shown>>,
    pub pending: Arc<Pending>,
    pub problems: Problems,
}

impl Watcher {
    /// Runs until the agent stops or leaves the fleet.
    pub async fn run(mut self) {
        if self.shown.wait_for(|shown| shown.is_observed && shown.told.is_some()).await.is_err() {
            return;
        }
        let dataplane = Dataplane::new(self.kernel.clone());
        let maps = dataplane.with(|kernel| kernel.outcome_maps()).await;
        let (maps, left) = match maps.map(|maps| maps.and_then(|maps| maps.watched().map(|left| (maps, left)))) {
            Some(Ok(opened)) => opened,
            Some(Err(error)) => return self.problems.set(ABOUT, problem(&error)),
            None => return,
        };
        let (mut targets, mut reader, mut probes) = (Targets::new(left), Reader::default(), JoinSet::new());
        let (mut switches, mut read_ns) = (None, 0);
        loop {
            if let Some(assignment) = &self.shown.borrow_and_update().told {
                targets.follow(assignment);
            }
            let mut result =
                targets.write(&maps).and(Self::switch(&dataplane, &mut switches, targets.switches()).await);
            let pause = match targets.switches() {
                (_, true) => READ_EJECTING,
                (true, _) => READ_WATCHING,
                _ => READ_IDLE,
            };
            if Duration::from_nanos(boot_ns() - read_ns) >= pause {
                read_ns = boot_ns();
                result = result.and(self.read(&maps, &targets, &mut reader, &mut probes));
            }
            match result {
                Ok(()) => self.problems.clear(ABOUT),
                Err(error) => self.problems.set(ABOUT, problem(&error)),
            }
            tokio::select! {
                () = tokio::time::sleep(pause.saturating_sub(Duration::from_nanos(boot_ns() - read_ns))) => {}
                changed = self.shown.changed() => if changed.is_err() { return },
                Some(probed) = probes.join_next() => if let Ok(Some(counts)) = probed { self.pending.add(&counts, true) },
            }
        }
    }

    async fn switch(
        dataplane: &Dataplane,
        current: &mut Option<(bool, bool)>,
        wanted: (bool, bool),
    ) -> Result<(), KernelError> {
        if *current == Some(wanted) {
            return Ok(());
        }
        let result = dataplane.with(move |kernel| kernel.watch_backends(wanted.0, wanted.1)).await.unwrap_or(Ok(()));
        *current = result.is_ok().then_some(wanted);
        match result {
            Err(KernelError::HostNotSet) => Ok(()),
            result => result,
        }
    }

    fn read(
        &self,
        maps: &OutcomeMaps,
        targets: &Targets,
        reader: &mut Reader,
        probes: &mut JoinSet<Option<BackendCounts>>,
    ) -> Result<(), KernelError> {
        let reading = reader.read(maps.read()?, targets, boot_ns(), PROBES_MAX.saturating_sub(probes.len()));
        for (counts, is_watched) in &reading.counts {
            self.pending.add(counts, *is_watched);
        }
        for (key, target) in reading.suspects {
            let others = targets.others(&target, (boot_ns() >> 20) as usize);
            probes.spawn(async move {
                let fault = probe::confirm(target.ip, &others, key.port()).await?;
                Some(BackendCounts { fault: Some(fault), ..target.no_counts() })
            });
        }
        if reading.stale.is_empty() { Ok(()) } else { maps.remove(&reading.stale) }
    }
}

fn problem(error: &KernelError) -> String {
    format!("cannot watch the connections to backends, so ejection and rollout analysis may not work: {error}")
}
