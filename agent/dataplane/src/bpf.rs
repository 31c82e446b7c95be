//! The bpf(2) calls aya 0.14 has no door for: XDP links that never fall back to something else, link update of a pinned
//! link of any kind, link info, batches.

pub(crate) mod batch;
pub(crate) mod capacity;
mod decision_log;
pub(crate) mod entries;
mod flow_slots;
mod host_entry;
pub(crate) mod layout;
pub(crate) mod mapped;
pub mod maps;
pub(crate) mod on_demand;
pub(crate) mod pins;
pub mod programs;
mod resets;
pub(crate) mod ring_map;
mod takeover;
pub(crate) mod trial;

use std::ffi::CString;
use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use aya::Pod;

const BPF_MAP_CREATE: libc::c_int = 0;
const BPF_MAP_UPDATE_ELEM: libc::c_int = 2;
const BPF_MAP_DELETE_ELEM: libc::c_int = 3;
const BPF_OBJ_PIN: libc::c_int = 6;
const BPF_OBJ_GET: libc::c_int = 7;
const BPF_OBJ_GET_INFO_BY_FD: libc::c_int = 15;
const BPF_PROG_QUERY: libc::c_int = 16;
const BPF_MAP_LOOKUP_BATCH: libc::c_int = 24;
const BPF_MAP_UPDATE_BATCH: libc::c_int = 26;
const BPF_MAP_DELETE_BATCH: libc::c_int = 27;
const BPF_LINK_CREATE: libc::c_int = 28;
const BPF_LINK_UPDATE: libc::c_int = 29;
const BPF_PROG_BIND_MAP: libc::c_int = 35;

const BPF_MAP_TYPE_ARRAY: u32 = 2;

/// `enum bpf_attach_type`.
const BPF_XDP: u32 = 37;
const BPF_TCX_INGRESS: u32 = 46;
/// linux/if_link.h.
const XDP_FLAGS_SKB_MODE: u32 = 2;
const XDP_FLAGS_DRV_MODE: u32 = 4;

/// Opens whatever is pinned at `path`.
pub(crate) fn open_pinned(path: &Path) -> io::Result<OwnedFd> {
    #[repr(C)]
    struct Attr {
        pathname: u64,
        bpf_fd: u32,
        file_flags: u32,
    }
    let name = CString::new(path.as_os_str().as_bytes())?;
    let mut attr = Attr { pathname: name.as_ptr() as u64, bpf_fd: 0, file_flags: 0 };
    let fd = bpf(BPF_OBJ_GET, &mut attr)?;
    // SAFETY: the kernel just gave us this descriptor; nobody else knows it.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

/// Pins it at `path`, where nothing is yet.
pub(crate) fn pin(object: &OwnedFd, path: &Path) -> io::Result<()> {
    #[repr(C)]
    struct Attr {
        pathname: u64,
        bpf_fd: u32,
        file_flags: u32,
    }
    let name = CString::new(path.as_os_str().as_bytes())?;
    let mut attr = Attr { pathname: name.as_ptr() as u64, bpf_fd: object.as_raw_fd() as u32, file_flags: 0 };
    bpf(BPF_OBJ_PIN, &mut attr).map(drop)
}

/// An array map of zeroes that can be mapped into memory.
pub(crate) fn create_mappable_array(name: &str, value_bytes: u32, count: u32) -> io::Result<OwnedFd> {
    const BPF_F_MMAPABLE: u32 = 1 << 10;
    create_map(name, BPF_MAP_TYPE_ARRAY, (4, value_bytes), count, BPF_F_MMAPABLE)
}

/// `kind` and `flags` as in linux/bpf.h; `bytes` of a key and of a value.
pub(crate) fn create_map(name: &str, kind: u32, bytes: (u32, u32), count: u32, flags: u32) -> io::Result<OwnedFd> {
    #[repr(C)]
    struct Attr {
        map_type: u32,
        key_size: u32,
        value_size: u32,
        max_entries: u32,
        map_flags: u32,
        inner_map_fd: u32,
        numa_node: u32,
        /// NUL-terminated; longer names are cut.
        map_name: [u8; 16],
        pad: u32,
    }
    let mut map_name = [0; 16];
    map_name[..15].iter_mut().zip(name.bytes()).for_each(|(place, byte)| *place = byte);
    let mut attr = Attr {
        map_type: kind,
        key_size: bytes.0,
        value_size: bytes.1,
        max_entries: count,
        map_flags: flags,
        inner_map_fd: 0,
        numa_node: 0,
        map_name,
        pad: 0,
    };
    let fd = bpf(BPF_MAP_CREATE, &mut attr)?;
    // SAFETY: the kernel just gave us this descriptor; nobody else knows it.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

/// Makes a map live as long as a program whose instructions do not use it.
pub(crate) fn bind_map(program: impl AsFd, map: impl AsFd) -> io::Result<()> {
    // The program, the map and the flags.
    let mut attr = [program.as_fd().as_raw_fd() as u32, map.as_fd().as_raw_fd() as u32, 0];
    bpf(BPF_PROG_BIND_MAP, &mut attr).map(drop)
}

/// Returns when every program that ran as this was called has ended (membarrier(2): the kernel waits for all readers,
/// and programs are readers).
pub(crate) fn wait_for_programs() -> io::Result<()> {
    const MEMBARRIER_CMD_GLOBAL: libc::c_int = 1;
    // SAFETY: takes no memory of ours.
    let code = unsafe { libc::syscall(libc::SYS_membarrier, MEMBARRIER_CMD_GLOBAL, 0, 0) };
    if code < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Replaces the program of a link, without a moment in which none runs.
/// ENOLINK: the device or cgroup the link was made for is gone.
pub(crate) fn update_link(link: &OwnedFd, program: impl AsFd) -> io::Result<()> {
    #[repr(C)]
    struct Attr {
        link_fd: u32,
        new_prog_fd: u32,
        flags: u32,
        old_prog_fd: u32,
    }
    let new_prog_fd = program.as_fd().as_raw_fd() as u32;
    let mut attr = Attr { link_fd: link.as_raw_fd() as u32, new_prog_fd, flags: 0, old_prog_fd: 0 };
    bpf(BPF_LINK_UPDATE, &mut attr).map(drop)
}

/// Attaches an XDP program to a device, in the driver or after it. Detached when the link is closed and not pinned.
pub(crate) fn attach_xdp(program: impl AsFd, interface: u32, is_native: bool) -> io::Result<OwnedFd> {
    create_link(program, interface, BPF_XDP, if is_native { XDP_FLAGS_DRV_MODE } else { XDP_FLAGS_SKB_MODE })
}

/// Attaches a program to a cgroup, beside those that are there. Detached when the link is closed and not pinned.
pub(crate) fn attach_cgroup(program: impl AsFd, cgroup: impl AsFd, attach_type: u32) -> io::Result<OwnedFd> {
    create_link(program, cgroup.as_fd().as_raw_fd() as u32, attach_type, 0)
}

/// `target` is an interface index or a file descriptor, depending on `attach_type`.
fn create_link(program: impl AsFd, target: u32, attach_type: u32, flags: u32) -> io::Result<OwnedFd> {
    #[repr(C)]
    struct Attr {
        prog_fd: u32,
        target: u32,
        attach_type: u32,
        flags: u32,
        rest: [u64; 6],
    }
    let prog_fd = program.as_fd().as_raw_fd() as u32;
    let mut attr = Attr { prog_fd, target, attach_type, flags, rest: [0; 6] };
    let fd = bpf(BPF_LINK_CREATE, &mut attr)?;
    // SAFETY: the kernel just gave us this descriptor; nobody else knows it.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

/// Asks for the tcx programs of the loopback interface. Fails with EINVAL if the kernel has no tcx.
pub(crate) fn query_tcx() -> io::Result<()> {
    const LOOPBACK_IFINDEX: u32 = 1;
    // The target, the attach type, and room for the fields that the kernel writes back.
    let mut attr = [0_u32; 16];
    (attr[0], attr[1]) = (LOOPBACK_IFINDEX, BPF_TCX_INGRESS);
    bpf(BPF_PROG_QUERY, &mut attr).map(drop)
}

/// What a link runs, and where. For tcx and XDP links `target` is the interface index (0 = gone).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub(crate) struct LinkInfo {
    pub(crate) kind: u32,
    pub(crate) id: u32,
    pub(crate) program_id: u32,
    pad: u32,
    /// Type-specific part: its first word.
    pub(crate) target: u32,
    rest: [u32; 11],
}

pub(crate) fn link_info(link: &OwnedFd) -> io::Result<LinkInfo> {
    object_info(link.as_raw_fd())
}

pub(crate) fn map_id(map: RawFd) -> io::Result<u32> {
    // `struct bpf_map_info` starts with the type and the id.
    object_info::<[u32; 2]>(map).map(|[_, id]| id)
}

/// `T` is a prefix of the kernel's info structure for the object, and consists of integers.
fn object_info<T: Default>(object: RawFd) -> io::Result<T> {
    #[repr(C)]
    struct Attr {
        bpf_fd: u32,
        info_len: u32,
        info: u64,
    }
    let mut info = T::default();
    let info_len = size_of::<T>() as u32;
    let mut attr = Attr { bpf_fd: object as u32, info_len, info: (&raw mut info) as u64 };
    bpf(BPF_OBJ_GET_INFO_BY_FD, &mut attr)?;
    Ok(info)
}

/// The part of union bpf_attr for batches.
#[repr(C)]
struct BatchAttr {
    in_batch: u64,
    out_batch: u64,
    keys: u64,
    values: u64,
    count: u32,
    map_fd: u32,
    elem_flags: u64,
    flags: u64,
}

/// Elements `base..base + count` of an array map in one call.
pub(crate) fn read_array<T: Pod>(map: impl AsFd, base: u32, count: u32) -> io::Result<Vec<T>> {
    let before = base.wrapping_sub(1);
    let mut keys = vec![0u32; count as usize];
    let mut values = Vec::<T>::with_capacity(count as usize);
    let mut out_batch = 0u32;
    let mut attr = BatchAttr {
        // The key before the first one wanted; none = from the beginning.
        in_batch: if base == 0 { 0 } else { (&raw const before) as u64 },
        out_batch: (&raw mut out_batch) as u64,
        keys: keys.as_mut_ptr() as u64,
        values: values.as_mut_ptr() as u64,
        count,
        map_fd: map.as_fd().as_raw_fd() as u32,
        elem_flags: 0,
        flags: 0,
    };
    match bpf(BPF_MAP_LOOKUP_BATCH, &mut attr) {
        Ok(_) => {}
        // ENOENT: the end of the map was reached; `count` says how many came.
        Err(e) if e.raw_os_error() == Some(libc::ENOENT) => {}
        Err(e) => return Err(e),
    }
    // SAFETY: the kernel wrote `attr.count` elements of T (Pod, of the map's value size) into memory of that capacity.
    unsafe { values.set_len((attr.count as usize).min(count as usize)) };
    Ok(values)
}

/// The part of union bpf_attr for single elements.
#[repr(C)]
struct ElementAttr {
    map_fd: u32,
    pad: u32,
    key: u64,
    value: u64,
    flags: u64,
}

/// Writes one element.
pub(crate) fn update<K: Pod, V: Pod>(map: impl AsFd, key: &K, value: &V) -> io::Result<()> {
    let map_fd = map.as_fd().as_raw_fd() as u32;
    let (key, value) = (std::ptr::from_ref(key) as u64, std::ptr::from_ref(value) as u64);
    bpf(BPF_MAP_UPDATE_ELEM, &mut ElementAttr { map_fd, pad: 0, key, value, flags: 0 }).map(drop)
}

/// Deletes one element; ENOENT if it is not there.
pub(crate) fn delete<K: Pod>(map: impl AsFd, key: &K) -> io::Result<()> {
    let map_fd = map.as_fd().as_raw_fd() as u32;
    let key = std::ptr::from_ref(key) as u64;
    bpf(BPF_MAP_DELETE_ELEM, &mut ElementAttr { map_fd, pad: 0, key, value: 0, flags: 0 }).map(drop)
}

/// A batch that did not come to its end. Why is told when the element that stopped it is tried by itself.
#[derive(Debug)]
pub(crate) struct Stop {
    /// Elements done before the one that was refused.
    pub(crate) done: usize,
}

/// Writes `values[i]` under `keys[i]`, in order, in one call.
pub(crate) fn update_batch<K: Pod, V: Pod>(map: impl AsFd, keys: &[K], values: &[V]) -> Result<(), Stop> {
    assert_eq!(keys.len(), values.len(), "a value for each key");
    change_batch(BPF_MAP_UPDATE_BATCH, map, keys, values.as_ptr() as u64)
}

/// Deletes `keys`, in order, in one call. A key that is not there stops it with ENOENT.
pub(crate) fn delete_batch<K: Pod>(map: impl AsFd, keys: &[K]) -> Result<(), Stop> {
    change_batch(BPF_MAP_DELETE_BATCH, map, keys, 0)
}

fn change_batch<K: Pod>(command: libc::c_int, map: impl AsFd, keys: &[K], values: u64) -> Result<(), Stop> {
    if keys.is_empty() {
        return Ok(());
    }
    let mut attr = BatchAttr {
        in_batch: 0,
        out_batch: 0,
        keys: keys.as_ptr() as u64,
        values,
        count: keys.len() as u32,
        map_fd: map.as_fd().as_raw_fd() as u32,
        elem_flags: 0,
        flags: 0,
    };
    bpf(command, &mut attr).map(drop).map_err(|_| {
        // The kernel says how far it got, unless it did not begin.
        let done = if attr.count < keys.len() as u32 { attr.count as usize } else { 0 };
        Stop { done }
    })
}

/// Where a walk through a map is; the kernel knows what it means: a bucket, or the last key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Place(Option<[u8; KEY_MAX_BYTES]>);

/// No key of ours is larger.
const KEY_MAX_BYTES: usize = 64;

/// What [`read_batch`] found, and where to go on; no place: that was all.
pub(crate) type Found<K, V> = (Vec<(K, V)>, Option<Place>);

/// About `count` entries of a hash map, from a place on; grows if one of the kernel's buckets holds more.
///
/// Entries that come or go meanwhile may be missed.
pub(crate) fn read_batch<K: Pod, V: Pod>(map: impl AsFd, from: Place, count: u32) -> io::Result<Found<K, V>> {
    let (mut keys, mut values) = (Vec::<K>::with_capacity(count as usize), Vec::<V>::with_capacity(count as usize));
    let (found, next) = match look_up_batch(&map, from, count, (keys.as_mut_ptr() as u64, values.as_mut_ptr() as u64)) {
        Err(error) if is_bucket_larger(&error, count) => return read_batch(map, from, count * 2),
        result => result?,
    };
    // SAFETY: the kernel wrote `found` keys and values (Pod, of the map's sizes) into memory of that capacity.
    unsafe {
        keys.set_len(found);
        values.set_len(found);
    }
    Ok((keys.into_iter().zip(values).collect(), next))
}

/// Writes at most `count` keys and values to where `to` says. Returns how many, and where to go on.
pub(super) fn look_up_batch(
    map: impl AsFd,
    from: Place,
    count: u32,
    to: (u64, u64),
) -> io::Result<(usize, Option<Place>)> {
    let mut after = [0_u8; KEY_MAX_BYTES];
    let mut attr = BatchAttr {
        in_batch: from.0.as_ref().map_or(0, |before| before.as_ptr() as u64),
        out_batch: after.as_mut_ptr() as u64,
        keys: to.0,
        values: to.1,
        count,
        map_fd: map.as_fd().as_raw_fd() as u32,
        elem_flags: 0,
        flags: 0,
    };
    let next = match bpf(BPF_MAP_LOOKUP_BATCH, &mut attr) {
        Ok(_) => Some(Place(Some(after))),
        Err(e) if e.raw_os_error() == Some(libc::ENOENT) => None,
        Err(e) => return Err(e),
    };
    Ok((attr.count.min(count) as usize, next))
}

/// Whether a look-up of `count` entries failed because one of the kernel's buckets holds more.
pub(super) fn is_bucket_larger(error: &io::Error, count: u32) -> bool {
    error.raw_os_error() == Some(libc::ENOSPC) && count < READ_MAX
}

/// No bucket of ours holds more entries.
const READ_MAX: u32 = 1 << 17;

pub(super) fn bpf<T>(command: libc::c_int, attr: &mut T) -> io::Result<libc::c_int> {
    // SAFETY: `attr` is a repr(C) prefix of union bpf_attr with every pointer in it valid for the call.
    let code = unsafe { libc::syscall(libc::SYS_bpf, command, std::ptr::from_mut(attr), size_of::<T>()) };
    if code < 0 { Err(io::Error::last_os_error()) } else { Ok(code as libc::c_int) }
}
