//! How many new flows are let in: a flood of them may neither fill the flow tables nor keep a core from other services.
//!
//! A token bucket without tokens: the generic cell rate algorithm (ITU-T I.371, annex A). A cell holds when the next flow
//! is due; one that comes more than [`BURST_NS`] before that is refused, any other moves it on by what a flow costs.

/// What a budget is for. Cells of map ADMISSION, per CPU: first the frontends', then the endpoints' two.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Budget {
    /// New flows from outside to a frontend, by its id.
    Frontend = 0,
    /// New flows of an endpoint that need an entry of their own, by its id.
    Endpoint = 1,
    /// UDP sockets of an endpoint that stay connected to a frontend, by its id.
    Datagram = 2,
}

/// Cells of each budget; ids that fall into one cell share it.
pub const CELLS: u32 = 4096;
/// Size of map ADMISSION.
pub const ADMISSION: u32 = 3 * CELLS;
/// So much of its rate a budget may use at once: a client that starts opens hundreds of connections together.
pub const BURST_NS: u64 = 250_000_000;

/// New flows a frontend may have per second and core unless configured otherwise.
pub const FRONTEND_FLOWS_PER_S: u32 = 100_000;
/// New flows of one endpoint, packet by packet, per second and core unless configured otherwise: the table that all
/// endpoints share holds so many for seconds, so a flood pushes out only what has been silent for as long.
pub const ENDPOINT_FLOWS_PER_S: u32 = 2_000;

/// The cell of an id.
#[inline(always)]
pub const fn cell(budget: Budget, id: u32) -> u32 {
    budget as u32 * CELLS + (id & (CELLS - 1))
}

/// What one flow costs at a rate; 0 = no limit.
#[inline(always)]
pub const fn cost_ns(flows_per_s: u32) -> u32 {
    match flows_per_s {
        0 => 0,
        rate => 1_000_000_000 / rate,
    }
}

/// May one more flow begin? `due_ns` is the cell, which then counts it.
#[inline(always)]
pub fn admits(due_ns: &mut u64, now_ns: u64, cost_ns: u32) -> bool {
    admits_within(due_ns, now_ns, cost_ns, BURST_NS)
}

/// [`admits`] with another burst.
#[inline(always)]
pub(crate) fn admits_within(due_ns: &mut u64, now_ns: u64, cost_ns: u32, burst_ns: u64) -> bool {
    let due = *due_ns;
    if due > now_ns.wrapping_add(burst_ns) {
        return false;
    }
    let from = if due > now_ns { due } else { now_ns };
    *due_ns = from.wrapping_add(cost_ns as u64);
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_gets_its_rate_and_what_comes_slower_gets_all() {
        let cost = cost_ns(1000);
        let (mut flooded, mut quiet) = (0, 0);
        let second = 1_000_000_000_u64;
        let within = (0..100_000_u64).filter(|n| admits(&mut flooded, n * second / 100_000, cost)).count();
        assert!((1000..=1251).contains(&within), "{within} of a rate of 1000 and a burst of 250");
        assert!((0..900_u64).all(|n| admits(&mut quiet, n * second / 900, cost)));
    }

    #[test]
    fn a_rest_does_not_save_more_than_a_burst() {
        let cost = cost_ns(1000);
        let mut cell = 0;
        let later = 3_600_000_000_000;
        let at_once = (0..100_000).filter(|_| admits(&mut cell, later, cost)).count();
        assert_eq!(at_once, 251);
    }

    #[test]
    fn ids_of_both_budgets_never_meet() {
        assert_ne!(cell(Budget::Frontend, 7), cell(Budget::Endpoint, 7));
        assert!(cell(Budget::Endpoint, u32::MAX) < ADMISSION);
    }
}
