//! The names and namespaces of the containers that the CNI plugin has attached.

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use remuda_agent_model::attachment::{Attached, HostPort, IdentitySource};
use remuda_cni::message::{Container, PortMapping};
use remuda_cni::store::{Attachment, Store};

use crate::options::AgentOptions;

/// As many characters of a container ID as container engines show.
const SHORT_ID_CHARS: usize = 12;

/// The name and network namespace of each attached container.
pub(crate) fn namespaces(options: &AgentOptions) -> Vec<(String, PathBuf)> {
    let stored = boot_id().and_then(|id| Store::read(&options.data_dir, &id));
    let named =
        |one: &Attachment| (model(&one.container, one.ip, options.is_kubernetes()).name, one.container.netns.clone());
    stored.map(|store| store.attachments().iter().map(named).collect()).unwrap_or_default()
}

/// The model's view of a container at `ip`.
pub(crate) fn model(container: &Container, ip: Ipv4Addr, is_kubernetes: bool) -> Attached {
    let service = container.service.clone().map(|(stack, name)| IdentitySource::Service { stack, name });
    let (name, identity) = match &container.pod {
        Some(pod) if is_kubernetes => {
            // The kubelet passes a hash for a static pod, which differs from the UUID of its mirror in the API.
            let task_name = if pod.uid.contains('-') { pod.uid.clone() } else { String::new() };
            (format!("{}/{}", pod.namespace, pod.name), Some(IdentitySource::Endpoint { task_name }))
        }
        Some(pod) => (format!("cni/{}", pod.name), service),
        None => {
            let id = &container.key.container_id;
            (format!("cni/{}", id.get(..SHORT_ID_CHARS).filter(|_| is_hex(id)).unwrap_or(id)), service)
        }
    };
    let ports = container.ports.iter().map(host_port).collect();
    Attached { name, ip, identity: identity.unwrap_or(IdentitySource::None), ports }
}

fn is_hex(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_hexdigit())
}

pub(crate) fn host_port(mapping: &PortMapping) -> HostPort {
    let PortMapping { protocol, host_port, container_port, host_ip } = *mapping;
    HostPort { protocol, port: host_port, target_port: container_port, host_ip }
}

pub(crate) fn boot_id() -> io::Result<String> {
    Ok(std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}
