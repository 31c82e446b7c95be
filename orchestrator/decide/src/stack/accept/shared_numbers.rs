//! Warnings for a port number that is published at several addresses. A host's own processes reach only one of
//! these ports through the relay address.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use remuda_api::spec::{PortSpec, Protocol, PublishMode, ServiceSpec, StackSpec};

use super::shown;
use crate::state::{HostPort, State};

const UDP_RECONNECTS: &str = "a host process's connected UDP socket follows a replaced container";
const WAKES: &str = "a host's own processes can wake a service";

pub(super) fn warnings(state: &State, spec: &StackSpec) -> Vec<String> {
    let by_number = LazyCell::new(|| {
        let stored = state.services.values();
        let stored = stored.filter(|one| one.stack != spec.name || !spec.services.contains_key(&one.name));
        let mut by_number = BTreeMap::<_, Vec<_>>::new();
        for service in spec.services.values().chain(stored.map(|one| &one.spec)) {
            for port in service.ports.iter().filter(|port| port.host_ip.is_some()) {
                by_number.entry(HostPort::of(port)).or_default().push((service, port));
            }
        }
        by_number
    });
    let is_shared = |service: &ServiceSpec, port: &PortSpec| {
        by_number.get(&HostPort::of(port)).into_iter().flatten().any(|(holder, other)| {
            // The scheduler keeps services with the same `mode: host` port apart.
            let is_on_same_host =
                std::ptr::eq(*holder, service) || [port.mode, other.mode].contains(&PublishMode::Ingress);
            is_on_same_host && other.host_ip != port.host_ip
        })
    };
    let of = |(name, service): (&String, &ServiceSpec)| {
        // One line for each service, because a range can have thousands of ports.
        let mut bound = service.ports.iter().filter(|port| port.host_ip.is_some());
        let port = bound
            .find(|port| (port.protocol == Protocol::Udp || service.idle_ms.is_some()) && is_shared(service, port))?;
        let (number, limit) =
            (HostPort::of(port)?, if port.protocol == Protocol::Udp { UDP_RECONNECTS } else { WAKES });
        Some(format!(
            "service {}: {number} is published at several addresses, and {limit} only at one of them; \
             let such a process use the service's VIP",
            shown(name)
        ))
    };
    spec.services.iter().filter_map(of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Service;

    fn service(protocol: Protocol, idle_ms: Option<u64>, ports: &[(&str, u16)]) -> ServiceSpec {
        let port = |&(host_ip, number): &(&str, u16)| PortSpec {
            protocol,
            published: Some(number),
            host_ip: Some(host_ip.into()),
            ..PortSpec::default()
        };
        ServiceSpec { idle_ms, ports: ports.iter().map(port).collect(), ..ServiceSpec::default() }
    }

    fn counts(services: &[ServiceSpec]) -> [usize; 2] {
        let mut spec = StackSpec::default();
        spec.services.extend(services.iter().enumerate().map(|(at, service)| (format!("s{at}"), service.clone())));
        let all = super::super::warnings(&State::default(), &spec);
        [UDP_RECONNECTS, WAKES].map(|limit| all.iter().filter(|line| line.contains(limit)).count())
    }

    #[test]
    fn a_stored_service_counts_unless_the_deployment_replaces_it() {
        let at = |ip| service(Protocol::Udp, None, &[(ip, 53)]);
        let stored = Service { stack: "s".into(), name: "old".into(), spec: at("127.0.0.1"), ..Service::default() };
        let mut state = State::default();
        state.services.insert(1, stored.into());
        let count = |(stack, name): (&str, &str)| {
            let services = [(name.to_owned(), at("192.0.2.7"))].into();
            warnings(&state, &StackSpec { name: stack.into(), services, ..StackSpec::default() }).len()
        };
        assert_eq!([("s", "old"), ("s", "new"), ("t", "old")].map(count), [0, 1, 1]);
    }

    #[test]
    fn a_shared_number_gets_a_warning_if_it_is_udp_or_its_service_sleeps() {
        let (local, public, other) = (("127.0.0.1", 53), ("192.0.2.7", 53), ("192.0.2.7", 54));
        let udp = |port| service(Protocol::Udp, None, &[port]);
        let tcp = |port| service(Protocol::Tcp, None, &[port]);
        let idle = |ports: &[(&str, u16)]| service(Protocol::Tcp, Some(60_000), ports);
        assert_eq!(counts(&[udp(local), udp(public)]), [2, 0]);
        assert_eq!(counts(&[udp(local), udp(other), tcp(public), tcp(local)]), [0, 0]);
        let mut apart = [udp(local), udp(public)];
        apart.iter_mut().for_each(|service| service.ports[0].mode = PublishMode::Host);
        assert_eq!(counts(&apart), [0, 0]);
        assert_eq!(counts(&[idle(&[local]), tcp(public)]), [0, 1]);
        assert_eq!(counts(&[idle(&[local, public])]), [0, 1]);
        assert_eq!(counts(&[idle(&[local, other])]), [0, 0]);
    }
}
