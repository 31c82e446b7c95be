//! `bench lb`: what one packet costs the load balancer at the ingress (ANCHORS.md, "Per-packet cost of the load
//! balancer"): the product's XDP program by BPF_PROG_TEST_RUN, less the same run of a program that does nothing.
//!
//! The tables are a large service's: 100 backends on 100 other hosts, a ring of 65,488 slots, so that with many flows
//! ring, backends and next hops are read all over. What was found on the way to the bound is in docs/dataplane.md.

mod tables;
mod tc;

use anyhow::{Context, Result, ensure};
use aya::maps::{Array, MapData, PerCpuArray, ProgramArray};
use aya::programs::{TestRun as _, TestRunOptions};
use aya::{Ebpf, EbpfLoader};
use remuda_abi::counter::Counter;
use remuda_abi::names::{map, program};

use super::object::xdp;
use super::report::{Report, median};
use crate::{build_ebpf, cargo};
use tables::Feature;

/// Interleaved, so that a disturbance meets all rows alike.
const ROUNDS: usize = 9;
const REPEAT: u32 = 1_000_000;
const FLOWS: [u32; 3] = [1, 10_000, 1_000_000];
/// Runs and answers at once: no CPU is changed in between.
const CPU: usize = 0;

/// Promised for the default features, ns above the calibration. Judged twice: as it stands, and in proportion to what
/// the bare prototype takes here instead of [`ANCHOR_BARE_NS`].
const DEFAULT_MAX_NS: f64 = 60.0;
/// ... and for all of them together.
const ALL_MAX_NS: f64 = 110.0;
/// What ANCHORS.md read for it, ns above the calibration, whatever the number of flows. Its calibration of 36 ns is of
/// another wrapper than ours, so machines are compared by the prototype.
const ANCHOR_BARE_NS: f64 = 48.0;
/// Katran (IPIP, 100 reals, per-CPU LRU) on this kind of machine, ns above calibration: least and most of
/// ANCHORS.md's rows, by flows; the last with an LRU of 1,000 and of 2,000,000.
const KATRAN_NET_NS: [(u32, f64, f64); 3] = [(1, 105.0, 105.0), (10_000, 120.0, 168.0), (1_000_000, 177.0, 379.0)];

const XDP_TX: u32 = 3;
const XDP_REDIRECT: u32 = 4;
const CALIBRATION: &str = "calibration";
const BARE: &str = "bare prototype";

/// One thing measured: with these switched on, beside what always is.
const ROWS: [(&str, &[Feature]); 10] = [
    ("default", &[]),
    ("udp", &[Feature::Udp]),
    ("previous owners", &[Feature::PreviousOwners]),
    ("dsr", &[Feature::Dsr]),
    ("external address", &[Feature::ExternalAddress]),
    ("out by another interface", &[Feature::OtherInterface]),
    ("these together", &[Feature::PreviousOwners, Feature::Dsr, Feature::ExternalAddress, Feature::OtherInterface]),
    ("client ranges", &[Feature::Ranges]),
    ("policy source", &[Feature::BySource]),
    (
        "all together",
        &[
            Feature::PreviousOwners,
            Feature::Dsr,
            Feature::ExternalAddress,
            Feature::OtherInterface,
            Feature::Ranges,
            Feature::BySource,
        ],
    ),
];

pub fn run() -> Result<()> {
    build_ebpf::build_bench()?;
    pin_to_one_cpu()?;
    let mut bench = Bench::load()?;
    let mut report = Report::new("lb");
    for round in 0..ROUNDS {
        eprintln!("round {} of {ROUNDS}", round + 1);
        for flows in FLOWS {
            report.sample(&series(CALIBRATION, flows), "ns", bench.of_its_own("bounce", flows)?);
            report.sample(&series(BARE, flows), "ns", bench.of_its_own("bare", flows)?);
            for (name, features) in ROWS {
                report.sample(&series(name, flows), "ns", bench.ours(flows, features)?);
            }
        }
    }
    tc::prepare(&mut bench)?;
    (0..ROUNDS).try_for_each(|_| tc::round(&mut bench, &mut report))?;
    judge(&mut report);
    report.print();
    print_table(&report);
    report.save()
}

fn series(name: &str, flows: u32) -> String {
    format!("{name}, {flows} flows")
}

/// Net of the calibration of the same round; a promise is a ratio of bound to cost, so that more is better.
fn judge(report: &mut Report) {
    for flows in FLOWS {
        for name in names() {
            let net = net_samples(report, name, flows);
            net.into_iter().for_each(|ns| report.sample(&format!("net: {}", series(name, flows)), "ns", ns));
        }
        for (name, max) in [("default", DEFAULT_MAX_NS), ("all together", ALL_MAX_NS)] {
            let bare = net_samples(report, BARE, flows);
            let bounds: Vec<f64> = bare.iter().map(|bare| max * bare / ANCHOR_BARE_NS).collect();
            let bound = format!("bound: {}", series(name, flows));
            bounds.into_iter().for_each(|ns| report.sample(&bound, "ns", ns));
            let absolute = format!("{max} ns: {}", series(name, flows));
            (0..ROUNDS).for_each(|_| report.sample(&absolute, "ns", max));
            report.ratio(&absolute, &absolute, &format!("net: {}", series(name, flows)), Some(1.0));
            let claim = format!("scaled bound : {}", series(name, flows));
            report.ratio(&claim, &bound, &format!("net: {}", series(name, flows)), Some(1.0));
        }
    }
}

/// Of the rows, the yardstick's first.
fn names() -> impl Iterator<Item = &'static str> {
    std::iter::once(BARE).chain(ROWS.iter().map(|(name, _)| *name))
}

fn net_samples(report: &Report, name: &str, flows: u32) -> Vec<f64> {
    let calibration = samples(report, &series(CALIBRATION, flows));
    samples(report, &series(name, flows)).iter().zip(&calibration).map(|(gross, empty)| gross - empty).collect()
}

fn samples(report: &Report, name: &str) -> Vec<f64> {
    report.series.iter().find(|series| series.name == name).map_or_else(Vec::new, |series| series.samples.clone())
}

/// The lines of ANCHORS.md with ours beside them.
fn print_table(report: &Report) {
    println!("\n{:<28} {:>12} {:>12} {:>12}", "net ns per packet (median)", "1 flow", "10,000", "1,000,000");
    for name in names() {
        let of = |flows| median(&net_samples(report, name, flows));
        println!("{name:<28} {:>12.0} {:>12.0} {:>12.0}", of(FLOWS[0]), of(FLOWS[1]), of(FLOWS[2]));
    }
    let scaled = FLOWS.map(|flows| {
        let scale = median(&net_samples(report, BARE, flows)) / ANCHOR_BARE_NS;
        let katran = KATRAN_NET_NS.iter().find(|(of, ..)| *of == flows);
        katran.map_or_else(String::new, |(_, low, high)| format!("{:.0} to {:.0}", low * scale, high * scale))
    });
    println!("{:<28} {:>12} {:>12} {:>12}", "Katran (ANCHORS.md, scaled)", scaled[0], scaled[1], scaled[2]);
}

/// The product's object and the bench's, loaded, with no device involved.
struct Bench {
    product: Ebpf,
    bench: Ebpf,
}

impl Bench {
    fn load() -> Result<Self> {
        let mut product = load(build_ebpf::OBJECT)?;
        let mut bench = load(build_ebpf::BENCH_OBJECT)?;
        xdp(&mut product, program::UPLINK_XDP)?.load().context("loading the XDP program")?;
        for name in ["again", "bounce", "bare"] {
            xdp(&mut bench, name)?.load().with_context(|| format!("loading the bench's program {name}"))?;
        }
        tables::write_bare(&mut bench)?;
        Ok(Self { product, bench })
    }

    /// Nanoseconds of a run through one of the bench's own programs.
    fn of_its_own(&mut self, program: &str, flows: u32) -> Result<f64> {
        let program = xdp(&mut self.bench, program)?.fd()?.try_clone()?;
        self.put(&program)?;
        self.turn(flows, &[], XDP_TX)
    }

    /// ... of one that goes through the product's program.
    fn ours(&mut self, flows: u32, features: &[Feature]) -> Result<f64> {
        tables::write(&mut self.product, features)?;
        if features.contains(&Feature::BySource) {
            tables::write_clients(&mut self.product)?;
        }
        let program = xdp(&mut self.product, program::UPLINK_XDP)?.fd()?.try_clone()?;
        self.put(&program)?;
        let code = if features.contains(&Feature::OtherInterface) { XDP_REDIRECT } else { XDP_TX };
        let before = self.count(Counter::XdpPushed)?;
        let ns = self.turn(flows, features, code)?;
        let pushed = self.count(Counter::XdpPushed)? - before;
        ensure!(pushed >= u64::from(REPEAT), "only {pushed} of {REPEAT} packets were pushed");
        Ok(ns)
    }

    fn put(&mut self, program: &aya::programs::ProgramFd) -> Result<()> {
        let mut slot = ProgramArray::try_from(self.bench.map_mut("PROGRAM").context("map PROGRAM")?)?;
        slot.set(0, program, 0).context("putting the program under test in its place")
    }

    fn turn(&mut self, flows: u32, features: &[Feature], code: u32) -> Result<f64> {
        let value = tables::bench(flows, features);
        Array::<_, tables::Value>::try_from(self.bench.map_mut("BENCH").context("map BENCH")?)?.set(0, value, 0)?;
        let frame = [0; tables::FRAME_BYTES];
        let again = xdp(&mut self.bench, "again")?;
        let result =
            again.test_run(TestRunOptions { data_in: Some(&frame), repeat: REPEAT, ..TestRunOptions::new() })?;
        ensure!(result.return_value == code, "the program returned {} instead of {code}", result.return_value);
        Ok(result.duration.as_nanos() as f64)
    }

    fn count(&self, counter: Counter) -> Result<u64> {
        let counters: PerCpuArray<&MapData, u64> =
            self.product.map(map::COUNTERS).context("map COUNTERS")?.try_into()?;
        Ok(counters.get(&counter.index(), 0)?.iter().sum())
    }
}

fn load(object: &str) -> Result<Ebpf> {
    let mut loader = EbpfLoader::new();
    loader.map_max_entries(map::AFFINITY, 2 * tables::CLIENTS_MAX);
    loader.load_file(cargo::at(object)).with_context(|| format!("loading {object}"))
}

fn pin_to_one_cpu() -> Result<()> {
    let mut cpus = nix::sched::CpuSet::new();
    cpus.set(CPU)?;
    nix::sched::sched_setaffinity(nix::unistd::Pid::from_raw(0), &cpus).context("staying on one CPU")
}
