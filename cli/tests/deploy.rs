//! Files below deploy/ and vagrant/, held against strict readings of what they are written for. What is started for
//! real is in deploy/test.sh and tests/tests/package.

mod common;

use std::path::PathBuf;
use std::process::Command;

use serde::de::DeserializeOwned;
use serde_json::Value;

use common::Folder;

fn file(path: &str) -> (PathBuf, String) {
    let path = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).join(path);
    let text = std::fs::read_to_string(&path).expect("read");
    (path, text)
}

fn yaml<T: DeserializeOwned>(text: &str) -> T {
    serde_saphyr::from_str(text).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

/// The `kubernetes` test group runs the manifest on a cluster.
#[test]
fn the_daemon_set_has_valid_arguments_and_pulls_no_image() {
    let (_, text) = file("deploy/kubernetes/remuda.yaml");
    let set: Value = yaml(text.split("\n---\n").find(|part| part.contains("kind: DaemonSet")).expect("a DaemonSet"));
    let agent = &set["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(agent["image"], concat!("localhost/remuda:", env!("CARGO_PKG_VERSION")));
    assert_eq!(agent["imagePullPolicy"], "Never");
    let args = agent["args"].as_array().expect("arguments").iter().filter_map(Value::as_str);
    is_taken_by_remuda(args.map(str::to_owned));
}

/// The command line parses: it ends with the help it asks for.
fn is_taken_by_remuda(words: impl Iterator<Item = String>) {
    let words: Vec<String> = words.chain(["--help".to_owned()]).collect();
    let said = common::remuda(&words.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(said.code, 0, "{words:?}: {}", said.err);
}

#[test]
fn the_swarm_file_runs_one_agent_on_every_node() {
    let (_, text) = file("deploy/agent-global.yml");
    let stack: Value = yaml(&text);
    let agent = &stack["services"]["agent"];
    assert_eq!(agent["deploy"]["mode"], "global");
    let script = agent["command"][0].as_str().expect("a script");
    for needed in
        ["--privileged", "--network host", "--pid host", "/sys/fs/bpf:/sys/fs/bpf", "/sys/fs/cgroup:/sys/fs/cgroup"]
    {
        assert!(script.contains(needed), "{needed} is missing");
    }
    let options =
        script.split("\"$$REMUDA_IMAGE\" ").nth(1).and_then(|rest| rest.split(" $$REMUDA_AGENT_OPTIONS").next());
    let words = options.expect("the agent's words").replace("\"$$REMUDA_SERVER\"", "h1");
    is_taken_by_remuda(words.split_whitespace().map(String::from));
    let secret = agent["secrets"][0].as_str().expect("a secret");
    assert_eq!(stack["secrets"][secret]["external"], true);
    assert!(script.contains(&format!("/run/secrets/{secret}")));
}

#[test]
fn units_keep_containers_alive_and_their_loops_watched() {
    for (name, role) in [("remuda-server.service", "server"), ("remuda-agent.service", "agent")] {
        let (path, text) = file(&format!("deploy/systemd/{name}"));
        for line in ["Type=notify", "KillMode=process", "Restart=always", "LimitMEMLOCK=infinity", "Delegate=yes"] {
            assert!(text.lines().any(|held| held == line), "{name} lacks {line}");
        }
        assert!(text.lines().any(|line| line.starts_with("WatchdogSec=")));
        assert!(text.contains("\nOOMScoreAdjust=-500\nCPUWeight=1000\n"), "{name}");
        let start =
            text.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/local/bin/remuda ")).expect("ExecStart");
        assert!(start.starts_with(role), "{start}");
        verify(&path, &text);
    }
}

/// systemd's own reading, with the program where it is now.
fn verify(path: &std::path::Path, text: &str) {
    let folder = Folder::new();
    let name = path.file_name().and_then(|name| name.to_str()).expect("a name");
    let text = text.replace("/usr/local/bin/remuda", env!("CARGO_BIN_EXE_remuda"));
    let unit = folder.file(name, text);
    match Command::new("systemd-analyze").args(["verify", "--man=no", &unit]).output() {
        // It also reads what the unit wants; only words about ours count.
        Ok(said) => {
            let said = String::from_utf8_lossy(&said.stderr).into_owned();
            assert!(!said.lines().any(|line| line.contains(name)), "{said}");
        }
        Err(error) => remuda_lab::skip(&format!("systemd-analyze: {error}")),
    }
}

#[test]
fn scripts_are_scripts() {
    for path in ["vagrant/provision.sh", "tests/tests/package/boot.sh", "deploy/test.sh", "deploy/debian/common.sh"] {
        let (path, text) = file(path);
        let shell = if text.starts_with("#!/bin/sh\n") { "sh" } else { "bash" };
        let said = Command::new(shell).arg("-n").arg(&path).output().expect("a shell");
        assert!(said.status.success(), "{}", String::from_utf8_lossy(&said.stderr));
    }
}

#[test]
fn the_vagrantfile_is_taken_by_vagrant() {
    let (path, _) = file("vagrant/Vagrantfile");
    let folder = Folder::new();
    let said = Command::new("vagrant")
        .args(["validate", "--ignore-provider"])
        .current_dir(path.parent().expect("a folder"))
        .env("VAGRANT_HOME", folder.path())
        .output();
    match said {
        Ok(said) => assert!(said.status.success(), "{}", String::from_utf8_lossy(&said.stderr)),
        Err(error) => remuda_lab::skip(&format!("vagrant is not installed: {error}")),
    }
}
