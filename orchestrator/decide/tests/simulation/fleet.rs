//! The proof that what is declared comes true: small fleets, whom people order about and whom everything befalls, against
//! the real core (accept, declare, every controller, publish, report, resume, restore), from seeds.
//!
//! [`step`] draws what people do and what goes wrong, [`host`] does what it is told, later; what must hold is in [`judge`].
//! Each seed has a [`focus`], which decides the [`settings`] of its services; [`coverage`] checks that all occur.
//! Which hosts live is drawn, too: the detector has a simulation of its own.
//!
//! A failure tells its seed and its story; `REMUDA_SIM_SEED=n cargo test --workspace --test simulation fleet`
//! plays that one again. `REMUDA_SIM_SEEDS=n` plays so many, and `REMUDA_TEST_FULL=1` all 10,000.

mod audit;
mod clients;
mod copies;
mod coverage;
mod disk;
mod focus;
mod host;
mod judge;
mod ledger;
mod operator;
mod platform;
mod release;
mod server;
mod settings;
mod step;
mod told;
mod unit;
mod wish;
mod world;

use std::ops::RangeInclusive;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use coverage::Coverage;
use world::World;

const SEEDS_FULL: u64 = 10_000;
const SEEDS_QUICK: u64 = 250;

#[test]
fn fleets_come_to_what_was_declared_and_break_no_promise_on_the_way() {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let seeds = match number("REMUDA_SIM_SEED") {
        Some(seed) => seed..=seed,
        None => 1..=number("REMUDA_SIM_SEEDS").unwrap_or(crate::seeds::count(SEEDS_QUICK, SEEDS_FULL)),
    };
    let (broken, coverage) = play_all(&seeds);
    if let Some((first, _)) = broken.first() {
        let mut told = World::new(*first, true);
        assert!(told.run().is_err(), "seed {first} plays another way the second time");
        let lines: Vec<_> = broken.iter().map(|(seed, wrong)| format!("REMUDA_SIM_SEED={seed}: {wrong}")).collect();
        panic!("{}\n{}", told.story(), lines.join("\n"));
    }
    if seeds.count() as u64 >= SEEDS_QUICK {
        assert_eq!(coverage.missing(), [""; 0], "no seed exercised these");
    }
}

/// On every core; the seeds that broke a promise, in order, and which.
fn play_all(seeds: &RangeInclusive<u64>) -> (Vec<(u64, String)>, Coverage) {
    let (next, outcome) = (AtomicU64::new(*seeds.start()), Mutex::new((Vec::new(), Coverage::default())));
    let play = || {
        let drawn = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        for seed in drawn.take_while(|seed| seeds.contains(seed)) {
            let mut world = World::new(seed, false);
            world.server.platform.audit.get_mut().unproven = outcome.lock().expect("no seed panics").1.unproven();
            let wrong = world.run().err();
            let (broken, coverage) = &mut *outcome.lock().expect("no seed panics");
            broken.extend(wrong.map(|wrong| (seed, wrong)));
            coverage.merge(world.coverage, world.server.platform.audit.get_mut());
        }
    };
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| (0..cores).for_each(|_| drop(scope.spawn(play))));
    let (mut broken, coverage) = outcome.into_inner().expect("no seed panics");
    broken.sort();
    (broken, coverage)
}
