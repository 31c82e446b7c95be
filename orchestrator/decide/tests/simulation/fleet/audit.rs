//! Watches the runner: which controllers act, and whether it skips only rules that have nothing to do.

use remuda_decide::persist;
use remuda_decide::reconcile::RULES;
use remuda_decide::state::State;
use remuda_decide::table::Version;

#[derive(Default)]
pub struct Audit {
    /// By position in the list of controllers: those that have not been seen to change the state.
    pub unproven: Vec<Option<&'static str>>,
    /// Whether skipped rules are run on a copy of the state, which is slow.
    pub checks_skips: bool,
    /// The rules that ran in the last change.
    pub rules_run: Vec<&'static str>,
    /// The controllers that accessed a table mutably in the last change.
    pub writers: Vec<&'static str>,
    versions: Vec<Version>,
    pub error: Option<String>,
    turn: usize,
    now_ms: u64,
    /// The state before the turn of an unproven controller.
    before: Option<State>,
}

impl Audit {
    /// Call it with the edited state of each change.
    pub fn begin(&mut self, state: &State, now_ms: u64) {
        (self.turn, self.now_ms) = (0, now_ms);
        self.rules_run.clear();
        self.writers.clear();
        if self.checks_skips {
            self.versions = versions(state);
        }
        self.remember(state);
        // The end of the wait changes the state before the first controller runs.
        self.before.take_if(|_| state.restore.is_waiting);
    }

    pub fn observe(&mut self, name: &'static str, has_run: bool, state: &State) {
        if self.before.take().is_some_and(|before| has_run && difference(&before, state).is_some()) {
            self.unproven[self.turn] = None;
        }
        self.turn += 1;
        self.remember(state);
        if !self.checks_skips {
            return;
        }
        if has_run && std::mem::replace(&mut self.versions, versions(state)) != self.versions {
            self.writers.push(name);
        }
        let Some(rule) = RULES.iter().find(|rule| rule.name == name) else { return };
        if has_run {
            return self.rules_run.push(name);
        }
        let mut copy = state.clone();
        (rule.run)(&mut copy, self.now_ms);
        if let Some(what) = difference(state, &copy) {
            self.error.get_or_insert(format!("the rule `{name}` was skipped, and would have changed {what}"));
        }
    }

    fn remember(&mut self, state: &State) {
        self.before = self.unproven.get(self.turn).copied().flatten().map(|_| state.clone());
    }
}

fn versions(state: &State) -> Vec<Version> {
    let tables = state.tables().into_iter().map(|table| table.version());
    tables.chain([state.live.version(), state.table_weights.version(), Version::of(&state.checkers)]).collect()
}

fn difference(before: &State, after: &State) -> Option<String> {
    match persist::writes(before, after).expect("JSON").pop() {
        Some(persist::Write::Put(key, _) | persist::Write::Delete(key)) => Some(key),
        None if before.live != after.live => Some("the hosts' live state".into()),
        None if before.table_weights != after.table_weights => Some("the weights of Maglev tables".into()),
        None => (before.checkers != after.checkers).then(|| "the checkers".into()),
    }
}
