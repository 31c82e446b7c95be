//! The loaded programs, for one test after the other: the verifiers of other kernels take a minute for them.

use crate::raw;
use aya::{
    Ebpf,
    maps::{MapData, RingBuf},
    programs::Program,
};
use remuda_abi::names::map;
use std::{
    ops::{Deref, DerefMut},
    sync::{Mutex, PoisonError},
};

static IDLE: Mutex<Option<Ebpf>> = Mutex::new(None);

/// The kernel object, loaded. Who drops it leaves it to the next test, with empty maps.
pub struct Loaded {
    ebpf: Option<Ebpf>,
    is_like_all: bool,
}

impl Loaded {
    /// What the last test has left, if it has.
    pub fn again() -> Option<Loaded> {
        let idle = IDLE.lock().unwrap_or_else(PoisonError::into_inner).take();
        idle.map(|ebpf| Loaded { ebpf: Some(ebpf), is_like_all: true })
    }
    /// `is_like_all`: its maps have their own sizes.
    pub fn new(ebpf: Ebpf, is_like_all: bool) -> Loaded {
        Loaded { ebpf: Some(ebpf), is_like_all }
    }
}

impl Deref for Loaded {
    type Target = Ebpf;
    fn deref(&self) -> &Ebpf {
        self.ebpf.as_ref().expect("here until dropped")
    }
}
impl DerefMut for Loaded {
    fn deref_mut(&mut self) -> &mut Ebpf {
        self.ebpf.as_mut().expect("here until dropped")
    }
}

impl Drop for Loaded {
    fn drop(&mut self) {
        let Some(mut ebpf) = self.ebpf.take() else { return };
        if !self.is_like_all || std::thread::panicking() {
            return;
        }
        unload_sockets(&mut ebpf);
        ebpf.maps().filter(|(name, _)| !name.starts_with('.')).for_each(|(_, map)| raw::clear(map));
        let events = ebpf.map_mut(map::EVENTS).and_then(|map| RingBuf::<&mut MapData>::try_from(map).ok());
        events.into_iter().for_each(|mut events| while events.next().is_some() {});
        *IDLE.lock().unwrap_or_else(PoisonError::into_inner) = Some(ebpf);
    }
}

/// They may be attached: their links go with them.
fn unload_sockets(ebpf: &mut Ebpf) {
    for (name, program) in ebpf.programs_mut().filter(|(_, program)| program.fd().is_ok()) {
        let unloaded = match program {
            Program::CgroupSockAddr(program) => program.unload(),
            Program::CgroupSock(program) => program.unload(),
            Program::SockOps(program) => program.unload(),
            Program::CgroupSkb(program) => program.unload(),
            Program::BtfTracePoint(program) => program.unload(),
            _ => Ok(()),
        };
        unloaded.unwrap_or_else(|error| panic!("unloading {name}: {error}"));
    }
}
