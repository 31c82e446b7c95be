//! Loads a program, or reuses the pinned one if its [fingerprint](super::fingerprint) matches.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::path::Path;
use std::{fs, io};

use aya::maps::{Map, MapData};
use aya::programs::{
    BtfTracePoint, CgroupSkb, CgroupSock, CgroupSockAddr, Program, ProgramError, ProgramInfo, SchedClassifier, SockOps,
    Xdp,
};
use aya::{Btf, Ebpf, EbpfLoader};
use aya_obj::{Object, ProgramSection};
use remuda_abi::names::{map, program};

use super::Programs;
use super::fingerprint::{Build, MapIds};
use crate::bpf;
use crate::bpf::pins::remove_if_there;
use crate::error::{Attempt, KernelError};

/// The type of each program, by name.
pub(super) type Sections = BTreeMap<String, ProgramSection>;

pub(super) fn sections(object: &Object) -> Sections {
    object.programs.iter().map(|(name, program)| (name.clone(), program.section.clone())).collect()
}

#[derive(Clone, Copy, PartialEq)]
enum Origin {
    Reused,
    Loaded,
}

/// What the object's programs are loaded from, and which of them are ready.
pub(super) struct Inventory {
    build: Build,
    sections: Sections,
    /// The descriptors that the instructions refer to. Ids are read from them at each use, because
    /// [`crate::bpf::capacity::replace_idle`] points a descriptor at another map.
    map_fds: Vec<(String, RawFd)>,
    ready: BTreeMap<String, Origin>,
}

impl Inventory {
    /// Call this before any map is taken out of `ebpf`. The maps must stay open for as long as programs are loaded.
    pub(super) fn new(build: Build, sections: Sections, ebpf: &Ebpf) -> Inventory {
        // Each start creates the read-only data anew, and `build` covers its contents.
        let maps = ebpf.maps().filter(|(name, _)| !name.starts_with(".rodata"));
        let map_fds = maps.map(|(name, map)| (name.to_owned(), map_data(map).fd().as_fd().as_raw_fd())).collect();
        Inventory { build, sections, map_fds, ready: BTreeMap::new() }
    }

    pub(super) fn log_counts(&self) {
        let reused = self.ready.values().filter(|origin| **origin == Origin::Reused).count();
        tracing::info!("reused {reused} pinned eBPF programs and loaded {}", self.ready.len() - reused);
    }

    fn map_ids(&self) -> io::Result<MapIds> {
        self.map_fds.iter().map(|(name, fd)| bpf::map_id(*fd).map(|id| (name.clone(), id))).collect()
    }
}

impl Programs {
    /// Makes a program ready to be attached, and pins it. Does nothing if it is ready.
    pub(super) fn load_program(&mut self, name: &str) -> Result<(), KernelError> {
        if self.is_loaded(name) {
            return Ok(());
        }
        let origin = if let Some(pinned) = self.reusable(name) {
            *self.program(name)? = pinned;
            Origin::Reused
        } else {
            self.load_from_object(name)?;
            self.pin_program(name)?;
            Origin::Loaded
        };
        self.pinned.add(&self.pins.program(name));
        self.inventory.ready.insert(name.to_owned(), origin);
        Ok(())
    }

    /// Loads the programs again that use a map which was replaced, and updates the stages and links, but not tc filters.
    /// It can be repeated after an error.
    pub(crate) fn reload_stale(&mut self) -> Result<(), KernelError> {
        // The loader would create a map whose pin is missing.
        self.pinned.mend()?;
        let mut loader = EbpfLoader::new();
        for (name, value) in &self.globals {
            loader.override_global(name, value, true);
        }
        for name in map::ALL {
            self.pinned.add(&self.pins.map(name));
            loader.map_pin_path(name, self.pins.map(name));
        }
        // A reused program has no instructions, so they come from the object. Its maps stay open until they are loaded.
        let mut fresh = loader.load(&super::kernel_btf::object()?).attempt(|| "read the eBPF object again")?;
        let loaded: Vec<String> = self.inventory.ready.keys().cloned().collect();
        for name in &loaded {
            if self.reusable(name).is_none() {
                // The running program stays if the new one cannot be loaded.
                verify(super::find(&mut fresh, name)?).attempt(|| format!("load program {name}"))?;
                std::mem::swap(self.program(name)?, super::find(&mut fresh, name)?);
                self.load_from_object(name)?;
                self.pin_program(name)?;
                self.pinned.add(&self.pins.program(name));
            }
        }
        drop(fresh);
        super::give_back_memory();
        self.put_stages(|stage| loaded.iter().any(|name| name == stage.program()))?;
        self.renew_links()
    }

    pub(super) fn is_loaded(&self, name: &str) -> bool {
        self.inventory.ready.contains_key(name)
    }

    /// The pinned program, if it is the one that this agent would load.
    pub(super) fn reusable(&self, name: &str) -> Option<Program> {
        let section = self.inventory.sections.get(name)?.clone();
        let pinned = open_pinned(name, section, &self.pins.program(name)).ok()?;
        let (info, maps) = (pinned.info().ok()?, self.inventory.map_ids().ok()?);
        self.inventory.build.matches(name, &info, &maps).then_some(pinned)
    }

    fn load_from_object(&mut self, name: &str) -> Result<(), KernelError> {
        let what = || format!("load program {name}");
        let program = self.program(name)?;
        // An earlier call may have loaded it and then failed to pin it.
        if program.fd().is_err() {
            verify(program).attempt(what)?;
        }
        let info = program.info().attempt(what)?;
        if let Err(error) = self.inventory.map_ids().and_then(|maps| self.inventory.build.bind(name, &info, &maps)) {
            tracing::warn!(%error, "cannot store the fingerprint of program {name}; the next start will load it again");
        }
        Ok(())
    }

    /// Replaces the pin atomically, because the next agent derives from the pins whether IPv6 is in use.
    fn pin_program(&mut self, name: &str) -> Result<(), KernelError> {
        let (path, next) = (self.pins.program(name), self.pins.program(&format!("{name}_NEXT")));
        let what = || format!("pin program {name} at {}", path.display());
        remove_if_there(&next)?;
        self.program(name)?.pin(&next).attempt(what)?;
        fs::rename(&next, &path).attempt(what)
    }
}

/// Passes a program to the kernel's verifier.
pub(super) fn verify(program: &mut Program) -> Result<(), ProgramError> {
    match program {
        Program::SchedClassifier(classifier) => classifier.load(),
        Program::Xdp(xdp) => xdp.load(),
        Program::CgroupSockAddr(hook) => hook.load(),
        Program::CgroupSock(hook) => hook.load(),
        Program::SockOps(hook) => hook.load(),
        Program::CgroupSkb(hook) => hook.load(),
        Program::BtfTracePoint(hook) => hook.load(program::TCP_RECEIVE_RESET, &Btf::from_sys_fs()?),
        _ => Err(ProgramError::UnexpectedProgramType),
    }
}

/// Dropping the result neither unpins the program nor detaches it.
fn open_pinned(name: &str, section: ProgramSection, path: &Path) -> Result<Program, ProgramError> {
    match section {
        // `from_pin` would name tc filters after the kernel's truncated name.
        ProgramSection::SchedClassifier => {
            let info = ProgramInfo::from_pin(path)?;
            SchedClassifier::from_program_info(info, name.to_owned().into()).map(Program::SchedClassifier)
        }
        ProgramSection::Xdp { attach_type, .. } => Xdp::from_pin(path, attach_type).map(Program::Xdp),
        ProgramSection::CgroupSockAddr { attach_type } => {
            CgroupSockAddr::from_pin(path, attach_type).map(Program::CgroupSockAddr)
        }
        ProgramSection::CgroupSock { attach_type } => CgroupSock::from_pin(path, attach_type).map(Program::CgroupSock),
        ProgramSection::CgroupSkb { attach_type: Some(attach_type) } => {
            CgroupSkb::from_pin(path, attach_type).map(Program::CgroupSkb)
        }
        ProgramSection::SockOps => SockOps::from_pin(path).map(Program::SockOps),
        ProgramSection::BtfTracePoint => BtfTracePoint::from_pin(path).map(Program::BtfTracePoint),
        _ => Err(ProgramError::UnexpectedProgramType),
    }
}

/// aya has no accessor for a map of unknown type.
fn map_data(map: &Map) -> &MapData {
    match map {
        Map::Array(data) | Map::PerCpuArray(data) | Map::ProgramArray(data) | Map::ArrayOfMaps(data) => data,
        Map::HashMap(data) | Map::PerCpuHashMap(data) | Map::HashOfMaps(data) | Map::LpmTrie(data) => data,
        Map::LruHashMap(data) | Map::PerCpuLruHashMap(data) | Map::BloomFilter(data) => data,
        Map::RingBuf(data) | Map::PerfEventArray(data) | Map::Queue(data) | Map::Stack(data) => data,
        Map::SkStorage(data) | Map::InodeStorage(data) | Map::CgrpStorage(data) => data,
        Map::CgroupArray(data) | Map::CgroupStorage(data) | Map::PerCpuCgroupStorage(data) => data,
        Map::CpuMap(data) | Map::DevMap(data) | Map::DevMapHash(data) | Map::XskMap(data) => data,
        Map::SockHash(data) | Map::SockMap(data) | Map::ReusePortSockArray(data) => data,
        Map::StackTraceMap(data) | Map::Unsupported(data) => data,
    }
}
