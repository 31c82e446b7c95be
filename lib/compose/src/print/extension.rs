//! `x-remuda`: what Compose has no key for.

use remuda_api::health::{HealthCheck, Strategy};
use remuda_api::spec::{BalancerRule, Protocol, RuntimeKind, ServiceSpec};
use remuda_api::update::UpgradeStrategy;
use serde_json::{Value, json};

use super::words::Object;
use crate::plain::{DNS, REPLICA, TRAFFIC};
use crate::scheduling::partition;

pub(super) fn print(service: &ServiceSpec) -> Value {
    let mut printed = Object::default();
    let has_containers = service.balancer.is_none() && service.external.is_none();
    match service.runtime {
        Some(RuntimeKind::Process) => printed.put("runtime", "process"),
        Some(RuntimeKind::Docker) => printed.put("runtime", "docker"),
        // Without an image there is nothing to choose.
        None if service.image.is_none() => printed.put("runtime", "process"),
        None => {}
    }
    if let Some(check) = &service.health_check {
        printed.put("health_check", health(check));
    }
    if has_containers {
        printed.put_rows(REPLICA, service);
    }
    if let Some(socket) = service.docker_socket {
        printed.put("docker_socket", socket.name());
    }
    printed.put_rows(TRAFFIC, service);
    let mut dns = Object::default();
    dns.put_rows(DNS, service);
    printed.put_some("dns", dns);
    printed.put_some("policy", json!(service.policy));
    printed.put_some("identity", json!(service.identity));
    printed.put_some("sidekicks", service.sidekicks.clone());
    super::scaling::print(service, &mut printed);
    printed.put_some("on_partition", partition::print(service.on_partition));
    if let Some(balancer) = &service.balancer {
        let rules = balancer.rules.iter().map(rule).collect();
        printed.put("lb_config", super::http::lb_config(rules, service.proxy.as_deref()));
    }
    printed.put_some("http", service.http.iter().map(super::http::route).collect::<Vec<_>>());
    if let Some(external) = &service.external {
        printed.put_some("external_ips", external.addresses.clone());
        printed.put_some("hostname", external.hostname.clone());
    }
    if let Some(strategy) = &service.upgrade_strategy {
        printed.put("upgrade_strategy", upgrade(strategy));
    }
    let metadata = service.metadata.iter().map(|(key, value)| (key.clone(), value.clone()));
    printed.put_some("metadata", metadata.collect::<serde_json::Map<_, _>>());
    printed.into()
}

fn health(check: &HealthCheck) -> Value {
    let mut printed = Object::default();
    printed.put("port", check.port);
    printed.put_some("request_line", check.request_line.clone());
    printed.put("interval", check.interval_ms);
    printed.put("response_timeout", check.response_timeout_ms);
    printed.put("healthy_threshold", check.healthy_threshold);
    printed.put("unhealthy_threshold", check.unhealthy_threshold);
    printed.put("initializing_timeout", check.initializing_timeout_ms);
    printed.put("reinitializing_timeout", check.reinitializing_timeout_ms);
    match check.strategy {
        Strategy::None => printed.put("strategy", "none"),
        Strategy::Recreate => printed.put("strategy", "recreate"),
        Strategy::RecreateOnQuorum { quorum } => {
            printed.put("strategy", "recreateOnQuorum");
            printed.put("recreate_on_quorum_strategy_config", json!({"quorum": quorum}));
        }
    }
    printed.into()
}

fn rule(rule: &BalancerRule) -> Value {
    let mut printed = Object::default();
    printed.put("source_port", rule.source_port);
    printed.put("target_port", rule.target_port);
    match (&rule.selector, &rule.stack) {
        (Some(selector), _) => printed.put("selector", selector.to_string()),
        (None, Some(stack)) => printed.put("service", format!("{stack}/{}", rule.service)),
        (None, None) => printed.put("service", rule.service.clone()),
    }
    let protocol = match rule.protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
    };
    printed.put("protocol", protocol);
    if let Some(priority) = rule.priority {
        printed.put("priority", priority);
    }
    printed.into()
}

fn upgrade(strategy: &UpgradeStrategy) -> Value {
    let mut printed = Object::default();
    if let Some(size) = strategy.batch_size {
        printed.put("batch_size", size);
    }
    if let Some(interval_ms) = strategy.interval_ms {
        printed.put("interval_millis", interval_ms);
    }
    printed.put("start_first", strategy.start_first);
    printed.into()
}
