//! Rewrites Docker's `ServiceSpec` as a service of a Compose file.

use remuda_api::spec::REPLICAS_MAX;
use serde_json::{Value, json};

use super::reader::{Reader, at, duration, items, number, pairs, positive, take_if, text, texts};
use super::{attachments, container};
use crate::error::{Error, Result};
use crate::json::Object;
use crate::names::{self, IMAGE_LABEL, NAMESPACE_LABEL};

const MODES: [(&str, &str); 4] = [
    ("Replicated", "replicated"),
    ("Global", "global"),
    ("ReplicatedJob", "replicated-job"),
    ("GlobalJob", "global-job"),
];

pub(super) fn replicas(docker: &mut Value, reader: &mut Reader) -> Result<Option<u32>> {
    let concurrent = number(docker, "Mode.ReplicatedJob.MaxConcurrent");
    let total = number(docker, "Mode.ReplicatedJob.TotalCompletions").or(concurrent);
    if concurrent.is_some() && concurrent < total {
        reader.warn("Mode.ReplicatedJob.MaxConcurrent", "all containers of a job run at the same time");
    }
    let checked = |count: u64| {
        let replicas = u32::try_from(count).ok().filter(|replicas| *replicas <= REPLICAS_MAX);
        replicas.ok_or_else(|| Error::invalid(format!("{count} replicas are too many: the limit is {REPLICAS_MAX}")))
    };
    number(docker, "Mode.Replicated.Replicas").or(total).map(checked).transpose()
}

pub(super) fn read(docker: &mut Value, reader: &mut Reader) -> Result<Value> {
    // The caller has read it.
    text(docker, "Name");
    take_if(docker, "TaskTemplate.Runtime", |runtime| runtime == "container");
    let Some(container) = at(docker, "TaskTemplate.ContainerSpec").filter(|spec| spec.is_object()) else {
        return Err(Error::invalid("TaskTemplate.ContainerSpec is missing: only container services are supported"));
    };
    let service = container::read(container, reader)?;
    let logging = Object::new()
        .with("driver", text(docker, "TaskTemplate.LogDriver.Name"))
        .with("options", pairs(docker, "TaskTemplate.LogDriver.Options"));
    Ok(attachments::networks(service, docker, reader)?
        .with("ports", items(docker, "EndpointSpec.Ports").iter_mut().map(port).collect::<Value>())
        .with("logging", logging)
        .with("deploy", deploy(docker, reader)?)
        .into())
}

fn deploy(docker: &mut Value, reader: &mut Reader) -> Result<Object> {
    let mut modes = MODES.iter().filter(|(key, _)| docker["Mode"][key].is_object());
    let (mode, None) = (modes.next().map_or("replicated", |(_, mode)| mode), modes.next()) else {
        return Err(Error::invalid("Mode must have only one of Replicated, Global, ReplicatedJob and GlobalJob"));
    };
    let mut labels = pairs(docker, "Labels");
    if names::namespace(reader.stack).is_some() {
        labels.shift_remove(IMAGE_LABEL);
        if labels.shift_remove(NAMESPACE_LABEL).is_none_or(|stack| stack != reader.stack) {
            reader.warn(&format!("the change of label {NAMESPACE_LABEL}"), "a service cannot leave its stack");
        }
    }
    let limits = amounts(docker, "TaskTemplate.Resources.Limits")
        .with("pids", positive(docker, "TaskTemplate.Resources.Limits.Pids"));
    let reservations = amounts(docker, "TaskTemplate.Resources.Reservations");
    let restart = Object::new()
        .with("condition", text(docker, "TaskTemplate.RestartPolicy.Condition"))
        .with("delay", duration(number(docker, "TaskTemplate.RestartPolicy.Delay")))
        .with("max_attempts", positive(docker, "TaskTemplate.RestartPolicy.MaxAttempts"))
        .with("window", duration(number(docker, "TaskTemplate.RestartPolicy.Window")));
    Ok(Object::new()
        .with("mode", mode)
        .with("labels", labels)
        .with("endpoint_mode", text(docker, "EndpointSpec.Mode").unwrap_or_else(|| "vip".to_owned()))
        .with("resources", Object::new().with("limits", limits).with("reservations", reservations))
        .with("restart_policy", restart)
        .with("placement", at(docker, "TaskTemplate.Placement").map(placement))
        .with("update_config", at(docker, "UpdateConfig").map(update_config))
        .with("rollback_config", at(docker, "RollbackConfig").map(update_config)))
}

fn amounts(docker: &mut Value, path: &str) -> Object {
    let cpu_milli = positive(docker, &format!("{path}.NanoCPUs")).map(|nano| nano.div_ceil(1_000_000));
    Object::new()
        .with("cpus", cpu_milli.map(|milli| format!("{}.{:03}", milli / 1_000, milli % 1_000)))
        .with("memory", positive(docker, &format!("{path}.MemoryBytes")).map(|bytes| bytes.to_string()))
}

fn placement(docker: &mut Value) -> Object {
    let spread = items(docker, "Preferences").iter_mut().filter_map(|one| text(one, "Spread.SpreadDescriptor"));
    let preferences: Value = spread.map(|label| json!({"spread": label})).collect();
    Object::new()
        .with("constraints", texts(docker, "Constraints"))
        .with("preferences", preferences)
        .with("max_replicas_per_node", positive(docker, "MaxReplicas"))
}

fn update_config(docker: &mut Value) -> Object {
    Object::new()
        .with("parallelism", number(docker, "Parallelism"))
        .with("delay", duration(positive(docker, "Delay")))
        .with("failure_action", text(docker, "FailureAction"))
        .with("monitor", duration(positive(docker, "Monitor")))
        .with("max_failure_ratio", take_if(docker, "MaxFailureRatio", Value::is_number).as_f64())
        .with("order", text(docker, "Order"))
}

fn port(docker: &mut Value) -> Value {
    Object::new()
        .with("target", number(docker, "TargetPort").unwrap_or(0))
        .with("published", positive(docker, "PublishedPort"))
        .with("protocol", text(docker, "Protocol"))
        .with("mode", text(docker, "PublishMode"))
        .with("name", text(docker, "Name"))
        .into()
}
