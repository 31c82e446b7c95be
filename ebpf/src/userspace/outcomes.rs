//! The outcomes of connections outside the kernel: in a [`Model`], and read from a host by [`Live`].

use crate::{
    tables::{OutcomeTables, Tables},
    userspace::{
        live::{Live, Source},
        model::Model,
    },
};
use remuda_abi::{
    names::map,
    outcome::{Outcome, OutcomeKey, Outcomes},
};

/// A model has no sockets, so nothing fails in it unless a test says so.
impl OutcomeTables for Model {
    fn is_avoided(&self, key: &OutcomeKey) -> bool {
        self.avoided.contains(key)
    }
    fn note_outcome(&self, _: &OutcomeKey, _: Outcome) {}
}

impl<S: Source> OutcomeTables for Live<S> {
    fn is_avoided(&self, key: &OutcomeKey) -> bool {
        let now_ns = u64::from(self.tick()) << 30;
        self.get(map::OUTCOMES, key).is_some_and(|outcomes: Outcomes| outcomes.is_avoided(now_ns))
    }
    fn note_outcome(&self, _: &OutcomeKey, _: Outcome) {}
}
