//! Secrets and configs of containers: files in memory, for as long as the container is there.

use anyhow::{Context, Result};
use remuda_agent::action::UnitSpec;
use remuda_api::assignment::{Blob, File};
use remuda_tests::engine::{Engine, Options};

use crate::host::{Host, create, exit_of, failure_of, line, pid_of, remove, run, said, script, shared, start, stop};

const WORD: &str = "correct-horse-battery";

fn file(blob: &str, target: &str) -> File {
    File { blob: blob.into(), target: target.into(), mode: 0o444, ..File::default() }
}

fn told() -> [Blob; 2] {
    let blob = |id: &str, content: String| Blob { id: id.into(), content: content.into() };
    [blob("secret/shop_db@1", format!("{WORD}\n")), blob("config/shop_app@1", "#!/bin/sh\necho it runs\n".into())]
}

/// Folders of this host's units in memory.
fn mounted(host: &Host) -> Vec<String> {
    let table = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let points = table.lines().filter_map(|line| line.split(' ').nth(4));
    points.filter(|point| point.starts_with(&host.memory())).map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_is_found_again_after_every_restart_and_goes_with_its_container() -> Result<()> {
    let mut engine = shared().await?;
    let host = Host::of(&engine)?;
    let runtimes = host.runtimes().await?;
    runtimes.learn(&told());
    let secret = File { mode: 0o440, gid: 7, ..file("secret/shop_db@1", "/run/secrets/db") };
    let program = File { mode: 0o555, ..file("config/shop_app@1", "/etc/app/run") };
    let look = "cat /run/secrets/db; stat -c '%a %u %g' /run/secrets/db; /etc/app/run; \
                touch /run/secrets/db 2>/dev/null || echo read-only; exec sleep 1000";
    run(&runtimes, UnitSpec { files: vec![secret, program], ..script("db-1", look) }).await?;
    line(&runtimes, "db-1", "read-only").await?;
    let said: Vec<String> = crate::host::lines(&runtimes, "db-1", 0).await?.into_iter().map(|line| line.1).collect();
    assert_eq!(said, [WORD, "440 0 7", "it runs", "read-only"]);
    assert!(!engine.docker(&["inspect", "db-1"])?.contains(WORD), "the engine tells it to everybody who asks");

    // Nobody tells this agent what it holds.
    let next = host.runtimes().await?;
    stop(&next, "db-1", "KILL", 0).await?;
    exit_of(&next, "db-1").await?;
    pid_of(&start(&next, "db-1").await?)?;
    engine.terminate()?;
    engine.run()?;
    let last = host.runtimes().await?;
    stop(&last, "db-1", "KILL", 0).await?;
    exit_of(&last, "db-1").await?;
    pid_of(&start(&last, "db-1").await?)?;
    assert_eq!(mounted(&host).len(), 1);
    remove(&last, "db-1").await?;
    assert_eq!(mounted(&host), Vec::<String>::new());
    assert!(!std::path::Path::new(&host.memory()).exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_container_waits_for_a_secret_that_nobody_told_and_says_so() -> Result<()> {
    let engine = shared().await?;
    let host = Host::of(&engine)?;
    let runtimes = host.runtimes().await?;
    let spec = UnitSpec { files: vec![file("secret/shop_db@1", "/db")], ..script("db-1", "cat /db") };
    create(&runtimes, spec.clone()).await?;
    let why = failure_of(&runtimes, "db-1").await?;
    assert!(why.starts_with("waiting for secret shop_db"), "{why}");
    runtimes.learn(&told());
    assert_eq!(said(&runtimes, spec).await?, [WORD]);
    // Removed by hand: what is left in memory is found by the next agent, at the latest.
    engine.docker(&["rm", "--force", "db-1"])?;
    let next = host.runtimes().await?;
    let gone = remuda_lab::wait_until("its memory is free", crate::host::LIMIT, || mounted(&host).is_empty());
    gone.context("the files outlive their container")?;
    drop(next);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secrets_and_configs_have_their_owners_under_userns_remap() -> Result<()> {
    let engine = Engine::start(Options { is_remapped: true, ..Options::default() })?;
    let host = Host::of(&engine)?;
    let runtimes = host.runtimes().await?;
    runtimes.learn(&told());
    let secret = File { mode: 0o400, uid: 1234, gid: 7, ..file("secret/shop_db@1", "/db") };
    let files = vec![secret, file("config/shop_app@1", "/app")];
    let look = "cat /db; stat -c '%u %g' /db /app; awk '{print $2}' /proc/self/uid_map";
    for (userns_mode, root_uid) in [("", "200000"), ("host", "0")] {
        let mut spec = UnitSpec { files: files.clone(), user: "app".into(), ..script("db-1", look) };
        spec.engine.userns_mode = userns_mode.into();
        assert_eq!(said(&runtimes, spec).await?, [WORD, "1234 7", "0 0", root_uid]);
        remove(&runtimes, "db-1").await?;
    }
    Ok(())
}
