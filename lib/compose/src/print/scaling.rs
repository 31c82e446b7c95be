//! Prints `idle`, `time_limit`, `autoscale`, `scale_policy` and `schedule`.

use remuda_api::scaling::Autoscale;
use remuda_api::spec::ServiceSpec;
use serde_json::json;

use super::words::{Object, duration, size};

pub(super) fn print(service: &ServiceSpec, printed: &mut Object) {
    printed.put_some("idle", service.idle_ms.map(duration));
    printed.put_some("time_limit", service.time_limit_ms.map(duration));
    match service.autoscale.as_deref() {
        Some(Autoscale { min, max, increment: Some(increment), .. }) => {
            printed.put("scale_policy", json!({"min": min, "max": max, "increment": increment}));
        }
        Some(settings) => printed.put("autoscale", autoscale(settings)),
        None => {}
    }
    if let Some(schedule) = &service.schedule {
        let mut fields = Object::default();
        fields.put("cron", schedule.cron.clone());
        fields.put("time_zone", schedule.time_zone.clone());
        fields.put("overlap", schedule.overlap.name());
        fields.put("catch_up", duration(schedule.catch_up_ms));
        fields.put("history", schedule.history);
        printed.put("schedule", fields);
    }
}

fn autoscale(settings: &Autoscale) -> Object {
    let percent = |percent: u32| format!("{percent}%");
    // A number without a unit would be read as a percentage.
    let bytes = |bytes: u64| if bytes.is_multiple_of(1_024) { size(bytes) } else { format!("{bytes}b") };
    let mut fields = Object::default();
    fields.put("min", settings.min);
    fields.put("max", settings.max);
    fields.put_some("cpu", settings.cpu_percent.map(percent));
    fields.put_some("memory", settings.memory_percent.map(percent).or(settings.memory_bytes.map(bytes)));
    fields.put_some("connections", settings.connections);
    fields.put_some("requests", settings.requests);
    fields.put("stabilization", duration(settings.stabilization_ms));
    fields.put("up_stabilization", duration(settings.up_stabilization_ms));
    fields
}
