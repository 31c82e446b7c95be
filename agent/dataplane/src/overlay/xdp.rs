//! XDP on the uplinks: which mode each takes, and why.
//!
//! Native where the driver does it without losing an offload, else none: tc alone then serves everything, as it serves
//! what XDP leaves. So no step here can make a packet homeless, and what does not work is a sentence, never an error.

mod driver;

use std::collections::BTreeMap;
use std::io;

use remuda_abi::host::{HOST_MORE_POOLS, POOLS};
use remuda_abi::names::program;
use remuda_agent_model::action::HostConfig;
use remuda_agent_model::options::Xdp;
use remuda_sys::clock::boot_ns;
use serde::Serialize;

use self::driver::{NO_ETHERNET, driver_of};
use super::state::OverlayState;
use super::ways;
use crate::bpf::maps::Maps;
use crate::error::{Attempt, KernelError};
use crate::netlink::{Device, XdpSeen, existing};

/// Most drivers reset the link when a program is first attached. `--xdp auto` accepts that only this soon after a boot.
const BOOT_WINDOW_NS: u64 = 5 * 60 * 1_000_000_000;

/// How an uplink's packets meet XDP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// In the driver, before there is a socket buffer.
    Native,
    /// In the kernel, right after.
    Generic,
    /// Not at all: tc alone.
    Off,
}
impl Mode {
    pub const ALL: [Mode; 3] = [Mode::Native, Mode::Generic, Mode::Off];

    pub fn name(self) -> &'static str {
        match self {
            Mode::Native => "native",
            Mode::Generic => "generic",
            Mode::Off => "off",
        }
    }
}

/// One uplink's mode.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Uplink {
    pub interface: String,
    pub mode: Mode,
    /// In words.
    pub why: String,
    #[serde(skip)]
    index: u32,
    /// Everything that may be tried was tried, and refused by the kernel.
    #[serde(skip)]
    is_refused: bool,
}

/// Attaches where it should be and is not, and the other way round. Errors only if the uplinks cannot be looked at.
pub(crate) fn apply(kernel: &mut OverlayState, config: &HostConfig) -> Result<(), KernelError> {
    let mut uplinks = BTreeMap::new();
    for name in &config.uplinks {
        let device = existing(kernel.netlink, name)?;
        let uplink = attach(kernel, &device)?;
        tracing::info!(interface = %uplink.interface, mode = uplink.mode.name(), "XDP: {}", uplink.why);
        uplinks.insert(name.clone(), uplink);
    }
    *kernel.xdp = uplinks;
    for name in kernel.programs.attached_to(program::UPLINK_XDP) {
        if !config.uplinks.iter().any(|uplink| uplink.replace('.', ":") == name) {
            kernel.programs.detach_xdp(&name)?;
        }
    }
    ways::refresh(kernel)
}

/// Every uplink as last seen; one whose program passes everything is as good as off.
pub(crate) fn as_they_serve(maps: &Maps, xdp: &BTreeMap<String, Uplink>) -> Vec<Uplink> {
    let is_idle = maps.host().is_ok_and(|host| host.flags & HOST_MORE_POOLS != 0);
    let mut uplinks: Vec<Uplink> = xdp.values().cloned().collect();
    for uplink in uplinks.iter_mut().filter(|uplink| is_idle && uplink.mode != Mode::Off) {
        // One place is the name server's.
        let why = format!(
            "XDP supports {} overlay and VIP pools, but this fleet has more; tc handles all traffic",
            POOLS - 1
        );
        (uplink.mode, uplink.why) = (Mode::Off, why);
    }
    uplinks
}

/// Takes it off every uplink.
pub(crate) fn remove(kernel: &mut OverlayState) -> Result<(), KernelError> {
    kernel.xdp.clear();
    let attached = kernel.programs.attached_to(program::UPLINK_XDP);
    attached.iter().try_for_each(|name| kernel.programs.detach_xdp(name))
}

/// What is not as it should be, as one line. Notes on the way how uplinks are that an agent before this one hooked.
pub(crate) fn defect(
    kernel: &mut OverlayState,
    config: &HostConfig,
    devices: &[Device],
) -> Result<Option<String>, KernelError> {
    kernel.xdp.retain(|name, _| config.uplinks.contains(name));
    for device in devices.iter().filter(|device| config.uplinks.contains(&device.name)) {
        let now = look(kernel, device)?;
        let known = kernel.xdp.get(&device.name).filter(|uplink| uplink.index == device.index);
        let allowed = allowed_now(kernel.xdp_wanted, &driver_of(device, devices), now, boot_ns());
        match judge(allowed, now, known.is_some_and(|uplink| uplink.is_refused)) {
            Judged::Good(mode, why) => {
                let why = known
                    .filter(|known| known.mode == mode && mode != Mode::Off)
                    .map_or(why, |known| known.why.clone());
                let uplink = Uplink { is_refused: false, ..note(device, mode, why) };
                kernel.xdp.insert(device.name.clone(), uplink);
            }
            Judged::Refused => {}
            Judged::Bad(what) => return Ok(Some(format!("{}: {what}", device.name))),
        }
    }
    Ok(None)
}

fn note(device: &Device, mode: Mode, why: String) -> Uplink {
    Uplink { interface: device.name.clone(), mode, why, index: device.index, is_refused: false }
}

/// What runs on a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Now {
    Nothing,
    Ours(Mode),
    /// By program id.
    Foreign(u32),
}

fn look(kernel: &mut OverlayState, device: &Device) -> Result<Now, KernelError> {
    let seen = kernel.netlink.xdp(&device.name).attempt(|| format!("list XDP programs on {}", device.name))?;
    let ours = kernel.programs.xdp_on(device);
    Ok(match seen {
        None => Now::Nothing,
        Some(XdpSeen { program_id, is_generic }) if Some(program_id) == ours => {
            Now::Ours(if is_generic { Mode::Generic } else { Mode::Native })
        }
        Some(seen) => Now::Foreign(seen.program_id),
    })
}

/// Whether a device is as it should be.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Judged {
    Good(Mode, String),
    /// Nothing is there, because the kernel refused.
    Refused,
    Bad(String),
}

fn judge((modes, why_not): (&[Mode], String), now: Now, is_refused: bool) -> Judged {
    match now {
        Now::Foreign(id) => Judged::Good(Mode::Off, foreign(id)),
        Now::Ours(mode) if modes.contains(&mode) => Judged::Good(mode, "attached by the previous agent".into()),
        Now::Ours(mode) => Judged::Bad(format!("XDP is {} and should be off: {why_not}", mode.name())),
        Now::Nothing if is_refused => Judged::Refused,
        Now::Nothing if modes.is_empty() => Judged::Good(Mode::Off, why_not),
        Now::Nothing => Judged::Bad("XDP is not attached".into()),
    }
}

fn foreign(id: u32) -> String {
    format!(
        "another XDP program is attached (see `bpftool prog show id {id}`) and was left in place; tc handles \
         all traffic"
    )
}

/// The modes to try on an interface with this driver, in this order; none, and why.
fn allowed(wanted: Xdp, kind: &str) -> (&'static [Mode], String) {
    match (wanted, kind) {
        (Xdp::Off, _) => (&[], "disabled by --xdp off".into()),
        (_, NO_ETHERNET) => (&[], "the interface has no Ethernet header; tc handles all traffic".into()),
        (Xdp::Auto, "veth") => (
            &[],
            "the uplink is a veth, where native XDP disables segmentation offload and loses packets unless the \
             peer has GRO on; use --xdp native to force it"
                .into(),
        ),
        (Xdp::Auto, _) if driver::loses_offloads(kind) => {
            (&[], format!("native XDP turns off receive offloads in the {kind} driver; use --xdp native to force it"))
        }
        (Xdp::Auto, _) => (&[Mode::Native], "generic XDP turns off GRO; use --xdp generic to force it".into()),
        (Xdp::Native, _) => (&[Mode::Native], "--xdp native".into()),
        (Xdp::Generic, _) => (&[Mode::Generic], "--xdp generic".into()),
    }
}

/// As [`allowed`], but `auto` attaches no new program to a host that may already serve traffic.
fn allowed_now(wanted: Xdp, kind: &str, now: Now, uptime_ns: u64) -> (&'static [Mode], String) {
    let (modes, why_not) = allowed(wanted, kind);
    if wanted != Xdp::Auto || modes.is_empty() || now == Now::Ours(Mode::Native) || uptime_ns < BOOT_WINDOW_NS {
        return (modes, why_not);
    }
    (
        &[],
        "attaching native XDP can reset the link, so it is tried at the next boot; use --xdp native to force it".into(),
    )
}

fn attach(kernel: &mut OverlayState, device: &Device) -> Result<Uplink, KernelError> {
    let now = look(kernel, device)?;
    let devices = kernel.netlink.devices().attempt(|| "list devices")?;
    let (modes, why_not) = allowed_now(kernel.xdp_wanted, &driver_of(device, &devices), now, boot_ns());
    match now {
        Now::Foreign(id) => {
            kernel.programs.detach_xdp(&device.name)?;
            return Ok(note(device, Mode::Off, foreign(id)));
        }
        Now::Ours(mode) if modes.contains(&mode) => {
            let known = kernel.xdp.get(&device.name).filter(|uplink| uplink.mode == mode);
            let why = known.map_or_else(|| words(mode, &[]), |uplink| uplink.why.clone());
            return Ok(note(device, mode, why));
        }
        // A link whose device was taken from it, or of a mode that is not wanted any more: packets meet tc meanwhile.
        Now::Ours(_) | Now::Nothing => kernel.programs.detach_xdp(&device.name)?,
    }
    let mut refusals = Vec::new();
    for mode in modes {
        match kernel.programs.attach_xdp(device, *mode == Mode::Native) {
            Ok(()) => return Ok(note(device, *mode, words(*mode, &refusals))),
            Err(error) => refusals.push(format!("{} XDP was rejected: {}", mode.name(), refusal(&error, *mode))),
        }
    }
    let why = if refusals.is_empty() { why_not } else { words(Mode::Off, &refusals) };
    Ok(Uplink { is_refused: !refusals.is_empty(), ..note(device, Mode::Off, why) })
}

fn words(mode: Mode, refusals: &[String]) -> String {
    let what = match mode {
        Mode::Native => "runs in the driver",
        Mode::Generic => "runs after the kernel allocates the socket buffer, which disables GRO on this interface",
        Mode::Off => "tc handles all traffic",
    };
    [refusals, &[what.to_owned()]].concat().join("; ")
}

/// The kernel's reason with what it means here.
fn refusal(error: &io::Error, mode: Mode) -> String {
    let meaning = match (error.raw_os_error(), mode) {
        (Some(libc::EOPNOTSUPP), Mode::Native) => "the driver does not support it",
        (Some(libc::EBUSY | libc::EEXIST), _) => {
            "an XDP program is already attached to this device or to an upper or lower device"
        }
        (Some(libc::EINVAL | libc::ERANGE | libc::E2BIG), Mode::Native) => {
            "the driver does not support it with this MTU, queue count or offloads (LRO)"
        }
        (Some(libc::ENOMEM), _) => "out of memory",
        _ => return error.to_string(),
    };
    format!("{meaning} ({error})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auto_uses_only_native_mode_and_only_where_it_keeps_the_offloads() {
        assert_eq!(allowed(Xdp::Auto, "ena").0, [Mode::Native]);
        assert_eq!(allowed(Xdp::Auto, "bond").0, [Mode::Native]);
        assert!(allowed(Xdp::Auto, "virtio_net").0.is_empty());
        assert_eq!(allowed(Xdp::Native, "virtio_net").0, [Mode::Native]);
        assert!(allowed(Xdp::Generic, NO_ETHERNET).0.is_empty());
        assert!(allowed(Xdp::Auto, "veth").0.is_empty() && allowed(Xdp::Auto, "veth").1.contains("--xdp native"));
        assert_eq!(allowed(Xdp::Native, "veth").0, [Mode::Native]);
        assert_eq!(allowed(Xdp::Generic, "veth").0, [Mode::Generic]);
        assert!(allowed(Xdp::Off, "").0.is_empty());
    }

    #[test]
    fn what_is_there_is_kept_if_it_may_be_and_what_was_refused_is_not_tried_again_and_again() {
        let judge = |wanted, kind, now, is_refused| judge(allowed(wanted, kind), now, is_refused);
        let good = |judged, mode| matches!(judged, Judged::Good(found, _) if found == mode);
        assert!(good(judge(Xdp::Generic, "", Now::Ours(Mode::Generic), false), Mode::Generic));
        assert!(matches!(judge(Xdp::Auto, "", Now::Ours(Mode::Generic), false), Judged::Bad(_)));
        assert!(good(judge(Xdp::Off, "", Now::Nothing, false), Mode::Off));
        assert!(good(judge(Xdp::Native, "", Now::Foreign(7), false), Mode::Off));
        assert_eq!(judge(Xdp::Native, "", Now::Nothing, true), Judged::Refused);
        assert!(matches!(judge(Xdp::Native, "", Now::Nothing, false), Judged::Bad(_)));
        assert!(matches!(judge(Xdp::Off, "", Now::Ours(Mode::Native), false), Judged::Bad(_)));
        assert!(matches!(judge(Xdp::Native, "", Now::Ours(Mode::Generic), false), Judged::Bad(_)));
    }

    #[test]
    fn auto_attaches_only_soon_after_a_boot_and_keeps_what_is_attached() {
        let modes = |wanted, now, uptime_ns| allowed_now(wanted, "mlx5_core", now, uptime_ns).0;
        assert_eq!(modes(Xdp::Auto, Now::Nothing, BOOT_WINDOW_NS - 1), [Mode::Native]);
        assert_eq!(modes(Xdp::Auto, Now::Nothing, BOOT_WINDOW_NS), []);
        assert_eq!(modes(Xdp::Auto, Now::Ours(Mode::Generic), BOOT_WINDOW_NS), []);
        assert_eq!(modes(Xdp::Auto, Now::Ours(Mode::Native), BOOT_WINDOW_NS), [Mode::Native]);
        assert_eq!(modes(Xdp::Native, Now::Nothing, BOOT_WINDOW_NS), [Mode::Native]);
        let later = allowed_now(Xdp::Auto, "mlx5_core", Now::Nothing, BOOT_WINDOW_NS);
        assert!(matches!(judge(later, Now::Nothing, true), Judged::Refused), "the driver's reason is kept");
    }

    #[test]
    fn a_fallback_says_what_came_before_it() {
        let error = io::Error::from_raw_os_error(libc::EOPNOTSUPP);
        let refused = format!("native XDP was rejected: {}", refusal(&error, Mode::Native));
        let why = words(Mode::Generic, &[refused]);
        assert!(
            why.starts_with("native XDP was rejected: the driver does not support it (")
                && why.contains("; runs after the kernel")
        );
        let other = refusal(&io::Error::from_raw_os_error(libc::EPERM), Mode::Native);
        assert!(other.contains("not permitted"), "{other}");
    }
}
