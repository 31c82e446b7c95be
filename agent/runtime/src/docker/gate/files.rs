//! The files that a container behind a gate gets from the agent.

use std::fmt::Write as _;
use std::fs::{self, Permissions};
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use remuda_agent_model::action::UnitSpec;

use crate::hosts::extra_hosts;
use crate::interface::AS_IT_IS;

/// Built by `build.rs` from `hold/gate.rs`.
const PROGRAM: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/gate"));
const PROGRAM_FILE: &str = "gate";
const HOSTS_FILE: &str = "hosts";
const RESOLVER_FILE: &str = "resolv.conf";

/// The standard entries of a hosts file, as in Docker's.
const LOCAL_HOSTS: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nfe00::0\tip6-localnet\n\
                           ff00::0\tip6-mcastprefix\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n";

/// The content of `/etc/hosts`. None if an extra host is not a name and an IP address.
pub(super) fn hosts(spec: &UnitSpec) -> Option<String> {
    let mut text = LOCAL_HOSTS.to_owned();
    for entry in extra_hosts(spec) {
        let (names, address) = entry.split_once(':').filter(|(names, _)| !names.contains(char::is_control))?;
        writeln!(text, "{}\t{names}", address.parse::<IpAddr>().ok()?).ok()?;
    }
    Some(text)
}

/// The content of `/etc/resolv.conf`.
pub(super) fn resolver(spec: &UnitSpec) -> String {
    let mut options = spec.engine.dns_opt.clone();
    if !options.iter().any(|option| option.starts_with("ndots:")) {
        options.push(AS_IT_IS.into());
    }
    let search = match spec.dns_search.join(" ").as_str() {
        "" | "." => String::new(),
        domains => format!("search {domains}\n"),
    };
    format!("{search}nameserver {}\noptions {}\n", spec.dns_ip, options.join(" "))
}

/// Whether the service mounts something at exactly this path.
pub(super) fn is_mounted_at(spec: &UnitSpec, path: &str) -> bool {
    let mounts = spec.engine.mounts.iter().map(|mount| &mount.target);
    mounts.chain(spec.files.iter().map(|file| &file.target)).any(|target| Path::new(target) == Path::new(path))
}

/// The bind mounts of the network's files in `folder`, except for those that the service supplies itself.
pub(super) fn binds(spec: &UnitSpec, folder: &Path) -> impl Iterator<Item = String> {
    let access = if spec.engine.read_only { "ro" } else { "rw" };
    let files = [HOSTS_FILE, RESOLVER_FILE].into_iter().filter(|file| !is_mounted_at(spec, &format!("/etc/{file}")));
    files.map(move |file| format!("{}:/etc/{file}:{access},z", folder.join(file).display()))
}

pub(super) fn program_bind(folder: &Path) -> String {
    format!("{}:{}:ro,z", folder.join(PROGRAM_FILE).display(), super::PATH)
}

/// Writes all files. The network's files keep their inodes, because a sidekick may have them mounted.
pub(super) fn write(spec: &UnitSpec, folder: &Path) -> io::Result<()> {
    let put = |name: &str, content: &[u8], mode: u32| {
        fs::write(folder.join(name), content)?;
        fs::set_permissions(folder.join(name), Permissions::from_mode(mode))
    };
    put(HOSTS_FILE, hosts(spec).unwrap_or_default().as_bytes(), 0o644)?;
    put(RESOLVER_FILE, resolver(spec).as_bytes(), 0o644)?;
    // A running program cannot be overwritten, but it can be replaced.
    put("gate.new", PROGRAM, 0o555)?;
    fs::rename(folder.join("gate.new"), folder.join(PROGRAM_FILE))
}

/// Removes the directories that Docker creates for these files if a user starts the container by hand after a reboot.
pub(crate) fn remove_empty_sources(folder: &Path) {
    for name in [PROGRAM_FILE, HOSTS_FILE, RESOLVER_FILE] {
        let _ = fs::remove_dir(folder.join(name));
    }
}
