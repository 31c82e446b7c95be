//! The XDP program without features, in short turns with that of a release.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use aya::Ebpf;
use aya::programs::{TestRun as _, TestRunOptions};
use remuda_abi::counter::Counter;
use remuda_abi::names::program;
use remuda_abi::tunnel::TUNNEL_BYTES;

use super::{Bench, FLOWS, ROUNDS, XDP_TX, count, tables};
use crate::bench::object::xdp;
use crate::bench::report::{Report, counted, median};
use crate::test::released::FIRST;

/// Of each program per round. A turn takes a few milliseconds, so most are undisturbed.
const TURNS: u32 = 40;
const PACKETS_PER_TURN: u32 = 50_000;

pub fn compare(bench: &mut Bench, commit: &str, object: &Path, report: &mut Report) -> Result<()> {
    let mut old = Ebpf::load_file(object).with_context(|| format!("loading {}", object.display()))?;
    xdp(&mut old, program::UPLINK_XDP)?.load().with_context(|| format!("loading the XDP program of {commit}"))?;
    if commit == FIRST { tables::write_first_release(&mut old) } else { tables::write(&mut old, &[]) }?;
    tables::write(&mut bench.product, &[])?;
    for client in 0..1000 {
        let frame = tables::frame_of(client, false, &[]);
        let is_same = forwarded(&mut old, &frame)? == forwarded(&mut bench.product, &frame)?;
        ensure!(is_same, "{commit} and this build encapsulate the packet of client {client} differently");
    }
    for flows in FLOWS {
        let name = |build: &str| format!("in turns with {commit}, {build}: {}", counted(flows, "flow"));
        for _ in 0..ROUNDS {
            let [old_ns, new_ns] = round(bench, &mut old, flows)?;
            report.sample(&name(commit), "ns", old_ns);
            report.sample(&name("remuda"), "ns", new_ns);
        }
        report.ratio(&format!("remuda / {commit}, {}", counted(flows, "flow")), &name("remuda"), &name(commit));
    }
    Ok(())
}

/// The time of the old and of the new program above the calibration, each the median of its turns.
fn round(bench: &mut Bench, old: &mut Ebpf, flows: u32) -> Result<[f64; 2]> {
    let programs = [
        xdp(&mut bench.bench, "bounce")?.fd()?.try_clone()?,
        xdp(old, program::UPLINK_XDP)?.fd()?.try_clone()?,
        xdp(&mut bench.product, program::UPLINK_XDP)?.fd()?.try_clone()?,
    ];
    let pushed = |bench: &Bench| anyhow::Ok([count(old, Counter::XdpPushed)?, bench.count(Counter::XdpPushed)?]);
    let (before, mut samples) = (pushed(bench)?, [const { Vec::new() }; 3]);
    for _ in 0..TURNS {
        for (samples, program) in samples.iter_mut().zip(&programs) {
            samples.push(bench.turn(program, tables::bench(flows, false, &[]), PACKETS_PER_TURN, XDP_TX)?);
        }
    }
    let expected = before.map(|packets| packets + u64::from(TURNS * PACKETS_PER_TURN));
    ensure!(pushed(bench)? == expected, "not every packet was encapsulated");
    let [calibration, old_ns, new_ns] = samples.map(|samples| median(&samples));
    Ok([old_ns - calibration, new_ns - calibration])
}

/// The frame as the object's XDP program transmits it.
fn forwarded(object: &mut Ebpf, frame: &[u8]) -> Result<Vec<u8>> {
    let mut out = vec![0; frame.len() + usize::from(TUNNEL_BYTES)];
    let options = TestRunOptions { data_in: Some(frame), data_out: Some(&mut out), ..TestRunOptions::new() };
    let result = xdp(object, program::UPLINK_XDP)?.test_run(options)?;
    ensure!(result.return_value == XDP_TX && out.ends_with(&frame[14..]), "the packet was not encapsulated");
    Ok(out)
}
