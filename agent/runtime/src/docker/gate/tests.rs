use std::process::{Command, Output, Stdio};
use std::time::Duration;

use remuda_api::engine::Mount;

use super::*;
use crate::docker::tests::{owner, spec};

const POLL: Duration = Duration::from_millis(1);

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

fn wrapped(spec: &UnitSpec, entrypoint: &str, command: &str) -> Result<ContainerCreateBody, String> {
    let list = |text| Some(words(text)).filter(|words| !words.is_empty());
    let image = ImageConfig { entrypoint: list(entrypoint), cmd: list(command), ..ImageConfig::default() };
    let mut body = crate::docker::body::unit(spec, &owner());
    wrap(&mut body, spec, image, Path::new("/run/x")).map(|()| body)
}

#[test]
fn the_gate_executes_what_docker_would_have() {
    let argv = |entrypoint: &[&str], command: &str, clears: bool, of_image: [&str; 2]| {
        let entrypoint = entrypoint.iter().map(|word| (*word).to_owned()).collect();
        let mut spec = UnitSpec { entrypoint, command: words(command), ..spec() };
        spec.engine.clear_entrypoint = clears;
        let body = wrapped(&spec, of_image[0], of_image[1]).ok()?;
        Some([body.entrypoint?, body.cmd?].concat().join(" ").replace(PATH, "gate"))
    };
    assert_eq!(argv(&[], "", false, ["e", "c"]).as_deref(), Some("gate e c"));
    assert_eq!(argv(&[], "own", false, ["e", "c"]).as_deref(), Some("gate e own"));
    assert_eq!(argv(&["own"], "", false, ["e", "c"]).as_deref(), Some("gate own"));
    assert_eq!(argv(&[], "", true, ["e", "c"]).as_deref(), Some("gate c"));
    assert_eq!(argv(&[""], "own", false, ["e", "c"]).as_deref(), Some("gate own"));
    assert_eq!(argv(&[], "", false, ["", ""]), None);
}

#[test]
fn a_file_that_the_service_mounts_is_not_mounted_twice() {
    let mut spec = spec();
    spec.engine.read_only = true;
    spec.engine.mounts = vec![Mount { kind: "tmpfs".into(), target: "/etc/hosts".into(), ..Mount::default() }];
    let binds = wrapped(&spec, "e", "").ok().and_then(|body| body.host_config?.binds);
    assert_eq!(binds, Some(words("/run/x/resolv.conf:/etc/resolv.conf:ro,z /run/x/gate:/dev/remuda-gate:ro,z")));
}

#[test]
fn a_container_that_the_gate_could_change_keeps_its_holder() {
    let changes: [fn(&mut UnitSpec); 7] = [
        |spec| spec.needs_holder = true,
        |spec| spec.network_mode = "host".into(),
        |spec| spec.engine.oci_runtime = "runsc".into(),
        |spec| spec.engine.security_opt = words("apparmor=own"),
        |spec| spec.engine.dns = words("192.0.2.53"),
        |spec| spec.engine.extra_hosts = words("db:nowhere"),
        |spec| spec.engine.mounts = vec![Mount { target: "/dev/".into(), ..Mount::default() }],
    ];
    assert!(suits_unit(&spec()));
    for (index, change) in changes.into_iter().enumerate() {
        let mut spec = spec();
        change(&mut spec);
        assert!(!suits_unit(&spec), "change {index}");
    }
    let engine = |runtime: &str, option: &str| {
        let (default_runtime, security_options) = (Some(runtime.to_owned()), Some(words(option)));
        suits_engine(&SystemInfo { default_runtime, security_options, ..SystemInfo::default() })
    };
    assert_eq!(
        [engine("runc", "name=seccomp"), engine("kata", ""), engine("runc", "name=userns")],
        [true, false, false]
    );
}

/// Runs the real gate until it ends.
fn through_gate(command: &[&str]) -> Output {
    let folder = tempfile::tempdir().unwrap();
    files::write(&spec(), "", folder.path()).unwrap();
    let path = folder.path().join("remuda-gate");
    std::fs::rename(folder.path().join("gate"), &path).unwrap();
    let mut gate = Command::new(path);
    gate.args(command).env("PATH", "/nowhere::/usr/bin:/bin").stdout(Stdio::piped()).stderr(Stdio::piped());
    // A process that another test forks can briefly hold the new file open for writing.
    let child = (0..1000).find_map(|_| gate.spawn().inspect_err(|_| std::thread::sleep(POLL)).ok()).unwrap();
    // `spawn` returns a moment before the kernel renames the process.
    assert!((0..5000).any(|_| {
        std::thread::sleep(POLL);
        process::is_waiting(child.id())
    }));
    while process::release(child.id()) {
        std::thread::sleep(POLL);
    }
    child.wait_with_output().unwrap()
}

#[test]
fn the_gate_finds_the_program_restores_the_signal_mask_and_explains_a_failure() {
    // The mask is inherited, and a parent such as perf blocks signals.
    let mask = Command::new("grep").args(["SigBlk", "/proc/self/status"]).output().unwrap().stdout;
    assert!(mask.starts_with(b"SigBlk:"));
    assert_eq!(through_gate(&["grep", "SigBlk", "/proc/self/status"]).stdout, mask);
    for (command, code, reason) in [
        ("no-such-program", 127, "executable file not found in $PATH"),
        ("/no/such/program", 127, "no such file or directory"),
        ("/etc/passwd", 126, "permission denied"),
    ] {
        let output = through_gate(&[command]);
        assert_eq!(output.status.code(), Some(code));
        assert_eq!(String::from_utf8_lossy(&output.stderr), format!("exec: \"{command}\": {reason}\n"));
    }
}

#[test]
fn a_gate_that_does_not_have_its_name_yet_is_waiting() {
    let folder = tempfile::tempdir().unwrap();
    let [written, program, link] = ["gate", "remuda-gate", "crun"].map(|name| folder.path().join(name));
    files::write(&spec(), "", folder.path()).unwrap();
    std::fs::rename(written, &program).unwrap();
    // The kernel names the process after the link.
    std::os::unix::fs::symlink(program, &link).unwrap();
    let spawn = || Command::new(&link).arg("true").spawn().inspect_err(|_| std::thread::sleep(POLL)).ok();
    let mut child = (0..1000).find_map(|_| spawn()).unwrap();
    let is_named = (0..5000).any(|_| {
        std::thread::sleep(POLL);
        std::fs::read_to_string(format!("/proc/{}/comm", child.id())).is_ok_and(|name| name == "crun\n")
    });
    let is_waiting = process::is_waiting(child.id());
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(is_named && is_waiting);
}
