//! The orchestrator without its sockets: the real changes of the real state, a store, a clock, and restarts.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::link::Report;
use remuda_control::{Effect, Inputs, Memory, Outcome, Runner};
use remuda_decide::change::{Changed, Unchanged};
use remuda_decide::persist::{Loaded, Write};
use remuda_decide::publish::{Ledger, Shared};
use remuda_decide::state::{FleetRecord, Live, State};
use remuda_decide::{persist, reconcile, restore, resume};

use super::copies::Copies;
use super::platform::Platform;

pub struct Server {
    pub state: Arc<State>,
    /// What hosts are told, of the present revision.
    shared: Option<(u64, Arc<Shared>)>,
    /// Followed only in audited seeds.
    ledger: Ledger,
    store: BTreeMap<String, Vec<u8>>,
    /// Its clock is so far ahead since it started, and the machine's wall clock by now.
    ahead_ms: u64,
    pub wall_ahead_ms: u64,
    /// Stopped until then.
    pub down_until_ms: Option<u64>,
    /// Of the rules. The other controllers poll, and get their turns with the hosts' measurements.
    deadline_ms: Option<u64>,
    is_resumed: bool,
    runner: Runner,
    memory: Memory,
    pub platform: Platform,
    /// The last backup, and the time at which it was made.
    backup: Option<(Loaded, u64)>,
    /// Made only after the first backup, because a restore ignores older ones.
    copies: Option<Arc<Copies>>,
    inventory: restore::inventory::Cache,
}

impl Server {
    pub fn new(ahead_ms: u64) -> Server {
        let record = FleetRecord {
            overlay_pools: vec!["10.42.0.0/16".parse().expect("a pool")],
            vip_pools: vec!["10.43.0.0/16".parse().expect("a pool")],
            hash_seed: 7,
            ..FleetRecord::default()
        };
        let state = Arc::new(State { fleet: Arc::new(record), ..State::default() });
        let store = BTreeMap::new();
        let mut server = Server {
            runner: Runner::new(&state),
            state,
            shared: None,
            ledger: Ledger::default(),
            store,
            ahead_ms,
            wall_ahead_ms: ahead_ms,
            down_until_ms: None,
            deadline_ms: None,
            is_resumed: false,
            memory: Memory::new(0),
            platform: Platform::default(),
            backup: None,
            copies: None,
            inventory: Default::default(),
        };
        let begun = persist::writes(&State::default(), &server.state).expect("records");
        server.write(begun);
        server
    }

    /// One change, as `fleet.rs` makes it; answers the state before.
    pub fn change<T, E>(
        &mut self,
        now_ms: u64,
        edit: impl FnOnce(&mut State, u64) -> Result<T, E>,
    ) -> Result<(T, Arc<State>), E> {
        let inputs = Inputs { memory: &self.memory, server: &self.platform, now_ms: self.now_ms(now_ms) };
        let outcome = self.runner.change(&self.state, inputs, |state, now_ms| {
            edit(state, now_ms).inspect(|_| self.platform.audit.borrow_mut().begin(state, now_ms))
        });
        let Outcome { changed: Changed { value, next, writes }, effects, runner } =
            outcome.map_err(|error| match error {
                Unchanged::Refused(why) => why,
                Unchanged::Unwritable(why) => panic!("a state that cannot be written: {why}"),
            })?;
        self.write(writes);
        self.runner = runner;
        for effect in effects {
            match effect {
                Effect::OrderCertificate { host, .. } => self.platform.order = Some(host),
                // The simulated authority does not answer.
                Effect::CheckRenewals { .. } => {}
            }
        }
        let before = std::mem::replace(&mut self.state, Arc::new(next));
        self.deadline_ms = reconcile::next_deadline_ms(&self.state).map(|ms| ms.saturating_sub(self.ahead_ms));
        Ok((value, before))
    }

    /// Takes the hosts' measurements. Each container uses `cpu_cores`.
    pub fn measured(&mut self, reports: &[(u32, Report)], cpu_cores: f64, now_ms: u64) {
        self.platform.cpu_cores = cpu_cores;
        for (node_id, report) in reports {
            self.memory.report(&self.state, *node_id, report, self.now_ms(now_ms));
        }
    }

    /// Takes a host's report about its volumes, which is not part of a change.
    pub fn observe(&self, node_id: u32, report: &Report) {
        self.memory.report_volumes(&self.state, &self.platform, node_id, report);
    }

    /// Whether a controller is due, or has an input to act on.
    pub fn has_work(&self, now_ms: u64) -> bool {
        self.runner.is_due(&self.memory, self.now_ms(now_ms))
    }

    /// Whether a controller polls, so that it runs before any rule is due.
    pub fn is_polling(&self) -> bool {
        self.runner.deadline_ms().map(|ms| ms.saturating_sub(self.ahead_ms)) != self.deadline_ms
    }

    /// The runner has neither skipped a rule that had work, nor missed a deadline.
    pub fn check_runner(&mut self) -> Result<(), String> {
        let planned_ms = self.runner.deadline_ms().map_or(u64::MAX, |ms| ms.saturating_sub(self.ahead_ms));
        if self.deadline_ms.is_some_and(|deadline_ms| deadline_ms < planned_ms) {
            return Err("the runner sleeps through the deadline of a rule".into());
        }
        self.platform.audit.get_mut().error.take().map_or(Ok(()), Err)
    }

    /// Whether it accepts requests.
    pub fn is_available(&self) -> bool {
        self.down_until_ms.is_none() && !self.state.restore.is_waiting
    }

    fn stored(&self) -> Loaded {
        let records = self.store.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        Loaded { revision: self.state.revision, records }
    }

    pub fn back_up(&mut self, now_ms: u64) -> Result<String, String> {
        if !self.is_available() {
            return Err("the server is not available".into());
        }
        self.backup = Some((self.stored(), self.now_ms(now_ms)));
        Ok(format!("revision {}", self.state.revision))
    }

    /// Replaces the store by the last backup, as `remuda restore` does. Returns false if there is none.
    pub fn restore(&mut self, now_ms: u64) -> Result<bool, String> {
        let Some((backup, backup_ms)) = self.backup.clone() else { return Ok(false) };
        let mut state = persist::read(backup).map_err(|why| why.to_string())?;
        state.revision += restore::REVISION_STEP;
        // The clock of the first server is never behind that of a later one.
        restore::mark(&mut state, backup_ms, now_ms + super::step::CLOCK_MAX_MS);
        self.store.clear();
        self.write(persist::writes(&State::default(), &state).map_err(|why| why.to_string())?);
        self.state = Arc::new(state);
        Ok(true)
    }

    /// The copies that go with an assignment of the present revision.
    pub fn copies(&mut self) -> Option<Arc<Copies>> {
        if self.backup.is_some() && self.copies.as_ref().is_none_or(|held| held.state.revision != self.state.revision) {
            self.copies = Some(Arc::new(Copies::of(&self.state, self.copies.as_deref(), &mut self.inventory)));
        }
        self.copies.clone()
    }

    fn write(&mut self, writes: Vec<Write>) {
        for write in writes {
            match write {
                Write::Put(key, value) => drop(self.store.insert(key, value)),
                Write::Delete(key) => drop(self.store.remove(&key)),
            }
        }
    }

    /// Starts again from its store, by the wall clock of now.
    pub fn start(&mut self, now_ms: u64) -> Result<(), String> {
        (self.down_until_ms, self.ahead_ms) = (None, self.wall_ahead_ms);
        (self.memory, self.copies, self.platform.order) = (Memory::new(self.now_ms(now_ms)), None, None);
        let read = persist::read(self.stored()).map_err(|why| why.to_string())?;
        let mut state = resume::with_live(read, |_| None::<Live>);
        resume::resume(&mut state, self.now_ms(now_ms));
        // What the last start made of times is written with the next change of a record, and made again until then.
        if !std::mem::replace(&mut self.is_resumed, true) {
            let mut shown = (*self.state).clone();
            resume::resume(&mut shown, self.now_ms(now_ms));
            let lost = persist::writes(&shown, &state).map_err(|why| why.to_string())?;
            if let Some(write) = lost.first() {
                return Err(format!("the store holds something else than was shown: {write:?}"));
            }
        }
        self.deadline_ms = reconcile::next_deadline_ms(&state).map(|ms| ms.saturating_sub(self.ahead_ms));
        self.runner = Runner::new(&state);
        (self.state, self.shared, self.ledger) = (Arc::new(state), None, Ledger::default());
        Ok(())
    }

    /// Those of `asked` that the host may run.
    pub fn permit(&self, node_id: u32, asked: &[String], now_ms: u64) -> Vec<String> {
        self.memory.permits.give(node_id, asked, || self.state.clone(), self.now_ms(now_ms))
    }

    /// What its clock says.
    pub fn now_ms(&self, now_ms: u64) -> u64 {
        now_ms + self.ahead_ms
    }

    /// When it does something although nobody says anything.
    pub fn due_ms(&self) -> Option<u64> {
        self.down_until_ms.or(self.deadline_ms)
    }

    pub fn shared(&mut self) -> Arc<Shared> {
        let revision = self.state.revision;
        match &self.shared {
            Some((of, shared)) if *of == revision => shared.clone(),
            _ => {
                let audit = self.platform.audit.get_mut();
                if audit.checks_skips && audit.error.is_none() {
                    audit.error = super::ledger::check(&mut self.ledger, &self.state).err();
                }
                let shared = Arc::new(Shared::of(&self.state));
                self.shared = Some((revision, shared.clone()));
                shared
            }
        }
    }
}
