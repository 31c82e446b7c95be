//! Adds the attached containers to each assignment on its way to the reconcile loop.

use std::sync::Arc;

use remuda_agent_model::attachment::{Attached, HostPort, IdentitySource, with_attached};
use remuda_cni::message::{Container, PortMapping};
use tokio::sync::watch;

use crate::source::{Assignments, Held};

/// As many characters of a container ID as container engines show.
const SHORT_ID_CHARS: usize = 12;

/// Returns the combined assignments, and the task that keeps them current.
pub(super) fn follow(
    mut source: Assignments,
    mut attached: watch::Receiver<Vec<Attached>>,
) -> (Assignments, impl Future<Output = ()> + use<>) {
    let (sender, combined) = watch::channel(combine(&mut source, &mut attached));
    let task = async move {
        loop {
            tokio::select! {
                Ok(()) = source.changed() => {}
                Ok(()) = attached.changed() => {}
                else => return,
            }
            sender.send_replace(combine(&mut source, &mut attached));
        }
    };
    (combined, task)
}

fn combine(source: &mut Assignments, attached: &mut watch::Receiver<Vec<Attached>>) -> Option<Arc<Held>> {
    let attached = attached.borrow_and_update();
    let held = source.borrow_and_update().clone()?;
    if attached.is_empty() {
        return Some(held);
    }
    let (told, desired) = with_attached(&held.told, &held.desired, &attached);
    Some(Arc::new(Held { told, desired: Arc::new(desired), synced: held.synced }))
}

/// The model's view of a container at `ip`.
pub(super) fn attached(container: &Container, ip: std::net::Ipv4Addr, is_kubernetes: bool) -> Attached {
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

fn host_port(mapping: &PortMapping) -> HostPort {
    let PortMapping { protocol, host_port, container_port, host_ip } = *mapping;
    HostPort { protocol, port: host_port, target_port: container_port, host_ip }
}
