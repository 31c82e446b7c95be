//! Plans for small Swarms. The objects have the shape in which Docker Engine returns them.

mod proxies;

use remuda_api::resource::{ServiceState, VolumeState};
use remuda_api::spec::{EndpointMode, ServiceSpec};
use remuda_api::swarm::{SwarmTask, SwarmVolume};
use serde_json::{Value, from_value, json};

use super::*;
use crate::objects::Task;
use crate::record;

const NAMESPACE: &str = "com.docker.stack.namespace";

/// The manager n1 and the workers n2 and n3, which are the hosts h1 to h3.
fn cluster() -> (Snapshot, Fleet) {
    let (mut swarm, mut fleet) = (Snapshot::default(), Fleet::default());
    for number in 1..=3 {
        let spec = json!({"Role": if number == 1 { "manager" } else { "worker" }, "Availability": "active", "Labels": {"zone": "a"}});
        let (id, description) = (format!("n{number}"), json!({"Hostname": format!("node{number}")}));
        swarm.nodes.push(from_value(json!({"ID": id, "Spec": spec, "Description": description})).unwrap());
        let host = json!({
            "name": format!("h{number}"), "node_id": number, "underlay_ip": "", "cidrs": [], "state": "ready",
            "availability": "active", "labels": {}, "cpu": 1, "memory": 1, "containers": 0, "generation": 1,
            "version": "", "reason": null, "problems": [],
        });
        fleet.nodes.insert(id, (from_value(host).unwrap(), SwarmNode::default()));
    }
    for (name, stack) in [("shop_default", json!("shop")), ("blog_default", json!("blog")), ("public", Value::Null)] {
        let labels = if stack.is_null() { json!({}) } else { json!({NAMESPACE: stack}) };
        swarm.networks.push(json!({"Id": format!("id-{name}"), "Name": name, "Driver": "overlay", "Labels": labels}));
    }
    (swarm, fleet)
}

/// Adds a replicated service with a running task on each of `nodes`, and returns its spec.
fn add<'a>((swarm, fleet): &'a mut (Snapshot, Fleet), name: &str, nodes: &[&str], container: Value) -> &'a mut Value {
    let stack = name.split_once('_').map(|(stack, _)| stack);
    let mut container = container;
    container["Image"] = format!("nginx:1@sha256:{}", "a".repeat(64)).into();
    container["Isolation"] = "default".into();
    let template = json!({
        "ContainerSpec": container, "Runtime": "container", "ForceUpdate": 0, "Resources": {},
        "Placement": {"Platforms": [{"Architecture": "amd64", "OS": "linux"}]},
        "Networks": stack.map(|stack| json!([{"Target": format!("id-{stack}_default")}])),
    });
    for (node, slot) in nodes.iter().zip(1..) {
        let id = format!("{name}.{slot}");
        let volume = |mount: &Value| SwarmVolume {
            name: mount["Source"].as_str().unwrap_or(&id).to_owned(),
            target: text(&mount["Target"]).to_owned(),
            is_anonymous: mount["Source"].is_null(),
            ..SwarmVolume::default()
        };
        let mounts = crate::objects::items(&container["Mounts"]).iter().filter(|mount| mount["Type"] == "volume");
        let task = SwarmTask { id: id.clone(), service_id: name.to_owned(), volumes: mounts.map(volume).collect() };
        fleet.nodes.get_mut(*node).unwrap().1.tasks.push(task);
        let task = json!({
            "ID": id, "ServiceID": name, "NodeID": node, "Slot": slot, "DesiredState": "running",
            "Status": {"State": "running"}, "Spec": template,
        });
        swarm.tasks.push(from_value(task).unwrap());
    }
    let labels = stack.map(|stack| json!({NAMESPACE: stack, "com.docker.stack.image": "nginx:1"}));
    let spec = json!({"Name": name, "Labels": labels, "TaskTemplate": template, "Mode": {"Replicated": {"Replicas": nodes.len()}}});
    swarm.services.push(from_value(json!({"ID": name, "Spec": spec})).unwrap());
    &mut swarm.services.last_mut().unwrap().spec
}

fn plan((swarm, fleet): &(Snapshot, Fleet)) -> Plan {
    Plan::new(Context { swarm, fleet: Some(fleet) }, &[])
}

fn spec<'a>(plan: &'a Plan, service: &str) -> &'a ServiceSpec {
    plan.stacks.iter().find_map(|stack| stack.spec.services.get(service)).unwrap_or_else(|| panic!("{plan:?}"))
}

fn constraints(plan: &Plan, service: &str) -> Vec<String> {
    spec(plan, service).constraints.iter().map(ToString::to_string).collect()
}

fn volumes() -> Value {
    json!({"Mounts": [{"Type": "volume", "Source": "shop_data", "Target": "/data"}, {"Type": "volume", "Target": "/cache"}]})
}

#[test]
fn a_service_keeps_its_digest_its_vip_and_the_port_that_swarm_chose() {
    let mut cluster = cluster();
    let mut port = json!({"Protocol": "tcp", "TargetPort": 80, "PublishMode": "ingress"});
    add(&mut cluster, "shop_web", &["n1", "n2"], json!({}))["EndpointSpec"] = json!({"Mode": "vip", "Ports": [port]});
    port["PublishedPort"] = 30007.into();
    cluster.0.services[0].endpoint = json!({"Ports": [port]});
    let plan = plan(&cluster);
    let web = spec(&plan, "web");
    assert!(web.image.as_ref().is_some_and(|image| image.contains("@sha256:aaaa")), "{web:?}");
    assert_eq!((web.endpoint_mode, web.ports[0].published), (EndpointMode::Vip, Some(30007)));
    assert_eq!((plan.stacks[0].services[0].kind, plan.blockers()), (Kind::Stateless, vec![]));
    assert_eq!(plan.stacks[0].needs.labels["h3"]["zone"].as_deref(), Some("a"));
}

#[test]
fn stacks_stay_isolated_and_those_that_share_a_network_move_together() {
    let mut cluster = cluster();
    let public = json!([{"Target": "id-public"}]);
    add(&mut cluster, "shop_db", &["n1"], json!({}));
    add(&mut cluster, "shop_web", &["n1"], json!({}))["TaskTemplate"]["Networks"] = public.clone();
    add(&mut cluster, "blog_app", &["n1"], json!({}));
    add(&mut cluster, "proxy", &["n1"], json!({}))["TaskTemplate"]["Networks"] = public;
    add(&mut cluster, "alone", &["n1"], json!({}));
    let mut plan = plan(&cluster);
    assert_eq!(plan.groups(), ["blog", "shop"]);
    let networks = ["db", "web", "alone"].map(|name| spec(&plan, name).networks.keys().cloned().collect::<String>());
    assert_eq!(networks, ["stack", "public", "alone-only"]);
    assert_eq!(plan.stacks[1].needs.networks.iter().map(|network| &network.name).collect::<Vec<_>>(), ["public"]);
    assert_eq!(plan.select(&["shop".to_owned()]), Ok(()));
    assert_eq!(plan.stacks.iter().map(|stack| &stack.name).collect::<Vec<_>>(), ["shop", "standalone"]);
}

#[test]
fn constraints_on_swarms_nodes_select_the_same_machines() {
    let mut cluster = cluster();
    let swarms = json!(["node.id == n2", "node.hostname != node3", "node.role == worker"]);
    add(&mut cluster, "shop_web", &["n2"], json!({}))["TaskTemplate"]["Placement"]["Constraints"] = swarms;
    let bind = json!({"Mounts": [{"Type": "bind", "Source": "/srv", "Target": "/srv"}]});
    add(&mut cluster, "shop_files", &["n2", "n3"], bind);
    let plan = plan(&cluster);
    assert_eq!(constraints(&plan, "web"), ["node.hostname==h2", "node.hostname!=h3", "node.role==worker"]);
    assert_eq!(constraints(&plan, "files"), ["node.labels.swarm.service.shop_files==true"]);
    let labelled = |key| plan.stacks[0].needs.labels.values().map(|all| all.contains_key(key)).collect::<Vec<_>>();
    assert_eq!(labelled("swarm.service.shop_files"), [false, true, true]);
    assert_eq!([labelled("swarm.id"), labelled("swarm.hostname")], [[false, true, false], [false, false, true]]);
    let roles = plan.stacks[0].needs.labels.values().filter_map(|all| all["swarm.manager"].as_deref());
    assert_eq!(roles.collect::<Vec<_>>(), ["true", "false", "false"]);
}

#[test]
fn volumes_are_adopted_where_the_task_runs_and_never_mixed() {
    let mut single = cluster();
    add(&mut single, "shop_db", &["n2"], volumes());
    let stack = &plan(&single).stacks[0];
    assert_eq!((stack.services[0].kind, &stack.blockers), (Kind::Stateful, &vec![]));
    assert_eq!(stack.needs.volumes, [("h2".to_owned(), "shop_data".to_owned())].into());
    assert_eq!(stack.needs.hosts["h2"].replicas["shop_db.1"], "shop-db-1");

    let mut spread = cluster();
    add(&mut spread, "shop_db", &["n2", "n3"], volumes());
    assert!(plan(&spread).blockers()[0].contains("h2, h3 each have their own data in volume shop_data"));
    assert_eq!(Plan::new(Context { swarm: &spread.0, fleet: None }, &[]).blockers().len(), 1);
    spread.0.services[0].spec["Mode"] = json!({"Global": {}});
    let stack = &plan(&spread).stacks[0];
    assert_eq!((stack.blockers.len(), stack.needs.volumes.len()), (0, 0));
    assert_eq!(stack.needs.hosts["h3"].replicas["shop_db.2"], "shop-db-0");
}

#[test]
fn a_finished_job_does_not_run_again_and_its_secret_must_be_supplied() {
    let mut cluster = cluster();
    let secrets = json!({"Secrets": [{"SecretName": "token", "SecretID": "s1", "File": {"Name": "token", "UID": "0", "GID": "0", "Mode": 292}}]});
    add(&mut cluster, "shop_migrate", &["n1"], secrets)["Mode"] =
        json!({"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}});
    cluster.0.secrets.push(json!({"Spec": {"Name": "token"}}));
    assert!(plan(&cluster).blockers()[0].contains("a job that is running"));
    cluster.0.tasks[0].status = json!({"State": "complete"});
    let blocked = plan(&cluster);
    assert!(blocked.blockers()[0].contains("remuda secret create token"), "{blocked:?}");
    assert_eq!(blocked.unreadable_secrets, ["token"]);
    cluster.1.secrets.insert("token".to_owned());
    let ready = plan(&cluster);
    assert_eq!((ready.stacks[0].services[0].kind, spec(&ready, "migrate").start_on_create), (Kind::Finished, false));
    assert_eq!(ready.blockers(), [""; 0]);
}

#[test]
fn a_failed_job_blocks_and_so_does_a_role_on_an_old_server() {
    let mut cluster = cluster();
    add(&mut cluster, "shop_job", &["n1"], json!({}))["Mode"] = json!({"ReplicatedJob": {}});
    add(&mut cluster, "shop_web", &["n1"], json!({}))["TaskTemplate"]["Placement"]["Constraints"] =
        json!(["node.role == manager"]);
    cluster.0.tasks[0].status = json!({"State": "complete", "Timestamp": "2026-01-01T00:00:00Z"});
    let status = json!({"State": "rejected", "Timestamp": "2026-01-02T00:00:00Z"});
    cluster.0.tasks.push(Task { status, ..cluster.0.tasks[0].clone() });
    cluster.1.ignores_swarm_roles = true;
    let blockers = plan(&cluster).blockers();
    assert!(matches!(&blockers[..], [job, web] if job.contains("failed") && web.contains("too old")), "{blockers:?}");
}

#[test]
fn a_service_that_has_not_converged_or_lacks_an_agent_blocks_its_stack() {
    let mut cluster = cluster();
    add(&mut cluster, "shop_web", &["n3"], json!({}))["Mode"]["Replicated"]["Replicas"] = 2.into();
    cluster.1.nodes.remove("n3");
    let blockers = plan(&cluster).blockers().join("\n");
    assert!(
        blockers.contains("1 of 2 tasks are running") && blockers.contains("node node3 has no agent"),
        "{blockers}"
    );
}

#[test]
fn an_undo_pins_the_task_to_its_data_and_refuses_if_that_has_moved() {
    let mut cluster = cluster();
    add(&mut cluster, "shop_db", &["n2"], volumes());
    let before = plan(&cluster);
    let record = Record { phase: Phase::Imported, ..before.stacks[0].services[0].record.clone() };
    record.write(&mut cluster.0.services[0].spec);
    record::park(&mut cluster.0.services[0].spec);
    cluster.0.tasks.clear();
    assert_eq!(plan(&cluster).stacks[0].spec, before.stacks[0].spec);

    let mut reasons = |host: &str, id: &str| {
        let volume = json!({
            "name": "shop_data", "stack": "shop", "driver": "local", "external": false, "id": id, "host": host,
            "state": VolumeState::Present, "stored_on": [], "also_found_on": [], "used_by": [],
        });
        cluster.1.volumes.insert("shop_data".to_owned(), from_value(volume).unwrap());
        cluster.1.nodes.get_mut("n2").unwrap().1.replica_volumes = vec!["shop_db.1".to_owned()];
        undo::other_data(Context { swarm: &cluster.0, fleet: Some(&cluster.1) }, &plan(&cluster).stacks[0].services[0])
    };
    assert_eq!(reasons("h2", ""), [""; 0]);
    assert_eq!(reasons("h3", ""), ["shop_db: volume shop_data has moved from h2 to h3"]);
    assert_eq!(reasons("h2", "restored"), ["shop_db: the data of volume shop_data on h2 was replaced or is missing"]);

    let spec = &mut cluster.0.services[0].spec;
    record.restore(spec, &["n1", "n2", "n3"]);
    assert_eq!(spec["TaskTemplate"]["Placement"]["Constraints"], json!(["node.id==n2"]));
    assert_eq!(spec["TaskTemplate"]["ContainerSpec"]["Mounts"][1]["Source"], "shop_db.1");
    assert_eq!(spec["Mode"]["Replicated"]["Replicas"], 1);
}

#[test]
fn each_replica_must_start_on_the_host_of_its_anonymous_volume() {
    let mut cluster = cluster();
    let anonymous = json!({"Mounts": [{"Type": "volume", "Target": "/data"}]});
    add(&mut cluster, "shop_db", &["n2", "n3"], anonymous.clone());
    add(&mut cluster, "shop_queue", &["n2"], anonymous);
    let plan = plan(&cluster);
    assert_eq!(constraints(&plan, "db"), ["node.labels.swarm.service.shop_db==true"]);
    assert_eq!(constraints(&plan, "queue"), ["node.hostname==h2"]);

    let mut left_behind = |hosts: [&str; 2], volumes: [&str; 2]| {
        let container = |(host, number): (&str, u32)| -> Container {
            let container = json!({
                "name": format!("shop-db-{number}"), "stack": "shop", "service": "db", "host": host,
                "state": "running", "health": "healthy", "restarts": 0, "created": "",
            });
            from_value(container).unwrap()
        };
        cluster.1.containers = hosts.into_iter().zip(1..).map(container).collect();
        for (node, volume) in ["n2", "n3"].into_iter().zip(volumes) {
            cluster.1.nodes.get_mut(node).unwrap().1.replica_volumes = vec![volume.to_owned()];
        }
        data::left_behind(Context { swarm: &cluster.0, fleet: Some(&cluster.1) }, &plan.stacks[0].services[0])
    };
    assert_eq!(left_behind(["h2", "h3"], ["shop_db.1", "shop_db.2"]), [""; 0]);
    assert_eq!(left_behind(["h3", "h2"], ["shop_db.1", "shop_db.2"]).len(), 2);
    assert_eq!(
        left_behind(["h2", "h3"], ["shop_db.1", "stale"]),
        ["shop_db: replica 2 lacks its data at /data, which is in volume shop_db.2 on h3"]
    );
}

#[test]
fn a_host_name_in_a_mount_source_must_stay_the_same() {
    let mut cluster = cluster();
    let mounts = json!({"Mounts": [{"Type": "volume", "Source": "data-{{.Node.Hostname}}", "Target": "/data"}]});
    add(&mut cluster, "shop_db", &["n2"], mounts);
    let blockers = plan(&cluster).blockers().join("\n");
    assert!(blockers.contains("node node2 is host h2"), "{blockers}");
    let unchecked = Plan::new(Context { swarm: &cluster.0, fleet: None }, &[]);
    assert!(unchecked.stacks[0].differences.iter().any(|line| line.contains("same names")), "{unchecked:?}");
    assert_eq!(unchecked.blockers(), [""; 0]);
    cluster.1.nodes.get_mut("n2").unwrap().0.name = "node2".to_owned();
    assert_eq!(plan(&cluster).blockers(), [""; 0]);
}

/// A database on n2 whose record is in `phase`. Swarm still runs it.
fn recorded_database(phase: Phase) -> (Snapshot, Fleet) {
    let mut cluster = cluster();
    add(&mut cluster, "shop_db", &["n2"], volumes());
    let record = Record { phase, ..plan(&cluster).stacks[0].services[0].record.clone() };
    record.write(&mut cluster.0.services[0].spec);
    cluster
}

/// What `check` finds if the fleet's copy of the database is in `state`.
fn undo_reasons(
    cluster: &mut (Snapshot, Fleet),
    state: Option<ServiceState>,
    check: fn(Context, &Member) -> Vec<String>,
) -> Vec<String> {
    let service = |state: ServiceState| -> Service {
        let service = json!({
            "name": "db", "stack": "shop", "kind": "", "ports": [], "desired": 1, "running": 0, "healthy": 0,
            "state": state, "generation": 1,
        });
        from_value(service).unwrap()
    };
    cluster.1.services = state.into_iter().map(service).collect();
    check(Context { swarm: &cluster.0, fleet: Some(&cluster.1) }, &plan(cluster).stacks[0].services[0])
}

#[test]
fn a_resumed_undo_checks_the_data_until_the_service_is_removed() {
    let mut cluster = recorded_database(Phase::Undoing);
    record::park(&mut cluster.0.services[0].spec);
    let states = [Some(ServiceState::Active), Some(ServiceState::Inactive), Some(ServiceState::Removing), None];
    let refuses = states.map(|state| !undo_reasons(&mut cluster, state, undo::other_data).is_empty());
    assert_eq!(refuses, [true, true, false, false]);
}

#[test]
fn an_undo_needs_no_agent_if_the_service_has_not_left_swarm() {
    let mut cluster = recorded_database(Phase::Importing);
    cluster.1.nodes.remove("n2");
    let states = [None, Some(ServiceState::Inactive), Some(ServiceState::Active)];
    assert_eq!(states.map(|state| undo_reasons(&mut cluster, state, undo::unreachable).len()), [0, 0, 1]);
    record::park(&mut cluster.0.services[0].spec);
    assert_eq!(states.map(|state| undo_reasons(&mut cluster, state, undo::unreachable).len()), [1, 1, 1]);
}

#[test]
fn the_plan_says_that_an_existing_secret_is_compared_later() {
    let mut cluster = cluster();
    let secrets = json!({"Secrets": [{"SecretName": "token", "SecretID": "s1", "File": {"Name": "token", "UID": "0", "GID": "0", "Mode": 292}}]});
    add(&mut cluster, "shop_web", &["n1"], secrets);
    cluster.0.secrets.push(json!({"Spec": {"Name": "token"}}));
    let is_noted = |plan: &Plan| plan.stacks[0].differences.iter().any(|line| line.contains("compares the content"));
    assert!(!is_noted(&plan(&cluster)));
    cluster.1.secrets.insert("token".to_owned());
    let plan = plan(&cluster);
    assert!(is_noted(&plan) && plan.blockers().is_empty(), "{plan:?}");
}
