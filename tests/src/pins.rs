//! What the kernel maps of a host hold, as numbers: entries of every pinned map that only the agent writes. And how a map
//! loses all it holds.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use anyhow::{Context, Result};
use remuda_abi::names::{PIN_MAPS, PIN_PROGS};
use remuda_lab::Lab;

/// Commands of bpf(2).
const MAP_CREATE: libc::c_int = 0;
const LOOKUP_ELEM: libc::c_int = 1;
const UPDATE_ELEM: libc::c_int = 2;
const DELETE_ELEM: libc::c_int = 3;
const GET_NEXT_KEY: libc::c_int = 4;
const OBJ_PIN: libc::c_int = 6;
const OBJ_GET: libc::c_int = 7;
const OBJ_GET_INFO_BY_FD: libc::c_int = 15;
/// Map types whose entries come and go by the agent's hand: hash, LPM trie, hash of maps. Arrays have a fixed size;
/// LRU maps and socket storage are written by the programs.
const KEYED: [u32; 3] = [1, 11, 13];
/// The hash maps of connection tracking.
const WRITTEN_BY_PROGRAMS: [&str; 6] = ["HANDOVER", "CONNTRACK", "ORIGINALS", "VIPFLOWS", "POLICY_FLOWS", "FLOW_SLOTS"];
/// No map of ours has a larger key.
const KEY_MAX_BYTES: usize = 64;
const VALUE_MAX_BYTES: usize = 256;

/// Entries by map name.
pub fn entries(lab: &Lab, host: &str) -> Result<BTreeMap<String, usize>> {
    let dir = lab.host(host)?.bpf_dir.join(PIN_MAPS);
    let mut counts = BTreeMap::new();
    for pin in std::fs::read_dir(&dir).with_context(|| format!("listing {}", dir.display()))? {
        let path = pin?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if WRITTEN_BY_PROGRAMS.iter().any(|prefix| name.starts_with(prefix)) {
            continue;
        }
        if let Some(count) = count(&path).with_context(|| format!("reading map {name}"))? {
            counts.insert(name, count);
        }
    }
    Ok(counts)
}

/// What each pinned map is: type, key size, value size, entries, flags.
pub fn layouts(lab: &Lab, host: &str) -> Result<BTreeMap<String, Vec<u32>>> {
    let dir = lab.host(host)?.bpf_dir.join(PIN_MAPS);
    let mut layouts = BTreeMap::new();
    for pin in std::fs::read_dir(&dir).with_context(|| format!("listing {}", dir.display()))? {
        let path = pin?.path();
        let info = info(&open(&path)?)?;
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        layouts.insert(name, [&info[..1], &info[2..6]].concat());
    }
    Ok(layouts)
}

/// The kernel's id of each program that is pinned in a host's directory, by name.
pub fn program_ids(bpf_dir: &Path) -> Result<BTreeMap<String, u32>> {
    let dir = bpf_dir.join(PIN_PROGS);
    let mut ids = BTreeMap::new();
    for pin in std::fs::read_dir(&dir).with_context(|| format!("listing {}", dir.display()))? {
        let pin = pin?;
        // `struct bpf_prog_info` also starts with the type and the id.
        ids.insert(pin.file_name().to_string_lossy().into_owned(), info(&open(&pin.path())?)?[1]);
    }
    Ok(ids)
}

/// Deletes every entry of these maps, as an operator would with bpftool; how many there were. A map this build does not
/// have is none.
pub fn clear(lab: &Lab, host: &str, maps: &[&str]) -> Result<usize> {
    let dir = lab.host(host)?.bpf_dir.join(PIN_MAPS);
    let present = maps.iter().map(|name| dir.join(name)).filter(|pin| pin.exists());
    present.map(|pin| empty(&pin).with_context(|| format!("emptying {}", pin.display()))).sum()
}

fn empty(pin: &Path) -> io::Result<usize> {
    let map = open(pin)?;
    let mut key = [0_u8; KEY_MAX_BYTES];
    let mut deleted = 0;
    // From the beginning each time: what follows a deleted key is not defined.
    loop {
        let mut attributes = Attributes::default();
        attributes.put(0, map.as_raw_fd() as u64);
        attributes.put(2, key.as_mut_ptr() as u64);
        match attributes.call(GET_NEXT_KEY) {
            Ok(_) => (),
            Err(error) if error.raw_os_error() == Some(libc::ENOENT) => return Ok(deleted),
            Err(error) => return Err(error),
        }
        let mut attributes = Attributes::default();
        attributes.put(0, map.as_raw_fd() as u64);
        attributes.put(1, key.as_ptr() as u64);
        match attributes.call(DELETE_ELEM) {
            Ok(_) => deleted += 1,
            // A program was faster.
            Err(error) if error.raw_os_error() == Some(libc::ENOENT) => (),
            Err(error) => return Err(error),
        }
    }
}

/// None for maps whose entries say nothing.
fn count(pin: &Path) -> io::Result<Option<usize>> {
    let map = open(pin)?;
    let [kind, _, key_bytes, ..] = info(&map)?;
    let key_bytes = key_bytes as usize;
    if !KEYED.contains(&kind) || key_bytes > KEY_MAX_BYTES {
        return Ok(None);
    }
    let (mut key, mut next, mut count) = ([0; KEY_MAX_BYTES], [0_u8; KEY_MAX_BYTES], 0);
    let mut attributes = Attributes::default();
    attributes.put(0, map.as_raw_fd() as u64);
    attributes.put(2, next.as_mut_ptr() as u64);
    loop {
        match attributes.call(GET_NEXT_KEY) {
            Ok(_) => count += 1,
            Err(error) if error.raw_os_error() == Some(libc::ENOENT) => return Ok(Some(count)),
            Err(error) => return Err(error),
        }
        key.copy_from_slice(&next);
        attributes.put(1, key.as_ptr() as u64);
    }
}

/// Pins in its place what a build would have whose keys and values are so much longer (or shorter): values keep what they
/// say, cut or filled up with zeroes; with other keys it holds nothing. Attached programs go on with the old one.
pub fn reshape(pin: &Path, key_more: i32, value_more: i32) -> io::Result<()> {
    let old = open(pin)?;
    let [kind, _, key_bytes, value_bytes, entries, flags, ..] = info(&old)?;
    let longer = |bytes: u32, more: i32| u64::from(bytes.saturating_add_signed(more));
    let mut attributes = Attributes::default();
    attributes.put(0, u64::from(kind) | longer(key_bytes, key_more) << 32);
    attributes.put(1, longer(value_bytes, value_more) | u64::from(entries) << 32);
    attributes.put(2, u64::from(flags));
    let new = attributes.open(MAP_CREATE)?;
    if key_more == 0 {
        copy(&old, &new)?;
    }
    std::fs::remove_file(pin)?;
    let path = CString::new(pin.as_os_str().as_bytes())?;
    let mut attributes = Attributes::default();
    attributes.put(0, path.as_ptr() as u64);
    attributes.put(1, new.as_raw_fd() as u64);
    attributes.call(OBJ_PIN).map(drop)
}

fn copy(from: &OwnedFd, to: &OwnedFd) -> io::Result<()> {
    let (mut key, mut next, mut value) = ([0_u8; KEY_MAX_BYTES], [0_u8; KEY_MAX_BYTES], [0_u8; VALUE_MAX_BYTES]);
    let mut before = 0;
    loop {
        let mut attributes = Attributes::default();
        attributes.put(0, from.as_raw_fd() as u64);
        attributes.put(1, before);
        attributes.put(2, next.as_mut_ptr() as u64);
        match attributes.call(GET_NEXT_KEY) {
            Err(error) if error.raw_os_error() == Some(libc::ENOENT) => return Ok(()),
            result => result?,
        };
        key.copy_from_slice(&next);
        before = key.as_ptr() as u64;
        value.fill(0);
        for (map, command) in [(from, LOOKUP_ELEM), (to, UPDATE_ELEM)] {
            let mut attributes = Attributes::default();
            attributes.put(0, map.as_raw_fd() as u64);
            attributes.put(1, key.as_ptr() as u64);
            attributes.put(2, value.as_mut_ptr() as u64);
            attributes.call(command)?;
        }
    }
}

fn open(pin: &Path) -> io::Result<OwnedFd> {
    let path = CString::new(pin.as_os_str().as_bytes())?;
    let mut attributes = Attributes::default();
    attributes.put(0, path.as_ptr() as u64);
    attributes.open(OBJ_GET)
}

/// struct bpf_map_info as words: type, id, key size, value size, entries, flags, …
fn info(map: &OwnedFd) -> io::Result<[u32; 32]> {
    let mut info = [0_u32; 32];
    let mut attributes = Attributes::default();
    attributes.put(0, map.as_raw_fd() as u64 | (size_of_val(&info) as u64) << 32);
    attributes.put(1, info.as_mut_ptr() as u64);
    attributes.call(OBJ_GET_INFO_BY_FD)?;
    Ok(info)
}

/// union bpf_attr as words of 64 bits, little-endian machines.
#[derive(Default)]
struct Attributes([u64; 16]);

impl Attributes {
    fn put(&mut self, word: usize, value: u64) {
        self.0[word] = value;
    }

    /// For commands that return a descriptor.
    fn open(&mut self, command: libc::c_int) -> io::Result<OwnedFd> {
        let fd = self.call(command)?;
        // SAFETY: the kernel just gave us this descriptor; nobody else knows it.
        Ok(unsafe { OwnedFd::from_raw_fd(fd) })
    }

    fn call(&mut self, command: libc::c_int) -> io::Result<i32> {
        // SAFETY: a whole, zero-padded bpf_attr; what its addresses lead to lives through the call at the caller.
        let code = unsafe { libc::syscall(libc::SYS_bpf, command, self.0.as_mut_ptr(), size_of_val(&self.0)) };
        if code < 0 { Err(io::Error::last_os_error()) } else { Ok(code as i32) }
    }
}
