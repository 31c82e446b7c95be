//! A bad value for every field, except those whose purpose is to direct traffic.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use remuda_decide::rollouts::fields::{Effect, FIELDS};
use serde_json::{Value, json};

use super::clients::PUBLISHED;
use super::host::Fault;
use super::world::Outcome::{self, Applied, Rejected, RolledBack, Waits};
use super::world::{World, command, traefik_labels};

/// The field under test, the edit, and how its deployment ends if every new program fails.
fn cases() -> Vec<(&'static str, Value, Outcome)> {
    let case = |field: &'static str, value: Value, outcome| (field, json!({field: value}), outcome);
    let digest = format!("sha256:{}", "0".repeat(64));
    let file = json!([{"source": "file", "target": "/file"}]);
    let socket =
        json!({"mounts": [{"kind": "bind", "source": "/var/run/docker.sock", "target": "/var/run/docker.sock"}]});
    let elsewhere = json!({"to": {"kind": "container-label", "label": "no", "value": "such"}});
    vec![
        case("image", json!("localhost/broken"), RolledBack),
        case("image_digest", json!(digest), RolledBack),
        ("image_is_pushed", json!({"image_is_pushed": true, "image_digest": digest}), RolledBack),
        case("command", json!(["wbe"]), RolledBack),
        case("entrypoint", json!(["/missing"]), RolledBack),
        case("environment", json!({"PORTS": "1"}), RolledBack),
        case("labels", json!({"mode": "broken"}), RolledBack),
        case("user", json!("nobody"), RolledBack),
        case("working_dir", json!("/missing"), RolledBack),
        case("hostname", json!("unlicensed"), RolledBack),
        case("resources", json!({"limit_memory_bytes": 8 << 20}), RolledBack),
        case("resources", json!({"reserve_memory_bytes": 1_u64 << 40}), Waits),
        case("runtime", json!("process"), RolledBack),
        case("stop_grace_ms", json!(1), RolledBack),
        case("stop_signal", json!("SIGKILL"), RolledBack),
        case("restart", json!("never"), RolledBack),
        case("restart_limits", json!({"max_attempts": 1}), RolledBack),
        case("engine", json!({"read_only": true}), RolledBack),
        case("on_partition", json!({"kind": "stop-after", "ms": 1}), Rejected),
        case("secrets", file.clone(), RolledBack),
        case("configs", file, RolledBack),
        ("templates", json!({"templates": true, "hostname": "n{{.Task.Slot}}"}), RolledBack),
        ("docker_socket", json!({"docker_socket": "read-only", "engine": socket}), RolledBack),
        case("identity", json!({"role": "read-only"}), RolledBack),
        case("healthcheck", command("crul"), RolledBack),
        case("health_check", json!({"port": 1}), RolledBack),
        case("health_check", json!({"port": 7000, "request_line": "GET /missing HTTP/1.0"}), RolledBack),
        case("links", json!([{"name": "database", "stack": "s", "service": "bd"}]), RolledBack),
        case("ports", json!([{"published": PUBLISHED, "target": 8}]), RolledBack),
        case("http", json!([{"hosts": ["web.test"], "port": 8}]), RolledBack),
        case("http", json!([{"hosts": ["web.test"], "port": 80, "protocol": "h2c"}]), RolledBack),
        case("service_labels", traefik_labels(8, "http"), RolledBack),
        case("service_labels", traefik_labels(80, "https"), RolledBack),
        case("constraints", json!([{"key": "node.hostname", "equal": true, "value": "missing"}]), Waits),
        case("placement", json!({"affinities": [elsewhere]}), Applied),
        case("max_replicas_per_node", json!(1), Applied),
        case("image_platforms", json!(["linux/s390x"]), Applied),
        case("depends_on", json!({"missing": "service_started"}), Rejected),
        case("depends_on", json!({"db": "service_completed_successfully"}), Applied),
        case("sidekicks", json!(["log"]), Waits),
        case("endpoint_mode", json!("vip"), Applied),
        case("dns", json!({"limit": 0}), Rejected),
        case("weight", json!(0), Rejected),
        case("drain_timeout_ms", json!(0), Applied),
        case("retain_ip", json!(true), Applied),
        case("metadata", json!({"any": "thing"}), Applied),
        case("upgrade_strategy", json!({"batch_size": 3}), Applied),
        case("update", json!({"parallelism": 0}), Applied),
        case("rollback", json!({"parallelism": 0}), Applied),
        case("may_overlap", json!(true), Rejected),
    ]
}

#[test]
fn every_field_has_a_case_unless_its_purpose_is_to_direct_traffic() {
    let tested: BTreeSet<&str> = cases().into_iter().map(|(field, ..)| field).collect();
    let others = FIELDS.iter().filter(|(_, effect)| *effect != Effect::DirectsTraffic);
    assert_eq!(tested, others.map(|(field, _)| *field).collect());
}

#[test]
fn a_bad_value_never_interrupts_the_old_replicas() {
    let mut failures = Vec::new();
    for (replicas, fault) in [(1, Fault::Exits), (3, Fault::Exits), (1, Fault::IsUnhealthy), (3, Fault::IsUnhealthy)] {
        let healthy = World::new(replicas);
        for (field, edit, expected) in cases() {
            let mut world = healthy.clone();
            world.fault = Some(fault);
            if catch_unwind(AssertUnwindSafe(|| check(&mut world, field, &edit, expected))).is_err() {
                failures.push(format!("{edit} with {replicas} replicas and {fault:?}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn check(world: &mut World, field: &str, edit: &Value, expected: Outcome) {
    let (spec, containers) = (world.service().spec.clone(), world.containers());
    let outcome = world.deploy(edit);
    assert_eq!(outcome, expected, "{edit}: {}", world.error);
    if outcome == Rejected {
        assert!(world.error.contains(field), "{edit}: {}", world.error);
    }
    if matches!(outcome, Rejected | RolledBack) {
        assert_eq!(world.service().spec, spec, "{edit}");
    }
    (0..20).for_each(|_| world.step());
    let starts = |all: &[(u64, _)]| all.iter().map(|(started_ms, _)| *started_ms).collect::<Vec<_>>();
    assert_eq!(starts(&world.containers()), starts(&containers), "{edit}: a container was replaced");
    if outcome != Applied && outcome != Waits {
        assert_eq!(world.containers(), containers, "{edit}");
    }
}
