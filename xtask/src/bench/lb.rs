//! `bench lb`: what one packet costs the load balancer at the ingress:
//! the product's XDP program by BPF_PROG_TEST_RUN, less the same run of a program that does nothing.
//!
//! The tables are a large service's: 100 backends on 100 other hosts, a ring of 65,488 slots, so that with many flows
//! ring, backends and next hops are read all over. What was found on the way to the bound is in docs/internals/packet-path.md.

pub(super) mod blocks;
mod released;
pub mod tables;
mod tc;
mod tc_released;

use anyhow::{Context, Result, ensure};
use aya::Ebpf;
use aya::maps::{Array, MapData, PerCpuArray, ProgramArray};
use aya::programs::{ProgramFd, TestRun as _, TestRunOptions};
use remuda_abi::counter::Counter;
use remuda_abi::names::{map, program};

use super::object::xdp;
use super::report::{Report, counted, median};
use crate::test::released::{FIRST, LATEST, build_object};
use crate::{build_ebpf, cargo};
use tables::Feature;

/// Interleaved, so that a disturbance meets all rows alike.
const ROUNDS: usize = 9;
const REPEAT: u32 = 1_000_000;
/// ... in so many parts.
const TURNS: u32 = 10;
const FLOWS: [u32; 3] = [1, 10_000, 1_000_000];
/// Runs and answers at once: no CPU is changed in between.
const CPU: usize = 0;

/// Scaled results assume a machine on which the minimal balancer takes this long, above the calibration. It is the time on
/// an otherwise idle EPYC virtual machine.
const ANCHOR_BARE_NS: f64 = 48.0;

const XDP_TX: u32 = 3;
const XDP_REDIRECT: u32 = 4;
const BARE: &str = "measured, reference";
const NET: &str = "measured, remuda";
const SCALED: &str = "scaled, remuda";
const DEFAULT: &str = "default";
const IPV6: &str = "IPv6, UDP";
const ALL: &str = "all features";

/// One thing measured: with these switched on, beside what always is.
const ROWS: [(&str, &[Feature]); 12] = [
    (DEFAULT, &[]),
    ("UDP", &[Feature::Udp]),
    (IPV6, &[Feature::Ipv6, Feature::Udp]),
    ("previous owners", &[Feature::PreviousOwners]),
    ("DSR", &[Feature::Dsr]),
    ("external address", &[Feature::ExternalAddress]),
    ("different egress interface", &[Feature::OtherInterface]),
    (
        "previous four combined",
        &[Feature::PreviousOwners, Feature::Dsr, Feature::ExternalAddress, Feature::OtherInterface],
    ),
    ("source ranges", &[Feature::Ranges]),
    ("narrowest of 256 source ranges", &[Feature::Ranges, Feature::ManyRanges]),
    ("source affinity", &[Feature::BySource]),
    (
        ALL,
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
    let (first, latest) = (build_object(FIRST)?, build_object(LATEST)?);
    pin_to_one_cpu()?;
    let mut bench = Bench::load()?;
    let mut report = Report::new("lb");
    released::compare(&mut bench, FIRST, &first, &mut report)?;
    released::compare(&mut bench, LATEST, &latest, &mut report)?;
    tc::prepare(&mut bench)?;
    (0..ROUNDS).try_for_each(|_| tc::round(&mut bench, &mut report))?;
    tc_released::compare(&mut bench, &latest, &mut report)?;
    // The other rows take minutes.
    report.print();
    for round in 0..ROUNDS {
        eprintln!("round {} of {ROUNDS}", round + 1);
        for (name, features) in ROWS {
            tables::write(&mut bench.product, features)?;
            for flows in FLOWS {
                note(&mut report, name, flows, &bench.measure(flows, features)?);
            }
        }
    }
    for flows in FLOWS {
        let (of, ours) = (counted(flows, "flow"), series(NET, DEFAULT, flows));
        report.ratio(&format!("remuda / minimal balancer, {of}"), &ours, &series(BARE, "minimal balancer", flows));
        report.ratio(
            &format!("IPv6 / IPv4, scaled, {of}"),
            &series(SCALED, IPV6, flows),
            &series(SCALED, "UDP", flows),
        );
    }
    report.print();
    print_table(&report);
    report.save()
}

/// Nanoseconds a packet, of programs that took turns.
struct Measured {
    calibration: f64,
    /// These two above it.
    bare: f64,
    ours: f64,
}

fn note(report: &mut Report, name: &str, flows: u32, ns: &Measured) {
    if name == DEFAULT {
        report.sample(&format!("calibration, {}", counted(flows, "flow")), "ns", ns.calibration);
        report.sample(&series(BARE, "minimal balancer", flows), "ns", ns.bare);
    }
    report.sample(&series(NET, name, flows), "ns", ns.ours);
    report.sample(&series(SCALED, name, flows), "ns, scaled", ns.ours * ANCHOR_BARE_NS / ns.bare);
}

fn series(kind: &str, name: &str, flows: u32) -> String {
    format!("{kind}: {name}, {}", counted(flows, "flow"))
}

/// Prints a summary with one row per feature and one column per flow count.
fn print_table(report: &Report) {
    let line = |name: &str, [a, b, c]: [String; 3]| println!("{name:<36} {a:>12} {b:>12} {c:>12}");
    let ns = |name: String| {
        let found = report.series.iter().find(|series| series.name == name);
        found.map_or(f64::NAN, |series| median(&series.samples))
    };
    println!();
    line("ns per packet, measured / scaled", FLOWS.map(|flows| counted(flows, "flow")));
    let bare = |flows| format!("{:.0} / {ANCHOR_BARE_NS}", ns(series(BARE, "minimal balancer", flows)));
    line("minimal balancer", FLOWS.map(bare));
    for (name, _) in ROWS {
        let both = |flows| format!("{:.0} / {:.0}", ns(series(NET, name, flows)), ns(series(SCALED, name, flows)));
        line(name, FLOWS.map(both));
    }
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
            xdp(&mut bench, name)?.load().with_context(|| format!("loading benchmark program {name}"))?;
        }
        tables::write_bare(&mut bench)?;
        Ok(Self { product, bench })
    }

    /// The three programs take short turns: this machine's speed changes by half from one second to the next.
    fn measure(&mut self, flows: u32, features: &[Feature]) -> Result<Measured> {
        let bounce = xdp(&mut self.bench, "bounce")?.fd()?.try_clone()?;
        let bare = xdp(&mut self.bench, "bare")?.fd()?.try_clone()?;
        let ours = xdp(&mut self.product, program::UPLINK_XDP)?.fd()?.try_clone()?;
        let code = if features.contains(&Feature::OtherInterface) { XDP_REDIRECT } else { XDP_TX };
        // Policy `source` gets to know its clients as it does in earnest: by their SYNs.
        self.turn(&ours, tables::bench(flows, true, features), REPEAT, code)?;
        let before = self.count(Counter::XdpPushed)?;
        let mut sums = [0.0; 3];
        for _ in 0..TURNS {
            let turns = [(&bounce, &[][..], XDP_TX), (&bare, &[], XDP_TX), (&ours, features, code)];
            for (sum, (program, features, code)) in sums.iter_mut().zip(turns) {
                *sum += self.turn(program, tables::bench(flows, false, features), REPEAT / TURNS, code)?;
            }
        }
        let pushed = self.count(Counter::XdpPushed)? - before;
        ensure!(pushed >= u64::from(REPEAT), "only {pushed} of {REPEAT} packets were encapsulated");
        let [calibration, bare, ours] = sums.map(|sum| sum / f64::from(TURNS));
        Ok(Measured { calibration, bare: bare - calibration, ours: ours - calibration })
    }

    fn turn(&mut self, program: &ProgramFd, value: tables::Value, repeat: u32, code: u32) -> Result<f64> {
        let mut slot = ProgramArray::try_from(self.bench.map_mut("PROGRAM").context("map PROGRAM")?)?;
        slot.set(0, program, 0).context("installing the program under test")?;
        Array::<_, tables::Value>::try_from(self.bench.map_mut("BENCH").context("map BENCH")?)?.set(0, value, 0)?;
        let frame = [0; tables::FRAME_BYTES];
        let again = xdp(&mut self.bench, "again")?;
        let result = again.test_run(TestRunOptions { data_in: Some(&frame), repeat, ..TestRunOptions::new() })?;
        ensure!(result.return_value == code, "the program returned {} instead of {code}", result.return_value);
        Ok(result.duration.as_nanos() as f64)
    }

    fn count(&self, counter: Counter) -> Result<u64> {
        count(&self.product, counter)
    }
}

fn count(object: &Ebpf, counter: Counter) -> Result<u64> {
    let counters: PerCpuArray<&MapData, u64> = object.map(map::COUNTERS).context("map COUNTERS")?.try_into()?;
    Ok(counters.get(&counter.index(), 0)?.iter().sum())
}

fn load(object: &str) -> Result<Ebpf> {
    Ebpf::load_file(cargo::at(object)).with_context(|| format!("loading {object}"))
}

pub(super) fn pin_to_one_cpu() -> Result<()> {
    let mut cpus = nix::sched::CpuSet::new();
    cpus.set(CPU)?;
    nix::sched::sched_setaffinity(nix::unistd::Pid::from_raw(0), &cpus).context("pinning to one CPU")
}
