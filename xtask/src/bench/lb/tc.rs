//! What a packet costs that XDP leaves to tc: one run to a system call, less the same of a program that does nothing.
//!
//! No wrapper can repeat it: the kernel puts no second tunnel around a packet that has had one. Single runs leave caches cold,
//! so these rows compare with each other, not with XDP's.

use anyhow::{Context, Result, ensure};
use aya::maps::ProgramArray;
use aya::programs::{SchedClassifier, TestRun as _, TestRunOptions};
use remuda_abi::counter::Counter;
use remuda_abi::names::{map, program};
use remuda_abi::stage::Stage;
use std::process::Command;

use super::Bench;
use super::tables::{self, Feature};
use crate::bench::object::classifier;
use crate::bench::report::{Report, median};

const CLIENTS: u16 = 10_000;
/// Of each client: a SYN, by which policy `source` gets to know it, and those of which the median is one.
const PACKETS: usize = 5;
pub const IDLE: &str = "unanswered";

const ROWS: [(&str, &[Feature]); 5] = [
    ("default", &[]),
    ("source affinity", &[Feature::BySource]),
    ("source ranges", &[Feature::Ranges]),
    ("IPv6", &[Feature::Ipv6]),
    ("previous three combined", &[Feature::BySource, Feature::Ranges, Feature::Ipv6]),
];

/// Loads the programs, and moves this thread to a network namespace that has a way to the backends' hosts and ends with it.
pub fn prepare(bench: &mut Bench) -> Result<()> {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).context("creating a network namespace")?;
    let link = ["link add u0 up type veth peer name u1", "link set u1 up", "addr add 192.168.77.1/16 dev u0"];
    for words in link.into_iter().chain(["route add default via 192.168.77.2"]) {
        ensure!(Command::new("ip").args(words.split(' ')).status()?.success(), "`ip {words}` failed");
    }
    std::fs::write("/proc/sys/net/ipv4/ip_forward", "1").context("turning forwarding on")?;
    classifier(&mut bench.bench, IDLE)?.load()?;
    classifier(&mut bench.product, program::UPLINK_INGRESS)?.load()?;
    for stage in Stage::all() {
        let program = classifier(&mut bench.product, stage.program())?;
        if program.fd().is_err() {
            program.load().with_context(|| format!("loading {}", stage.program()))?;
        }
        let fd = program.fd()?.try_clone()?;
        ProgramArray::try_from(bench.product.map_mut(map::STAGES).context("map STAGES")?)?.set(
            stage.index(),
            &fd,
            0,
        )?;
    }
    Ok(())
}

/// One sample of each row.
pub fn round(bench: &mut Bench, report: &mut Report) -> Result<()> {
    for (name, features) in ROWS {
        tables::write(&mut bench.product, features)?;
        let before = bench.count(Counter::PublishedPushed)?;
        let empty_ns = time(classifier(&mut bench.bench, IDLE)?, features)?;
        let gross_ns = time(classifier(&mut bench.product, program::UPLINK_INGRESS)?, features)?;
        let pushed = bench.count(Counter::PublishedPushed)? - before;
        ensure!(pushed == u64::from(CLIENTS) * PACKETS as u64, "{name}: only {pushed} packets were encapsulated");
        report.sample(&format!("single run in tc, remuda: {name}, {CLIENTS} flows"), "ns", gross_ns - empty_ns);
    }
    Ok(())
}

fn time(program: &SchedClassifier, features: &[Feature]) -> Result<f64> {
    let runs = (0..CLIENTS).cycle().take(usize::from(CLIENTS) * PACKETS).enumerate().map(|(nth, client)| {
        let frame = tables::frame_of(client, nth < CLIENTS.into(), features);
        Ok(program.test_run(TestRunOptions { data_in: Some(&frame), ..TestRunOptions::new() })?.duration.as_nanos()
            as f64)
    });
    Ok(median(&runs.collect::<Result<Vec<_>>>()?))
}
