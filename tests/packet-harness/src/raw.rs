//! Maps as bytes, whatever they hold: bpf(2), which aya has no door to.

use aya::maps::{Map, MapData, MapInfo};
use remuda_abi::{names::map, plain::Plain};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::sync::LazyLock;

const LOOKUP: libc::c_long = 1;
const DELETE: libc::c_long = 3;
const NEXT_KEY: libc::c_long = 4;
const LOOKUP_BATCH: libc::c_long = 24;
const UPDATE_BATCH: libc::c_long = 26;

static CPUS: LazyLock<usize> = LazyLock::new(|| aya::util::nr_cpus().expect("a machine has CPUs"));

/// A map of entries; `None` for one of programs, events or sockets.
pub fn entries(map: &Map) -> Option<&MapData> {
    match map {
        Map::Array(m) | Map::PerCpuArray(m) | Map::HashMap(m) | Map::LruHashMap(m) | Map::LpmTrie(m) => Some(m),
        _ => None,
    }
}

/// The value of a key.
pub fn get(map: &MapData, key: &[u8], value_bytes: usize) -> Option<Vec<u8>> {
    let mut value = vec![0u8; value_bytes];
    one(LOOKUP, map, key, value.as_mut_ptr()).then_some(value)
}

/// Makes a map what it was when it was made: empty, or zero from end to end.
pub fn clear(map: &Map) {
    let Some(data) = entries(map) else { return };
    let info = data.info().expect("the kernel describes its maps");
    match map {
        Map::Array(_) | Map::PerCpuArray(_) => {
            let is_sparse = [map::CLIENTS, map::PORT_RINGS].iter().any(|name| info.name() == name.as_bytes());
            let touched = if is_sparse { info.max_entries() } else { info.max_entries().min(TOUCHED) };
            let mut zeroes = vec![0u8; value_bytes(map, &info) * touched as usize];
            // SAFETY: there is a value of the map's size for each key.
            unsafe { batch(UPDATE_BATCH, data, &mut Vec::from_iter(0..touched), zeroes.as_mut_ptr()) };
        }
        _ => {
            let mut key = vec![0u8; info.key_size() as usize];
            while one(NEXT_KEY, data, &[], key.as_mut_ptr()) {
                one(DELETE, data, &key, std::ptr::null_mut());
            }
        }
    }
}
/// Behind them lie only lists and rings, which nobody reads where no frontend leads.
const TOUCHED: u32 = 4096;

/// Writes the values at their indexes into an array, all in one call.
pub fn store<V: Plain>(map: &Map, entries: impl Iterator<Item = (u32, V)>) {
    let Map::Array(data) = map else { panic!("the map is not a plain array") };
    assert_eq!(data.info().expect("the kernel describes its maps").value_size() as usize, size_of::<V>());
    let (mut indexes, mut values): (Vec<u32>, Vec<V>) = entries.unzip();
    // SAFETY: there is a value of the map's size for each index.
    unsafe { batch(UPDATE_BATCH, data, &mut indexes, values.as_mut_ptr().cast()) };
}

/// The first `count` values of an array that has one for each CPU, all in one call: the sum of their words.
pub fn sums<const WORDS: usize>(map: &MapData, count: u32) -> Vec<[u64; WORDS]> {
    let cpus = *CPUS;
    let sum = |of: &[[u64; WORDS]]| std::array::from_fn(|word| of.iter().map(|value| value[word]).sum());
    first::<WORDS>(map, count, cpus).chunks(cpus).map(sum).collect()
}

/// The first `count` values of an array, each so many times, all in one call.
pub fn first<const WORDS: usize>(map: &MapData, count: u32, times: usize) -> Vec<[u64; WORDS]> {
    let (mut keys, mut values) = (vec![0u32; count as usize], vec![[0u64; WORDS]; count as usize * times]);
    // SAFETY: there is room for each value as often as the map has it.
    unsafe { batch(LOOKUP_BATCH, map, &mut keys, values.as_mut_ptr().cast()) };
    values
}

/// Reads or writes as many entries of an array as there are keys.
///
/// # Safety
/// `values` has room for that many values.
unsafe fn batch(command: libc::c_long, map: &MapData, keys: &mut [u32], values: *mut u8) {
    #[repr(C)]
    struct Attr {
        in_batch: u64,
        out_batch: u64,
        keys: u64,
        values: u64,
        count: u32,
        map_fd: u32,
        elem_flags: u64,
        flags: u64,
    }
    let mut next = 0u32;
    let mut attr = Attr {
        in_batch: 0,
        out_batch: (&raw mut next) as u64,
        keys: keys.as_mut_ptr() as u64,
        values: values as u64,
        count: keys.len() as u32,
        map_fd: map.fd().as_fd().as_raw_fd() as u32,
        elem_flags: 0,
        flags: 0,
    };
    // SAFETY: room for `count` keys, and for as many values, each as often as the map has it.
    let code = unsafe { libc::syscall(libc::SYS_bpf, command, &raw mut attr, size_of::<Attr>()) };
    assert_eq!(code, 0, "reading or writing a map: {}", std::io::Error::last_os_error());
}

fn value_bytes(map: &Map, info: &MapInfo) -> usize {
    let bytes = info.value_size() as usize;
    match map {
        Map::PerCpuArray(_) => bytes.next_multiple_of(8) * *CPUS,
        _ => bytes,
    }
}

/// `key`: none, for the first one.
fn one(command: libc::c_long, map: &MapData, key: &[u8], value: *mut u8) -> bool {
    #[repr(C)]
    struct Attr {
        map_fd: u32,
        pad: u32,
        key: u64,
        value: u64,
        flags: u64,
    }
    let key = if key.is_empty() { 0 } else { key.as_ptr() as u64 };
    let map_fd = map.fd().as_fd().as_raw_fd() as u32;
    let attr = Attr { map_fd, pad: 0, key, value: value as u64, flags: 0 };
    // SAFETY: the attribute's pointers are valid for the call, and as long as the map's key and value.
    unsafe { libc::syscall(libc::SYS_bpf, command, &raw const attr, size_of::<Attr>()) == 0 }
}
