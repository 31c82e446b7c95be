//! Orders container inspections against removals, so that a late response cannot restore a removed container.

use std::collections::VecDeque;

/// Removals that are kept. An inspection takes seconds at most, and Docker removes far fewer containers in that time.
const KEPT_MAX: usize = 1024;

/// Recent removals, oldest first. Their sequence numbers come from the counter that also numbers inspections.
#[derive(Default)]
pub(super) struct Removals {
    recent: VecDeque<(String, u64)>,
    /// The sequence number of the newest removal that is no longer in `recent`.
    evicted_sequence: u64,
}

impl Removals {
    pub(super) fn add(&mut self, id: &str, sequence: u64) {
        if self.recent.len() == KEPT_MAX
            && let Some((_, oldest)) = self.recent.pop_front()
        {
            self.evicted_sequence = oldest;
        }
        self.recent.push_back((id.to_owned(), sequence));
    }

    /// Whether the container may have been removed since the inspection with this sequence number began.
    pub(super) fn is_stale(&self, id: &str, sequence: u64) -> bool {
        let mut later = self.recent.iter().rev().take_while(|(_, removed)| *removed > sequence);
        sequence < self.evicted_sequence || later.any(|(removed, _)| removed == id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inspection_stays_stale_after_its_removal_is_evicted() {
        let mut removals = Removals::default();
        removals.add("first", 5);
        (0..KEPT_MAX as u64).for_each(|n| removals.add("other", 10 + n));
        assert_eq!(removals.recent.len(), KEPT_MAX);
        assert!(removals.is_stale("first", 4));
        assert!(!removals.is_stale("first", 6));
    }
}
