//! Turns a step into Kubernetes objects, and brings a cluster to that step.

use anyhow::{Result, ensure};
use remuda_lab::kubernetes::{Cluster, Network};
use remuda_lab::{built, wait_for};
use serde_json::{Map, Value, json};

use super::scenario::{
    Endpoint, Kind, PODS, PodState, Port, SCENARIOS, Scenario, Step, TARGET_PORTS, cluster_ip, external_ip, node_port,
};
use crate::names::dig;
use crate::site::{SETTLE_LIMIT, ask, eventually, outcome, pod_ips, with_ips};

const APPLY: &str = "apply --server-side --force-conflicts --validate=false";
const READINESS_GATE: &str = "example.com/ready";

/// One of the two clusters.
pub struct Side {
    pub cluster: Cluster,
    /// As [`pod_ips`] returns them. They differ between the clusters.
    pub pod_ips: String,
    pods: [PodState; PODS.len()],
    objects: Vec<Value>,
    steps: usize,
}

impl Side {
    pub fn start(network: Network) -> Result<Side> {
        let cluster = Cluster::up(&format!("test-{}-{network:?}", std::process::id()), 2, network)?;
        cluster.load("probe", &[built("probe")])?;
        if network == Network::None {
            cluster.install(&built("remuda"), &[])?;
        }
        let names = (0..SCENARIOS).map(|index| format!("own{index}"));
        let namespace = |name| json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        submit(&cluster, APPLY, ["pool".to_owned()].into_iter().chain(names).map(namespace))?;
        Ok(Side { cluster, pod_ips: String::new(), pods: Default::default(), objects: Vec::new(), steps: 0 })
    }

    pub fn apply(&mut self, step: &Step) -> Result<()> {
        self.apply_pods(step)?;
        let objects = json!(step.scenarios.iter().flat_map(objects).collect::<Vec<_>>());
        let objects: Vec<Value> = serde_json::from_str(&with_ips(&objects.to_string(), &self.pod_ips))?;
        // A Service cannot become headless or stop being so.
        let is_same = |old: &Value, new: &Value| {
            let is_headless = |one: &Value| one["spec"]["clusterIP"] == "None";
            old["metadata"] == new["metadata"] && is_headless(old) == is_headless(new)
        };
        let removed = self.objects.iter().filter(|old| !objects.iter().any(|new| is_same(old, new)));
        submit(&self.cluster, "delete --wait=false", removed.cloned())?;
        submit(&self.cluster, APPLY, objects.iter().filter(|new| !self.objects.contains(new)).cloned())?;
        self.objects = objects;
        self.await_marker()
    }

    fn apply_pods(&mut self, step: &Step) -> Result<()> {
        let kubectl = |args: String| self.cluster.kubectl(&format!("-n pool {args}"));
        let names = || PODS.iter().map(|(name, _)| name);
        for (name, _) in names().zip(self.pods).filter(|(_, state)| *state == PodState::Terminating) {
            kubectl(format!("delete pod {name} --force"))?;
        }
        // A pod is rejected until its new namespace has a service account.
        eventually("the pods", &|| submit(&self.cluster, APPLY, (0..PODS.len()).map(|index| pod(index, step))))?;
        for ((name, old), new) in names().zip(self.pods).zip(step.pods) {
            if new == PodState::Terminating {
                kubectl(format!("delete pod {name} --wait=false"))?;
            } else if old != new || self.steps == 0 {
                let status = if new == PodState::Ready { "True" } else { "False" };
                let patch = json!({"status": {"conditions": [{"type": READINESS_GATE, "status": status}]}});
                kubectl(format!("patch pod {name} --subresource status -p {patch}"))?;
                kubectl(format!("wait pod {name} --for=condition=Ready={status} --timeout=120s"))?;
            }
        }
        (self.pods, self.pod_ips) = (step.pods, pod_ips(&self.cluster)?);
        Ok(())
    }

    /// Waits for a Service that is newer than the step. Otherwise, the clusters could agree on the previous one.
    fn await_marker(&mut self) -> Result<()> {
        self.steps += 1;
        let (name, ip) = (format!("marker{}", self.steps), format!("10.96.4.{}", self.steps));
        let marker = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "pool"},
            "spec": {"clusterIP": ip, "selector": {"name": "p0"}, "ports": [{"port": TARGET_PORTS[0]}]}});
        submit(&self.cluster, APPLY, [marker].into_iter())?;
        wait_for(&name, 2 * SETTLE_LIMIT, || {
            for place in ["n1/p0", "n2/p1"] {
                let answers = ask(&self.cluster, place, 1, &[&format!("tcp/{ip}:{}", TARGET_PORTS[0])])?;
                ensure!(outcome(&answers[0]).starts_with("p0:"), "{place}: {answers:?}");
                let answers = dig(&self.cluster, place, "", &[format!("{name}.pool.svc.cluster.local A")])?;
                ensure!(answers == [format!("NOERROR {ip}")], "{place}: {answers:?}");
            }
            Ok(Some(()))
        })
    }
}

fn submit(cluster: &Cluster, verb: &str, objects: impl Iterator<Item = Value>) -> Result<()> {
    let manifest: Vec<String> = objects.map(|object| object.to_string()).collect();
    if manifest.is_empty() { Ok(()) } else { cluster.submit(verb, &manifest.join("\n")) }
}

/// It has a label for each scenario that selects it. As the first process of its container, `probe` ignores SIGTERM.
fn pod(index: usize, step: &Step) -> Value {
    let (name, node) = PODS[index];
    let selecting = step.scenarios.iter().filter(|one| one.endpoints.iter().any(|endpoint| endpoint.pod == index));
    let mut labels: Map<String, Value> = selecting.map(|one| (format!("s{}", one.index), json!("member"))).collect();
    labels.insert("name".into(), json!(name));
    let is_host = name == "host";
    let port =
        |name: &str| json!({"name": name, "protocol": name.to_uppercase(), "containerPort": TARGET_PORTS[index % 2]});
    let ports = if is_host { Vec::new() } else { vec![port("tcp"), port("udp")] };
    // A node has several addresses, and an unbound UDP socket can reply from the wrong one.
    let [first, second] = TARGET_PORTS.map(|port| format!("$(IP):{port}"));
    let translation = if name == "p1" { "per-packet" } else { "socket" };
    json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "namespace": "pool", "labels": labels,
            "annotations": {"remuda.io/service-translation": translation}},
        "spec": {"nodeName": node, "hostNetwork": is_host, "hostname": name, "subdomain": format!("s{index}"),
            "terminationGracePeriodSeconds": 3600, "readinessGates": [{"conditionType": READINESS_GATE}],
            "containers": [{"name": "main", "image": "localhost/probe:lab", "ports": ports,
                "command": ["probe", "serve", name, first, second],
                "env": [{"name": "POD", "value": name},
                    {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]}]}})
}

/// The Services and EndpointSlices of a scenario. `{POD}` stands for a pod's address.
pub fn objects(one: &Scenario) -> Vec<Value> {
    let mut all = Vec::new();
    for slot in one.slots() {
        all.extend(service(one, slot));
        if !one.has_selector {
            all.extend([0, 1].into_iter().filter_map(|number| slice(one, slot, number)));
        }
    }
    all
}

fn port(one: &Scenario, port: Port) -> Value {
    let name = if one.has_port_names { port.name } else { "" };
    json!({"name": name, "protocol": port.protocol.to_uppercase(), "port": port.number})
}

fn service(one: &Scenario, slot: usize) -> Option<Value> {
    let mut spec = match one.kind {
        Kind::Absent => return None,
        Kind::ClusterIp => json!({"type": "ClusterIP", "clusterIP": cluster_ip(slot)}),
        Kind::NodePort => json!({"type": "NodePort", "clusterIP": cluster_ip(slot)}),
        Kind::Headless => json!({"type": "ClusterIP", "clusterIP": "None"}),
        Kind::ExternalName(name) => json!({"type": "ExternalName", "externalName": name}),
    };
    let service_port = |&(of, target): &(Port, Option<u16>)| {
        let mut value = port(one, of);
        value["targetPort"] = target.map_or(json!(of.protocol), Value::from);
        if one.kind == Kind::NodePort {
            value["nodePort"] = json!(node_port(slot, of));
        }
        value
    };
    spec["ports"] = one.ports.iter().map(service_port).collect();
    spec["publishNotReadyAddresses"] = json!(one.publishes_unready);
    if one.has_selector {
        spec["selector"] = json!({format!("s{}", one.index): "member"});
    }
    if one.has_cluster_ip() {
        let policy = |is_local| json!(if is_local { "Local" } else { "Cluster" });
        spec["internalTrafficPolicy"] = policy(one.is_internal_local);
        spec["sessionAffinity"] = json!(if one.has_affinity && slot == one.index { "ClientIP" } else { "None" });
        if one.has_external_ip {
            spec["externalIPs"] = json!([external_ip(slot)]);
        }
        if one.has_external_ip || one.kind == Kind::NodePort {
            spec["externalTrafficPolicy"] = policy(one.is_external_local);
        }
    }
    let metadata = json!({"name": format!("s{slot}"), "namespace": one.namespace()});
    Some(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}))
}

fn slice(one: &Scenario, slot: usize, number: usize) -> Option<Value> {
    let endpoint = |of: &Endpoint| {
        let (name, node) = PODS[of.pod];
        let named =
            |[ready, serving, ending]: [bool; 3]| json!({"ready": ready, "serving": serving, "terminating": ending});
        json!({"addresses": [format!("{{{name}}}")], "nodeName": node, "hostname": of.hostname,
            "conditions": of.conditions.map_or(json!({}), named)})
    };
    let endpoints: Vec<Value> = one.endpoints.iter().filter(|of| of.slice == number).map(endpoint).collect();
    let slice_port = |&(of, target): &(Port, Option<u16>)| {
        let mut value = port(one, of);
        value["port"] = json!(target.unwrap_or(TARGET_PORTS[number]));
        value
    };
    let metadata = json!({"name": format!("s{slot}-{number}"), "namespace": one.namespace(),
        "labels": {"kubernetes.io/service-name": format!("s{slot}")}});
    (!endpoints.is_empty()).then(|| {
        json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, "addressType": "IPv4",
            "ports": one.ports.iter().map(slice_port).collect::<Vec<_>>(), "endpoints": endpoints})
    })
}
