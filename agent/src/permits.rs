//! Containers that must not run twice run by permit (`on_partition: stop_after`).
//!
//! The orchestrator is asked for it again and again. When a container's time has passed since the last permit was asked for, it
//! stops, whoever else is gone; it starts again when the orchestrator says so. The clock is that of the machine since its start: it
//! neither jumps nor stands still. What it said is on disk, so a restarted agent goes on from it, and a restarted machine starts nothing
//! without a word.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use remuda_agent_model::shown::Shown;
use remuda_api::link::{ContainerStatus, PermitRequest};
use remuda_sys::clock::boot_ns;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::desired::{Desired, DesiredUnit};
use crate::link::{Identity, Patience};
use crate::problems::Problems;

/// Several chances within the shortest time that can be asked for.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// An orchestrator that does not answer for so long is asked again.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// Inside the data directory.
pub(crate) const FILE: &str = "permits.json";
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
const WAITS: &str =
    "waiting for the server's permission to run here, because it must not run twice (on_partition: stop_after)";

/// When the last permit of each container was asked for, in milliseconds since the machine started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Permits {
    boot_id: String,
    asked_ms: BTreeMap<String, u64>,
}

/// Containers that may not run now, and in how many milliseconds another one may not.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Lapse {
    pub names: BTreeSet<String>,
    pub next_in_ms: Option<u64>,
}

impl Permits {
    /// What an agent before was permitted since the machine started. What cannot be read permits nothing.
    pub fn load(data_dir: &Path) -> Permits {
        let boot_id = std::fs::read_to_string(BOOT_ID).unwrap_or_default();
        let bytes = std::fs::read(data_dir.join(FILE)).unwrap_or_default();
        let stored: Permits = serde_json::from_slice(&bytes).unwrap_or_default();
        if stored.boot_id == boot_id { stored } else { Permits { boot_id, ..Permits::default() } }
    }

    /// Not flushed to the disk: with the machine ends what it is about.
    fn save(&self, data_dir: &Path) -> io::Result<()> {
        let (path, beside) = (data_dir.join(FILE), data_dir.join("permits.json.new"));
        std::fs::write(&beside, serde_json::to_vec(self)?)?;
        std::fs::rename(beside, path)
    }

    /// `now_ms`: since the machine started.
    pub fn lapse(&self, units: &BTreeMap<String, DesiredUnit>, now_ms: u64) -> Lapse {
        let mut lapse = Lapse::default();
        for (name, unit) in units.iter().filter(|(_, unit)| unit.stop_after_ms != 0) {
            match self.left_ms(name, unit.stop_after_ms, now_ms) {
                0 => drop(lapse.names.insert(name.clone())),
                left_ms => lapse.next_in_ms = Some(lapse.next_in_ms.map_or(left_ms, |ms| ms.min(left_ms))),
            }
        }
        lapse
    }

    fn left_ms(&self, name: &str, stop_after_ms: u64, now_ms: u64) -> u64 {
        self.asked_ms.get(name).map_or(0, |asked_ms| asked_ms.saturating_add(stop_after_ms).saturating_sub(now_ms))
    }

    /// Takes an answer to what was asked at `asked_ms`; whether anybody may run now who might not before.
    fn take(&mut self, wanted: &Wanted, permitted: &[String], asked_ms: u64, now_ms: u64) -> bool {
        self.asked_ms.retain(|name, _| wanted.contains_key(name));
        let permitted: Vec<_> = permitted.iter().filter_map(|name| wanted.get_key_value(name)).collect();
        let is_news = permitted.iter().any(|(name, stop_after_ms)| self.left_ms(name, **stop_after_ms, now_ms) == 0);
        self.asked_ms.extend(permitted.into_iter().map(|(name, _)| (name.clone(), asked_ms)));
        is_news
    }
}

/// Says of containers that stop for want of a permit that they wait for one: they are wanted here still.
pub fn explain(containers: &mut [ContainerStatus], told: &Desired, done: &Desired) {
    let stops = |units: &BTreeMap<String, DesiredUnit>, name: &str| units.get(name).is_some_and(|unit| unit.stop);
    for status in containers.iter_mut().filter(|c| stops(&done.units, &c.name) && !stops(&told.units, &c.name)) {
        if status.state == "stopped" {
            status.state = "pending".into();
        }
        status.reason = WAITS.into();
    }
}

/// What is to be done of what was `told`: units without a permit stop. And in how many milliseconds another one may not run.
pub fn permitted(held: Option<&watch::Receiver<Permits>>, told: &Arc<Desired>) -> (Arc<Desired>, Option<u64>) {
    let lapse = held.map(|held| held.borrow().lapse(&told.units, boot_ms())).unwrap_or_default();
    let done = if lapse.names.is_empty() { told.clone() } else { Arc::new(told.stopping(&lapse.names)) };
    (done, lapse.next_in_ms)
}

/// When something may run that might not before; never where nobody is asked.
pub async fn news(held: &mut Option<watch::Receiver<Permits>>) {
    let Some(held) = held else { return std::future::pending().await };
    if held.changed().await.is_err() {
        std::future::pending().await
    }
}

/// Milliseconds since the machine started, its sleep included.
pub fn boot_ms() -> u64 {
    boot_ns() / 1_000_000
}

/// Removes what is stored.
pub fn forget(data_dir: &Path) -> io::Result<()> {
    match std::fs::remove_file(data_dir.join(FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Names with their times in milliseconds.
type Wanted = BTreeMap<String, u64>;

fn wanted(shown: &Shown) -> Wanted {
    let units = shown.desired.iter().flat_map(|desired: &Arc<Desired>| &desired.units);
    let wanted = units.filter(|(_, unit)| unit.stop_after_ms != 0);
    wanted.map(|(name, unit)| (name.clone(), unit.stop_after_ms)).collect()
}

/// Asks for as long as such containers are wanted here.
pub(crate) async fn keep(
    identity: Arc<Identity>,
    mut shown: watch::Receiver<Arc<Shown>>,
    permits: watch::Sender<Permits>,
    data_dir: PathBuf,
    problems: Problems,
) {
    let mut patience = Patience::default();
    loop {
        let wanted_now = wanted(&shown.borrow_and_update());
        if wanted_now.is_empty() {
            match shown.changed().await {
                Ok(()) => continue,
                Err(_) => return,
            }
        }
        let (asked_ms, request) = (boot_ms(), PermitRequest { containers: wanted_now.keys().cloned().collect() });
        let mut client = identity.client();
        match tokio::time::timeout(ANSWER_MAX, client.permit(request)).await {
            Ok(Ok(answer)) => {
                patience.succeeded();
                let permitted = answer.into_inner().containers;
                permits.send_if_modified(|held| held.take(&wanted_now, &permitted, asked_ms, boot_ms()));
                let saved = permits.borrow().save(&data_dir);
                match saved {
                    Ok(()) => problems.clear(FILE),
                    Err(error) => problems.set(FILE, format!("{}: {error}", data_dir.display())),
                }
            }
            // The assignment stream names the problem.
            _ => {
                patience.wait_or_back(&identity).await;
                continue;
            }
        }
        let others = async { shown.wait_for(|shown| wanted(shown) != wanted_now).await.is_err() };
        if let Ok(true) = tokio::time::timeout(ASK_EVERY, others).await {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use remuda_agent_model::desired::fixtures::two_hosts;

    const DB: &str = "shop-web-1";

    fn units(stop_after_ms: u64) -> BTreeMap<String, DesiredUnit> {
        let mut assignment = two_hosts();
        assignment.containers[0].stop_after_ms = stop_after_ms;
        crate::desired::desired(&assignment, &[]).expect("valid").units
    }

    fn permitted(asked_ms: u64) -> Permits {
        let mut permits = Permits::default();
        assert!(permits.take(&Wanted::from([(DB.into(), 10_000)]), &[DB.into()], asked_ms, asked_ms + 40));
        permits
    }

    #[test]
    fn what_must_not_run_twice_runs_for_its_time_after_a_permit_was_asked_for() {
        let lapse = |permits: &Permits, now_ms| permits.lapse(&units(10_000), now_ms);
        let runs = |left_ms| Lapse { next_in_ms: Some(left_ms), ..Lapse::default() };
        let ends = Lapse { names: [DB.to_owned()].into(), next_in_ms: None };
        assert_eq!(lapse(&Permits::default(), 5), ends, "nobody has said yet that it may");
        assert_eq!([lapse(&permitted(1_000), 1_000), lapse(&permitted(1_000), 10_999)], [runs(10_000), runs(1)]);
        assert_eq!(lapse(&permitted(1_000), 11_000), ends);
        assert_eq!(permitted(1_000).lapse(&units(0), 99_000), Lapse::default(), "others run whoever is gone");
    }

    #[test]
    fn an_answer_wakes_somebody_only_when_something_may_run_that_might_not() {
        let mut permits = permitted(1_000);
        let wanted = Wanted::from([(DB.into(), 10_000)]);
        assert!(!permits.take(&wanted, &[DB.into()], 2_000, 2_050));
        assert!(!permits.take(&wanted, &[], 3_000, 3_050), "refused: the last one counts");
        assert_eq!(permits.left_ms(DB, 10_000, 3_000), 9_000);
        assert!(permits.take(&wanted, &[DB.into()], 60_000, 60_050));
    }

    #[test]
    fn a_restarted_agent_goes_by_what_was_permitted_and_a_restarted_machine_does_not() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut permits = Permits::load(folder.path());
        permits.take(&Wanted::from([(DB.into(), 10_000)]), &[DB.into()], 1_000, 1_000);
        permits.save(folder.path()).expect("saved");
        assert_eq!(Permits::load(folder.path()), permits);
        Permits { boot_id: "another".into(), ..permits }.save(folder.path()).expect("saved");
        assert!(Permits::load(folder.path()).asked_ms.is_empty());
    }
}
