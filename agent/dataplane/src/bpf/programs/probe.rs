//! Probes of the running kernel. Distributions backport BPF features, so its version number decides nothing.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use aya::EbpfLoader;
use aya::util::KernelVersion;
use remuda_abi::names::program;
use remuda_abi::stage::Stage;

use super::{find, loading};
use crate::bpf;
use crate::error::{Attempt, KernelError};

/// The tc programs that are not stages.
pub(super) const ENTRY_POINTS: [&str; 4] =
    [program::ENDPOINT, program::UPLINK_EGRESS, program::UPLINK_INGRESS_L3, program::UPLINK_EGRESS_L3];

/// Whether tc programs can be attached as links (tcx), which came with Linux 6.6.
pub fn kernel_has_tcx() -> bool {
    match bpf::query_tcx() {
        Ok(()) => true,
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => false,
        // The query needs privileges, and `remuda doctor` also runs without them.
        Err(_) => KernelVersion::current().is_ok_and(|version| version >= KernelVersion::new(6, 6, 0)),
    }
}

/// Whether `bpf_skb_adjust_room` has the flag that clears a packet's tunnel GSO type. Without BTF, it counts as missing.
pub(crate) fn kernel_clears_tunnel_gso() -> bool {
    static HAS_FLAG: LazyLock<bool> = LazyLock::new(|| {
        let (btf, name) = (fs::read("/sys/kernel/btf/vmlinux").unwrap_or_default(), b"\0BPF_F_ADJ_ROOM_DECAP_L4_UDP\0");
        // SAFETY: each pointer is valid for the length that follows it.
        !unsafe { libc::memmem(btf.as_ptr().cast(), btf.len(), name.as_ptr().cast(), name.len()) }.is_null()
    });
    *HAS_FLAG
}

/// Turns the JIT compiler on, because the interpreter cannot run a program that has both calls and tail calls.
pub(super) fn enable_jit() -> Result<(), KernelError> {
    enable_jit_at(Path::new("/proc/sys/net/core/bpf_jit_enable"))
}

/// The setting exists only in the first network namespace.
fn enable_jit_at(setting: &Path) -> Result<(), KernelError> {
    if fs::read_to_string(setting).is_ok_and(|value| value.trim() == "0") {
        fs::write(setting, "1").attempt(|| "set net.core.bpf_jit_enable=1, which the eBPF programs need")?;
        tracing::warn!("set net.core.bpf_jit_enable=1, because the eBPF programs need the JIT compiler");
    }
    Ok(())
}

/// Loads every program that an IPv4 fleet needs, and unloads it again. Nothing is attached or pinned.
///
/// Needs root and takes about a second. The error names the first map or program that the kernel rejects.
pub fn verify_on_this_kernel() -> Result<(), KernelError> {
    let loaded = EbpfLoader::new().load(&super::kernel_btf::object()?);
    let mut ebpf = loaded.map_err(|error| root_cause(&error)).attempt(|| "create the eBPF maps")?;
    let stages = Stage::all().filter(|stage| stage.is_needed(false, true)).map(Stage::program);
    // The socket hooks use the newest helpers and are quick to verify, so they go first.
    let hooks = program::SOCKET.into_iter().chain([program::SOCK_RELEASE, program::UPLINK_XDP]);
    for name in hooks.chain(ENTRY_POINTS).chain(stages) {
        loading::verify(find(&mut ebpf, name)?).map_err(|error| rejection(name, &error.to_string()))?;
    }
    Ok(())
}

/// Each of aya's errors repeats the text of its cause, so only the last one is shown.
fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// The verifier's log is long. Its last line before the statistics is the reason.
fn rejection(name: &str, log: &str) -> KernelError {
    let is_statistics =
        |line: &str| ["processed ", "verification time", "stack depth"].iter().any(|s| line.starts_with(s));
    let reason = log.lines().rfind(|line| !line.trim().is_empty() && !is_statistics(line)).unwrap_or(log);
    KernelError::Unusable(format!("the verifier rejected program {name}: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_jit_compiler_is_only_turned_on_if_it_is_off() {
        let dir = tempfile::tempdir().unwrap();
        let setting = dir.path().join("bpf_jit_enable");
        enable_jit_at(&setting).unwrap();
        assert!(!setting.exists());
        for (before, after) in [("0\n", "1"), ("2\n", "2\n")] {
            fs::write(&setting, before).unwrap();
            enable_jit_at(&setting).unwrap();
            assert_eq!(fs::read_to_string(&setting).unwrap(), after);
        }
    }

    #[test]
    fn a_rejection_quotes_only_the_verifiers_reason() {
        let log = "0: (b7) r1 = 0\n1: (85) call 187\ninvalid func unknown#187\nprocessed 2 insns (limit 1000000)\n";
        let text = rejection("connect4", log).to_string();
        assert!(text.ends_with("program connect4: invalid func unknown#187"), "{text}");
    }
}
