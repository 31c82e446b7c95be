//! Selects and counts containers.

use std::collections::BTreeMap;

use crate::state::{Container, State};

/// The n of `<stack>-<service>-<n>`.
pub fn number(container: &Container) -> u32 {
    container.replica()
}

pub(crate) fn wanted_counts(state: &State) -> BTreeMap<u32, u32> {
    let mut counts = BTreeMap::new();
    for container in state.containers.values().filter(|container| container.is_staying()) {
        *counts.entry(container.service_id).or_default() += 1;
    }
    counts
}

pub(crate) fn names_where(state: &State, keep: impl Fn(&Container) -> bool) -> Vec<String> {
    state.containers.values().filter(|container| keep(container)).map(|container| container.name.clone()).collect()
}
