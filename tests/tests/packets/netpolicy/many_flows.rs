//! What policy adds to packets of many flows and to new connections. `cargo xtask bench policy` collects the figures.
//!
//! A program of the benchmarks' object gives each repeat of a test run other ports, and passes it to the program under test.

use super::*;
use aya::{
    Ebpf, EbpfLoader,
    maps::ProgramArray,
    programs::{ProgramFd, SchedClassifier},
};
use remuda_abi::{
    addr::GATEWAY_MAC,
    counter::Counter,
    flow_table::chunks,
    names::{global, program},
    netpolicy::cache_sets,
};
use remuda_tests::figure::figure;

/// The size of the flow map on a host with 8 GiB.
const CAPACITY: u32 = 131_072;
const ACTIVE_FLOWS: u32 = 100_000;
const CLIENT_PORTS: u32 = 25_000;
const FIRST_CLIENT_PORT: u32 = 32_768;
/// The rules allow all ports from here on.
const FIRST_SERVER_PORT: u32 = 12_000;
const TURNS: usize = 21;
const REPEATS: u32 = 20_000;
/// What the minimal programs return.
const TC_ACT_OK: i32 = 0;

/// `Flows` of `ebpf/src/bin/bench.rs`.
#[repr(C)]
#[derive(Clone, Copy)]
struct Flows {
    count: u32,
    client_ports: u32,
    first_client_port: u32,
    first_server_port: u32,
    is_random: u32,
    next: u32,
}
// SAFETY: integers without padding.
unsafe impl aya::Pod for Flows {}

const ACTIVE: Flows = Flows {
    count: ACTIVE_FLOWS,
    client_ports: CLIENT_PORTS,
    first_client_port: FIRST_CLIENT_PORT,
    first_server_port: FIRST_SERVER_PORT,
    is_random: 1,
    next: 0,
};
/// So many that each has been evicted long before it comes again.
const NEW: Flows = Flows { count: 40 * CLIENT_PORTS, is_random: 0, ..ACTIVE };

struct Bench {
    d: Datapath,
    object: Ebpf,
    /// The number of new connections so far.
    opened: u32,
}

impl Bench {
    fn load(path: &std::ffi::OsStr) -> Bench {
        let sets = cache_sets(CAPACITY);
        let sizes = [(map::POLICY_FLOWS4, CAPACITY), (map::FLOW_SLOTS4, chunks(CAPACITY)), (map::POLICY_CACHE4, sets)];
        let globals = [(global::POLICY_CACHE_MASK, sets - 1), (global::FLOW_CAPACITY, CAPACITY)];
        let mut d = Datapath::try_load(&sizes, &globals).unwrap();
        // Delivery writes the gateway's MAC as the source, and the next repeat starts from that packet.
        d.model.endpoints.get_mut(&d.at.c1).unwrap().mac = GATEWAY_MAC;
        d.write_tables().unwrap();
        let mut assigned = cost::with_rules(10_000);
        for rule in assigned.policies.iter_mut().filter_map(|policy| policy.rules.last_mut()) {
            rule.ports = vec![PolicyPorts { protocol: TCP, first: FIRST_SERVER_PORT, last: 65_535 }];
        }
        enforce(&mut d, assigned);
        let mut object = EbpfLoader::new().map_max_entries("BARE_FLOWS", CAPACITY).load_file(path).unwrap();
        for name in ["next_flow", "unanswered", "insert_flow", "read_set"] {
            <&mut SchedClassifier>::try_from(object.program_mut(name).unwrap()).unwrap().load().unwrap();
        }
        Bench { d, object, opened: 0 }
    }

    /// The mean time of one packet in `program`, with the program that varies the ports.
    fn run(&mut self, program: &ProgramFd, code: i32, flags: u8, flows: Flows) -> f64 {
        ProgramArray::try_from(self.object.map_mut("ASKED").unwrap()).unwrap().set(0, program, 0).unwrap();
        Array::try_from(self.object.map_mut("FLOWS").unwrap()).unwrap().set(0, flows, 0).unwrap();
        let frame = tcp(C1, 0, C2, 0).flags(flags).source_mac(GATEWAY_MAC).bytes();
        cost::run_in(&self.object, ("next_flow", self.d.at.c1), &frame, REPEATS, code)
    }

    /// The time with policy less the time without.
    fn added(&mut self, flags: u8, flows: Flows) -> f64 {
        let endpoint = descriptor(&self.d.ebpf, program::ENDPOINT);
        let before = self.d.counters().unwrap()[Counter::Delivered.name()];
        let [without_ns, with_ns] = [0, HOST_POLICY].map(|policy| {
            let host =
                remuda_abi::host::Host { flags: self.d.model.host.flags & !HOST_POLICY | policy, ..self.d.model.host };
            Array::try_from(self.d.ebpf.map_mut(map::HOST).unwrap()).unwrap().set(0, Raw(host), 0).unwrap();
            self.run(&endpoint, REDIRECTED, flags, flows)
        });
        assert_eq!(self.d.counters().unwrap()[Counter::Delivered.name()] - before, u64::from(2 * REPEATS));
        with_ns - without_ns
    }

    /// New connections to a few server ports, and the insertion of their flows alone.
    fn new_connections(&mut self) -> [f64; 2] {
        let flows = Flows { next: self.opened, ..NEW };
        self.opened = (self.opened + REPEATS) % NEW.count;
        [self.added(SYN, flows), self.minimal("insert_flow", flows)]
    }

    /// The time of a minimal program less that of an empty one.
    fn minimal(&mut self, name: &str, flows: Flows) -> f64 {
        let [idle_ns, ns] =
            ["unanswered", name].map(|name| self.run(&descriptor(&self.object, name), TC_ACT_OK, SYN, flows));
        ns - idle_ns
    }

    /// Each connection has its own server port, and a new epoch has invalidated all verdicts.
    fn first_connections(&mut self) -> f64 {
        self.d.model.policy.epoch += 1;
        let epoch = self.d.model.policy.epoch;
        Array::try_from(self.d.ebpf.map_mut(map::POLICY_EPOCH).unwrap()).unwrap().set(0, epoch, 0).unwrap();
        self.added(SYN, Flows { client_ports: 1, first_client_port: 1024 + epoch, ..NEW })
    }
}

fn descriptor(object: &Ebpf, name: &str) -> ProgramFd {
    object.program(name).unwrap().fd().unwrap().try_clone().unwrap()
}

fn median(samples: impl IntoIterator<Item = f64>) -> f64 {
    let mut samples: Vec<f64> = samples.into_iter().collect();
    samples.sort_by(f64::total_cmp);
    samples[samples.len() / 2]
}

/// Measures if the benchmark names its object.
pub(super) fn measure(rounds: u32) {
    const ACK: u8 = 0x10;
    let Some(path) = std::env::var_os("REMUDA_BENCH_OBJECT") else { return };
    let mut bench = Bench::load(&path);
    for _ in 0..rounds {
        // The first turns fill the flow maps, so that each later insertion evicts an entry.
        let new: Vec<_> = (0..2 * TURNS).map(|_| bench.new_connections()).skip(TURNS).collect();
        figure("new connection, remuda: added by 10,000 rules", median(new.iter().map(|ns| ns[0])), "ns");
        figure("new connection, minimal program: one insertion", median(new.iter().map(|ns| ns[1])), "ns");
        let first_ns = median((0..TURNS).map(|_| bench.first_connections()));
        figure("first connection to a port, remuda: added by 10,000 rules", first_ns, "ns");
        for flags in [SYN, ACK] {
            for next in (0..ACTIVE_FLOWS).step_by(REPEATS as usize) {
                bench.added(flags, Flows { is_random: 0, next, ..ACTIVE });
            }
        }
        let packet_ns = median((0..5 * TURNS).map(|_| bench.added(ACK, ACTIVE)));
        figure("packet, 100,000 flows, remuda: added by 10,000 rules", packet_ns, "ns");
        // Not in turns with the above, because the two tables would displace each other in the CPU's cache.
        let read_ns = median((0..5 * TURNS).map(|_| bench.minimal("read_set", ACTIVE)));
        figure("packet, 100,000 flows, minimal program: one cache line", read_ns, "ns");
    }
}
