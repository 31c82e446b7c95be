//! The warning for a service with `idle` that denied clients can wake.

use remuda_api::policy::{EnvironmentPolicy, PolicyMode};
use remuda_api::spec::{ServiceSpec, StackSpec};

use super::shown;
use crate::state::State;

const DENIED_CLIENTS: &str = "a client that network policy denies cannot connect, but can still wake the service";

pub(super) fn warnings(state: &State, spec: &StackSpec) -> Vec<String> {
    let is_enforced = state.fleet.settings.policy_mode == PolicyMode::Enforce;
    let environment_denies = state.fleet.policy.as_deref().is_some_and(EnvironmentPolicy::denies_any);
    let of = |(name, service): (&String, &ServiceSpec)| {
        let service_denies = service.policy.mode == PolicyMode::Enforce && service.policy.ingress.is_some();
        let denies_clients = is_enforced && (environment_denies || service_denies);
        denies_clients.then(|| format!("service {}: {DENIED_CLIENTS}", shown(name)))
    };
    spec.services.iter().filter(|(_, service)| service.idle_ms.is_some()).filter_map(of).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn only_an_idle_service_with_an_enforced_policy_gets_a_warning() {
        let warns = |state: &State, service: &ServiceSpec| {
            let mut spec = StackSpec::default();
            spec.services.insert("web".into(), service.clone());
            super::super::warnings(state, &spec).iter().any(|line| line.contains("policy denies"))
        };
        let (enforced, mut audited) = (State::default(), State::default());
        Arc::make_mut(&mut audited.fleet).settings.policy_mode = PolicyMode::Audit;
        let mut web = ServiceSpec { idle_ms: Some(60_000), ..ServiceSpec::default() };
        assert!(!warns(&enforced, &web));
        web.policy.ingress = Some(Vec::new());
        assert_eq!([warns(&enforced, &web), warns(&audited, &web)], [true, false]);
        web.policy.mode = PolicyMode::Audit;
        assert!(!warns(&enforced, &web));
        (web.policy.mode, web.idle_ms) = (PolicyMode::Enforce, None);
        assert!(!warns(&enforced, &web));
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
