//! The proof that what is declared comes true: small fleets, whom people order about and whom everything befalls, against
//! the real core (accept, declare, every controller, publish, report, resume, restore), from seeds.
//!
//! [`step`] draws what people do and what goes wrong, [`host`] does what it is told, later; what must hold is in [`judge`].
//! Each seed has a [`focus`], which decides the [`settings`] of its services; [`coverage`] checks that all occur.
//! Which hosts live is drawn, too: the detector has a simulation of its own.
//!
//! A failure tells its seed and its story; `REMUDA_SIM_SEED=n cargo test --workspace --test simulation fleet`
//! plays that one again. `REMUDA_SIM_SEEDS=n` plays so many, from `REMUDA_SIM_SEED` if it is set, and `REMUDA_TEST_FULL=1` all 10,000.

mod audit;
mod clients;
mod copies;
mod coverage;
mod disk;
mod focus;
mod host;
mod judge;
mod ledger;
pub(crate) mod operator;
mod platform;
mod release;
mod server;
mod settings;
mod step;
mod store;
mod told;
mod unit;
mod wish;
mod world;

use std::io::Write;
use std::ops::RangeInclusive;
use std::panic::AssertUnwindSafe;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use coverage::Coverage;
use world::World;

const SEEDS_FULL: u64 = 10_000;
const SEEDS_QUICK: u64 = 250;
const PROGRESS_SEEDS: u64 = 1_000;

#[test]
fn fleets_come_to_what_was_declared_and_break_no_promise_on_the_way() {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let first = number("REMUDA_SIM_SEED");
    let count = number("REMUDA_SIM_SEEDS").or(first.map(|_| 1)).unwrap_or(crate::seeds::count(SEEDS_QUICK, SEEDS_FULL));
    let seeds = first.unwrap_or(1)..=first.unwrap_or(1) + count - 1;
    let (broken, coverage) = play_all(&seeds);
    if let Some((first, _)) = broken.first() {
        let mut told = World::new(*first, true);
        assert!(run(&mut told).is_err(), "seed {first} plays another way the second time");
        let lines: Vec<_> = broken.iter().map(|(seed, wrong)| format!("REMUDA_SIM_SEED={seed}: {wrong}")).collect();
        panic!("{}\n{}", told.story(), lines.join("\n"));
    }
    if first.is_none() && count >= SEEDS_QUICK {
        assert_eq!(coverage.missing(), [""; 0], "no seed exercised these");
    }
}

/// A panic is a failure of that seed.
fn run(world: &mut World) -> Result<(), String> {
    std::panic::catch_unwind(AssertUnwindSafe(|| world.run())).unwrap_or_else(|_| Err("it panicked".into()))
}

/// On every core; the seeds that broke a promise, in order, and which.
fn play_all(seeds: &RangeInclusive<u64>) -> (Vec<(u64, String)>, Coverage) {
    let (next, outcome) = (AtomicU64::new(*seeds.start()), Mutex::new((Vec::new(), Coverage::default())));
    let play = || {
        let drawn = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        for seed in drawn.take_while(|seed| seeds.contains(seed)) {
            let mut world = World::new(seed, false);
            world.server.platform.audit.get_mut().unproven = outcome.lock().expect("no seed panics").1.unproven();
            let wrong = run(&mut world).err();
            // A long run shows its progress and its failures as they occur. The test harness would hold back `eprintln`.
            if seeds.end() - seeds.start() >= PROGRESS_SEEDS && (wrong.is_some() || seed.is_multiple_of(PROGRESS_SEEDS))
            {
                let _ = writeln!(std::io::stderr(), "seed {seed}: {}", wrong.as_deref().unwrap_or("ok"));
            }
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
