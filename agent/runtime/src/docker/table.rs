//! All units of the engine's, by name: written by what is observed and by the work on them, read by everybody.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use remuda_agent_model::action::UnitSpec;
use tokio::sync::watch;

use super::container::Container;
use super::labels::Role;
use super::record::{Failure, Record, Work, WorkKind};
use super::removals::Removals;
use crate::interface::Changes;

pub(super) struct Table {
    records: Mutex<BTreeMap<String, Record>>,
    /// Number of the last work that was begun.
    last_work: AtomicU64,
    /// The last number that [`Table::next_sequence`] returned.
    last_sequence: AtomicU64,
    /// Locked before `records`, and held while containers are added or dropped.
    removals: Mutex<Removals>,
    changes: Changes,
}

impl Table {
    pub(super) fn new(changes: Changes) -> Table {
        let (records, last_work, last_sequence, removals) = Default::default();
        Table { records, last_work, last_sequence, removals, changes }
    }

    /// Numbers a request to Docker, or a removal, in the order in which they began.
    pub(super) fn next_sequence(&self) -> u64 {
        self.last_sequence.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn get(&self, name: &str) -> Option<Record> {
        self.lock().get(name).cloned()
    }

    pub(super) fn holds(&self, name: &str) -> bool {
        self.lock().contains_key(name)
    }

    pub(super) fn all(&self) -> Vec<Record> {
        self.lock().values().cloned().collect()
    }

    /// A number that grows whenever anything here changes.
    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.0.subscribe()
    }

    /// Whoever waits looks again, whether anything here changed or not.
    pub(super) fn note(&self) {
        self.changes.note();
    }

    /// What an agent before knew; only for names that nothing is known of.
    pub(super) fn remember(&self, records: Vec<Record>) {
        for record in records {
            let name = record.spec.name.clone();
            self.change(&name, |held| {
                held.get_or_insert(record);
            });
        }
    }

    /// The engine told this; what it told later is kept. An inspection that began before the container was removed is
    /// ignored.
    pub(super) fn put(&self, role: Role, spec: UnitSpec, container: Container) {
        let removals = self.removals();
        if removals.is_stale(&container.id, container.asked) {
            return;
        }
        let name = spec.name.clone();
        self.change(&name, |held| {
            let record = held.get_or_insert_with(|| Record::new(Arc::new(spec.clone())));
            record.take(role, spec, container);
        });
    }

    /// Drops a removed container. Its first inspection may still be in flight, so it need not be in the table.
    pub(super) fn drop_container(&self, id: &str) {
        let mut removals = self.removals();
        removals.add(id, self.next_sequence());
        drop(removals);
        self.drop_containers(|container| container.id == id);
    }

    /// The inspection with the number `asked` did not find this container. A later one that did counts more, because
    /// Docker lists a new container before it can be inspected.
    pub(super) fn drop_missing(&self, id: &str, asked: u64) {
        self.drop_containers(|container| container.id == id && container.asked < asked);
    }

    /// The engine has these no more.
    pub(super) fn drop_containers(&self, is_gone: impl Fn(&Container) -> bool) {
        let mut removals = self.removals();
        let names: Vec<_> = self.lock().keys().cloned().collect();
        for name in names {
            self.change(&name, |held| {
                let Some(record) = held else { return };
                for role in [Role::Holder, Role::Unit] {
                    if let Some(gone) = record.container_mut(role).take_if(|container| is_gone(container)) {
                        removals.add(&gone.id, self.next_sequence());
                    }
                }
                held.take_if(|record| record.is_over());
            });
        }
    }

    pub(super) fn update(&self, name: &str, change: impl FnOnce(&mut Record)) {
        self.change(name, |held| {
            if let Some(record) = held {
                change(record);
            }
        });
    }

    pub(super) fn forget(&self, name: &str) {
        self.change(name, |held| *held = None);
    }

    /// Work on a unit begins, in place of what was being done with it. The number names it.
    pub(super) fn begin(&self, spec: &Arc<UnitSpec>, kind: WorkKind, what: &str) -> u64 {
        let number = self.last_work.fetch_add(1, Ordering::Relaxed) + 1;
        self.change(&spec.name, |held| {
            let record = held.get_or_insert_with(|| Record::new(spec.clone()));
            record.failure = None;
            record.work = Some(Work { number, kind, what: what.to_owned() });
        });
        number
    }

    /// How far it is, for people.
    pub(super) fn say(&self, name: &str, number: u64, what: String) {
        self.update(name, |record| {
            if let Some(work) = record.work.as_mut().filter(|work| work.number == number) {
                work.what = what;
            }
        });
    }

    /// It ended; work that was given up changes nothing.
    pub(super) fn finish(&self, name: &str, number: u64, failure: Option<Failure>) {
        self.change(name, |held| {
            let Some(record) = held else { return };
            if record.work.as_ref().is_none_or(|work| work.number != number) {
                return;
            }
            record.work = None;
            record.failure = failure.filter(|_| !record.is_running());
            held.take_if(|record| record.is_over());
        });
    }

    /// Tells everybody if anything is different afterwards.
    fn change(&self, name: &str, change: impl FnOnce(&mut Option<Record>)) {
        let mut records = self.lock();
        let mut held = records.remove(name);
        let before = held.clone();
        change(&mut held);
        let is_news = held != before;
        if let Some(record) = held {
            records.insert(name.to_owned(), record);
        }
        drop(records);
        if is_news {
            self.changes.note();
        }
    }

    fn removals(&self) -> MutexGuard<'_, Removals> {
        self.removals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Record>> {
        // Every change is whole: a panic elsewhere cannot have left half of one.
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::super::container::Phase;
    use super::super::tests::spec;
    use super::*;

    /// The result of an inspection that begins now.
    fn inspect(table: &Table, id: &str) -> Container {
        Container {
            id: id.into(),
            phase: Phase::Exited,
            pid: 0,
            pid_began: 0,
            started_ms: 1,
            finished_ms: 2,
            exit_code: 0,
            is_out_of_memory: false,
            error: String::new(),
            stop_signal: String::new(),
            health: None,
            image_port: 0,
            last_lines: Vec::new(),
            has_gate: false,
            is_waiting: false,
            exit: Default::default(),
            asked: table.next_sequence(),
        }
    }

    fn id_of(table: &Table, role: Role) -> Option<String> {
        Some(table.get(&spec().name)?.container(role)?.id.clone())
    }

    #[test]
    fn an_inspection_that_began_before_a_removal_does_not_restore_the_container() {
        let removals: [fn(&Table); 2] = [|table| table.drop_container("old"), |table| table.drop_containers(|_| true)];
        for role in [Role::Unit, Role::Holder] {
            for remove in removals {
                let table = Table::new(Changes::default());
                table.put(role, spec(), inspect(&table, "old"));
                let late = inspect(&table, "old");
                remove(&table);
                table.put(role, spec(), late.clone());
                assert_eq!(table.all(), []);
                table.put(role, spec(), inspect(&table, "new"));
                table.put(role, spec(), late);
                assert_eq!(id_of(&table, role).as_deref(), Some("new"));
            }
        }
    }

    #[test]
    fn a_removal_rejects_the_first_inspection_of_that_container_only() {
        let table = Table::new(Changes::default());
        let (unit, holder) = (inspect(&table, "unit"), inspect(&table, "holder"));
        table.drop_container("unit");
        table.put(Role::Unit, spec(), unit);
        table.put(Role::Holder, spec(), holder);
        assert_eq!((id_of(&table, Role::Unit), id_of(&table, Role::Holder)), (None, Some("holder".into())));
    }

    #[test]
    fn an_inspection_that_found_nothing_does_not_drop_the_result_of_a_later_one() {
        let table = Table::new(Changes::default());
        let (too_early, found) = (table.next_sequence(), inspect(&table, "new"));
        table.drop_missing("new", too_early);
        table.put(Role::Unit, spec(), found);
        table.drop_missing("new", too_early);
        assert_eq!(id_of(&table, Role::Unit).as_deref(), Some("new"));
        table.drop_missing("new", table.next_sequence());
        assert_eq!(table.all(), []);
    }

    #[test]
    fn a_container_that_gets_its_name_back_is_adopted_again() {
        let table = Table::new(Changes::default());
        table.drop_container("renamed");
        table.put(Role::Unit, spec(), inspect(&table, "renamed"));
        assert_eq!(id_of(&table, Role::Unit).as_deref(), Some("renamed"));
    }
}
