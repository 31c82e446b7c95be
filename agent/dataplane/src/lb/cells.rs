//! Which cell of map TRAFFIC counts for which frontend. The frontend's value in the map says so, so the assignment
//! outlives the agent.

use std::collections::BTreeSet;

use remuda_abi::traffic::{TRAFFIC_CELLS, TRAFFIC_SHARED};

/// Cells that a range of ports leaves free, so that later services still get their own counters.
const RESERVED_CELLS: usize = TRAFFIC_CELLS as usize / 4;

/// The cells no frontend has.
#[derive(Debug, Default)]
pub(crate) struct Cells {
    free: Vec<u32>,
}

impl Cells {
    /// All but `used` and the shared one.
    pub(crate) fn adopt(used: &BTreeSet<u32>) -> Cells {
        let is_free = |cell: &u32| *cell != TRAFFIC_SHARED && !used.contains(cell);
        Cells { free: (0..TRAFFIC_CELLS).rev().filter(is_free).collect() }
    }

    /// A cell for one frontend, to be cleared by the caller; None: there are no more, and it shares.
    pub(crate) fn take(&mut self) -> Option<u32> {
        self.free.pop()
    }

    /// Whether a further port of a range may take a cell.
    pub(crate) fn has_spare(&self) -> bool {
        self.free.len() > RESERVED_CELLS
    }

    pub(crate) fn release(&mut self, cell: u32) {
        if cell != TRAFFIC_SHARED {
            self.free.push(cell);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cell_is_given_once_and_the_shared_one_never() {
        let mut cells = Cells::adopt(&BTreeSet::from([1, 3]));
        assert_eq!((cells.take(), cells.take()), (Some(2), Some(4)));
        cells.release(3);
        cells.release(TRAFFIC_SHARED);
        assert_eq!(cells.take(), Some(3), "a cell that was given back is given again");
        let rest: BTreeSet<u32> = std::iter::from_fn(|| cells.take()).collect();
        assert_eq!(rest, (5..TRAFFIC_CELLS).collect());
        assert_eq!(cells.take(), None);
    }
}
