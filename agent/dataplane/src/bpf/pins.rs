//! Where one node's maps, programs and links are pinned, and how they stay pinned: whatever somebody else unpins, this
//! agent still holds open, so nothing ends by it, and pins it again.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use aya::maps::{MapData, MapInfo};
use aya::programs::loaded_programs;
use nix::sys::inotify::AddWatchFlags;
use remuda_abi::names::{PIN_LINKS, PIN_MAPS, PIN_PROGS, PIN_ROOT, map};
use remuda_sys::directory::Watch;

use crate::bpf;
use crate::error::{Attempt, KernelError};

/// Where everything of one node is pinned.
#[derive(Clone, Debug)]
pub(crate) struct Pins {
    root: PathBuf,
}

impl Pins {
    pub(crate) fn of_node(node_id: u16) -> Pins {
        Pins { root: Pins::parent().join(node_id.to_string()) }
    }
    /// The nodes that have pins.
    pub(crate) fn node_ids() -> Vec<u16> {
        let entries = fs::read_dir(Pins::parent()).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
    }
    fn parent() -> PathBuf {
        // Fleets that share one kernel (labs, tests) number their nodes alike and must not share pins.
        std::env::var_os("REMUDA_BPF_ROOT").unwrap_or_else(|| PIN_ROOT.into()).into()
    }
    pub(crate) fn map(&self, name: &str) -> PathBuf {
        self.root.join(PIN_MAPS).join(name)
    }
    /// Where the map that is to take the place of another is pinned until it does. bpffs knows no dots in names.
    pub(crate) fn next_map(&self, name: &str) -> PathBuf {
        self.map(&format!("{name}_NEXT"))
    }
    pub(crate) fn program(&self, name: &str) -> PathBuf {
        self.root.join(PIN_PROGS).join(name)
    }
    pub(crate) fn links(&self) -> PathBuf {
        self.root.join(PIN_LINKS)
    }
    pub(crate) fn link(&self, name: &str) -> PathBuf {
        self.links().join(name)
    }
    /// Of maps, programs and links.
    pub(crate) fn directories(&self) -> [PathBuf; 3] {
        [PIN_MAPS, PIN_PROGS, PIN_LINKS].map(|dir| self.root.join(dir))
    }

    /// Makes the directories, mounting bpffs where nobody did.
    pub(crate) fn prepare(&self) -> Result<(), KernelError> {
        mount_bpffs()?;
        for path in self.directories() {
            fs::create_dir_all(&path).attempt(|| format!("create {}", path.display()))?;
        }
        Ok(())
    }

    /// Removes every pin of this node, which detaches every link that nobody holds open.
    pub(crate) fn remove_all(&self) -> Result<(), KernelError> {
        match fs::remove_dir_all(&self.root) {
            Ok(()) => {
                // Other nodes of this kernel may have pins there.
                let _ = fs::remove_dir(PIN_ROOT);
                Ok(())
            }
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
            Err(e) => Err(e).attempt(|| format!("remove {}", self.root.display())),
        }
    }
}

/// What is pinned, held open by this agent.
pub(crate) struct Pinned {
    pins: Pins,
    open: BTreeMap<PathBuf, OwnedFd>,
}

impl Pinned {
    pub(crate) fn none(pins: &Pins) -> Pinned {
        Pinned { pins: pins.clone(), open: BTreeMap::new() }
    }

    /// All there is.
    pub(crate) fn all_of(pins: &Pins) -> Result<Pinned, KernelError> {
        let mut pinned = Pinned::none(pins);
        for dir in pins.directories() {
            list(&dir)?.iter().for_each(|path| pinned.add(path));
        }
        Ok(pinned)
    }

    /// What was just pinned at `path`. It works without being held, too: until somebody unpins it.
    pub(crate) fn add(&mut self, path: &Path) {
        match bpf::open_pinned(path) {
            Ok(object) => drop(self.open.insert(path.to_path_buf(), object)),
            Err(error) => tracing::warn!(%error, "cannot keep {} open", path.display()),
        }
    }

    /// Unpins it and lets it go: a link's program is then detached. Fine if there is nothing.
    pub(crate) fn remove(&mut self, path: &Path) -> Result<(), KernelError> {
        remove_if_there(path)?;
        self.open.remove(path);
        Ok(())
    }

    /// Pins again what is not pinned any more, though nobody of ours took it away; which those are.
    pub(crate) fn mend(&self) -> Result<Vec<String>, KernelError> {
        let missing: Vec<_> = self.open.iter().filter(|(path, _)| !path.exists()).collect();
        if !missing.is_empty() {
            self.pins.prepare()?;
        }
        let pin = |(path, object): (&PathBuf, &OwnedFd)| {
            bpf::pin(object, path).attempt(|| format!("pin {} again", path.display()))?;
            Ok(path.strip_prefix(&self.pins.root).unwrap_or(path).display().to_string())
        };
        missing.into_iter().map(pin).collect()
    }
}

/// Pins again the maps that somebody unpinned while no agent was there to notice: attached programs still use them, and
/// hold what traffic needs.
pub(crate) fn recover_maps(pins: &Pins) -> Result<(), KernelError> {
    let missing: Vec<&str> = map::ALL.iter().copied().filter(|name| !pins.map(name).exists()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let links = list(&pins.links())?.into_iter().filter_map(|pin| bpf::link_info(&bpf::open_pinned(&pin).ok()?).ok());
    let attached: BTreeSet<u32> = links.map(|link| link.program_id).collect();
    let programs = loaded_programs().flatten().filter(|program| attached.contains(&program.id()));
    let ids: BTreeSet<u32> = programs.filter_map(|program| program.map_ids().ok()?).flatten().collect();
    for info in ids.into_iter().filter_map(|id| MapInfo::from_id(id).ok()) {
        let Some(name) = missing.iter().find(|name| info.name_as_str() == Some(**name) && !pins.map(name).exists())
        else {
            continue;
        };
        let found = MapData::from_id(info.id()).attempt(|| format!("open map {name}"))?;
        found.pin(pins.map(name)).attempt(|| format!("pin map {name} again"))?;
        tracing::warn!("map {name} was unpinned by another process; pinned it again");
    }
    Ok(())
}

/// Tells when something of this node was unpinned, by whomever.
pub fn watch_pins(node_id: u16) -> io::Result<Watch> {
    let directories = Pins::of_node(node_id).directories();
    let events = AddWatchFlags::IN_DELETE | AddWatchFlags::IN_MOVED_FROM | AddWatchFlags::IN_DELETE_SELF;
    Watch::of(&directories.each_ref().map(PathBuf::as_path), events)
}

/// Removes pins in `dir` that are not ours by name.
pub(crate) fn keep_only(dir: &Path, is_ours: impl Fn(&str) -> bool) -> Result<(), KernelError> {
    let is_other = |path: &&PathBuf| !path.file_name().and_then(|name| name.to_str()).is_some_and(&is_ours);
    list(dir)?.iter().filter(is_other).try_for_each(|path| remove_if_there(path))
}

fn list(dir: &Path) -> Result<Vec<PathBuf>, KernelError> {
    let entries = fs::read_dir(dir).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    entries.attempt(|| format!("list {}", dir.display()))
}

pub(crate) fn remove_if_there(path: &Path) -> Result<(), KernelError> {
    match fs::remove_file(path) {
        Err(e) if e.kind() != ErrorKind::NotFound => Err(e).attempt(|| format!("remove {}", path.display())),
        _ => Ok(()),
    }
}

/// Mounts the bpf file system at its usual place unless it is there.
fn mount_bpffs() -> Result<(), KernelError> {
    const BPFFS: &str = "/sys/fs/bpf";
    let kind = nix::sys::statfs::statfs(BPFFS).attempt(|| format!("inspect {BPFFS}"))?.filesystem_type();
    if kind == nix::sys::statfs::BPF_FS_MAGIC {
        return Ok(());
    }
    nix::mount::mount(Some("bpf"), BPFFS, Some("bpf"), nix::mount::MsFlags::empty(), None::<&str>)
        .attempt(|| format!("mount the BPF file system at {BPFFS} (requires root)"))
}
