//! The form in which Swarm stores a service that an import has stopped. All other modules see the decoded form.
//!
//! The service loses its stack's label. `docker stack deploy` then tries to create it and fails on its name, instead of
//! starting a second copy. If it has a [`Forwarder`], its tasks run that. The record's label holds what was replaced, in
//! a form that earlier releases reject.

use std::collections::BTreeMap;

use remuda_api::swarm::{FORWARDER_IMAGE, FORWARDER_LABEL, FORWARDER_PROGRAM};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::objects::{CONTAINER, NAMESPACE_LABEL, items};
use crate::record::{self, Forwarder, Kind, LABEL, Phase, Record};

/// With two, the loss of a node leaves one.
const FORWARDERS_MAX: usize = 2;
const RESTART_DELAY_NS: u64 = 1_000_000_000;
/// The forwarder's image has no user names.
const NOBODY: &str = "65534";

#[derive(Serialize, Deserialize)]
struct Envelope {
    record: Record,
    /// The original values by JSON pointer. Null stands for an absent field.
    replaced: BTreeMap<String, Value>,
}

/// Leaves the spec of any other service as it is.
pub fn encode(spec: &mut Value) {
    let stored = spec["Labels"][LABEL].as_str().and_then(|text| serde_json::from_str::<Record>(text).ok());
    let Some(record) = stored else { return };
    let mut changes = Vec::new();
    if record::is_parked(spec) {
        changes.push((format!("/Labels/{NAMESPACE_LABEL}"), Value::Null));
        changes.extend(record.forwarder.iter().flat_map(|forwarder| forwarder_fields(spec, &record, forwarder)));
    } else if record.forwarder.is_some() && record.phase == Phase::Undoing {
        // The user's settings would pause or roll back if a task fails because its database has not returned yet.
        // With a limit per node, the forwarders can occupy every place in which a task could start.
        let is_limited = spec["TaskTemplate"]["Placement"]["MaxReplicas"].as_u64().is_some_and(|limit| limit > 0);
        let order = if record.kind == Kind::Stateless && !is_limited { "start-first" } else { "stop-first" };
        let update = json!({"Parallelism": 0, "FailureAction": "continue", "Order": order});
        changes.push(("/UpdateConfig".to_owned(), update));
    } else {
        return;
    }
    let swap = |(pointer, value): (String, Value)| {
        let original = replace(spec, &pointer, value);
        (pointer, original)
    };
    let replaced = changes.into_iter().map(swap).collect();
    spec["Labels"][LABEL] = json!(Envelope { record, replaced }).to_string().into();
}

/// Reverses [`encode`].
pub fn decode(spec: &mut Value) {
    let stored = spec["Labels"][LABEL].as_str().and_then(|text| serde_json::from_str::<Envelope>(text).ok());
    let Some(Envelope { record, replaced }) = stored else { return };
    for (pointer, value) in replaced {
        replace(spec, &pointer, value);
    }
    record.write(spec);
}

/// Sets or removes a field, and returns its former value. Does nothing if the enclosing object is absent.
fn replace(spec: &mut Value, pointer: &str, value: Value) -> Value {
    let (parent, key) = pointer.rsplit_once('/').unwrap_or_default();
    let Some(object) = spec.pointer_mut(parent).and_then(Value::as_object_mut) else { return Value::Null };
    let former = if value.is_null() { object.shift_remove(key) } else { object.insert(key.to_owned(), value) };
    former.unwrap_or_default()
}

/// The name, labels, networks and VIP stay, so that the proxy sees an ordinary update. The environment and arguments stay
/// to keep passwords out of the label, and the secrets and configs so that Swarm keeps them for an undo.
fn forwarder_fields(spec: &Value, record: &Record, forwarder: &Forwarder) -> Vec<(String, Value)> {
    let mut labels = spec["TaskTemplate"]["ContainerSpec"]["Labels"].clone();
    labels[FORWARDER_LABEL] = forwarder.service.as_str().into();
    let container = [
        ("Image", json!(FORWARDER_IMAGE)),
        // After `docker service update --image`, the application must not start.
        ("Command", json!([FORWARDER_PROGRAM])),
        ("Labels", labels),
        ("User", json!(NOBODY)),
        ("StopSignal", json!("SIGKILL")),
    ];
    let removed = ["Mounts", "Healthcheck", "Groups", "Dir", "Init", "CapabilityAdd"].map(|key| (key, Value::Null));
    let is_in_mesh = |port: &&Value| port["PublishMode"] != "host";
    let mesh_ports: Vec<&Value> = items(&spec["EndpointSpec"]["Ports"]).iter().filter(is_in_mesh).collect();
    let constraints: Vec<String> = forwarder.excluded_nodes.iter().map(|node| format!("node.id!={node}")).collect();
    let stops_writer = record.kind == Kind::Stateful && record.phase != Phase::Imported;
    let order = if stops_writer { "stop-first" } else { "start-first" };
    let service = [
        ("/TaskTemplate/Resources", Value::Null),
        ("/TaskTemplate/Placement", json!({"Constraints": constraints})),
        ("/TaskTemplate/RestartPolicy", json!({"Condition": "any", "Delay": RESTART_DELAY_NS})),
        ("/Mode/Replicated/Replicas", json!(record.running.clamp(1, FORWARDERS_MAX))),
        // A rollback would start the application again.
        ("/UpdateConfig", json!({"Parallelism": 0, "FailureAction": "pause", "Order": order})),
        ("/EndpointSpec/Ports", json!(mesh_ports)),
    ];
    let container = container.into_iter().chain(removed).map(|(key, value)| (format!("{CONTAINER}/{key}"), value));
    container.chain(service.map(|(pointer, value)| (pointer.to_owned(), value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn database(forwarder: Option<Forwarder>) -> Value {
        let container =
            json!({"Image": "db:1", "Env": ["PASSWORD=hidden"], "User": "db", "Mounts": [{"Source": "data"}]});
        let mut spec = json!({
            "Name": "shop_db", "Labels": {NAMESPACE_LABEL: "shop", "traefik.enable": "true"},
            "TaskTemplate": {"ContainerSpec": container}, "Mode": {"Replicated": {"Replicas": 1}},
            "EndpointSpec": {"Ports": [{"TargetPort": 1, "PublishMode": "host"}, {"TargetPort": 2}]},
        });
        Record { kind: Kind::Stateful, running: 1, forwarder, ..Record::default() }.write(&mut spec);
        spec
    }

    /// Also requires that the result decodes to `spec`.
    fn encoded(spec: &Value) -> Value {
        let mut stored = spec.clone();
        encode(&mut stored);
        let mut decoded = stored.clone();
        decode(&mut decoded);
        assert_eq!(decoded, *spec);
        stored
    }

    #[test]
    fn a_stopped_service_leaves_its_stack_with_a_label_that_earlier_releases_reject() {
        let mut spec = database(None);
        assert_eq!(encoded(&spec), spec);
        record::park(&mut spec);
        let stored = encoded(&spec);
        assert_eq!((&stored["Labels"][NAMESPACE_LABEL], record::is_parked(&stored)), (&Value::Null, true));
        assert!(serde_json::from_str::<Record>(stored["Labels"][LABEL].as_str().unwrap()).is_err());
    }

    #[test]
    fn an_undo_replaces_all_forwarders_even_if_a_task_fails() {
        let mut spec = database(None);
        spec["UpdateConfig"] = json!({"Parallelism": 1, "FailureAction": "rollback"});
        let forwarder = Some(Forwarder { service: "shop/db".into(), excluded_nodes: Vec::new() });
        Record { phase: Phase::Undoing, kind: Kind::Stateless, forwarder, ..Record::default() }.write(&mut spec);
        let stored = encoded(&spec);
        assert_eq!(
            stored["UpdateConfig"],
            json!({"Parallelism": 0, "FailureAction": "continue", "Order": "start-first"})
        );
        assert_eq!(stored["TaskTemplate"], spec["TaskTemplate"]);
        spec["TaskTemplate"]["Placement"] = json!({"MaxReplicas": 1});
        assert_eq!(encoded(&spec)["UpdateConfig"]["Order"], "stop-first");
    }

    #[test]
    fn a_forwarder_keeps_the_labels_but_has_no_data_and_no_host_port() {
        let mut spec = database(Some(Forwarder { service: "shop/db".into(), excluded_nodes: vec!["n3".into()] }));
        record::park(&mut spec);
        let stored = encoded(&spec);
        let (template, labels) = (&stored["TaskTemplate"], &stored["Labels"]);
        assert_eq!(template["ContainerSpec"]["Labels"], json!({FORWARDER_LABEL: "shop/db"}));
        assert_eq!(template["ContainerSpec"]["Mounts"], Value::Null);
        assert_eq!(template["Placement"]["Constraints"], json!(["node.id!=n3"]));
        assert_eq!(stored["EndpointSpec"]["Ports"], json!([{"TargetPort": 2}]));
        assert_eq!(
            (&stored["UpdateConfig"]["Order"], &labels["traefik.enable"]),
            (&json!("stop-first"), &json!("true"))
        );
        assert!(!labels.to_string().contains("hidden"), "{labels}");
    }
}
