//! What an answer costs the programs alone: the agent's own, on its live maps, by BPF_PROG_TEST_RUN.
//!
//! A query becomes its answer and cannot be run again, so each run is timed by itself. What that takes is the calibration, as
//! in `bench lb`: a program that returns at once. The figure keeps a copy of the packet that only test runs need, to make room.

use anyhow::{Context, Result, ensure};
use aya::programs::{SchedClassifier, TestRun as _, TestRunOptions};
use remuda_abi::addr::{DNS_OCTETS, DNS_PORT, GATEWAY_MAC, PROTO_UDP, endpoint_mac, ip_be};
use remuda_abi::names::{PIN_PROGS, program};
use remuda_abi::tunnel::TUNNEL_MARK;
use remuda_lab::netns;
use std::net::Ipv4Addr;

use super::client::{is_whole, question};
use super::fleet::Fleet;
use super::{SERVICES, name};
use crate::bench::report::median;

const RUNS: usize = 50_000;
/// Ethernet, IPv4, UDP.
const HEADERS_BYTES: usize = 42;
/// In struct __sk_buff.
const MARK_AT: usize = 8;
const IFINDEX_AT: usize = 40;

/// Medians in microseconds, over all names in turn.
pub struct Took {
    pub answer_us: f64,
    pub calibration_us: f64,
}

pub fn measure(fleet: &Fleet) -> Result<Took> {
    let answering = Loaded::open(fleet, program::ENDPOINT, IFINDEX_AT, host_side(&fleet.container.netns)?)?;
    // It does not look at what bears our mark.
    let idle = Loaded::open(fleet, program::UPLINK_EGRESS, MARK_AT, TUNNEL_MARK)?;
    let asker: Ipv4Addr = fleet.container.ip.parse()?;
    let frames: Vec<Vec<u8>> = (0..SERVICES).map(|n| frame(asker, &question(&name(n), false))).collect();
    netns::inside(&fleet.host().netns, || {
        let (mut answers, mut calibrations, mut out) = (Vec::new(), Vec::new(), [0; 512]);
        for frame in frames.iter().cycle().take(RUNS) {
            answers.push(answering.run_us(frame, &mut out)?);
            ensure!(is_whole(&out[HEADERS_BYTES..], &frame[HEADERS_BYTES..]), "the program did not answer {frame:?}");
        }
        for frame in frames.iter().cycle().take(RUNS) {
            calibrations.push(idle.run_us(frame, &mut out)?);
        }
        Ok(Took { answer_us: median(&answers), calibration_us: median(&calibrations) })
    })?
}

struct Loaded {
    program: SchedClassifier,
    context: Vec<u8>,
}

impl Loaded {
    /// For packets that have `value` in the field `at` this offset.
    fn open(fleet: &Fleet, name: &str, at: usize, value: u32) -> Result<Loaded> {
        let pin = fleet.host().bpf_dir.join(PIN_PROGS).join(name);
        let program = SchedClassifier::from_pin(&pin).with_context(|| format!("opening {}", pin.display()))?;
        Ok(Loaded { program, context: [&vec![0; at][..], &value.to_ne_bytes()].concat() })
    }

    fn run_us(&self, frame: &[u8], out: &mut [u8]) -> Result<f64> {
        let (data_in, data_out, ctx_in) = (Some(frame), Some(out), Some(&self.context[..]));
        let ran = self.program.test_run(TestRunOptions { data_in, data_out, ctx_in, ..TestRunOptions::new() })?;
        Ok(ran.duration.as_secs_f64() * 1e6)
    }
}

/// Index of the other end of a container's interface.
fn host_side(container: &str) -> Result<u32> {
    let links: serde_json::Value =
        serde_json::from_str(&netns::output(container, &["ip", "-j", "link", "show", "eth0"])?)?;
    Ok(links[0]["link_index"].as_u64().context("eth0 is one of a pair")?.try_into()?)
}

/// Checksums are any: the programs mend them, and check none.
fn frame(asker: Ipv4Addr, question: &[u8]) -> Vec<u8> {
    let [udp_bytes, ip_bytes] = [8, 28].map(|headers| (headers + question.len() as u16).to_be_bytes());
    let ethernet = [&GATEWAY_MAC.bytes()[..], &endpoint_mac(ip_be(asker.octets())).bytes(), &[8, 0]].concat();
    let ip = [&[0x45, 0], &ip_bytes[..], &[0, 0, 0x40, 0, 64, PROTO_UDP, 0, 1], &asker.octets(), &DNS_OCTETS].concat();
    let udp = [[0x9c, 0x40], DNS_PORT.to_be_bytes(), udp_bytes, [0, 1]].concat();
    [&ethernet, &ip, &udp, question].concat()
}
