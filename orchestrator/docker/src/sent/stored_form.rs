//! A service spec as Swarm would return it: without empty values, with a few defaults, and with the IDs of its networks.

use remuda_api::image::Reference;
use remuda_decide::state::{Service, State};
use serde_json::{Value, json};

use crate::body::is_map;
use crate::json::is_empty;
use crate::names::{self, NAMESPACE_LABEL};
use crate::view::network;

/// Fields that Swarm returns although they are zero, with the key of their object.
const KEPT_ZEROS: [(&str, &[&str]); 5] = [
    ("ContainerSpec", &["Init", "StopGracePeriod"]),
    ("RestartPolicy", &["Delay", "Window"]),
    ("File", &["UID", "GID", "Mode"]),
    ("Privileges", &["NoNewPrivileges"]),
    ("Replicated", &["Replicas"]),
];

/// The fields that Swarm adds to the object with this key, or to the items of the list.
fn defaults(key: &str) -> Value {
    match key {
        "" => json!({"Labels": {}}),
        "TaskTemplate" => json!({"Runtime": "container"}),
        "ContainerSpec" => json!({"Isolation": "default"}),
        "RestartPolicy" => json!({"Condition": "any", "MaxAttempts": 0}),
        "UpdateConfig" | "RollbackConfig" => {
            json!({"Parallelism": 1, "FailureAction": "pause", "MaxFailureRatio": 0, "Order": "stop-first"})
        }
        "EndpointSpec" => json!({"Mode": "vip"}),
        "Ports" => json!({"Protocol": "tcp", "PublishMode": "ingress"}),
        "Mounts" => json!({"Type": "volume"}),
        "Ulimits" => json!({"Soft": 0, "Hard": 0}),
        _ => Value::Null,
    }
}

/// `docker` was accepted for `service`, whose stored spec is `derived` in Docker's form.
pub(super) fn of(state: &State, service: &Service, derived: &Value, mut docker: Value) -> Value {
    normalize("", &mut docker);
    docker["Mode"] = mode(service, derived, &docker);
    docker["Name"] = derived["Name"].clone();
    docker["TaskTemplate"]["ForceUpdate"] = derived["TaskTemplate"]["ForceUpdate"].clone();
    if let Some(stack) = derived["Labels"].get(NAMESPACE_LABEL) {
        docker["Labels"][NAMESPACE_LABEL] = stack.clone();
    }
    // A client that sends the image back without its digest asks for a newer one.
    let image = &mut docker["TaskTemplate"]["ContainerSpec"]["Image"];
    if let (Some(sent), Some(digest)) = (image.as_str(), &service.spec.image_digest)
        && Reference::of(sent).digest().is_none()
    {
        *image = format!("{sent}@{digest}").into();
    }
    for list in ["/TaskTemplate/Networks", "/Networks"] {
        for attachment in docker.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(target) = attachment.get_mut("Target")
                && let Ok(found) = network::find(state, target.as_str().unwrap_or_default())
            {
                *target = names::id("network", &found.name).into();
            }
        }
    }
    // New clients know only the task's list, and would detach the service with their next update.
    if docker["Networks"].is_array() && !docker["TaskTemplate"]["Networks"].is_array() {
        docker["TaskTemplate"]["Networks"] = docker["Networks"].clone();
    }
    docker
}

/// The replica count is always the real one, except where labels schedule the service.
fn mode(service: &Service, derived: &Value, docker: &Value) -> Value {
    let (mut mode, sent) = (derived["Mode"].clone(), &docker["Mode"]);
    let has_cron_labels = service.spec.schedule.is_some() && docker["Labels"]["swarm.cronjob.enable"].is_string();
    if has_cron_labels && (sent["Replicated"]["Replicas"].is_u64() || sent["Global"].is_object()) {
        return sent.clone();
    }
    if let (Some(job), Some(count)) = (mode.get_mut("ReplicatedJob"), sent["ReplicatedJob"].get("MaxConcurrent")) {
        job["MaxConcurrent"] = count.clone();
    }
    mode
}

fn normalize(key: &str, value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| normalize(key, item)),
        Value::Object(fields) if !is_map(key) => {
            let defaults = defaults(key);
            let is_kept = |field: &str| KEPT_ZEROS.iter().any(|(parent, all)| *parent == key && all.contains(&field));
            fields.retain(|field, value| match value {
                Value::Object(_) if !is_map(field) => true,
                Value::Number(number) => number.as_f64() != Some(0.0) || is_kept(field) || defaults[field].is_number(),
                _ => !is_empty(value) || is_kept(field),
            });
            fields.iter_mut().for_each(|(field, value)| normalize(field, value));
            for (field, value) in defaults.as_object().into_iter().flatten() {
                fields.entry(field).or_insert_with(|| value.clone());
            }
        }
        _ => {}
    }
}
