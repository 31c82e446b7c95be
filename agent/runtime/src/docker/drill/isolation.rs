//! Removes from a service's container everything through which a drill could reach the host or the real data.

use std::fs::{self, Metadata};
use std::net::Ipv4Addr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use remuda_agent_model::action::UnitSpec;
use remuda_api::engine::{EngineSpec, Mount};

/// The capabilities that a drill keeps: Docker's defaults, and those that databases use for their own processes.
const CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP \
    SETGID SETPCAP SETUID SYS_CHROOT IPC_LOCK NET_ADMIN SYS_NICE SYS_RESOURCE";
/// A larger directory is not searched for sockets and devices, and therefore not mounted.
const ENTRIES_MAX: usize = 10_000;

/// Returns the isolated container, and the targets of the mounts whose contents it lacks. It reads the sources of bind
/// mounts, so it must run in Docker's mount namespace.
pub(super) fn isolate(spec: UnitSpec, copy: &Path, volumes: &[String]) -> (UnitSpec, Vec<String>) {
    let (old, mut mounts, mut left_out) = (spec.engine.clone(), Vec::new(), Vec::new());
    for mount in &old.mounts {
        match kept(mount, copy, volumes) {
            Some(kept) => mounts.push(kept),
            None => {
                left_out.push(mount.target.clone());
                mounts.extend(scratch(mount));
            }
        }
    }
    let is_harmless = |name: &String| {
        let name = name.to_ascii_uppercase();
        CAPABILITIES.split(' ').any(|harmless| harmless == name.trim_start_matches("CAP_"))
    };
    // A setting that is not named here has its default, so that a new one cannot weaken the isolation.
    let engine = EngineSpec {
        mounts,
        cap_add: old.cap_add.into_iter().filter(is_harmless).collect(),
        // The agent runs the image's check itself.
        no_healthcheck: true,
        // Checks often dial the service by its name.
        extra_hosts: vec![format!("{}:{}", spec.service, Ipv4Addr::LOCALHOST)],
        read_only: old.read_only,
        tty: old.tty,
        stdin_open: old.stdin_open,
        init: old.init,
        cap_drop: old.cap_drop,
        security_opt: old.security_opt,
        ulimits: old.ulimits,
        sysctls: old.sysctls,
        group_add: old.group_add,
        shm_bytes: old.shm_bytes,
        // The owners of the restored files are those of this user namespace.
        userns_mode: old.userns_mode,
        platform: old.platform,
        memory_swap_bytes: old.memory_swap_bytes,
        cpu_shares: old.cpu_shares,
        domainname: old.domainname,
        oci_runtime: old.oci_runtime,
        clear_entrypoint: old.clear_entrypoint,
        clear_command: old.clear_command,
        ..EngineSpec::default()
    };
    // With an address, the container can resolve its own host name.
    let (ip, network_mode) = (Some(Ipv4Addr::LOCALHOST), "none".to_owned());
    (UnitSpec { engine, ip, network_mode, dns_search: Vec::new(), ..spec }, left_out)
}

/// The mount that gives the drill the same contents as `mount`, if that is safe.
fn kept(mount: &Mount, copy: &Path, volumes: &[String]) -> Option<Mount> {
    let bind = |source: String, read_only| Mount {
        kind: "bind".into(),
        source,
        target: mount.target.clone(),
        must_exist: true,
        read_only,
        ..Mount::default()
    };
    match mount.kind.as_str() {
        "tmpfs" | "image" => Some(mount.clone()),
        "volume" if volumes.contains(&mount.source) => {
            let source = copy.join(&mount.source).to_string_lossy().into_owned();
            // Docker relabels only the short form of a mount, which cannot contain a colon.
            let relabel = if source.contains(':') || mount.target.contains(':') { "" } else { "z" };
            Some(Mount { relabel: relabel.into(), ..bind(source, mount.read_only) })
        }
        "bind" => {
            let found = fs::metadata(&mount.source).ok()?;
            // A writable directory has live data, with its lock files and sockets.
            let is_safe = found.is_file() || (mount.read_only && is_plain_tree(mount.source.as_ref(), &found));
            is_safe.then(|| bind(mount.source.clone(), true))
        }
        _ => None,
    }
}

/// An anonymous volume in place of a directory. It is removed with the container.
fn scratch(mount: &Mount) -> Option<Mount> {
    let is_directory = match mount.kind.as_str() {
        "volume" => true,
        "bind" => !mount.read_only && fs::metadata(&mount.source).map_or(true, |found| found.is_dir()),
        _ => false,
    };
    let is_dev = mount.target.trim_end_matches('/') == "/dev";
    (is_directory && !is_dev).then(|| Mount { kind: "volume".into(), target: mount.target.clone(), ..Mount::default() })
}

/// Whether it has only files, links and directories of one file system. A read-only mount does not protect a socket, a
/// device, a FIFO or a mount below it.
fn is_plain_tree(root: &Path, found: &Metadata) -> bool {
    let (mut directories, mut count) = (vec![root.to_owned()], 0);
    while let Some(directory) = directories.pop() {
        let Ok(entries) = fs::read_dir(directory) else { return false };
        for entry in entries {
            let Ok((entry, path)) = entry.and_then(|entry| Ok((entry.metadata()?, entry.path()))) else { return false };
            count += 1;
            if entry.is_dir() && entry.dev() == found.dev() {
                directories.push(path);
            } else if !entry.is_file() && !entry.is_symlink() {
                return false;
            }
            if count > ENTRIES_MAX {
                return false;
            }
        }
    }
    true
}
