//! A cluster as one node sees it, and builders for its objects.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use remuda_agent_kubernetes::objects::{Key, Kind, Object};
use remuda_agent_kubernetes::translate::{Change, HealthCheck, Reason, Translator, Warning};
use remuda_agent_kubernetes::{Options, Update};
use remuda_agent_model::action::{Frontend, FrontendKey};
use remuda_agent_model::desired::{Desired, desired, desired_after};
use remuda_agent_model::told::Told;
use remuda_api::assignment::{Assignment, Delta, Endpoint, Service};
use serde_json::{Value, json};

pub const TCP: u8 = 6;
pub const UDP: u8 = 17;

/// Every update is applied as the agent does it, and must be valid.
pub struct Cluster {
    pub translator: Translator,
    pub objects: BTreeMap<(Kind, Key), Value>,
    pub warnings: Vec<Warning>,
    pub health_checks: BTreeMap<Key, HealthCheck>,
    state: Option<(Told, Desired)>,
}

pub fn options(node: &str) -> Options {
    Options { node_name: node.into(), ..Options::default() }
}

/// The load balancer pool is 192.0.2.`first` to 192.0.2.`last`.
pub fn pool_options(node: &str, first: u8, last: u8) -> Options {
    let range = Ipv4Addr::new(192, 0, 2, first)..=Ipv4Addr::new(192, 0, 2, last);
    Options { balancer_pool: vec![range], gossip_key: "ab".repeat(32), ..options(node) }
}

impl Cluster {
    pub fn unlisted(options: Options, backends: &[(u32, Ipv4Addr, u16)]) -> Cluster {
        let translator = Translator::new(options, backends);
        Cluster {
            translator,
            objects: BTreeMap::new(),
            warnings: Vec::new(),
            health_checks: BTreeMap::new(),
            state: None,
        }
    }

    /// Three nodes and the namespaces `default` and `kube-system`, seen from `n1`.
    pub fn new() -> Cluster {
        Cluster::with(options("n1"))
    }

    pub fn with(options: Options) -> Cluster {
        let mut cluster = Cluster::unlisted(options, &[]);
        cluster.list(base());
        cluster
    }

    /// A new agent that lists the same objects, in reverse order.
    pub fn restarted(&self, node: &str, backends: &[(u32, Ipv4Addr, u16)]) -> Cluster {
        let mut other = Cluster::unlisted(options(node), backends);
        other.list(self.objects.values().rev().cloned());
        other
    }

    pub fn list(&mut self, objects: impl IntoIterator<Item = Value>) -> Option<Delta> {
        self.objects.clear();
        Kind::ALL.into_iter().for_each(|kind| self.translator.apply(Change::ListStarted(kind)));
        objects.into_iter().for_each(|object| self.stage(object));
        Kind::ALL.into_iter().for_each(|kind| self.translator.apply(Change::ListDone(kind)));
        self.translate()
    }

    /// Passes an object to the translator without translating.
    pub fn stage(&mut self, object: Value) {
        let kind = kind_of(&object);
        let parsed = Object::parse(kind, &object.to_string()).unwrap_or_else(|error| panic!("{error}: {object}"));
        self.objects.insert((kind, parsed.key().clone()), object);
        self.translator.apply(Change::Put(parsed));
    }

    pub fn put(&mut self, objects: impl IntoIterator<Item = Value>) -> Option<Delta> {
        objects.into_iter().for_each(|object| self.stage(object));
        self.translate()
    }

    pub fn delete(&mut self, kind: Kind, key: &str) -> Option<Delta> {
        self.objects.remove(&(kind, key.into()));
        self.translator.apply(Change::Delete(kind, key.into()));
        self.translate()
    }

    /// Returns the update if it is a delta.
    pub fn translate(&mut self) -> Option<Delta> {
        let translation = self.translator.translate();
        self.warnings.extend(translation.warnings);
        if let Some(checks) = translation.health_checks {
            self.health_checks = checks;
        }
        match translation.update? {
            Update::Full(assignment) => {
                let wanted = desired(&assignment, &[]).expect("the assignment is valid");
                self.state = Some((assignment.into(), wanted));
                None
            }
            Update::Delta(delta) => {
                let (before, held) = self.state.take().expect("a full assignment comes first");
                let told = before.after(delta.clone()).expect("the delta chains");
                let wanted = desired_after(&held, &before, &told, &[]).expect("the delta is valid");
                self.state = Some((told, wanted));
                Some(delta)
            }
        }
    }

    pub fn has_assignment(&self) -> bool {
        self.state.is_some()
    }

    pub fn assignment(&self) -> Assignment {
        self.state.as_ref().expect("an assignment").0.assignment()
    }

    pub fn desired(&self) -> &Desired {
        &self.state.as_ref().expect("an assignment").1
    }

    pub fn service(&self, name: &str) -> Service {
        self.assignment().services.into_iter().find(|service| service.name == name).expect("the service")
    }

    pub fn pod(&self, key: &str) -> Option<Endpoint> {
        self.assignment().endpoints.into_iter().find(|endpoint| endpoint.name == key)
    }

    pub fn has(&self, key: FrontendKey) -> bool {
        self.desired().frontends.contains_key(&key)
    }

    pub fn frontend(&self, key: FrontendKey) -> &Frontend {
        self.desired().frontends.get(&key).unwrap_or_else(|| panic!("no frontend {key}"))
    }

    /// The sorted addresses and ports to which the frontend sends the new connections of pods.
    pub fn targets(&self, key: FrontendKey) -> Vec<String> {
        self.addresses(self.frontend(key), &self.frontend(key).backends)
    }

    /// The same for clients outside the cluster.
    pub fn outside_targets(&self, key: FrontendKey) -> Vec<String> {
        let frontend = self.frontend(key);
        self.addresses(frontend, frontend.settings.outside.as_ref().map_or(&frontend.backends, |some| &some.backends))
    }

    pub fn addresses(&self, frontend: &Frontend, ids: &[u32]) -> Vec<String> {
        let address = |id: &u32| {
            let backend = self.desired().backends.get(id).expect("the backend exists");
            format!("{}:{}", backend.ip, if frontend.target_port == 0 { backend.port } else { frontend.target_port })
        };
        let mut addresses: Vec<_> = ids.iter().map(address).collect();
        addresses.sort();
        addresses
    }

    /// The objects and reasons of the warnings since the last call.
    pub fn take_warnings(&mut self) -> Vec<(String, Reason)> {
        self.warnings.drain(..).map(|warning| (warning.key.to_string(), warning.reason)).collect()
    }
}

pub fn kind_of(object: &Value) -> Kind {
    Kind::ALL.into_iter().find(|kind| object["kind"] == kind.name()).expect("a known kind")
}

pub fn base() -> Vec<Value> {
    vec![node(1), node(2), node(3), namespace("default", json!({})), namespace("kube-system", json!({}))]
}

pub fn vip(ip: &str, protocol: u8, port: u16) -> FrontendKey {
    FrontendKey::VipPort { ip: ip.parse().unwrap(), protocol, port }
}

pub fn external(ip: &str, port: u16) -> FrontendKey {
    FrontendKey::External { ip: ip.parse().unwrap(), protocol: TCP, port }
}

pub fn node_port(port: u16) -> FrontendKey {
    FrontendKey::Published { protocol: TCP, port }
}

pub fn time(minute: u32) -> String {
    format!("2025-01-01T{:02}:{:02}:00Z", minute / 60, minute % 60)
}

/// Merges `patch` into `object`, as a JSON merge patch without deletions does.
pub fn with(mut object: Value, patch: Value) -> Value {
    match patch {
        Value::Object(fields) if object.is_object() => {
            fields.into_iter().for_each(|(name, value)| object[&name] = with(object[&name].take(), value));
            object
        }
        other => other,
    }
}

pub fn created(object: Value, minute: u32) -> Value {
    with(object, json!({ "metadata": { "creationTimestamp": time(minute) } }))
}

/// `key` is `NAMESPACE/NAME`, or a name in `default`.
pub fn object(kind: &str, key: &str, rest: Value) -> Value {
    let (namespace, name) = key.split_once('/').unwrap_or(("default", key));
    let namespace = if matches!(kind, "Node" | "Namespace" | "ServiceCIDR") { "" } else { namespace };
    let metadata =
        json!({ "name": name, "namespace": namespace, "uid": format!("uid-{name}"), "resourceVersion": "1" });
    with(created(json!({ "kind": kind, "metadata": metadata }), 1), rest)
}

/// Node `nN` has the address 192.0.2.N and the pod CIDR 10.244.N.0/24.
pub fn node(number: u8) -> Value {
    let addresses = json!([{ "type": "Hostname", "address": "x" }, { "type": "InternalIP", "address": format!("192.0.2.{number}") }]);
    let rest =
        json!({ "spec": { "podCIDRs": [format!("10.244.{number}.0/24")] }, "status": { "addresses": addresses } });
    object("Node", &format!("n{number}"), rest)
}

pub fn namespace(name: &str, labels: Value) -> Value {
    let labels = with(json!({ "kubernetes.io/metadata.name": name }), labels);
    object("Namespace", name, json!({ "metadata": { "labels": labels } }))
}

/// A running pod on the node to which its address belongs.
pub fn pod(key: &str, ip: &str, labels: Value) -> Value {
    let node = format!("n{}", ip.split('.').nth(2).unwrap());
    let status = json!({ "phase": "Running", "podIP": ip, "podIPs": [{ "ip": ip }] });
    object("Pod", key, json!({ "metadata": { "labels": labels }, "spec": { "nodeName": node }, "status": status }))
}

/// A Service with the unnamed TCP port 80, unless `spec` has other ports.
pub fn service(key: &str, cluster_ip: &str, spec: Value) -> Value {
    let ports = json!([{ "port": 80, "protocol": "TCP", "targetPort": "http" }]);
    let spec =
        with(json!({ "type": "ClusterIP", "clusterIP": cluster_ip, "clusterIPs": [cluster_ip], "ports": ports }), spec);
    object("Service", key, json!({ "spec": spec }))
}

/// A slice of the Service whose name is the part of `name` before the last dash, with the unnamed TCP port `port`.
pub fn slice(name: &str, port: u16, endpoints: Vec<Value>) -> Value {
    let labels = json!({ "kubernetes.io/service-name": name.rsplit_once('-').unwrap().0 });
    let ports = json!([{ "name": "", "port": port, "protocol": "TCP" }]);
    let rest =
        json!({ "metadata": { "labels": labels }, "addressType": "IPv4", "ports": ports, "endpoints": endpoints });
    object("EndpointSlice", name, rest)
}

/// The name of the pod to which the endpoints below refer.
pub fn pod_name(ip: &str) -> String {
    format!("pod-{}", ip.replace('.', "-"))
}

fn endpoint(ip: &str, ready: bool, serving: bool, terminating: bool) -> Value {
    json!({
        "addresses": [ip],
        "conditions": { "ready": ready, "serving": serving, "terminating": terminating },
        "targetRef": { "kind": "Pod", "namespace": "default", "name": pod_name(ip) },
    })
}

pub fn ready(ip: &str) -> Value {
    endpoint(ip, true, true, false)
}

pub fn unready(ip: &str) -> Value {
    endpoint(ip, false, false, false)
}

pub fn terminating(ip: &str) -> Value {
    endpoint(ip, false, true, true)
}

pub fn policy(key: &str, spec_yaml: &str) -> Value {
    let spec: Value = serde_saphyr::from_str(spec_yaml).expect("valid YAML");
    object("NetworkPolicy", key, json!({ "spec": spec }))
}
