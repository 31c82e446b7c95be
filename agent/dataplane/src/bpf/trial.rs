//! bpf(2) on maps and programs known by their pins alone: entries as bytes, and trial runs.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use super::{Place, bpf, is_bucket_larger, look_up_batch};

const BPF_MAP_LOOKUP_ELEM: libc::c_int = 1;
const BPF_MAP_UPDATE_ELEM: libc::c_int = 2;
const BPF_MAP_DELETE_ELEM: libc::c_int = 3;
const BPF_PROG_TEST_RUN: libc::c_int = 10;

#[repr(C)]
struct ElementAttr {
    map_fd: u32,
    pad: u32,
    key: u64,
    value: u64,
    flags: u64,
}

/// The value under a key; `key` and `value_bytes` are as long as the map's. ENOENT: no entry.
pub(crate) fn look_up(map: &OwnedFd, key: &[u8], value_bytes: usize) -> io::Result<Vec<u8>> {
    let mut value = vec![0u8; value_bytes];
    let (key, value_at) = (key.as_ptr() as u64, value.as_mut_ptr() as u64);
    let mut attr = ElementAttr { map_fd: map.as_raw_fd() as u32, pad: 0, key, value: value_at, flags: 0 };
    bpf(BPF_MAP_LOOKUP_ELEM, &mut attr).map(|_| value)
}

/// Keys and values, back to back each, and where to go on.
pub(crate) type Entries = (Vec<u8>, Vec<u8>, Option<Place>);

/// [`super::read_batch`] of a map whose keys and values have so many bytes.
pub(crate) fn read_batch(map: &OwnedFd, from: Place, count: u32, bytes: (usize, usize)) -> io::Result<Entries> {
    let (mut keys, mut values) = (vec![0; count as usize * bytes.0], vec![0; count as usize * bytes.1]);
    let (found, next) = match look_up_batch(map, from, count, (keys.as_mut_ptr() as u64, values.as_mut_ptr() as u64)) {
        Err(error) if is_bucket_larger(&error, count) => return read_batch(map, from, count * 2, bytes),
        result => result?,
    };
    keys.truncate(found * bytes.0);
    values.truncate(found * bytes.1);
    Ok((keys, values, next))
}

/// Writes an entry; `flags` as bpf(2) has them.
pub(crate) fn put(map: &OwnedFd, key: &[u8], value: &[u8], flags: u64) -> io::Result<()> {
    let (key, value) = (key.as_ptr() as u64, value.as_ptr() as u64);
    let mut attr = ElementAttr { map_fd: map.as_raw_fd() as u32, pad: 0, key, value, flags };
    bpf(BPF_MAP_UPDATE_ELEM, &mut attr).map(drop)
}

/// Removes an entry; one that is not there is fine.
pub(crate) fn remove(map: &OwnedFd, key: &[u8]) -> io::Result<()> {
    let map_fd = map.as_raw_fd() as u32;
    let mut attr = ElementAttr { map_fd, pad: 0, key: key.as_ptr() as u64, value: 0, flags: 0 };
    match bpf(BPF_MAP_DELETE_ELEM, &mut attr) {
        Err(error) if error.raw_os_error() != Some(libc::ENOENT) => Err(error),
        _ => Ok(()),
    }
}

/// What a program did with a packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestRun {
    pub code: i32,
    pub packet: Vec<u8>,
}

/// Part of `struct __sk_buff`: where the interface is.
const SK_BUFF_BYTES: usize = 192;
const SK_BUFF_IFINDEX: usize = 40;
/// A program may push a tunnel header.
const GROWTH_BYTES: usize = 256;

/// What a tc program is told of a packet that came in by this interface of this network namespace.
pub(crate) fn tc_context(ifindex: u32) -> [u8; SK_BUFF_BYTES] {
    let mut context = [0u8; SK_BUFF_BYTES];
    context[SK_BUFF_IFINDEX..SK_BUFF_IFINDEX + 4].copy_from_slice(&ifindex.to_ne_bytes());
    context
}

/// ... and an XDP program: `struct xdp_md`, by the interface's first queue.
pub(crate) fn xdp_context(packet: &[u8], ifindex: u32) -> [u8; XDP_MD_BYTES] {
    let (data, data_end, data_meta, rx_queue, egress_ifindex) = (0, packet.len() as u32, 0, 0, 0);
    let mut context = [0u8; XDP_MD_BYTES];
    let fields = [data, data_end, data_meta, ifindex, rx_queue, egress_ifindex];
    context.as_chunks_mut().0.iter_mut().zip(fields).for_each(|(to, field)| *to = field.to_ne_bytes());
    context
}
const XDP_MD_BYTES: usize = 24;

/// Runs a program on a packet of which it is told this.
pub(crate) fn test_run(program: &OwnedFd, packet: &[u8], context: &[u8]) -> io::Result<TestRun> {
    #[repr(C)]
    struct Attr {
        prog_fd: u32,
        retval: u32,
        data_size_in: u32,
        data_size_out: u32,
        data_in: u64,
        data_out: u64,
        repeat: u32,
        duration: u32,
        ctx_size_in: u32,
        ctx_size_out: u32,
        ctx_in: u64,
        ctx_out: u64,
        flags: u32,
        cpu: u32,
        batch_size: u32,
        pad: u32,
    }
    let mut out = vec![0u8; packet.len() + GROWTH_BYTES];
    let mut attr = Attr {
        prog_fd: program.as_raw_fd() as u32,
        retval: 0,
        data_size_in: packet.len() as u32,
        data_size_out: out.len() as u32,
        data_in: packet.as_ptr() as u64,
        data_out: out.as_mut_ptr() as u64,
        repeat: 1,
        duration: 0,
        ctx_size_in: context.len() as u32,
        ctx_size_out: 0,
        ctx_in: context.as_ptr() as u64,
        ctx_out: 0,
        flags: 0,
        cpu: 0,
        batch_size: 0,
        pad: 0,
    };
    bpf(BPF_PROG_TEST_RUN, &mut attr)?;
    out.truncate(attr.data_size_out as usize);
    Ok(TestRun { code: attr.retval as i32, packet: out })
}
