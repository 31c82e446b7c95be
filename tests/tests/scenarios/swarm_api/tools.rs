//! Docker's Python SDK and Ansible.

use std::path::PathBuf;

use remuda_tests::stack::Fleet;

use super::{Docker, load_busybox};

fn in_checkout(path: &str) -> String {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..").join(path).display().to_string()
}

fn succeeds(docker: &Docker, argv: &[&str]) -> String {
    // Ansible keeps its files below the home directory.
    let output = docker.command(argv).env("HOME", docker.socket.parent().unwrap()).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{argv:?}:\n{text}");
    text
}

#[test]
fn the_python_sdk_gets_the_same_answers_as_from_swarm() {
    let Some(fleet) = Fleet::with_docker("docker-sdk", 1).unwrap() else { return };
    let swarm = fleet.lab.engine("h1").unwrap().without_live_restore();
    swarm.stop().and_then(|()| swarm.start()).unwrap();
    load_busybox(&fleet);
    let address = &fleet.lab.state.hosts[0].underlay_ip;
    swarm.docker(&["swarm", "init", "--advertise-addr", address, "--data-path-port", "4790"]).unwrap();
    let docker = Docker::start(&fleet);
    let script = in_checkout("tests/tests/scenarios/swarm_api/compare_with_swarm.py");
    let guide = in_checkout("docs/guides/migrate/docker-api.md");
    println!("{}", succeeds(&docker, &["/usr/bin/python3", &script, &swarm.url(), &docker.url(), &guide]));
}

#[test]
#[ignore = "needs --full"]
fn the_second_run_of_an_ansible_playbook_changes_nothing() {
    let Some(fleet) = Fleet::with_docker("docker-ansible", 1).unwrap() else { return };
    load_busybox(&fleet);
    let docker = Docker::start(&fleet);
    let playbook = in_checkout("tests/tests/scenarios/swarm_api/playbook.yml");
    let changed_tasks = |replicas: u32| {
        let variables = format!(r#"{{"replicas": {replicas}, "socket": "{}"}}"#, docker.url());
        let output = succeeds(&docker, &["ansible-playbook", "--diff", "--extra-vars", &variables, &playbook]);
        (output.matches("\nchanged: [").count(), output)
    };
    assert_eq!(changed_tasks(2).0, 6);
    fleet.remuda(&["wait", "standalone/web"]).unwrap();
    let tasks = docker.running("web");
    let (count, output) = changed_tasks(2);
    assert_eq!((count, tasks.len(), docker.running("web")), (0, 2, tasks), "{output}");
    assert_eq!(docker.done("service ls -f name=agent --format {{.Mode}}"), "global");

    // Ansible notices a change by `remuda`, and scales in both directions without a restart.
    fleet.remuda(&["scale", "standalone/web=1"]).unwrap();
    let kept = docker.running("web");
    assert_eq!(changed_tasks(2).0, 1);
    assert!(docker.running("web").len() == 2 && docker.running("web").is_superset(&kept));
    assert_eq!((changed_tasks(0).0, docker.running("web").len()), (1, 0));
}
