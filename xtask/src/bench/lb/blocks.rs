//! What blocked networks cost the packets of other clients in XDP, for `bench block`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use anyhow::{Context, Result};
use aya::maps::lpm_trie::{Key, LpmTrie};
use remuda_abi::addr::ip_be;
use remuda_abi::block::{self, Block, HOST_BLOCKS, NEVER, Padded};
use remuda_abi::host::Host;
use remuda_abi::names::{map, program};

use super::tables::{self, CLIENT, Raw};
use super::{Bench, REPEAT, ROUNDS, TURNS, XDP_TX, pin_to_one_cpu};
use crate::bench::object::xdp;
use crate::bench::report::Report;

/// The flows of 62,500 clients, and of one.
const MANY: u32 = 1_000_000;
const ONE: u32 = 16;

pub fn measure(report: &mut Report, blocked: &[Ipv4Addr]) -> Result<()> {
    crate::build_ebpf::build_bench()?;
    pin_to_one_cpu()?;
    let mut bench = Bench::load()?;
    tables::write(&mut bench.product, &[])?;
    let mut filter = BTreeMap::new();
    add(&mut bench, &mut filter, blocked)?;
    compare(&mut bench, report, "allowed packet in XDP", MANY)?;
    add(&mut bench, &mut filter, &[Ipv4Addr::from_bits(Ipv4Addr::from(CLIENT).to_bits() + 1)])?;
    compare(&mut bench, report, "allowed packet in XDP from the /24 of a blocked address", ONE)
}

fn add(bench: &mut Bench, filter: &mut BTreeMap<u32, u64>, blocked: &[Ipv4Addr]) -> Result<()> {
    let mut trie = LpmTrie::try_from(bench.product.map_mut(map::BLOCKS4).context("map BLOCKS4")?)?;
    for address_be in blocked.iter().map(|ip| ip_be(ip.octets())) {
        trie.insert(&Key::new(32, Raw(Padded::new(address_be))), Raw(Block::new(32, NEVER, 0)), 0)?;
        for (word, mask) in block::words(block::bits4(address_be, 32)) {
            *filter.entry(word).or_default() |= mask;
        }
    }
    tables::array(&mut bench.product, map::BLOCK_FILTER, filter.clone())
}

/// Runs with and without the host's flag take turns. The time of a program that does nothing is subtracted.
fn compare(bench: &mut Bench, report: &mut Report, name: &str, flows: u32) -> Result<()> {
    let idle = xdp(&mut bench.bench, "bounce")?.fd()?.try_clone()?;
    let ours = xdp(&mut bench.product, program::UPLINK_XDP)?.fd()?.try_clone()?;
    let (without, with) = (format!("{name}: no blocks"), format!("{name}: 100,000 blocks"));
    for _ in 0..ROUNDS {
        let mut sums = [0.0; 3];
        for _ in 0..TURNS * 3 {
            for (sum, (program, flag)) in sums.iter_mut().zip([(&idle, 0), (&ours, 0), (&ours, HOST_BLOCKS)]) {
                let host = Host { flags: tables::host().flags | flag, ..tables::host() };
                tables::array(&mut bench.product, map::HOST, [(0, Raw(host))])?;
                *sum += bench.turn(program, tables::bench(flows, false, &[]), REPEAT / TURNS, XDP_TX)?;
            }
        }
        let [idle_ns, without_ns, with_ns] = sums.map(|sum| sum / f64::from(TURNS * 3));
        report.sample(&without, "ns", without_ns - idle_ns);
        report.sample(&with, "ns", with_ns - idle_ns);
    }
    report.ratio(&format!("{name}: throughput, 100,000 blocks / none"), &without, &with);
    Ok(())
}
