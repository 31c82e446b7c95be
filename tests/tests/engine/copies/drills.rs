//! Restore drills on a copy.

use std::os::unix::net::UnixListener;
use std::path::Path;

use anyhow::Result;
use remuda_api::assignment::{Blob, Container, File};
use remuda_api::engine::{EngineSpec, Mount};
use remuda_api::health::{HealthCheck, HealthCommand};
use remuda_api::volume::drill::Drill;
use remuda_api::volume::task::Work;
use remuda_lab::wait_for;
use remuda_tests::engine::Options;
use remuda_tests::image::BUSYBOX;

use super::rig::{Rig, assert_fails, shell, snapshot};
use crate::host::{LIMIT, words};

const CHECKED: &str = "localhost/drilled:1";
const IDLE: &str = "exec sleep 1000";

fn mount(kind: &str, source: &str, target: &str, read_only: bool) -> Mount {
    Mount { kind: kind.into(), source: source.into(), target: target.into(), read_only, ..Mount::default() }
}

/// A drill of the volume `data` in the copy `c`, with a secret and a second volume that the copy lacks.
fn drill(script: &str, edit: impl FnOnce(&mut Drill)) -> Work {
    let mounts = vec![mount("volume", "data", "/data", false), mount("volume", "other", "/other", false)];
    let mut drill = Drill::default();
    drill.container = Container {
        name: "shop-db-1".into(),
        service: "db".into(),
        network_mode: "host".into(),
        image: BUSYBOX.into(),
        command: words(&["sh", "-c", script]),
        environment: words(&["ROLE=primary"]),
        engine: Some(EngineSpec { mounts, privileged: true, pid_mode: "host".into(), ..EngineSpec::default() }),
        files: vec![File { blob: "secret/pw@1".into(), target: "/run/secrets/pw".into(), mode: 0o444, uid: 0, gid: 0 }],
        ..Container::default()
    };
    drill.blobs = vec![Blob { id: "secret/pw@1".into(), content: b"hunter2".to_vec() }];
    (drill.volumes, drill.timeout_ms) = (words(&["data"]), 60_000);
    edit(&mut drill);
    Work::Drill { copy: "c".into(), drill: Box::new(drill) }
}

fn sh(script: &str) -> Vec<String> {
    words(&["sh", "-exc", script])
}

/// The containers, anonymous volumes and secrets of drills.
fn leftovers(rig: &Rig) -> Result<Vec<String>> {
    let containers = rig.engine.docker(&["ps", "--all", "--quiet", "--filter", "label=io.remuda.drill"])?;
    let volumes = rig.engine.docker(&["volume", "ls", "--quiet"])?;
    let secrets = Some(format!("/run/remuda/drill-f1-{}", rig.host.node_id)).filter(|path| Path::new(path).exists());
    let anonymous = volumes.lines().filter(|name| name.len() == 64);
    Ok(containers.lines().chain(anonymous).map(String::from).chain(secrets).collect())
}

async fn assert_isolated(rig: &Rig) -> Result<()> {
    let host = rig.data("other");
    shell(&host, "mkdir conf live sockets; echo x >conf/a; echo x >live/a; echo x >file")?;
    let _socket = UnixListener::bind(host.join("sockets/s"))?;
    let bind =
        |name: &str, read_only| mount("bind", &host.join(name).to_string_lossy(), &format!("/{name}"), read_only);
    let script = r#"test -e /ready; test "$(cat /data/dir/row /run/secrets/pw) $ROLE $(hostname)" = "1hunter2 primary shop-db-1"
        test -e /conf/a; test -e /file; test ! -e /live/a; test ! -e /sockets/s; test ! -e /other/file; test ! -e /s
        test -z "$(touch /file /conf/a 2>&1 | grep -c Read-only | grep -v 2)"; test ! -e /dev/kmsg; test ! -e /sys/class/net/eth0
        grep -q sleep /proc/1/cmdline; grep -q '127.0.0.1.*shop-db-1' /etc/hosts; touch /data/new /other/new /live/new"#;
    let isolated = drill("sleep 0.2; touch /ready; exec sleep 1000", |drill| {
        let mounts = &mut drill.container.engine.get_or_insert_default().mounts;
        mounts.extend([bind("conf", true), bind("live", false), bind("sockets", true), bind("file", false)]);
        mounts.push(Mount { target: "/s".into(), ..bind("sockets/s", false) });
        drill.container.health_command = Some(HealthCommand::new(sh("grep -q sleep /proc/1/comm")));
        drill.command = sh(script);
    });
    rig.run(isolated).await?;
    let written = [rig.copy("c", "data")?, rig.data("data"), host.clone(), host.join("live")];
    assert_eq!(written.map(|directory| directory.join("new").exists()), [true, false, false, false]);
    Ok(())
}

async fn assert_verdicts(rig: &Rig) -> Result<()> {
    rig.engine.import(CHECKED, &["HEALTHCHECK --interval=1h CMD test -e /data/dir/row"])?;
    let with_command = |script: &'static str| move |drill: &mut Drill| drill.command = sh(script);
    rig.run(drill("sleep 0.3; touch /ready; exec sleep 1000", with_command("test -e /ready"))).await?;
    let http = HealthCheck { port: 80, request_line: Some("GET /row HTTP/1.0".into()), ..HealthCheck::default() };
    rig.run(drill("exec httpd -f -h /data/dir", |drill| drill.health_check = Some(http.clone()))).await?;
    let closed = drill(IDLE, |drill| (drill.health_check, drill.timeout_ms) = (Some(http), 1000));
    assert_fails(rig.run(closed).await, "did not pass within 1s: the health check");
    let corrupt =
        drill(IDLE, |drill| (drill.container.image, drill.command) = (CHECKED.into(), sh("echo torn; exit 2")));
    let error = format!("{:#}", rig.run(corrupt).await.unwrap_err());
    assert!(
        error.starts_with("sh exited with code 2") && error.contains("torn") && error.contains("/other"),
        "{error}"
    );
    assert_fails(rig.run(drill("echo bad page; exit 3", with_command("false"))).await, "exited with code 3: bad page");
    assert_fails(rig.run(drill(IDLE, |_| {})).await, "neither the service nor its image has a health check");
    assert_fails(rig.run(drill(IDLE, |drill| drill.volumes.insert(0, "empty".into()))).await, "volume empty is empty");
    assert_fails(rig.run(drill(IDLE, |drill| drill.blobs.clear())).await, "/run/secrets/pw");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drill_tests_an_isolated_container_and_leaves_nothing_behind() -> Result<()> {
    let mut rig = Rig::start(Options::default()).await?;
    let volumes =
        [rig.create("data", "mkdir dir; printf 1 >dir/row")?, rig.create("empty", "mkdir -p a/b; ln -s a c")?];
    rig.create("other", "true")?;
    rig.run(snapshot("c", &volumes, &[], 30_000)).await?;
    assert_isolated(&rig).await?;
    assert_verdicts(&rig).await?;
    assert_eq!(leftovers(&rig)?, [""; 0]);

    let started = rig.copy("c", "data")?.join("started");
    let endless = drill("touch /data/started; exec sleep 1000", |drill| drill.command = sh("sleep 1000"));
    let id = rig.assign(&endless);
    wait_for("the container runs", LIMIT, || Ok(std::fs::remove_file(&started).ok()))?;
    assert!(rig.runtimes.observe().await.is_empty());
    rig.cancel(&id);
    // The next task on the copy waits for the cancelled one.
    assert_fails(rig.run(drill(IDLE, |drill| drill.volumes.clear())).await, "names no volume");
    assert_eq!(leftovers(&rig)?, [""; 0]);

    rig.crash(&endless, || started.exists().then_some(())).await?;
    assert_eq!(leftovers(&rig)?.len(), 3);
    rig.host.runtimes().await?;
    assert_eq!(leftovers(&rig)?, [""; 0]);
    Ok(())
}
