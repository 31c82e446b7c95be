//! What gives a container power over the host it runs on: every use of it, by field and in words.
//!
//! Who may ask for it is decided elsewhere; here it is only found. What stays inside the container (its own files, tmpfs,
//! named volumes, namespaced sysctls, fewer capabilities) is not on the list. A program of the host (runtime `process`)
//! has its files anyway: that is on the list too, but is no surprise to whoever wrote the service.

use std::sync::Arc;

use remuda_api::engine::{EngineSpec, Mount};
use remuda_api::spec::{NetworkMode, RuntimeKind, ServiceSpec, StackSpec, VolumeSpec};

use super::shown;
use crate::placement::runtime;
use crate::state::{Stack, State};
use crate::volumes;
use crate::volumes::options::Place;

/// Capabilities that every container has by default: Docker's list without NET_RAW, which depends on host access.
const USUAL_CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];
/// Beginnings of sysctls that exist once per namespace.
const NAMESPACED_SYSCTLS: [&str; 5] = ["net.", "kernel.msg", "kernel.sem", "kernel.shm", "fs.mqueue."];
/// Sockets of engines: who can talk to one can start anything.
const ENGINE_SOCKETS: [&str; 4] = ["docker.sock", "containerd.sock", "podman.sock", "crio.sock"];
/// OCI runtimes every engine has; empty = its default.
const USUAL_RUNTIMES: [&str; 3] = ["", "runc", "io.containerd.runc.v2"];
/// Log drivers that keep lines on the host and limit themselves; empty = the one that the host's operator chose.
const USUAL_LOG_DRIVERS: [&str; 5] = ["", "json-file", "local", "none", "journald"];
/// The options of those drivers. None of them chooses a destination.
const USUAL_LOG_OPTIONS: [&str; 10] = [
    "max-size",
    "max-file",
    "compress",
    "tag",
    "labels",
    "labels-regex",
    "env",
    "env-regex",
    "mode",
    "max-buffer-size",
];
const ROOT: &str = "this gives it root access to its host";

/// One use of power over a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Privilege {
    /// `services.portainer.engine.mounts[0]`.
    pub field: String,
    /// `mounts /var/run/docker.sock: this gives it root access to its host`.
    pub words: String,
    /// Worth a line to whoever may do it.
    pub is_notable: bool,
}

/// Every use in service `name` of `stack`.
pub fn of(state: &State, name: &str, service: &ServiceSpec, stack: &StackSpec) -> Vec<Privilege> {
    let mut found = Found { base: format!("services.{}", shown(name)), list: Vec::new() };
    if service.balancer.is_some() || service.external.is_some() {
        return Vec::new();
    }
    if runtime::of_spec(state, service) == RuntimeKind::Process || runs_as_program(state, &stack.name, name) {
        let words = "runs as a host process with access to the host's files (runtime process)";
        found.list.push(Privilege { field: found.at("runtime"), words: words.into(), is_notable: false });
    }
    if service.network_mode == NetworkMode::Host {
        found.add(
            "network_mode",
            "uses the host network: it can listen on any host port and reach the host's loopback services",
        );
    }
    if service.traffic.link_local {
        found.add("traffic.link_local", "can reach link-local addresses, such as the cloud's metadata service");
    }
    for (index, mount) in service.engine.mounts.iter().enumerate() {
        if let Some(words) = of_mount(state, mount, stack).filter(|_| !service.is_read_only_socket(mount)) {
            found.add(&format!("engine.mounts[{index}]"), words);
        }
    }
    of_engine(&service.engine, &mut found);
    for (field, labels) in [("labels", &service.labels), ("service_labels", &service.service_labels)] {
        if state.ingress.is_enabled
            && crate::network::targets::enables_traefik(service, state.ingress.settings.exposed_by_default)
            && labels.iter().any(|(key, value)| names_proxy_address(key, value))
        {
            let words = "makes the ingress connect to an IP address, which can be a host's or another stack's";
            found.list.push(Privilege { field: found.at(field), words: words.into(), is_notable: false });
        }
    }
    found.list
}

/// Whether a Traefik label gives a server by its IP address instead of by a name.
fn names_proxy_address(key: &str, value: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let is_address = [".forwardauth.address", ".server.url", ".server.address"].iter().any(|end| key.ends_with(end));
    let rest = value.trim().split_once("://").map_or(value.trim(), |(_, rest)| rest);
    let host = rest.split([':', '/', '?', '#']).next().unwrap_or_default().trim_end_matches('.');
    key.starts_with("traefik.") && is_address && (host.starts_with('[') || host.parse::<std::net::Ipv4Addr>().is_ok())
}

/// A container of it is a program of its host, whatever the next ones will be: it takes new health commands while it
/// lives, and runs them as its host's root.
fn runs_as_program(state: &State, stack: &str, name: &str) -> bool {
    let mut containers = state.service(stack, name).into_iter().flat_map(|held| state.containers_of(held.id));
    containers.any(|container| container.node_id != 0 && container.runtime == RuntimeKind::Process)
}

struct Found {
    base: String,
    list: Vec<Privilege>,
}

impl Found {
    fn at(&self, field: &str) -> String {
        format!("{}.{field}", self.base)
    }

    fn add(&mut self, field: &str, words: impl Into<String>) {
        self.list.push(Privilege { field: self.at(field), words: words.into(), is_notable: true });
    }
}

fn of_mount(state: &State, mount: &Mount, stack: &StackSpec) -> Option<String> {
    match mount.kind.as_str() {
        "bind" => Some(of_path(&mount.source, mount.read_only)),
        "volume" => {
            let device = host_path(state, &mount.source, stack.volumes.get(&mount.source)?, &stack.name)?;
            Some(format!("{} (volume {})", of_path(&device, mount.read_only), shown(&mount.source)))
        }
        _ => None,
    }
}

/// Uses in the volumes that `stack` declares, mounted or not: a service that it does not name may mount them.
pub fn of_volumes(state: &State, stack: &StackSpec) -> Vec<Privilege> {
    let one = |(key, volume): (&String, &VolumeSpec)| {
        let words = match volumes::options::place(volume) {
            Place::Driver => Some("uses a volume driver, which can mount any part of the host".to_owned()),
            _ => host_path(state, key, volume, &stack.name).map(|path| of_path(&path, false)),
        };
        Some(Privilege { field: format!("volumes.{}", shown(key)), words: words?, is_notable: false })
    };
    stack.volumes.iter().filter_map(one).collect()
}

/// What of its host a volume leads to: by its options, or by those it was made with, which the engine keeps.
fn host_path(state: &State, key: &str, volume: &VolumeSpec, stack: &str) -> Option<String> {
    if let Some(path) = volumes::options::host_path(volume) {
        return Some(path.to_owned());
    }
    // A template in an option could expand to a bind mount.
    if volume.driver_options.values().any(|value| value.contains("{{")) {
        return Some("chosen by a template".to_owned());
    }
    // Those of single containers have more behind their names, and a template can expand to anything.
    let full = volume.full_name(stack, key);
    let (name, is_prefix) = full.split_once("{{").map_or((&*full, volume.per_container), |(start, _)| (start, true));
    let is_same = |other: &str| other == name || (is_prefix && other.starts_with(name));
    let named = state.volumes.range(name.to_owned()..).take_while(|(held, _)| is_same(held));
    let made = named.map(|(_, held)| held.host_path.clone()).find(|path| !path.is_empty());
    let declared = || {
        let of_stack = |held: &Arc<Stack>| {
            let twins = held.volumes.iter().filter(|(key, twin)| {
                let other = twin.full_name(&held.name, key);
                match other.split_once("{{") {
                    Some((start, _)) => name.starts_with(start) || is_same(start),
                    None => other == full || (name != full && is_same(&other)),
                }
            });
            twins.filter_map(|(_, twin)| volumes::options::host_path(twin)).map(str::to_owned).next()
        };
        state.stacks.values().find_map(of_stack)
    };
    made.or_else(declared)
}

fn of_path(path: &str, is_read_only: bool) -> String {
    let name = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    let path = path.chars().filter(|c| !c.is_control()).collect::<String>();
    match is_read_only {
        _ if ENGINE_SOCKETS.contains(&name) => format!("mounts {path}: {ROOT}"),
        true => format!("mounts host path {path}: it can read those files"),
        false => format!("mounts host path {path}: it can modify those files"),
    }
}

fn of_engine(engine: &EngineSpec, found: &mut Found) {
    if engine.privileged {
        found.add("engine.privileged", format!("is privileged: {ROOT}"));
    }
    for (index, _) in engine.pre_start.iter().enumerate().filter(|(_, hook)| hook.privileged) {
        found.add(&format!("engine.pre_start[{index}].privileged"), format!("has a privileged hook: {ROOT}"));
    }
    for (index, device) in engine.devices.iter().enumerate() {
        found.add(&format!("engine.devices[{index}]"), format!("uses host device {}", shown(&device.host)));
    }
    for (index, rule) in engine.device_cgroup_rules.iter().enumerate() {
        found.add(
            &format!("engine.device_cgroup_rules[{index}]"),
            format!("can use the host devices `{}`", shown(rule)),
        );
    }
    for (index, capability) in engine.cap_add.iter().enumerate() {
        let plain = capability.to_ascii_uppercase();
        let plain = plain.strip_prefix("CAP_").unwrap_or(&plain);
        if !USUAL_CAPABILITIES.contains(&plain) {
            let words = format!("adds capability {}, which containers do not have by default", shown(plain));
            found.add(&format!("engine.cap_add[{index}]"), words);
        }
    }
    let namespaces = [
        ("pid_mode", &engine.pid_mode, "shares the host's PID namespace: it can see and kill host processes"),
        (
            "ipc_mode",
            &engine.ipc_mode,
            "shares the host's IPC namespace: it can access the shared memory of host processes",
        ),
        ("uts_mode", &engine.uts_mode, "shares the host's UTS namespace: it can change the hostname"),
        ("userns_mode", &engine.userns_mode, "shares the host's user namespace: its users are the host's users"),
    ];
    for (field, _, words) in namespaces.into_iter().filter(|(_, mode, _)| *mode == "host") {
        found.add(&format!("engine.{field}"), words);
    }
    for (index, option) in engine.security_opt.iter().enumerate().filter(|(_, option)| !is_tightening(option)) {
        found.add(
            &format!("engine.security_opt[{index}]"),
            format!("sets security option {}, which can weaken its isolation from the host", shown(option)),
        );
    }
    let is_namespaced = |sysctl: &str| NAMESPACED_SYSCTLS.iter().any(|begin| sysctl.starts_with(begin));
    for (index, sysctl) in engine.sysctls.iter().enumerate().filter(|(_, sysctl)| !is_namespaced(sysctl)) {
        found.add(&format!("engine.sysctls[{index}]"), format!("sets the host-wide sysctl {}", shown(sysctl)));
    }
    if !engine.cgroup_parent.is_empty() {
        found.add("engine.cgroup_parent", format!("runs in the host cgroup {}", shown(&engine.cgroup_parent)));
    }
    of_engine_parts(engine, found);
}

/// What is asked of parts of the host's engine, and of its kernel when memory runs out.
fn of_engine_parts(engine: &EngineSpec, found: &mut Found) {
    if !USUAL_RUNTIMES.contains(&engine.oci_runtime.as_str()) {
        let words =
            format!("uses the OCI runtime {}, which may not isolate it from the host", shown(&engine.oci_runtime));
        found.add("engine.oci_runtime", words);
    }
    if !USUAL_LOG_DRIVERS.contains(&engine.log_driver.as_str()) {
        let words = format!(
            "uses log driver {}, which can send data from the host to any destination",
            shown(&engine.log_driver)
        );
        found.add("engine.log_driver", words);
    }
    for (index, option) in engine.log_options.iter().enumerate() {
        let (field, key) = (format!("engine.log_options[{index}]"), option.split('=').next().unwrap_or_default());
        if names_socket(option) {
            found.add(&field, "logs to a host file or socket");
        } else if engine.log_driver.is_empty() && !USUAL_LOG_OPTIONS.contains(&key) {
            found.add(&field, format!("sets option {} of the host's log driver, which can redirect it", shown(key)));
        }
    }
    if engine.oom_score_adj < 0 {
        found.add(
            "engine.oom_score_adj",
            "lowers its OOM score, so the kernel kills host processes first when memory runs out",
        );
    }
    if engine.oom_kill_disable {
        found.add("engine.oom_kill_disable", "disables the OOM killer, so it can exhaust the host's memory");
    }
    // A size is a limit; what else there is, is told to the storage of the host.
    let others = engine.storage_options.iter().enumerate().filter(|(_, option)| !option.starts_with("size="));
    for (index, option) in others {
        let words = format!("sets the host storage option {}", shown(option.split('=').next().unwrap_or_default()));
        found.add(&format!("engine.storage_options[{index}]"), words);
    }
}

/// `syslog-address=unix:///run/x`, `path=/run/x`.
fn names_socket(option: &str) -> bool {
    let value = option.split_once('=').map_or(option, |(_, value)| value).trim().to_ascii_lowercase();
    value.starts_with('/') || value.starts_with("unix:") || value.contains("://")
}

/// `no-new-privileges` is the one that takes power away; profiles may say anything.
fn is_tightening(option: &str) -> bool {
    matches!(option, "no-new-privileges" | "no-new-privileges:true" | "no-new-privileges=true")
}

#[cfg(test)]
mod tests;
