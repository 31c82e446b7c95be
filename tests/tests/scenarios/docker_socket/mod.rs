//! The read-only Docker socket in real containers.

mod corpus;
pub(crate) mod support;
mod tools;

use remuda_lab::wait_for;
use remuda_tests::stack::{Fleet, text};
use serde_json::Value;

use self::support::{LIMIT, deploy, request, running};
use crate::diagnosis::Diagnosis;

const SOCKET: &str = "/var/run/docker.sock";
/// The requests that the Swarm visualizer repeats.
const VISUALIZER: [&str; 3] = ["/nodes", "/services", "/tasks"];

const STACK: &str = "services:
  viewer:
    image: localhost/app
    read_only: true
    user: '1234'
    environment: {PASSWORD: hunter2}
    volumes: ['/var/run/docker.sock:/var/run/docker.sock']
    deploy: {placement: {constraints: [node.role==manager]}}
  manager:
    image: localhost/app
    x-remuda: {docker_socket: engine}
";

fn get(container: &Value, target: &str) -> Value {
    let (status, body) =
        wait_for(target, LIMIT, || request(&container["pid"], SOCKET, "GET", target).map(Some)).unwrap();
    assert!(status == 200 && !body.contains("hunter2"), "{target}: {status} {body}");
    serde_json::from_str(&body).unwrap()
}

fn check_visualizer(container: &Value) {
    let [nodes, services, tasks] = VISUALIZER.map(|target| get(container, target));
    let tasks: Vec<_> = tasks.as_array().unwrap().iter().filter(|task| task["DesiredState"] == "running").collect();
    let node = &nodes[0];
    assert_eq!(node["Description"]["Platform"]["OS"], "linux", "{node}");
    assert_eq!((text(&node["Description"], "Hostname"), text(&node["Spec"], "Role")), ("h1", "manager"), "{node}");
    assert!(node["Description"]["Resources"]["MemoryBytes"].as_u64() > Some(0), "{node}");
    assert_eq!(tasks.len(), 2, "{tasks:?}");
    for task in tasks {
        assert!(services.as_array().unwrap().iter().any(|service| service["ID"] == task["ServiceID"]), "{task}");
        assert_eq!((&task["NodeID"], text(&task["Status"], "State")), (&node["ID"], "running"), "{task}");
        assert!(task["Status"]["ContainerStatus"]["ContainerID"].is_string(), "{task}");
        assert!(text(&task["Spec"]["ContainerSpec"], "Image").starts_with("localhost/app"), "{task}");
    }
}

#[test]
fn the_socket_is_read_only_and_survives_agent_restarts() {
    let Some(fleet) = Fleet::with_docker("socket", 1).unwrap() else { return };
    let mut diagnosis = Diagnosis(fleet);
    let fleet = &mut diagnosis.0;
    fleet.lab.load_image("localhost/app", 80).unwrap();
    fleet.remuda(&["env", "set", "docker_socket=read-only"]).unwrap();
    let warnings = deploy(fleet, "tools", STACK);
    assert!(warnings.contains("service viewer receives the read-only Swarm API"), "{warnings}");
    let (viewer, manager) = (running(fleet, "viewer").remove(0), running(fleet, "manager").remove(0));
    check_visualizer(&viewer);
    assert_eq!(request(&viewer["pid"], SOCKET, "POST", "/v1.44/services/create").unwrap().0, 403);
    assert!(get(&manager, "/containers/json").to_string().contains("/tools-viewer-1"), "the engine lists containers");

    let mounts =
        || std::fs::read_to_string(format!("/proc/{}/mountinfo", viewer["pid"])).unwrap().matches(SOCKET).count();
    for _ in 0..remuda_tests::size::short_or_full(1, 2) {
        fleet.lab.kill("h1").unwrap();
        fleet.lab.start("h1").unwrap();
        check_visualizer(&viewer);
        assert_eq!(mounts(), 1);
    }
    assert_eq!(running(fleet, "viewer")[0]["pid"], viewer["pid"]);

    fleet.lab.engine("h1").unwrap().docker(&["kill", "tools-viewer-1"]).unwrap();
    let is_new = |container: &Value| container["pid"].is_u64() && container["pid"] != viewer["pid"];
    let restarted = wait_for("the viewer restarts", LIMIT, || Ok(running(fleet, "viewer").into_iter().find(is_new)));
    assert!(get(&restarted.unwrap(), "/services").is_array());
}
