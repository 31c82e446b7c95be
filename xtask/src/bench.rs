//! `cargo xtask bench`: measures Remuda and its alternatives in the same run.

mod balance;
mod block;
mod conn;
mod connect;
mod cpu;
mod dns;
mod docker;
mod faults;
mod figure;
mod fleet;
mod freshness;
mod http;
mod kubernetes;
mod lb;
mod listening;
mod nat_table;
mod object;
mod overlay;
mod page;
mod peers;
mod policy;
mod report;
mod rings;
mod scale;
mod schedule;
mod summary;
mod updates;
mod vip;
mod volumes;
mod xdp_pass;

use anyhow::{Result, bail};

use crate::{cargo, setup};

type Bench = fn() -> Result<()>;

/// Every bench, in the order they run when none is named.
const ALL: [(&str, Bench); 23] = [
    ("lb", lb::run),
    ("overlay", overlay::run),
    ("encryption", overlay::encryption::run),
    ("policy", policy::run),
    ("requests", overlay::requests::run),
    ("egress", overlay::egress::run),
    ("vip", vip::run),
    ("conn", conn::run),
    ("published", conn::published::run),
    ("balance", balance::run),
    ("block", block::run),
    ("http", http::run),
    ("dns", dns::run),
    ("freshness", freshness::run),
    ("rings", rings::run),
    ("schedule", schedule::run),
    ("scale", scale::run),
    ("updates", updates::run),
    ("disruption", faults::disruption),
    ("faults", faults::run),
    ("docker", docker::run),
    ("volumes", volumes::run),
    ("kubernetes", kubernetes::run),
];
/// Other names that select a benchmark.
const ALIASES: [(&str, &str); 2] = [("wire", "overlay"), ("mss", "overlay")];
/// Need no fleet: the kernel programs at most.
const NO_FLEET: [&str; 4] = ["lb", "http", "rings", "schedule"];

/// Run benchmarks; writes target/bench/NAME.json and updates docs/benchmarks/NAME.md and NAME.svg
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  cargo xtask bench\n  cargo xtask bench overlay vip")]
pub struct Args {
    /// Benchmarks to run: lb, overlay, encryption, policy, requests, egress, vip, conn, published, balance, block, http, dns, freshness, rings, schedule, scale, updates, disruption, faults, docker, volumes, kubernetes (default: all)
    names: Vec<String>,
    /// Use the existing binaries of this profile. The dev profile is enough for benchmarks that measure only the kernel
    /// programs, with an external load generator: lb, overlay, requests and published
    #[arg(long)]
    no_build: bool,
    /// Measure nothing, and write the pages from the samples in target/bench
    #[arg(long)]
    pages_only: bool,
}

pub fn run(args: &Args) -> Result<()> {
    let selected = select(&args.names)?;
    if args.pages_only {
        return selected.iter().try_for_each(|(name, _)| page::write(&report::Report::load(name)?));
    }
    if !args.no_build && cfg!(debug_assertions) {
        return cargo::continue_with_benchmarks("release");
    }
    let has_fleet = selected.iter().any(|(name, _)| !NO_FLEET.contains(name));
    let has_own_proxy = selected.iter().any(|(name, _)| *name == "http") && std::env::var_os(http::PROXY_ENV).is_none();
    if has_fleet {
        setup::bench()?;
    }
    if (has_fleet || has_own_proxy) && !args.no_build {
        cargo::build_remuda()?;
    }
    for (name, bench) in selected {
        println!("bench {name}");
        // A bench may pin its thread or move it to another network namespace; the next one must not inherit that.
        std::thread::spawn(bench).join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    }
    Ok(())
}

fn select(names: &[String]) -> Result<Vec<(&'static str, Bench)>> {
    let alias = |name: &str| ALIASES.iter().find(|(alias, _)| *alias == name).map(|(_, target)| *target);
    let names: Vec<&str> = names.iter().map(|name| alias(name).unwrap_or(name)).collect();
    if let Some(unknown) = names.iter().find(|name| ALL.iter().all(|(known, _)| known != *name)) {
        bail!("unknown benchmark `{unknown}`; choose from {}", ALL.map(|(name, _)| name).join(", "));
    }
    Ok(ALL.into_iter().filter(|(name, _)| names.is_empty() || names.contains(name)).collect())
}

#[test]
fn aliases_select_their_benchmark_once() {
    let selected = select(&["mss", "vip", "wire"].map(String::from)).unwrap();
    assert_eq!(selected.iter().map(|(name, _)| *name).collect::<Vec<_>>(), ["overlay", "vip"]);
    assert_eq!(select(&[]).unwrap().len(), ALL.len());
    assert!(select(&["wires".into()]).is_err());
}
