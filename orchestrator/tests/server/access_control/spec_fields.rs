//! Every field of a spec that can hold a name needs an ownership rule.

use std::collections::BTreeSet;

use remuda_orchestrator::http::document;
use serde_json::Value;

/// Admission checks what these name, in `remuda_access::admission` or `remuda_ingress::owners`. Each has a case in
/// `ownership.rs` or `borrowing.rs`.
const CHECKED: [(&str, &str); 14] = [
    ("AttachmentSpec", "aliases"),
    ("BalancerRule", "selector service stack"),
    ("BlobSpec", "name"),
    ("ExternalSpec", "selector"),
    ("HttpRoute", "hosts path"),
    ("Link", "service stack"),
    ("NetworkSpec", "external"),
    ("ProxyRule", "hostname path selector service stack"),
    ("ProxySpec", "default_certificate"),
    // By `remuda_login::identity::exceeding`, with a case in `login_tests`.
    ("ServiceIdentity", "stacks"),
    ("ServiceRule", "service"),
    ("ServiceSpec", "hostname labels networks service_labels"),
    ("StackSpec", "configs name networks secrets volumes"),
    ("VolumeSpec", "name"),
];

/// These name something in the same stack, or the server sets them.
const WITHIN_THE_STACK: [(&str, &str); 7] = [
    ("BlobFile", "blob source"),
    ("Link", "name"),
    ("Mount", "driver driver_options source volume_id"),
    ("ServiceSpec", "depends_on image_digest image_platforms sidekicks"),
    ("SnapshotSpec", "service"),
    ("StackSpec", "services"),
    ("VerifySpec", "service"),
];

/// These name what all stacks share: hosts, images, certificates and addresses.
/// A policy or affinity rule that matches other stacks restricts only the service that has it.
const SHARED: [(&str, &str); 13] = [
    ("BackupSpec", "target"),
    ("Beside", "label name value"),
    ("Constraint", "key value"),
    ("ExternalSpec", "addresses hostname"),
    ("PlacementSpec", "spread"),
    ("PortSpec", "host_ip"),
    ("PreStartHook", "image"),
    ("ProxySpec", "certificates"),
    ("ServiceRule", "cidr dns except selector stack"),
    ("ServiceSpec", "image"),
    ("StandbySpec", "host"),
    ("VerifySpec", "host"),
    ("VolumeSpec", "driver driver_options"),
];

/// These name no object of the fleet. Those that name something on a host need host access.
const PLAIN: [(&str, &str); 20] = [
    ("BackupSpec", "schedule time_zone"),
    ("BlobFile", "target"),
    ("BlobSpec", "content labels"),
    ("Device", "container host permissions"),
    (
        "EngineSpec",
        "cap_add cap_drop cgroup_parent cpuset device_cgroup_rules dns dns_opt dns_search domainname extra_hosts \
         group_add ipc_mode log_driver log_options oci_runtime pid_mode platform pull security_opt storage_options \
         sysctls userns_mode uts_mode",
    ),
    ("HealthCheck", "request_line"),
    ("HealthCommand", "argv"),
    ("HttpRoute", "allow basic_auth"),
    ("Mount", "kind propagation relabel subpath target tmpfs_options"),
    ("PreStartHook", "command environment user working_dir"),
    ("PortSpec", "app_protocol name"),
    ("ProxySpec", "sticky_cookie"),
    ("Schedule", "cron time_zone"),
    ("ServiceRule", "name ports"),
    ("ServiceSpec", "command entrypoint environment metadata"),
    ("ServiceSpec", "stop_signal user working_dir"),
    // `remuda_access::volumes::require_settings` treats them like `exec`.
    ("SnapshotSpec", "after before"),
    ("TrafficSpec", "prefer source_ranges"),
    ("Ulimit", "name"),
    // `require_settings` treats a drill like `exec` too.
    ("VerifySpec", "command schedule"),
];

/// Adds the fields below `schema` that hold free text or a map, as `Type.field`.
fn collect(schemas: &Value, type_name: &str, field: &str, schema: &Value, found: &mut BTreeSet<String>) {
    if let Some(name) = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next()) {
        return collect(schemas, name, field, &schemas[name], found);
    }
    let is =
        |kind: &str| schema["type"] == kind || schema["type"].as_array().is_some_and(|all| all.contains(&kind.into()));
    if (is("string") && schema["enum"].is_null()) || (is("object") && schema["properties"].is_null()) {
        found.insert(field.to_owned());
    }
    let variants = ["oneOf", "allOf", "anyOf"].into_iter().filter_map(|key| schema[key].as_array()).flatten();
    for inner in variants.chain(["items", "additionalProperties"].into_iter().filter_map(|key| schema.get(key))) {
        collect(schemas, type_name, field, inner, found);
    }
    for (name, inner) in schema["properties"].as_object().into_iter().flatten() {
        collect(schemas, type_name, &format!("{type_name}.{name}"), inner, found);
    }
}

#[test]
fn every_field_of_a_spec_that_can_hold_a_name_has_an_ownership_rule() {
    let (schemas, mut found) = (&document()["components"]["schemas"], BTreeSet::new());
    collect(schemas, "StackSpec", "", &schemas["StackSpec"], &mut found);
    let groups = CHECKED.iter().chain(&WITHIN_THE_STACK).chain(&SHARED).chain(&PLAIN);
    let listed: BTreeSet<String> =
        groups.flat_map(|(name, fields)| fields.split(' ').map(move |field| format!("{name}.{field}"))).collect();
    let new: Vec<&String> = found.difference(&listed).collect();
    assert!(new.is_empty(), "{new:?}: if it can name another stack's object, check it in admission; then list it here");
    let gone: Vec<&String> = listed.difference(&found).collect();
    assert!(gone.is_empty(), "{gone:?} are not fields of a spec");
}
