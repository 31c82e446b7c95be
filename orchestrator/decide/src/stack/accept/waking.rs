//! Warnings for a service with `idle`: the clients that wake it unexpectedly, and those that cannot wake it.

use remuda_api::policy::{EnvironmentPolicy, PolicyMode};
use remuda_api::spec::{ServiceSpec, StackSpec};

use super::shown;
use crate::state::State;

const DENIED_CLIENTS: &str = "a client that network policy denies cannot connect, but can still wake the service";
const ONLY_IPV4: &str =
    "a host's own processes wake it only over IPv4, so give a proxy on a host an IPv4 address to connect to";

pub(super) fn warnings(state: &State, spec: &StackSpec) -> Vec<String> {
    let is_enforced = state.fleet.settings.policy_mode == PolicyMode::Enforce;
    let environment_denies = state.fleet.policy.as_deref().is_some_and(EnvironmentPolicy::denies_any);
    let of = |(name, service): (&String, &ServiceSpec)| {
        let service_denies = service.policy.mode == PolicyMode::Enforce && service.policy.ingress.is_some();
        let denies_clients = is_enforced && (environment_denies || service_denies);
        let is_published = service.ports.iter().any(|port| port.published.is_some() || port.auto_publish);
        let lines = [
            denies_clients.then_some(DENIED_CLIENTS),
            (is_published && state.fleet.prefix6.is_some()).then_some(ONLY_IPV4),
        ];
        Vec::from_iter(lines.into_iter().flatten().map(|line| format!("service {}: {line}", shown(name))))
    };
    spec.services.iter().filter(|(_, service)| service.idle_ms.is_some()).flat_map(of).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use remuda_api::spec::PortSpec;

    use super::*;

    #[test]
    fn only_an_idle_service_with_an_enforced_policy_or_an_ipv6_port_gets_a_warning() {
        let lines = |state: &State, service: &ServiceSpec| {
            let mut spec = StackSpec::default();
            spec.services.insert("web".into(), service.clone());
            let all = super::super::warnings(state, &spec);
            ["policy denies", "only over IPv4"].map(|part| all.iter().any(|line| line.contains(part)))
        };
        let (ipv4, mut ipv6) = (State::default(), State::default());
        Arc::make_mut(&mut ipv6.fleet).prefix6 = Some("fd00::/96".parse().unwrap());
        let mut web = ServiceSpec { idle_ms: Some(60_000), ..ServiceSpec::default() };
        assert_eq!(lines(&ipv6, &web), [false, false]);
        web.ports.push(PortSpec { target: 80, published: Some(8080), ..PortSpec::default() });
        web.policy.ingress = Some(Vec::new());
        assert_eq!([lines(&ipv4, &web), lines(&ipv6, &web)], [[true, false], [true, true]]);
        let mut audited = State::default();
        Arc::make_mut(&mut audited.fleet).settings.policy_mode = PolicyMode::Audit;
        assert_eq!(lines(&audited, &web), [false, false]);
        web.policy.mode = PolicyMode::Audit;
        assert_eq!(lines(&ipv6, &web), [false, true]);
        (web.policy.mode, web.idle_ms) = (PolicyMode::Enforce, None);
        assert_eq!(lines(&ipv6, &web), [false, false]);
    }

    #[test]
    fn an_environment_policy_that_denies_connections_warns_for_a_service_without_rules() {
        let warns = |policy: &str, mode| {
            let (mut state, mut spec) = (State::default(), StackSpec::default());
            let fleet = Arc::make_mut(&mut state.fleet);
            (fleet.policy, fleet.settings.policy_mode) = (serde_json::from_str(policy).unwrap(), mode);
            spec.services.insert("web".into(), ServiceSpec { idle_ms: Some(60_000), ..ServiceSpec::default() });
            warnings(&state, &spec) == [format!("service {}: {DENIED_CLIENTS}", shown("web"))]
        };
        let by_default = r#"{"default_action": "deny"}"#;
        assert!(warns(by_default, PolicyMode::Enforce));
        assert!(warns(r#"{"rules": [{"within": "stack", "action": "deny"}]}"#, PolicyMode::Enforce));
        assert!(!warns(r#"{"rules": [{"within": "stack", "action": "allow"}]}"#, PolicyMode::Enforce));
        assert!(!warns(by_default, PolicyMode::Audit));
    }
}
