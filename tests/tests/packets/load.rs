//! The object as a whole.

use crate::datapath::load_object;
use remuda_abi::names::map;
use remuda_packet_harness::stages::load_programs;
use std::collections::BTreeMap;
use std::fmt::Write as _;

#[test]
fn every_map_of_the_abi_is_in_the_object_and_no_other() {
    let ebpf = load_object().unwrap();
    // Read-only data is a map, too, but nobody looks it up by name.
    let mut have: Vec<_> = ebpf.maps().map(|(n, _)| n.to_string()).filter(|n| !n.starts_with('.')).collect();
    let mut want: Vec<_> = map::ALL.iter().map(|n| n.to_string()).collect();
    have.sort();
    want.sort();
    assert_eq!(have, want);
}

/// What the verifier walked when the record was last written: lines `KERNEL PROGRAM INSTRUCTIONS`.
const RECORD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/packets/verified.txt");
/// The kernel's limit is 1,000,000. The rest is room for kernels that are not tested, whose counts can differ tenfold.
const CEILING_INSTRUCTIONS: u32 = 300_000;

#[test]
fn no_program_costs_the_verifier_more_than_the_ceiling_or_a_tenth_more_than_recorded() {
    let mut ebpf = load_object().unwrap();
    load_programs(&mut ebpf, |_, _| true).unwrap();
    let count = |program: &aya::programs::Program| program.info().unwrap().verified_instruction_count().unwrap();
    let found: Vec<(String, u32)> = ebpf.programs().map(|(name, program)| (name.to_owned(), count(program))).collect();
    let series = series();
    for (name, count) in &found {
        println!("VERIFIED {series} {name} {count}");
    }
    let costly: Vec<_> = found.iter().filter(|(_, count)| *count > CEILING_INSTRUCTIONS).collect();
    assert!(costly.is_empty(), "Linux {series}, above the ceiling: {costly:?}\nsplit them as in ebpf/src/parsed.rs");
    let recorded = recorded(&std::fs::read_to_string(RECORD).expect("the record is in the repository"));
    if std::env::var_os("REMUDA_BLESS").is_some() {
        return bless(&series, recorded, found);
    }
    if recorded.keys().all(|(of, _)| *of != series) {
        return println!("nothing is recorded for Linux {series}");
    }
    let of = |name: &str| recorded.get(&(series.clone(), name.to_owned())).copied();
    let is_grown = |name: &str, count: u32| of(name).is_none_or(|was| count > was + was / 10);
    let grown: Vec<_> = found.iter().filter(|(name, count)| is_grown(name, *count)).collect();
    assert!(
        grown.is_empty(),
        "Linux {series}, more than recorded: {grown:?}\nif it is worth it: REMUDA_BLESS=1 cargo xtask test packets -- \
         verifier; other kernels: cargo xtask vm --bless"
    );
}

/// A kernel without BTF does not recognise the type of the context. Any kernel fails to do so if that type is renamed.
#[test]
fn every_program_loads_in_the_form_for_kernels_without_btf() {
    let is_needed = |name: &str| name != remuda_abi::names::program::SOCK_RESET;
    let load = |mut object: Vec<u8>| {
        let name = b"\0__sk_buff\0";
        let at = object.windows(name.len()).position(|bytes| bytes == name).unwrap();
        object[at + 1] = b'x';
        let mut ebpf = aya::EbpfLoader::new().btf(None).load(&object).unwrap();
        load_programs(&mut ebpf, |name, _| is_needed(name)).map(|()| ebpf)
    };
    assert!(load(remuda_ebpf_object::decompress()).is_err(), "the usual form no longer needs the kernel's BTF");
    let ebpf = load(remuda_agent::kernel::programs::object_without_kernel_btf().unwrap()).unwrap();
    for (name, program) in ebpf.programs().filter(|(name, _)| is_needed(name)) {
        let count = program.info().unwrap().verified_instruction_count().unwrap();
        println!("{name}: {count} instructions");
        assert!(count <= CEILING_INSTRUCTIONS, "{name}: {count}");
    }
}

/// `6.18` of `6.18.5`.
fn series() -> String {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").expect("a kernel has a version");
    release.split(['.', '-']).take(2).collect::<Vec<_>>().join(".")
}

type Record = BTreeMap<(String, String), u32>;

fn recorded(text: &str) -> Record {
    let line = |line: &str| {
        let mut words = line.split_whitespace();
        Some(((words.next()?.to_owned(), words.next()?.to_owned()), words.next()?.parse().ok()?))
    };
    text.lines().filter_map(line).collect()
}

fn bless(series: &str, mut recorded: Record, found: Vec<(String, u32)>) {
    recorded.retain(|(of, _), _| of != series);
    recorded.extend(found.into_iter().map(|(name, count)| ((series.to_owned(), name), count)));
    let mut text = String::new();
    for ((series, name), count) in recorded {
        writeln!(text, "{series} {name} {count}").expect("a String takes everything");
    }
    std::fs::write(RECORD, text).expect("the record can be written");
}
