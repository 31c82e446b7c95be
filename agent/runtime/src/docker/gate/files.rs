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
const HOSTNAME_FILE: &str = "hostname";
const HOSTS_FILE: &str = "hosts";
const RESOLVER_FILE: &str = "resolv.conf";

/// Docker names a container without a host name after this many digits of its ID.
const SHORT_ID_LEN: usize = 12;

/// The standard entries of a hosts file, as in Docker's.
const LOCAL_HOSTS: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nfe00::0\tip6-localnet\n\
                           ff00::0\tip6-mcastprefix\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n";

/// The host name that the container is created with. None if Docker chooses it.
pub(super) fn hostname(spec: &UnitSpec) -> Option<&str> {
    Some(spec.hostname.as_str()).filter(|name| !name.is_empty() && spec.engine.uts_mode != "host")
}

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
    [HOSTS_FILE, RESOLVER_FILE].into_iter().filter_map(|file| bind(spec, folder, file))
}

/// The bind mount of `/etc/hostname`. Docker passes it on to the containers that join this one's network.
pub(super) fn hostname_bind(spec: &UnitSpec, folder: &Path) -> Option<String> {
    bind(spec, folder, HOSTNAME_FILE)
}

fn bind(spec: &UnitSpec, folder: &Path, file: &str) -> Option<String> {
    let (access, target) = (if spec.engine.read_only { "ro" } else { "rw" }, format!("/etc/{file}"));
    (!is_mounted_at(spec, &target)).then(|| format!("{}:{target}:{access},z", folder.join(file).display()))
}

pub(super) fn program_bind(folder: &Path) -> String {
    format!("{}:{}:ro,z", folder.join(PROGRAM_FILE).display(), super::PATH)
}

/// Writes all files. The network's files keep their inodes, because a sidekick may have them mounted.
pub(super) fn write(spec: &UnitSpec, container_id: &str, folder: &Path) -> io::Result<()> {
    let put = |name: &str, content: &[u8], mode: u32| {
        fs::write(folder.join(name), content)?;
        fs::set_permissions(folder.join(name), Permissions::from_mode(mode))
    };
    let name = hostname(spec).or(container_id.get(..SHORT_ID_LEN)).unwrap_or_default();
    put(HOSTNAME_FILE, format!("{name}\n").as_bytes(), 0o644)?;
    put(HOSTS_FILE, hosts(spec).unwrap_or_default().as_bytes(), 0o644)?;
    put(RESOLVER_FILE, resolver(spec).as_bytes(), 0o644)?;
    // A running program cannot be overwritten, but it can be replaced.
    put("gate.new", PROGRAM, 0o555)?;
    fs::rename(folder.join("gate.new"), folder.join(PROGRAM_FILE))
}

/// Removes the directories that Docker creates for these files if a user starts the container by hand after a reboot.
pub(crate) fn remove_empty_sources(folder: &Path) {
    for name in [PROGRAM_FILE, HOSTNAME_FILE, HOSTS_FILE, RESOLVER_FILE] {
        let _ = fs::remove_dir(folder.join(name));
    }
}
