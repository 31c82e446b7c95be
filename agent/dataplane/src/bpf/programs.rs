//! Loading the programs, and where each is attached; [`socket_hooks`] belong to no device.
//!
//! Every link is pinned as `links/PROGRAM@DEVICE` (socket hooks: `links/PROGRAM`), so that it outlives the agent and
//! a newer agent replaces the program in it without a gap. Kernels before 6.6 have no such links for tc: there we use
//! netlink filters of a fixed place, replaced in place and never removed by our own end.

mod filter_query;
mod fingerprint;
mod kernel_btf;
mod loading;
mod native;
mod netpolicy;
mod probe;
mod socket_hooks;
pub(crate) mod uplink_filters;
pub(crate) mod variants;
mod wireguard;
mod xdp_link;

use std::fs;
use std::path::Path;

use aya::maps::{MapData, ProgramArray};
use aya::programs::links::FdLink;
use aya::programs::tc::{NlOptions, SchedClassifierLink, TcAttachOptions, TcError, TcHandle};
use aya::programs::{LinkOrder, Program, ProgramError, SchedClassifier, TcAttachType, tc};
use aya::{Ebpf, EbpfLoader};
use aya_obj::Object;
use remuda_abi::flow_table::chunks;
use remuda_abi::names::{global, map, program};
use remuda_abi::netpolicy::cache_sets;
use remuda_abi::stage::Stage;

use self::fingerprint::Build;
pub use self::kernel_btf::object_without_kernel_btf;
use self::loading::Inventory;
use self::probe::ENTRY_POINTS;
pub(crate) use self::probe::kernel_clears_tunnel_gso;
pub use self::probe::{kernel_has_tcx, verify_on_this_kernel};
use self::variants::{l3_variant, variant_for};
use super::capacity;
use super::decision_log::{self, DecisionLog};
use super::maps::{Maps, open};
use super::on_demand::{Feature, IDLE};
use super::pins::{Pinned, Pins};
use super::takeover::Takeover;
use super::{layout, pins, ring_map};
use crate::bpf;
use crate::error::{Attempt, KernelError};
use crate::netlink::Device;

/// Place of our netlink filters: before what people usually add, and easy to recognise.
const FILTER_PRIORITY: u16 = 114;
const FILTER_HANDLE: TcHandle = TcHandle::new(0, 1);

/// The read-only data of the programs, by name.
type Globals = [(&'static str, u32); 5];

fn globals(flows: u32, is_xdp_local_only: bool, has_log: bool) -> Globals {
    [
        (global::POLICY_CACHE_MASK, cache_sets(flows) - 1),
        (global::FLOW_CAPACITY, flows),
        (global::XDP_LOCAL_ONLY, u32::from(is_xdp_local_only)),
        (global::BPF_LOG, u32::from(has_log)),
        (global::CLEARS_TUNNEL_GSO, u32::from(kernel_clears_tunnel_gso())),
    ]
}

pub(crate) struct Programs {
    ebpf: Ebpf,
    inventory: Inventory,
    globals: Globals,
    /// Map STAGES: filled after loading, before any program that hands on to them is attached.
    stages: ProgramArray<MapData>,
    pins: Pins,
    pinned: Pinned,
    /// tc programs attach as pinned links (Linux 6.6).
    has_tcx: bool,
    /// The stages for IPv6 are loaded: verifying them takes nearly half of a start.
    has_v6: bool,
    has_policy: bool,
    /// The kernel tells of resets.
    has_resets: bool,
    /// How many flows the maps hold, those of IPv6 when its stages are loaded.
    flows: u32,
    /// Present while the programs log their decisions.
    _log: Option<DecisionLog>,
}

impl Programs {
    /// Loads everything against the pinned maps (made now where missing or of another build), and puts the new programs
    /// into whatever links an earlier agent left. Pinned programs that match are reused. [`Programs::settle`] ends it.
    ///
    /// `flows`: how many the maps shall hold; `ring_slots`: how large the ring arena shall be at least.
    /// `is_xdp_local_only`: [`global::XDP_LOCAL_ONLY`]. `has_log`: [`global::BPF_LOG`].
    pub(crate) fn load(
        pins: &Pins,
        ring_slots: u32,
        flows: u32,
        is_xdp_local_only: bool,
        has_log: bool,
    ) -> Result<(Programs, Maps, Takeover), KernelError> {
        probe::enable_jit()?;
        pins.prepare()?;
        pins::recover_maps(pins)?;
        let object = kernel_btf::object()?;
        let parsed = Object::parse(&object).attempt(|| "read the embedded eBPF object")?;
        let (mut layouts, sections) = (layout::of_object(&parsed), loading::sections(&parsed));
        drop(parsed);
        let globals = globals(flows, is_xdp_local_only, has_log);
        let build = Build::new(&object, &globals);
        netpolicy::discard_stale_caches(pins, &build)?;
        layout::check(pins, &layouts)?;
        let mut loader = EbpfLoader::new();
        for (name, value) in &globals {
            loader.override_global(name, value, true);
        }
        let mut resize = |name: &'static str, entries: u32| {
            loader.map_max_entries(name, entries);
            layouts.entry(name).and_modify(|layout| layout.entries = entries);
        };
        resize(map::RINGS, ring_map::prepare(pins, ring_slots)?);
        if has_log {
            resize(map::AYA_LOGS, decision_log::BUFFER_BYTES);
        }
        let has_v6 = has_pinned_ipv6(pins);
        let on_demand = Feature::ALL.into_iter().flat_map(|feature| feature.sizes_at_start(pins));
        for (name, entries) in capacity::sizes(flows, has_v6).chain(on_demand) {
            resize(name, entries);
        }
        let has_policy = netpolicy::is_enforced(pins);
        for (is_v6, is_used) in [(false, has_policy), (true, has_policy && has_v6)] {
            for (name, entries) in netpolicy::flow_maps(is_v6, flows) {
                resize(name, if is_used { entries } else { IDLE });
            }
        }
        let takeover = Takeover::begin(&mut loader, pins, &layouts)?;
        let mut ebpf =
            loader.load(&object).attempt(|| "load the eBPF programs (requires the BPF features of Linux 6.1)")?;
        let inventory = Inventory::new(build, sections, &ebpf);
        let maps = Maps::of(&mut ebpf)?;
        let stages = open(&mut ebpf, map::STAGES)?;
        let mut programs = Programs {
            ebpf,
            inventory,
            globals,
            stages,
            pins: pins.clone(),
            pinned: Pinned::none(pins),
            has_tcx: kernel_has_tcx(),
            has_v6,
            has_policy,
            has_resets: false,
            flows,
            _log: None,
        };
        programs.load_required(has_log)?;
        takeover.copy(&layouts);
        programs.activate(has_log)?;
        Ok((programs, maps, takeover))
    }

    /// Puts the programs in the place of an earlier agent's, including those that it loaded on demand.
    fn activate(&mut self, has_log: bool) -> Result<(), KernelError> {
        let (has_v6, has_policy) = (self.has_v6, self.has_policy);
        self.put_stages(|stage| stage.is_needed(has_v6, has_policy))?;
        self.release_unused_policy()?;
        self.adopt_wireguard()?;
        self.adopt_optional_hooks()?;
        self.adopt_native()?;
        self.renew_links()?;
        if !has_log {
            decision_log::unload_programs(&mut self.ebpf)?;
        }
        self.inventory.log_counts();
        Ok(())
    }

    /// No program of another build is attached any more: its maps and pins go, and what is pinned now is held.
    pub(crate) fn settle(&mut self, takeover: Takeover) -> Result<(), KernelError> {
        takeover.finish()?;
        let [maps, programs, _] = self.pins.directories();
        pins::keep_only(&maps, |name| map::ALL.contains(&name))?;
        // A matching program may be needed later. Any other would keep replaced maps alive.
        pins::keep_only(&programs, |name| self.is_loaded(name) || self.reusable(name).is_some())?;
        self.pinned = Pinned::all_of(&self.pins)?;
        give_back_memory();
        Ok(())
    }

    /// Whether tc programs are attached as pinned links.
    pub(crate) fn has_tcx(&self) -> bool {
        self.has_tcx
    }

    fn load_required(&mut self, has_log: bool) -> Result<(), KernelError> {
        self.load_resets();
        if has_log {
            self.load_program(program::LOG_TC)?;
            self.load_program(program::LOG_XDP)?;
            self._log = Some(DecisionLog::start(&mut self.ebpf)?);
        }
        let (has_v6, has_policy) = (self.has_v6, self.has_policy);
        // The uplink's ingress program is loaded as a stage.
        let stages = Stage::all().filter(|stage| stage.is_needed(has_v6, has_policy)).map(Stage::program);
        let hooks = program::SOCKET.into_iter().chain([program::SOCK_RELEASE, program::UPLINK_XDP]);
        ENTRY_POINTS.into_iter().chain(stages).chain(hooks).try_for_each(|name| self.load_program(name))
    }

    /// To be called before the programs are told that the fleet has an IPv6 prefix.
    pub(crate) fn serve_ipv6(&mut self, maps: &Maps) -> Result<(), KernelError> {
        if self.has_v6 {
            return Ok(());
        }
        capacity::make_room6(maps, &self.pins, &mut self.pinned, self.flows)?;
        self.allocate(map::FLOW_SLOTS6, chunks(self.flows))?;
        let is_new = |stage: Stage| stage.is_v6() && stage.is_needed(true, false);
        for stage in Stage::all().filter(|stage| is_new(*stage)) {
            self.load_program(stage.program())?;
        }
        self.put_stages(is_new)?;
        // `uplink_egress_l3` reads an IPv6 table too.
        self.reload_stale()?;
        self.has_v6 = true;
        self.extend_native()?;
        give_back_memory();
        if self.has_policy { self.serve_policy() } else { Ok(()) }
    }

    /// To be called before a frontend uses the feature. It can be repeated after an error.
    pub(crate) fn serve_feature(&mut self, feature: Feature, maps: &Maps) -> Result<(), KernelError> {
        for ((name, entries), idle) in feature.sizes().into_iter().zip(feature.maps(maps)) {
            capacity::replace_idle(name, idle, &self.pins, &mut self.pinned, entries)?;
        }
        self.reload_stale()
    }

    /// Puts stages where the others find them. The programs of an agent before this one may find them there, too, so what
    /// they ask has to be in their maps.
    fn put_stages(&mut self, is_wanted: impl Fn(Stage) -> bool) -> Result<(), KernelError> {
        for stage in Stage::all().filter(|stage| is_wanted(*stage)) {
            let name = stage.program();
            let fd =
                self.classifier(name)?.fd().and_then(|fd| Ok(fd.try_clone()?)).attempt(|| format!("program {name}"))?;
            let what = || format!("put program {name} into map {}", map::STAGES);
            self.stages.set(stage.index(), &fd, 0).attempt(what)?;
        }
        Ok(())
    }

    /// Puts this agent's programs into the links of the agent before it; drops links whose device is gone.
    fn renew_links(&mut self) -> Result<(), KernelError> {
        let dir = self.pins.links();
        for entry in fs::read_dir(&dir).attempt(|| format!("list {}", dir.display()))? {
            let entry = entry.attempt(|| format!("list {}", dir.display()))?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let program = name.split('@').next().unwrap_or_default();
            if self.ebpf.program(program).is_none() || !self.renew_or_lose(&entry.path(), program)? {
                self.pinned.remove(&entry.path())?;
            }
        }
        Ok(())
    }

    /// Pins again what somebody unpinned; which of it. Everything is as it was meanwhile.
    pub(crate) fn mend_pins(&self) -> Result<Vec<String>, KernelError> {
        self.pinned.mend()
    }

    /// [`Programs::renew_link`]; but a driver that does not take the new XDP program loses the old one, and tc serves.
    fn renew_or_lose(&mut self, pin: &Path, program: &str) -> Result<bool, KernelError> {
        if program == program::SOCK_RESET {
            return self.attach_resets().map(|()| self.has_resets);
        }
        let renewed = self.renew_link(pin, program);
        if program != program::UPLINK_XDP {
            return renewed;
        }
        Ok(renewed
            .inspect_err(|error| tracing::warn!(%error, "cannot update the XDP program in place; attaching it again"))
            .unwrap_or(false))
    }

    /// False when the link's device or cgroup is gone.
    fn renew_link(&mut self, pin: &Path, program: &str) -> Result<bool, KernelError> {
        let link = bpf::open_pinned(pin).attempt(|| format!("open link {}", pin.display()))?;
        let fd = self.program(program)?.fd().attempt(|| format!("program {program}"))?;
        match bpf::update_link(&link, fd) {
            Ok(()) => Ok(true),
            Err(e) if e.raw_os_error() == Some(libc::ENOLINK) => Ok(false),
            Err(e) => Err(e).attempt(|| format!("put program {program} into link {}", pin.display())),
        }
    }

    /// Attaches a tc program to a device, or replaces what an earlier agent attached there.
    pub(crate) fn attach(&mut self, program: &str, device: &Device) -> Result<(), KernelError> {
        let wanted = variant_for(program, device);
        // An older agent, or an earlier device of this name, may have left the other variant.
        for other in [program].into_iter().chain(l3_variant(program)).filter(|other| *other != wanted) {
            self.pinned.remove(&self.link_pin(other, device))?;
        }
        if self.has_tcx { self.attach_link(wanted, device) } else { self.attach_filter(wanted, device) }
    }

    fn attach_link(&mut self, program: &str, device: &Device) -> Result<(), KernelError> {
        let pin = self.link_pin(program, device);
        if self.is_attached(program, device) && self.renew_link(&pin, program)? {
            return Ok(());
        }
        self.pinned.remove(&pin)?;
        let what = || format!("attach {program} to {}", device.name);
        let classifier = self.classifier(program)?;
        // The chain's end: whoever was there first still runs, and runs first.
        let order = TcAttachOptions::TcxOrder(LinkOrder::default());
        let id = classifier.attach_with_options(&device.name, direction(program), order).attempt(what)?;
        let link: FdLink = classifier.take_link(id).attempt(what)?.try_into().attempt(what)?;
        self.pin_link(link, &pin)
    }

    fn attach_filter(&mut self, program: &str, device: &Device) -> Result<(), KernelError> {
        let what = || format!("attach {program} to {} as a tc filter", device.name);
        // An error here is "there already", or shows again in the next step.
        let _ = tc::qdisc_add_clsact(&device.name);
        let side = direction(program);
        let classifier = self.classifier(program)?;
        let place = NlOptions { priority: FILTER_PRIORITY, handle: FILTER_HANDLE, classid: None };
        let first = classifier.attach_with_options(&device.name, side, TcAttachOptions::Netlink(place));
        let id = match first {
            Err(ProgramError::TcError(TcError::NetlinkError(_)) | ProgramError::NetlinkError(_)) => {
                let old = SchedClassifierLink::attached(&device.name, side, FILTER_PRIORITY, FILTER_HANDLE, None);
                classifier.attach_to_link(old.attempt(what)?).attempt(what)?
            }
            other => other.attempt(what)?,
        };
        // Forgotten, not dropped: dropping would detach it.
        std::mem::forget(classifier.take_link(id).attempt(what)?);
        Ok(())
    }

    /// Detaches a program from a device by name; the device may be gone.
    pub(crate) fn detach(&mut self, program: &str, device_name: &str) -> Result<(), KernelError> {
        for program in [program].into_iter().chain(l3_variant(program)) {
            self.pinned.remove(&self.pins.link(&link_name(program, device_name)))?;
        }
        if !self.has_tcx
            && let Ok(link) =
                SchedClassifierLink::attached(device_name, direction(program), FILTER_PRIORITY, FILTER_HANDLE, None)
        {
            // Dropping detaches; a filter or device that is gone is what we want.
            drop(link);
        }
        Ok(())
    }

    /// Whether our link of this program is on this very device (not on a namesake before it).
    /// For netlink filters: whether a filter is in our place.
    pub(crate) fn is_attached(&self, program: &str, device: &Device) -> bool {
        if !self.has_tcx {
            return filter_query::exists(device.index, direction(program), FILTER_PRIORITY, FILTER_HANDLE.into());
        }
        let program = variant_for(program, device);
        let info = bpf::open_pinned(&self.link_pin(program, device)).and_then(|link| bpf::link_info(&link));
        info.is_ok_and(|i| i.target == device.index)
    }

    /// Names of the devices a program is attached to, by its pins.
    pub(crate) fn attached_to(&self, program: &str) -> Vec<String> {
        let Ok(dir) = fs::read_dir(self.pins.links()) else { return Vec::new() };
        let device_of = |pin: &str| {
            let (name, device) = pin.split_once('@')?;
            (name == program || Some(name) == l3_variant(program)).then(|| device.to_owned())
        };
        dir.flatten().filter_map(|entry| device_of(entry.file_name().to_str()?)).collect()
    }

    fn pin_link(&mut self, link: FdLink, pin: &Path) -> Result<(), KernelError> {
        link.pin(pin).attempt(|| format!("pin link {}", pin.display()))?;
        self.pinned.add(pin);
        Ok(())
    }

    fn link_pin(&self, program: &str, device: &Device) -> std::path::PathBuf {
        self.pins.link(&link_name(program, &device.name))
    }

    fn program(&mut self, name: &str) -> Result<&mut Program, KernelError> {
        find(&mut self.ebpf, name)
    }

    fn classifier(&mut self, name: &str) -> Result<&mut SchedClassifier, KernelError> {
        self.program(name)?.try_into().attempt(|| format!("program {name}"))
    }
}

/// Whether an earlier agent served IPv6. Its packets must keep flowing during the start.
fn has_pinned_ipv6(pins: &Pins) -> bool {
    pins.program(program::ENDPOINT_V6).exists()
}

pub(super) fn find<'e>(ebpf: &'e mut Ebpf, name: &str) -> Result<&'e mut Program, KernelError> {
    ebpf.program_mut(name).ok_or_else(|| {
        KernelError::Unusable(format!("the embedded eBPF object has no program {name}: run `cargo xtask build-ebpf`"))
    })
}

/// Reading the object and its types takes 20 MB once. The allocator would keep them: it returns by itself only what lies
/// behind everything that is still in use.
fn give_back_memory() {
    // SAFETY: takes no pointer, and leaves alone what is allocated, whatever other threads do.
    #[cfg(target_env = "gnu")]
    let _ = unsafe { libc::malloc_trim(0) };
}

fn direction(program: &str) -> TcAttachType {
    let is_egress = [program::UPLINK_EGRESS, program::UPLINK_EGRESS_L3, program::WIREGUARD_EGRESS].contains(&program);
    if is_egress { TcAttachType::Egress } else { TcAttachType::Ingress }
}

/// bpffs refuses dots in names: a device such as `eth0.5` is pinned as `eth0:5`.
pub(crate) fn link_name(program: &str, device: &str) -> String {
    format!("{program}@{}", device.replace('.', ":"))
}
