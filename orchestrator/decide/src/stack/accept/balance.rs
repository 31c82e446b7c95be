//! Checks the settings of adaptive balancing, and warns of the paths that a service's `balance` does not reach.

use remuda_api::spec::{EndpointMode, PortSpec, Protocol, PublishMode, ServiceSpec, StackSpec};
use remuda_api::traffic::{ADAPTIVE_FEATURE, Balance, WARMUP_MAX_MS};

use super::service::At;
use super::{Faults, shown};
use crate::state::State;
use crate::traffic::adaptive;

pub(super) fn check(service: &ServiceSpec, at: &At, faults: &mut Faults) {
    let traffic = &service.traffic;
    if traffic.warmup_ms.is_some_and(|warmup_ms| warmup_ms > WARMUP_MAX_MS) {
        faults.add(at("traffic.warmup_ms"), "can last one hour at most");
    }
    if let Some(key) = &traffic.prefer {
        let is_label = |label: &str| !label.is_empty() && !label.contains(|c: char| c == '=' || c.is_control());
        if !key.strip_prefix("node.labels.").is_some_and(is_label) {
            faults.add(at("traffic.prefer"), format!("`{}` is not a host label such as node.labels.zone", shown(key)));
        }
        if !matches!(traffic.balance, Balance::Default | Balance::Adaptive) {
            faults.add(at("traffic.prefer"), format!("cannot be used with `balance: {}`", traffic.balance.name()));
        }
    }
    if adaptive::is_requested(service) && service.external.is_none() {
        let field = at(if traffic.balance == Balance::Adaptive { "traffic.balance" } else { "traffic.prefer" });
        if !adaptive::is_possible(service) {
            faults.add(field, "adaptive balancing requires long-running containers that have addresses of their own");
        } else if adaptive::asks_for_list(service) {
            let message = "adaptive balancing resolves the name to the VIP, so it cannot be used with \
                           `endpoint_mode: dnsrr` or the `dns` options `order`, `limit` and `include_unhealthy`";
            faults.add(field, message);
        }
    }
}

pub(super) fn warnings(state: &State, spec: &StackSpec) -> Vec<String> {
    let of = |(name, service): (&String, &ServiceSpec)| {
        let is_adaptive = adaptive::applies(state, &spec.name, service);
        let lines = if is_adaptive { of_adaptive(state, service) } else { of_others(state, service) };
        lines.into_iter().map(|line| format!("service {name}: {line}")).collect::<Vec<_>>()
    };
    spec.services.iter().flat_map(of).collect()
}

fn of_adaptive(state: &State, service: &ServiceSpec) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(host) = state.host_without(ADAPTIVE_FEATURE) {
        lines.push(format!("the agent on host {host} does not balance adaptively: upgrade it"));
    }
    if adaptive::is_requested(service) && service.ports.iter().any(|port| port.protocol == Protocol::Udp) {
        lines.push("adaptive balancing times only TCP, so it does not notice slow responses over UDP".into());
    }
    if let Some(label) = service.traffic.prefer.as_deref().and_then(|key| key.strip_prefix("node.labels."))
        && let Some(node) = state.nodes.values().find(|node| !node.labels.contains_key(label))
    {
        let (host, label) = (&node.name, shown(label));
        lines.push(format!("clients on host {host} prefer no zone: run `remuda host label {host} {label}=VALUE`"));
    }
    lines
}

fn of_others(state: &State, service: &ServiceSpec) -> Vec<String> {
    let (balance, mut missed) = (service.traffic.balance, Vec::new());
    let warmup = service.traffic.warmup_ms.map(|_| "`warmup` has no effect without `balance: adaptive`".to_owned());
    // Names and routes spread their requests evenly anyway.
    if service.external.is_none() && !matches!(balance, Balance::Default | Balance::Random) {
        let is_vip = service.endpoint_mode == EndpointMode::Vip
            || service.idle_ms.is_some()
            || service.balancer.is_some()
            || (state.fleet.prefix6.is_some() && !adaptive::asks_for_list(service));
        let is_published =
            |port: &PortSpec| port.mode == PublishMode::Ingress && (port.published.is_some() || port.auto_publish);
        let has_routes = !service.http.is_empty()
            || service.service_labels.keys().any(|key| key.starts_with("traefik.") && key.contains(".routers."));
        missed.extend((!is_vip).then_some("its name (without `endpoint_mode: vip`)"));
        missed.extend(
            (balance == Balance::Least && service.ports.iter().any(is_published)).then_some("its published ports"),
        );
        missed.extend(has_routes.then_some("its routes"));
    }
    let missed = (!missed.is_empty())
        .then(|| format!("`balance: {}` does not apply to {}", balance.name(), missed.join(" or ")));
    missed.into_iter().chain(warmup).collect()
}
