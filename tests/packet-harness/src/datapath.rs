//! The loaded programs in a scratch network namespace, beside the host library with the same tables.

use crate::{
    again::Loaded,
    raw,
    scratch::{Namespaces, scratch_namespace},
    stages::{load_programs, set_stages},
    traffic::{Failures, more, since},
    world::{self, Interfaces},
};
use anyhow::{Context, Result};
use aya::{
    Ebpf, EbpfLoader, Pod,
    maps::HashMap,
    programs::{Program, SchedClassifier, TestRun as _, TestRunOptions, Xdp},
};
use nix::sched::CloneFlags;
use remuda_abi::{
    counter::{COUNTERS, Counter, DropReason},
    flow::{Conntrack, FlowKey, Fragment, FragmentKey, Original, VipFlow, tick},
    names::{map, program},
    plain::Plain,
    traffic::Traffic,
    tunnel::Kind,
};
use remuda_ebpf::{
    hook::{Hook, NextHop},
    host::{Frame, finish},
    model::Model,
    packet::Packet,
    pipeline,
    verdict::Verdict,
    xdp::Fate,
};
use std::{collections::BTreeMap, path::PathBuf, sync::LazyLock};

pub use crate::case::{Case, hex};

/// What the kernel program returned.
pub const NEXT: i32 = -1;
pub const DROPPED: i32 = 2;
pub const REDIRECTED: i32 = 7;
/// ... and the one for XDP.
pub const XDP_DROPPED: i32 = 1;
pub const XDP_PASSED: i32 = 2;
pub const XDP_TRANSMITTED: i32 = 3;
pub const XDP_REDIRECTED: i32 = 4;

/// A shared type on its way to aya.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Raw<T: Plain>(pub T);
// SAFETY: Plain promises what Pod asks for.
unsafe impl<T: Plain> Pod for Raw<T> {}

pub struct Datapath {
    pub ebpf: Loaded,
    pub model: Model,
    pub at: Interfaces,
    netns: Namespaces,
}

/// What one packet did.
#[derive(Debug)]
pub struct Outcome {
    pub code: i32,
    pub bytes: Vec<u8>,
    pub mark: u32,
    pub counters: BTreeMap<&'static str, u64>,
    /// What went to which frontend: by cell.
    pub traffic: BTreeMap<u32, Traffic>,
    /// Connections that failed, by cell and reason.
    pub failures: Failures,
}

/// How a packet meets the program.
#[derive(Clone, Copy, Default)]
pub struct Entry {
    pub ifindex: u32,
    pub mark: u32,
}

impl Datapath {
    pub fn load() -> Datapath {
        Self::load_with(&[])
    }

    /// With maps of these sizes instead of their own.
    pub fn load_with(sizes: &[(&str, u32)]) -> Datapath {
        Self::try_load(sizes, &[]).expect("the datapath loads")
    }

    /// With this read-only data instead of its own.
    pub fn load_told(globals: &[(&str, u32)]) -> Datapath {
        Self::try_load(&[], globals).expect("the datapath loads")
    }

    /// With both.
    pub fn try_load(sizes: &[(&str, u32)], globals: &[(&str, u32)]) -> Result<Datapath> {
        let (at, netns) = scratch_namespace().context("making the scratch namespace (root needed)")?;
        let model = world::model(&at);
        let is_like_all = sizes.is_empty() && globals.is_empty();
        if is_like_all && let Some(ebpf) = Loaded::again() {
            let mut d = Datapath { ebpf, model, at, netns };
            d.write_tables()?;
            return Ok(d);
        }
        let mut ebpf = load_object_with(sizes, globals)?;
        // The decision log loads its own programs.
        load_programs(&mut ebpf, |name, program| {
            matches!(program, Program::SchedClassifier(_) | Program::Xdp(_))
                && ![program::LOG_TC, program::LOG_XDP].contains(&name)
        })?;
        set_stages(&mut ebpf)?;
        let mut d = Datapath { ebpf: Loaded::new(ebpf, is_like_all), model, at, netns };
        d.write_tables()?;
        Ok(d)
    }

    /// From a container's side of its veth.
    pub fn from(&mut self, ifindex: u32, packet: impl Into<Vec<u8>>) -> Case {
        self.case(program::ENDPOINT, packet.into(), Entry { ifindex, mark: 0 })
    }
    /// From the underlay.
    pub fn arrives(&mut self, packet: impl Into<Vec<u8>>) -> Case {
        let ifindex = self.at.uplink;
        self.case(program::UPLINK_INGRESS, packet.into(), Entry { ifindex, mark: 0 })
    }
    /// From the underlay, before tc.
    pub fn meets_xdp(&mut self, packet: impl Into<Vec<u8>>) -> Case {
        self.case(program::UPLINK_XDP, packet.into(), Entry { ifindex: world::XDP_IFINDEX, mark: 0 })
    }
    /// To the underlay.
    pub fn leaves(&mut self, mark: u32, packet: impl Into<Vec<u8>>) -> Case {
        let ifindex = self.at.uplink;
        self.case(program::UPLINK_EGRESS, packet.into(), Entry { ifindex, mark })
    }

    /// Does something where the sockets of C1 and C2 are; addresses OUTSIDE, C1 and C2 are there.
    pub fn at_backends<R>(&self, work: impl FnOnce() -> R) -> R {
        nix::sched::setns(&self.netns.backends, CloneFlags::CLONE_NEWNET).expect("into the backends' namespace");
        let result = work();
        nix::sched::setns(&self.netns.own, CloneFlags::CLONE_NEWNET).expect("and back");
        result
    }

    /// Lets every flow be seen so much longer ago, in both worlds.
    pub fn age(&mut self, ticks: u32) -> Result<()> {
        let conntrack = |entry: &mut Conntrack| {
            entry.created_tick = entry.created_tick.wrapping_sub(ticks);
            entry.last_seen_tick = entry.last_seen_tick.wrapping_sub(ticks);
        };
        self.model.conntrack.borrow_mut().values_mut().for_each(conntrack);
        self.rewrite::<FlowKey, _>(map::CONNTRACK4, conntrack)?;
        let vip_flow = |entry: &mut VipFlow| entry.last_seen_tick = entry.last_seen_tick.wrapping_sub(ticks);
        self.model.vip_flows.borrow_mut().values_mut().for_each(vip_flow);
        self.rewrite::<FlowKey, _>(map::VIPFLOWS4, vip_flow)
    }

    /// No flow is remembered, in either world.
    pub fn forget_flows(&mut self) -> Result<()> {
        self.model.conntrack.borrow_mut().clear();
        self.model.originals.borrow_mut().clear();
        self.model.vip_flows.borrow_mut().clear();
        self.clear::<FlowKey, Conntrack>(map::CONNTRACK4)?;
        self.clear::<FlowKey, Original>(map::ORIGINALS4)?;
        self.clear::<FlowKey, VipFlow>(map::VIPFLOWS4)
    }

    /// Lets every first fragment be seen so much longer ago, in both worlds.
    pub fn age_fragments(&mut self, ticks: u32) -> Result<()> {
        let first = |first: &mut Fragment| first.seen_tick = first.seen_tick.wrapping_sub(ticks);
        self.model.fragments.borrow_mut().values_mut().for_each(first);
        self.rewrite::<FragmentKey, _>(map::FRAGMENTS4, first)
    }

    /// Every entry of the kernel's map.
    pub fn rewrite<K: Plain + Copy, V: Plain + Copy>(&mut self, name: &str, change: impl Fn(&mut V)) -> Result<()> {
        let mut map: HashMap<_, Raw<K>, Raw<V>> = self.ebpf.map_mut(name).context(name.to_owned())?.try_into()?;
        for entry in map.iter().collect::<Result<Vec<_>, _>>()? {
            let (key, Raw(mut value)) = entry;
            change(&mut value);
            map.insert(key, Raw(value), 0)?;
        }
        Ok(())
    }

    fn clear<K: Plain + Copy, V: Plain + Copy>(&mut self, name: &str) -> Result<()> {
        let mut map: HashMap<_, Raw<K>, Raw<V>> = self.ebpf.map_mut(name).context(name.to_owned())?.try_into()?;
        for key in map.keys().collect::<Result<Vec<_>, _>>()? {
            map.remove(&key)?;
        }
        Ok(())
    }

    /// Both worlds; they must agree.
    fn case(&mut self, name: &str, packet: Vec<u8>, entry: Entry) -> Case {
        let kernel = self.in_kernel(name, &packet, entry).expect("the kernel takes this packet for a test run");
        let host = self.in_library(name, &packet, entry);
        assert_eq!(kernel.code, host.code, "kernel and library disagree on the verdict");
        assert_eq!(hex(&kernel.bytes), hex(&host.bytes), "kernel and library disagree on the bytes");
        assert_eq!(kernel.counters, host.counters, "kernel and library disagree on the counters");
        assert_eq!(kernel.mark, host.mark, "kernel and library disagree on the mark");
        assert_eq!(kernel.traffic, host.traffic, "kernel and library disagree on the traffic");
        assert_eq!(kernel.failures, host.failures, "kernel and library disagree on what failed");
        Case { before: packet, outcome: kernel }
    }

    pub fn in_kernel(&mut self, name: &str, packet: &[u8], entry: Entry) -> Result<Outcome> {
        // Programs read the clock; the library is told.
        self.model.tick = tick(world::nanoseconds(libc::CLOCK_BOOTTIME));
        let (before, traffic_before, failures_before) = (self.counts()?, self.traffic()?, self.failures()?);
        let (code, bytes, mark) = match name {
            program::UPLINK_XDP => self.in_xdp(packet)?,
            _ => self.in_tc(name, packet, entry)?,
        };
        let (after, traffic_after) = (self.counts()?, self.traffic()?);
        let moved = COUNTED.iter().map(|&(name, index)| (name, after[index][0] - before[index][0]));
        let carried = traffic_after.into_iter().map(|(cell, t)| (cell, since(&t, &traffic_before[&cell])));
        Ok(Outcome {
            code,
            bytes,
            mark,
            counters: moved.filter(|(_, n)| *n != 0).collect(),
            traffic: carried.filter(|(_, t)| *t != Traffic::default()).collect(),
            failures: more(self.failures()?, &failures_before),
        })
    }

    fn in_tc(&mut self, name: &str, packet: &[u8], entry: Entry) -> Result<(i32, Vec<u8>, u32)> {
        let mut ctx = [0u8; SK_BUFF_BYTES];
        ctx[8..12].copy_from_slice(&entry.mark.to_ne_bytes());
        ctx[40..44].copy_from_slice(&entry.ifindex.to_ne_bytes());
        let mut ctx_out = [0u8; SK_BUFF_BYTES];
        // The longest DNS response fits.
        let mut out = vec![0u8; packet.len() + 1024];
        let p: &mut SchedClassifier = self.ebpf.program_mut(name).context("program")?.try_into()?;
        let r = p.test_run(TestRunOptions {
            data_in: Some(packet),
            data_out: Some(&mut out),
            ctx_in: Some(&ctx),
            ctx_out: Some(&mut ctx_out),
            ..TestRunOptions::new()
        })?;
        out.truncate(r.data_size_out as usize);
        Ok((r.return_value as i32, out, u32::from_ne_bytes(ctx_out[8..12].try_into()?)))
    }

    fn in_xdp(&mut self, packet: &[u8]) -> Result<(i32, Vec<u8>, u32)> {
        let mut out = vec![0u8; packet.len() + 256];
        let p: &mut Xdp = self.ebpf.program_mut(program::UPLINK_XDP).context("program")?.try_into()?;
        let r =
            p.test_run(TestRunOptions { data_in: Some(packet), data_out: Some(&mut out), ..TestRunOptions::new() })?;
        out.truncate(r.data_size_out as usize);
        Ok((r.return_value as i32, out, 0))
    }

    pub fn in_library(&self, name: &str, packet: &[u8], entry: Entry) -> Outcome {
        let mut f = Frame::new(packet, 256);
        f.ifindex = entry.ifindex;
        f.mark = entry.mark;
        f.own = self.model.host.node_underlay_ip_be;
        f.own6 = self.model.host.node_ip6_be;
        f.sockets = self.model.sockets.clone();
        self.model.take_counters();
        self.model.traffic.borrow_mut().clear();
        self.model.failures.borrow_mut().clear();
        f.next_hop = self.next_hop(packet, name);
        let code = match name {
            program::UPLINK_XDP => of_xdp(pipeline::uplink_xdp(&mut f, &self.model)),
            program::ENDPOINT => of_tc(pipeline::endpoint(&mut f, &self.model), &mut f, &self.model),
            program::UPLINK_INGRESS => of_tc(pipeline::uplink_ingress(&mut f, &self.model), &mut f, &self.model),
            _ => of_tc(pipeline::uplink_egress(&mut f, &self.model), &mut f, &self.model),
        };
        let traffic = std::mem::take(&mut *self.model.traffic.borrow_mut());
        let failures = std::mem::take(&mut *self.model.failures.borrow_mut());
        Outcome { code, bytes: f.bytes(), mark: f.mark(), counters: self.model.take_counters(), traffic, failures }
    }

    /// The scratch namespace's FIB in words: there is a way to everywhere but one host.
    pub fn next_hop(&self, packet: &[u8], name: &str) -> Option<NextHop> {
        let f = Frame::new(packet, 0);
        let dst_be = f.at::<remuda_ebpf::packet::Ipv4>(14).ok()?.dst.raw();
        // Anywhere in its block: mutated packets get there, too.
        let block = |ip_be: u32| u32::from_be(ip_be) >> 6;
        let to_unreachable = block(dst_be) == block(remuda_abi::addr::ip_be(world::ON_UNREACHABLE));
        // A reply to this host's own address is nothing to send out.
        let inner = (packet.get(51).map(|label| label & 15), packet.get(80..84));
        if name == program::UPLINK_INGRESS && inner == (Some(Kind::Reply as u8), Some(&world::H1[..])) {
            return None;
        }
        (name != program::ENDPOINT || !to_unreachable).then_some(NextHop { ifindex: 1, family: 2, address: [0; 4] })
    }

    pub fn counters(&self) -> Result<BTreeMap<&'static str, u64>> {
        let values = self.counts()?;
        Ok(COUNTED.iter().map(|&(name, index)| (name, values[index][0])).collect())
    }

    fn counts(&self) -> Result<Vec<[u64; 1]>> {
        Ok(raw::sums(self.ebpf.map(map::COUNTERS).and_then(raw::entries).context("COUNTERS")?, COUNTERS))
    }

    /// The socket hooks too; nothing is attached.
    pub fn load_sockets(&mut self) {
        let is_hook = |program: &Program| !matches!(program, Program::SchedClassifier(_) | Program::Xdp(_));
        load_programs(&mut self.ebpf, |_, program| is_hook(program)).expect("the socket hooks load");
    }
}

const SK_BUFF_BYTES: usize = 192;

/// The names and indexes of the counters. `events_lost` is left out, because the tests do not read the events.
static COUNTED: LazyLock<Vec<(&str, usize)>> = LazyLock::new(|| {
    let counters = Counter::ALL.iter().filter(|c| **c != Counter::EventsLost).map(|c| (c.name(), c.index()));
    let drops = DropReason::ALL.iter().map(|r| (r.name(), r.index()));
    counters.chain(drops).map(|(name, index)| (name, index as usize)).collect()
});

fn of_tc(v: Verdict, f: &mut Frame, model: &Model) -> i32 {
    match finish(v, f, model) {
        Verdict::Next => NEXT,
        Verdict::Drop(_) => DROPPED,
        _ => REDIRECTED,
    }
}

pub fn of_xdp(fate: Fate) -> i32 {
    match fate {
        Fate::Pass => XDP_PASSED,
        Fate::Blocked => XDP_DROPPED,
        Fate::Transmit => XDP_TRANSMITTED,
        Fate::Redirect { .. } => XDP_REDIRECTED,
    }
}

pub fn load_object() -> Result<Ebpf> {
    load_object_with(&[], &[])
}

fn load_object_with(sizes: &[(&str, u32)], globals: &[(&str, u32)]) -> Result<Ebpf> {
    let mut loader = EbpfLoader::new();
    for (name, entries) in sizes {
        loader.map_max_entries(name, *entries);
    }
    for (name, value) in globals {
        loader.override_global(name, value, true);
    }
    match std::env::var_os("REMUDA_EBPF_OBJECT").map(PathBuf::from) {
        Some(path) => loader.load_file(&path).with_context(|| format!("cannot load {}", path.display())),
        None => loader.load(remuda_ebpf_object::OBJECT).context("cannot load the eBPF object"),
    }
}
