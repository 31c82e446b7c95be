//! Programs that are not a device's: the hooks of sockets, at the root of cgroup v2, and what hears of resets.

use std::path::Path;
use std::{fs, io};

use aya_obj::generated::bpf_attach_type::*;
use remuda_abi::names::program;

use super::super::resets;
use super::Programs;
use crate::bpf;
use crate::error::{Attempt, KernelError};
use crate::host::cgroup;

impl Programs {
    /// Attaches the socket hooks, nine of them to the root of cgroup v2: they ask for the namespace themselves.
    pub(crate) fn attach_sockets(&mut self, cgroup_root: &Path) -> Result<(), KernelError> {
        for name in program::SOCKET {
            self.attach_socket(name, cgroup_root)?;
        }
        self.attach_socket(program::SOCK_RELEASE, cgroup_root)?;
        self.attach_resets()
    }

    /// Fails on kernels that do not describe their types (`/sys/kernel/btf/vmlinux`), where everything else still works.
    pub(super) fn load_resets(&mut self) {
        match self.load_program(program::SOCK_RESET) {
            Ok(()) => self.has_resets = true,
            Err(error) => {
                tracing::warn!(%error, "refused and reset connections of containers will not be counted as failures");
            }
        }
    }

    pub(super) fn attach_resets(&mut self) -> Result<(), KernelError> {
        match self.has_resets {
            true => resets::attach(&mut self.ebpf, &self.pins, &mut self.pinned),
            false => Ok(()),
        }
    }

    /// Loads the optional hooks that an earlier agent attached, so that their links can be renewed.
    pub(super) fn adopt_optional_hooks(&mut self) -> Result<(), KernelError> {
        for name in program::RESPONSES.into_iter().chain([program::SOCK_HANDSHAKE]) {
            if self.pins.link(name).exists() {
                self.load_program(name)?;
            }
        }
        Ok(())
    }

    /// Attaches or detaches hooks that only some services need.
    pub(crate) fn switch_hooks(&mut self, names: &[&str], is_on: bool) -> Result<(), KernelError> {
        for name in names {
            if is_on {
                self.load_program(name)?;
                self.attach_socket(name, cgroup::v2_root()?)?;
            } else {
                self.pinned.remove(&self.pins.link(name))?;
            }
        }
        Ok(())
    }

    fn attach_socket(&mut self, name: &str, cgroup_root: &Path) -> Result<(), KernelError> {
        let pin = self.pins.link(name);
        if pin.exists() && self.renew_link(&pin, name)? {
            return Ok(());
        }
        self.pinned.remove(&pin)?;
        let what =
            || format!("attach {name} to {} (a cgroup allows at most 64 programs of each type)", cgroup_root.display());
        let cgroup = fs::File::open(cgroup_root).attempt(what)?;
        // aya chooses between a link and the older attachment by the kernel's version number, which backports defeat.
        let attach_type = attach_type(name).attempt(what)?;
        let link = bpf::attach_cgroup(self.program(name)?.fd().attempt(what)?, &cgroup, attach_type).attempt(what)?;
        bpf::pin(&link, &pin).attempt(|| format!("pin link {}", pin.display()))?;
        self.pinned.add(&pin);
        Ok(())
    }

    pub(crate) fn sockets_attached(&self) -> bool {
        let resets = self.has_resets.then_some(&program::SOCK_RESET);
        program::SOCKET.iter().chain([&program::SOCK_RELEASE]).chain(resets).all(|name| self.pins.link(name).exists())
    }
}

/// The hook's number in `enum bpf_attach_type`.
fn attach_type(name: &str) -> io::Result<u32> {
    let [accept, ingress, egress] = program::RESPONSES;
    Ok(match name {
        "connect4" => BPF_CGROUP_INET4_CONNECT,
        "connect6" => BPF_CGROUP_INET6_CONNECT,
        "sendmsg4" => BPF_CGROUP_UDP4_SENDMSG,
        "sendmsg6" => BPF_CGROUP_UDP6_SENDMSG,
        "recvmsg4" => BPF_CGROUP_UDP4_RECVMSG,
        "recvmsg6" => BPF_CGROUP_UDP6_RECVMSG,
        "getpeername4" => BPF_CGROUP_INET4_GETPEERNAME,
        "getpeername6" => BPF_CGROUP_INET6_GETPEERNAME,
        program::SOCK_RELEASE => BPF_CGROUP_INET_SOCK_RELEASE,
        program::SOCK_HANDSHAKE => BPF_CGROUP_SOCK_OPS,
        _ if name == accept => BPF_CGROUP_SOCK_OPS,
        _ if name == ingress => BPF_CGROUP_INET_INGRESS,
        _ if name == egress => BPF_CGROUP_INET_EGRESS,
        _ => return Err(io::Error::other("it is not a socket hook")),
    } as u32)
}
