//! Generated scenarios must give the same connections and DNS answers with Remuda as with kube-proxy and CoreDNS.

mod allowed;
mod objects;
mod probes;
mod scenario;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_lab::kubernetes::{Network, programs};
use remuda_lab::wait_for;

use self::allowed::Difference;
use self::objects::{Side, objects};
use self::probes::{Probe, observe, probes};
use self::scenario::{PODS, SCENARIOS, Step, steps};

/// Seeds to run instead of the default ones, separated by commas.
const SEEDS_ENV: &str = "REMUDA_KUBERNETES_SEEDS";
const SEEDS: &str = "1,2,3,4";
/// Connections for each probe at first. They miss one of three backends in 2% of the probes, which are then repeated.
const FIRST_TRIES: usize = 12;
/// They miss one of four backends once in 20 million probes.
const LATER_TRIES: usize = 64;
/// Longer than the conntrack entry of a closed connection lasts, which can disturb a probe with the same source port.
const AGREEMENT_LIMIT: Duration = Duration::from_secs(90);

/// The number of probes that had the same result, and of those that each row of the guide allowed.
type Totals = BTreeMap<&'static str, usize>;

/// Does the same for the reference and for Remuda, at the same time.
fn both<T: Send, R: Send>([reference, remuda]: [T; 2], work: impl Fn(T) -> Result<R> + Sync) -> Result<[R; 2]> {
    std::thread::scope(|scope| {
        let reference = scope.spawn(|| work(reference));
        let remuda = work(remuda);
        Ok([reference.join().expect("no panic").context("kube-proxy")?, remuda.context("Remuda")?])
    })
}

/// Repeats the probes that differ until none is left. Returns the lasting differences of each scenario.
fn compare(sides: &[Side; 2], mut pending: Vec<Probe>, totals: &mut Totals) -> Result<BTreeMap<usize, String>> {
    let (mut tries, mut lasting) = (FIRST_TRIES, BTreeMap::<usize, String>::new());
    let agreed = wait_for("equal results", AGREEMENT_LIMIT, || {
        let [reference, remuda] = both(sides.each_ref(), |side| observe(side, &pending, tries))?;
        tries = LATER_TRIES;
        lasting.clear();
        for ((probe, reference), remuda) in std::mem::take(&mut pending).into_iter().zip(&reference).zip(&remuda) {
            let difference = Difference { probe: &probe, reference, remuda };
            if let Some(row) = if reference == remuda { Some("equal") } else { allowed::row(&difference) } {
                *totals.entry(row).or_default() += 1;
            } else {
                let lines = lasting.entry(probe.scenario.index).or_default();
                writeln!(lines, "  {probe}: reference {reference:?}, Remuda {remuda:?}")?;
                pending.push(probe);
            }
        }
        Ok(pending.is_empty().then_some(()))
    });
    if lasting.is_empty() { agreed.map(|()| lasting) } else { Ok(lasting) }
}

/// Prints each scenario that differs, and returns their number.
fn run_seed(sides: &mut [Side; 2], seed: u64, totals: &mut Totals) -> Result<usize> {
    let (steps, mut failures) = (steps(seed), 0);
    for (number, step) in steps.iter().enumerate() {
        both(sides.each_mut(), |side| side.apply(step))?;
        let before: &Step = &steps[number.saturating_sub(1)];
        let all = step.scenarios.iter().zip(&before.scenarios).flat_map(|(now, before)| probes(now, before));
        for (index, lines) in compare(sides, all.collect(), totals)? {
            failures += 1;
            println!("{SEEDS_ENV}={seed}, step {number}, scenario {index}:\n{lines}");
            for (when, step) in [("now", step), ("before", before)].into_iter().take(number + 1) {
                let one = &step.scenarios[index];
                let pods: Vec<_> = one.endpoints.iter().map(|of| (PODS[of.pod], step.pods[of.pod])).collect();
                println!("  {when}, with the pods {pods:?}:");
                objects(one).iter().for_each(|object| println!("    {object}"));
            }
        }
        println!("after step {number} of seed {seed}: {totals:?}");
    }
    Ok(failures)
}

#[test]
#[ignore = "needs --full"]
fn generated_scenarios_differ_from_kube_proxy_and_coredns_only_as_the_guide_lists() -> Result<()> {
    if let Some(reason) = programs::missing() {
        remuda_lab::skip(&reason);
        return Ok(());
    }
    let seeds = std::env::var(SEEDS_ENV).unwrap_or_else(|_| SEEDS.into());
    let seeds: Vec<u64> = seeds.split(',').map(str::parse).collect::<Result<_, _>>().context(SEEDS_ENV)?;
    let mut sides = both([Network::KubeProxy, Network::None], Side::start)?;
    let (mut totals, mut failures) = (Totals::new(), 0);
    for &seed in &seeds {
        failures += run_seed(&mut sides, seed, &mut totals).with_context(|| format!("{SEEDS_ENV}={seed}"))?;
    }
    ensure!(failures == 0, "{failures} steps of {} scenarios have unlisted differences", seeds.len() * SCENARIOS);
    Ok(())
}
