//! The proof that what is declared comes true: small fleets, whom people order about and whom everything befalls, against
//! the real core (accept, declare, reconcile, publish, report, resume), from seeds.
//!
//! [`step`] draws what people do and what goes wrong, [`host`] does what it is told, later; what must hold is in [`judge`].
//! Which hosts live is drawn, too: the detector has a simulation of its own.
//!
//! A failure tells its seed and its story; `REMUDA_SIM_SEED=n cargo test --release --workspace --test simulation fleet`
//! plays that one again. `REMUDA_SIM_SEEDS=n` plays so many.

mod host;
mod judge;
mod operator;
mod server;
mod step;
mod told;
mod unit;
mod wish;
mod world;

use world::World;

/// Half a minute of a slow core, as this crate is built for tests: not optimised.
const SEEDS: u64 = 60;

#[test]
fn fleets_come_to_what_was_declared_and_break_no_promise_on_the_way() {
    play_all();
}

pub fn play_all() {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    if let Some(seed) = number("REMUDA_SIM_SEED") {
        return play(seed, true);
    }
    (1..=number("REMUDA_SIM_SEEDS").unwrap_or(SEEDS)).for_each(|seed| play(seed, false));
}

/// Plays a seed; one that fails once more, to tell its story.
fn play(seed: u64, is_told: bool) {
    let mut world = World::new(seed, is_told);
    let Err(wrong) = world.run() else { return };
    if !is_told {
        return play(seed, true);
    }
    panic!("{}\nREMUDA_SIM_SEED={seed}: {wrong}", world.story());
}
