//! The tc programs in short turns with those of the latest release, at the ingress host and at the backend's host.

use std::ops::Range;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use aya::Ebpf;
use aya::programs::{SchedClassifier, TestRun as _, TestRunOptions};
use remuda_abi::counter::Counter;
use remuda_abi::flow_table::DEFAULT_CAPACITY;
use remuda_abi::names::program;

use super::{Bench, ROUNDS, count, tables, tc};
use crate::bench::object::classifier;
use crate::bench::report::{Report, median};
use crate::test::released::LATEST;

/// Of each build per round.
const TURNS: u32 = 20;
const CLIENTS_PER_TURN: u32 = 250;
/// The open connections among which the packets rotate.
const OPEN: u32 = 10_000;

const FIN: u8 = 0x01;
const SYN: u8 = 0x02;
const ACK: u8 = 0x10;

/// A segment from the client or from the backend, with its TCP flags.
#[derive(Clone, Copy)]
enum Segment {
    In(u8),
    Out(u8),
}
use Segment::{In, Out};

const HANDSHAKE: [Segment; 3] = [In(SYN), Out(SYN | ACK), In(ACK)];
const EXCHANGE: [Segment; 2] = [In(ACK), Out(ACK)];
const CLOSE: [Segment; 3] = [In(FIN | ACK), Out(FIN | ACK), In(ACK)];

/// One measurement: the segments of each client, and the counter that each client must raise by one.
struct Row<'a> {
    name: &'a str,
    segments: &'a [Segment],
    clients: Range<u32>,
    counter: Counter,
}

/// Call it after [`tc::prepare`]. It leaves the backends local.
pub fn compare(bench: &mut Bench, object: &Path, report: &mut Report) -> Result<()> {
    let mut old = Ebpf::load_file(object).with_context(|| format!("loading {}", object.display()))?;
    for name in [program::UPLINK_INGRESS, program::ENDPOINT] {
        classifier(&mut old, name)?.load().with_context(|| format!("loading {name} of {LATEST}"))?;
    }
    classifier(&mut bench.product, program::ENDPOINT)?.load()?;
    let idle = &*classifier(&mut bench.bench, tc::IDLE)?;
    let mut builds = [&mut old, &mut bench.product];
    builds.iter_mut().try_for_each(|build| tables::write(build, &[]))?;
    let (name, counter) = ("packet for a remote backend", Counter::PublishedPushed);
    measure(&mut builds, idle, &Row { name, segments: &[In(ACK)], clients: 0..OPEN, counter }, report)?;

    for build in &mut builds {
        tables::make_backends_local(build)?;
        time(build, &HANDSHAKE, 0..OPEN)?;
    }
    let (name, counter) = ("packet for a local backend and its reply", Counter::RepliesOut);
    measure(&mut builds, idle, &Row { name, segments: &EXCHANGE, clients: 0..OPEN, counter }, report)?;

    let segments = &[&HANDSHAKE[..], &EXCHANGE, &CLOSE].concat();
    let counter = Counter::FlowsCreated;
    // These rounds use fewer clients than the table has room for.
    let row = Row { name: "short connection, table with room", segments, clients: OPEN..DEFAULT_CAPACITY, counter };
    measure(&mut builds, idle, &row, report)?;
    for build in &mut builds {
        time(build, segments, DEFAULT_CAPACITY..2 * DEFAULT_CAPACITY)?;
    }
    let row = Row { name: "short connection, full table", clients: 2 * DEFAULT_CAPACITY..u32::MAX, ..row };
    measure(&mut builds, idle, &row, report)
}

fn measure(builds: &mut [&mut Ebpf; 2], idle: &SchedClassifier, row: &Row, report: &mut Report) -> Result<()> {
    let series = [LATEST, "remuda"].map(|build| format!("tc in turns with the latest release, {build}: {}", row.name));
    let mut clients = row.clients.clone().cycle();
    for _ in 0..ROUNDS {
        let mut samples = [const { Vec::new() }; 2];
        for _ in 0..TURNS {
            let turn: Vec<u32> = clients.by_ref().take(CLIENTS_PER_TURN as usize).collect();
            let overhead_ns = overhead(idle)? * row.segments.len() as f64;
            for (samples, build) in samples.iter_mut().zip(builds.iter_mut()) {
                let before = count(build, row.counter)?;
                samples.push(time(build, row.segments, turn.iter().copied())? - overhead_ns);
                let counted = count(build, row.counter)? - before;
                ensure!(counted == u64::from(CLIENTS_PER_TURN), "{}: {counted} of {CLIENTS_PER_TURN} served", row.name);
            }
        }
        series.iter().zip(samples).for_each(|(name, samples)| report.sample(name, "ns", median(&samples)));
    }
    report.ratio(&format!("remuda / {LATEST}, tc, {}", row.name), &series[1], &series[0]);
    Ok(())
}

/// The mean time of a test run of a program that does nothing, in nanoseconds.
fn overhead(idle: &SchedClassifier) -> Result<f64> {
    let (frame, mut sum_ns) = (tables::segment_of(0, ACK), 0);
    for _ in 0..CLIENTS_PER_TURN {
        sum_ns += idle.test_run(TestRunOptions { data_in: Some(&frame), ..TestRunOptions::new() })?.duration.as_nanos();
    }
    Ok(sum_ns as f64 / f64::from(CLIENTS_PER_TURN))
}

/// The mean time that the programs take for the segments of one client, in nanoseconds.
fn time(build: &mut Ebpf, segments: &[Segment], clients: impl ExactSizeIterator<Item = u32>) -> Result<f64> {
    let (count, mut sum_ns) = (clients.len(), 0);
    for client in clients {
        for segment in segments {
            let (name, frame) = match *segment {
                In(flags) => (program::UPLINK_INGRESS, tables::segment_of(client, flags)),
                Out(flags) => (program::ENDPOINT, tables::reply_to(client, flags)),
            };
            let options = TestRunOptions { data_in: Some(&frame), ..TestRunOptions::new() };
            sum_ns += classifier(build, name)?.test_run(options)?.duration.as_nanos();
        }
    }
    Ok(sum_ns as f64 / count as f64)
}
