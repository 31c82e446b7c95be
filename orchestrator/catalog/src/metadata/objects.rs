//! Rancher's objects for containers, services, stacks and hosts. They have no environment variables, commands or secrets.

use std::cell::Cell;
use std::collections::BTreeMap;

use remuda_api::credentials::has_credentials;
use remuda_api::resource::{ContainerState, Health, HostState};
use remuda_api::spec::{NetworkMode, PortSpec, ServiceSpec};
use remuda_decide::state::{Container, Node, Service};
use remuda_decide::view;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use super::scope::Scope;
use crate::is_secret_name;

/// Objects in one response, which then takes about 50 MB to build.
const OBJECTS_MAX: usize = 10_000;
const UUID_CHARS: usize = 36;

#[derive(Clone, Copy)]
pub(super) enum Object<'a> {
    Container(&'a Container),
    Service(&'a Service),
    Stack(&'a str),
    Host(&'a Node),
}

pub(super) struct Builder<'a> {
    pub scope: Scope<'a>,
    /// Lists within objects contain only names.
    lists_names: bool,
    built: Cell<usize>,
}

impl<'a> Builder<'a> {
    pub(super) fn new(scope: Scope<'a>, lists_names: bool) -> Self {
        Builder { scope, lists_names, built: Cell::new(0) }
    }

    /// Whether objects were left out because there were too many.
    pub(super) fn is_exhausted(&self) -> bool {
        self.built.get() > OBJECTS_MAX
    }

    pub(super) fn name(&self, object: Object) -> String {
        match object {
            Object::Container(container) => self.scope.state.public_name(container).into_owned(),
            Object::Service(Service { name, .. }) | Object::Host(Node { name, .. }) => name.clone(),
            Object::Stack(name) => name.to_owned(),
        }
    }

    fn uuid(&self, object: Object) -> String {
        self.uuid_of(&match object {
            Object::Container(container) => format!("container {} {}", container.name, container.created_ms),
            Object::Service(service) => format!("service {}", service.id),
            Object::Stack(name) => format!("stack {name}"),
            Object::Host(node) => format!("host {}", node.id),
        })
    }

    fn uuid_of(&self, key: &str) -> String {
        let hex = hex::encode(Sha256::digest(format!("{} {key}", self.scope.state.fleet.environment_id)));
        format!("{}-{}-8{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..32])
    }

    /// By index, name or UUID. Of several services with one name, the one in the caller's stack is preferred.
    pub(super) fn find(&self, objects: &[Object<'a>], key: &str) -> Option<Object<'a>> {
        if let Ok(index) = key.parse::<usize>() {
            return objects.get(index).copied();
        }
        let is_it = |object: &Object| {
            self.name(*object).eq_ignore_ascii_case(key) || (key.len() == UUID_CHARS && self.uuid(*object) == key)
        };
        let is_own =
            |object: &Object| matches!(object, Object::Service(service) if self.scope.is_own_stack(&service.stack));
        objects.iter().copied().filter(is_it).min_by_key(|object| !is_own(object))
    }

    pub(super) fn build(&self, object: Object) -> Value {
        self.built.set(self.built.get() + 1);
        if self.is_exhausted() {
            return Value::Null;
        }
        let mut value = match object {
            Object::Container(container) => self.container(container).unwrap_or_else(|| json!({})),
            Object::Service(service) => self.service(service),
            Object::Host(node) => self.host(node),
            Object::Stack(name) => json!({
                "environment_name": self.scope.state.fleet.environment,
                "services": self.list(self.scope.services_of(name)),
                "system": false,
            }),
        };
        value["name"] = self.name(object).into();
        value["uuid"] = self.uuid(object).into();
        value["environment_uuid"] = self.uuid_of("environment").into();
        value
    }

    fn list(&self, objects: Vec<Object>) -> Value {
        objects
            .into_iter()
            .map(|object| if self.lists_names { self.name(object).into() } else { self.build(object) })
            .collect()
    }

    /// Labels that look like credentials, such as Traefik's `basicauth.users`, stay within their stack.
    fn labels(&self, stack: &str, labels: &[&BTreeMap<String, String>]) -> Map<String, Value> {
        let shown = labels.iter().copied().flatten().filter(|(name, value)| {
            self.scope.is_own_stack(stack) || !(is_secret_name(name) || has_credentials(value))
        });
        shown.map(|(name, value)| (name.clone(), value.clone().into())).collect()
    }

    fn container(&self, container: &Container) -> Option<Value> {
        let state = self.scope.state;
        let (service, node) = (state.services.get(&container.service_id)?, state.nodes.get(&container.node_id)?);
        let spec = service.spec_as_of(container.spec_revision);
        let primary = state.containers.get(&container.beside);
        let network_owner = primary.filter(|_| spec.network_mode == NetworkMode::Shared);
        let ip = match spec.network_mode {
            NetworkMode::Host => Some(node.facts.underlay_ip.clone()),
            _ => network_owner.map_or(container.ip, |owner| owner.ip).map(|ip| ip.to_string()),
        };
        let mut labels = self.labels(&container.stack, &[&spec.labels]);
        labels.insert("io.rancher.stack.name".into(), container.stack.clone().into());
        labels.insert("io.rancher.stack_service.name".into(), service.path().into());
        Some(json!({
            "create_index": container.endpoint_id,
            "health_state": match view::shown_health(state, container) {
                Health::Healthy => "healthy",
                Health::Unhealthy => "unhealthy",
                _ => "initializing",
            },
            "host_uuid": self.uuid(Object::Host(node)),
            "hostname": spec.hostname.clone().unwrap_or_else(|| self.name(Object::Container(container))),
            "ips": ip.as_slice(),
            "labels": labels,
            "memory_reservation": spec.resources.reserve_memory_bytes,
            "milli_cpu_reservation": spec.resources.reserve_cpu_milli,
            "network_from_container_uuid": network_owner.map(|owner| self.uuid(Object::Container(owner))),
            "ports": ports(spec, "0.0.0.0:"),
            "primary_ip": ip,
            "service_index": primary.map_or(container.replica(), |primary| primary.replica()).to_string(),
            "service_name": container.service,
            "service_uuid": self.uuid(Object::Service(service)),
            "stack_name": container.stack,
            "stack_uuid": self.uuid(Object::Stack(&container.stack)),
            "start_count": container.status.as_ref().map_or(0, |status| status.restarts) + 1,
            "state": match view::shown_state(state, container) {
                ContainerState::Running => "running",
                ContainerState::Pending | ContainerState::Starting => "starting",
                ContainerState::Draining | ContainerState::Stopping => "stopping",
                _ => "stopped",
            },
            "system": false,
        }))
    }

    fn service(&self, service: &Service) -> Value {
        let primary = self.scope.state.services.get(&service.sidekick_of).map_or(service, |primary| &**primary);
        let (spec, containers) = (&service.spec, self.scope.containers_of(service));
        let external = spec.external.clone().unwrap_or_default();
        let link = |link: &remuda_api::dns::Link| {
            let stack = if link.stack.is_empty() { &service.stack } else { &link.stack };
            (format!("{stack}/{}", link.service), link.name.clone())
        };
        // Entries put passwords and private keys into `metadata`, so it stays within its stack.
        let metadata = match self.scope.is_own_stack(&service.stack) {
            true if spec.metadata.is_empty() => json!(primary.spec.metadata),
            true => json!(spec.metadata),
            false => json!({}),
        };
        json!({
            "create_index": service.id,
            "external_ips": external.addresses,
            "health_check": spec.health_check.as_ref().map(|check| json!({
                "port": check.port,
                "request_line": check.request_line.as_deref().unwrap_or_default(),
                "interval": check.interval_ms,
                "response_timeout": check.response_timeout_ms,
                "healthy_threshold": check.healthy_threshold,
                "unhealthy_threshold": check.unhealthy_threshold,
            })),
            "hostname": external.hostname,
            "kind": match () {
                () if spec.has_containers() => "service",
                () if spec.balancer.is_some() => "loadBalancerService",
                () if external.is_alias() => "dnsService",
                () => "externalService",
            },
            "labels": self.labels(&service.stack, &[&spec.labels, &spec.service_labels]),
            "links": spec.links.iter().chain(&external.services).map(link).collect::<Value>(),
            "metadata": metadata,
            "ports": ports(spec, ""),
            "primary_service_name": primary.name,
            "scale": if primary.is_global() { containers.len() } else { primary.scale as usize },
            "sidekicks": spec.sidekicks,
            "stack_name": service.stack,
            "stack_uuid": self.uuid(Object::Stack(&service.stack)),
            "state": if service.is_active() { "active" } else { "inactive" },
            "system": false,
            "vip": service.vip,
            "containers": self.list(containers),
        })
    }

    fn host(&self, node: &Node) -> Value {
        let is_ready = self.scope.state.host_state(node.id) == HostState::Ready;
        json!({
            "agent_ip": node.facts.underlay_ip,
            "host_id": node.id,
            "hostId": node.id,
            "hostname": node.name,
            "labels": self.labels("", &[&node.labels]),
            "memory": node.facts.memory_bytes,
            "milli_cpu": node.facts.cpu_milli,
            "state": if is_ready { "active" } else { "disconnected" },
        })
    }
}

/// The published ports, as `PUBLISHED:TARGET/PROTOCOL` after `prefix`.
fn ports(spec: &ServiceSpec, prefix: &str) -> Vec<String> {
    let port = |port: &PortSpec| Some(format!("{prefix}{}:{}/{}", port.published?, port.target, port.protocol.name()));
    spec.ports.iter().filter_map(port).collect()
}
