//! Warnings for a service with `network_mode: host`: the clients that load balancing cannot serve.

use remuda_api::spec::{NetworkMode, Protocol, ServiceSpec, StackSpec};

use super::shown;
use crate::state::State;

const ONLY_IPV4: &str = "with host networking, its VIP works only over IPv4, and over IPv6 a host's own processes \
                         must connect to the address and port on which it listens";
const UDP_RECONNECTS: &str = "with host networking, a connected UDP socket may have to connect again when a container \
                              of the service first starts or moves to another host";

pub(super) fn warnings(state: &State, spec: &StackSpec) -> Vec<String> {
    let of = |(name, service): (&String, &ServiceSpec)| {
        let lines = [
            (state.fleet.prefix6.is_some() && !service.ports.is_empty()).then_some(ONLY_IPV4),
            service.ports.iter().any(|port| port.protocol == Protocol::Udp).then_some(UDP_RECONNECTS),
        ];
        Vec::from_iter(lines.into_iter().flatten().map(|line| format!("service {}: {line}", shown(name))))
    };
    spec.services.iter().filter(|(_, service)| service.network_mode == NetworkMode::Host).flat_map(of).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use remuda_api::spec::PortSpec;

    use super::*;

    #[test]
    fn only_a_host_network_service_with_a_udp_port_or_a_port_in_an_ipv6_fleet_gets_a_warning() {
        let lines = |state: &State, network_mode, protocols: &[Protocol]| {
            let ports = protocols.iter().map(|&protocol| PortSpec { target: 53, protocol, ..PortSpec::default() });
            let mut spec = StackSpec::default();
            spec.services
                .insert("dns".into(), ServiceSpec { network_mode, ports: ports.collect(), ..Default::default() });
            let all = super::super::warnings(state, &spec);
            [ONLY_IPV4, UDP_RECONNECTS].map(|line| all.contains(&format!("service dns: {line}")))
        };
        let (ipv4, mut ipv6) = (State::default(), State::default());
        Arc::make_mut(&mut ipv6.fleet).prefix6 = Some("fd00::/96".parse().unwrap());
        assert_eq!(lines(&ipv4, NetworkMode::Host, &[Protocol::Tcp]), [false, false]);
        assert_eq!(lines(&ipv4, NetworkMode::Host, &[Protocol::Udp]), [false, true]);
        assert_eq!(lines(&ipv6, NetworkMode::Host, &[Protocol::Tcp]), [true, false]);
        assert_eq!(lines(&ipv6, NetworkMode::Host, &[]), [false, false]);
        assert_eq!(lines(&ipv6, NetworkMode::default(), &[Protocol::Udp]), [false, false]);
    }
}
